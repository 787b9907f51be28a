"""A tiered topic that librdkafka writes and reads, and that remembers what it must contain."""

import contextlib
import json
import os
import pathlib
import random
import subprocess
import time
from collections.abc import Iterator
from typing import Any

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from .command_line import CommandLine
from .local_cluster import WAIT_S, LocalCluster, until

VALUE_BYTES = 100_000
# Ten records fill a segment, and only the active segment stays on disk.
CONFIGS = {"remote.storage.enable": "true", "segment.bytes": "1048576", "local.retention.bytes": "1", "file.delete.delay.ms": "0"}
QUICK = ["remote.log.manager.task.interval.ms=100", "remote.log.sweep.interval.ms=2000", "remote.log.manager.task.retry.backoff.max.ms=500"]


def directory_configs(store: pathlib.Path) -> list[str]:
    return ["remote.log.storage.system.enable=true", f"remote.storage.url=file://{store}", *QUICK]


@contextlib.contextmanager
def store_outage(store: pathlib.Path) -> Iterator[None]:
    """Every request to the directory fails within the context."""
    away = store.rename(store.with_suffix(".away"))
    try:
        yield
    finally:
        away.rename(store)


def log_of(cluster: LocalCluster, node: int = 1) -> str:
    return str(cluster.path(node, "broker.log").read_text())


def preflight(binary: str, folder: pathlib.Path, configs: list[str], **environment: str) -> dict[str, str]:
    """What `corelog preflight` finds about the store."""
    command = [binary, "preflight", "--json", "--data", str(folder / "data"), *(f"--set={config}" for config in configs)]
    done = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    (finding,) = (check for check in json.loads(done.stdout)["checks"] if check["check"] == "remote store")
    assert finding["status"] != "fail" or done.returncode == 3
    return dict(finding)


def value_of(key: str) -> bytes:
    return random.Random(key).randbytes(VALUE_BYTES)


class TieredTopic:
    """`keys[partition][offset]` is the key of each acknowledged record. A record's value follows from its key."""

    def __init__(self, cluster: LocalCluster, name: str, flags: str | None = "") -> None:
        """Creates the topic, unless `flags` is None."""
        self.cluster, self.name, self.corelog = cluster, name, CommandLine(cluster)
        self.keys: dict[int, dict[int, str]] = {}
        self._written_count = 0
        if flags is not None:
            defaults = [f"--set {config}={value}" for config, value in CONFIGS.items() if f" {config}=" not in flags]
            self.corelog.create_topic(name, " ".join([*defaults, flags]))

    def producer(self, **configs: object) -> Producer:
        own = {name.replace("_", "."): value for name, value in configs.items()}
        return Producer({"bootstrap.servers": self.cluster.bootstrap, "enable.idempotence": True, "batch.size": VALUE_BYTES, **own})

    def write(self, count: int, partition: int = 0, producer: Producer | None = None, timestamp: int = 0) -> list[int]:
        """Returns the offsets."""
        producer = self.producer() if producer is None else producer
        results: list[Any] = []
        for _ in range(count):
            self._written_count += 1
            key = f"{self.cluster.folder.name}-{self.name}-{self._written_count}"
            producer.produce(self.name, value_of(key), key, partition, on_delivery=lambda *pair: results.append(pair), timestamp=timestamp)
        assert producer.flush(WAIT_S) == 0
        assert [error for error, _ in results] == [None] * count
        self.keys.setdefault(partition, {}).update((message.offset(), message.key().decode()) for _, message in results)
        return [message.offset() for _, message in results]

    def consumer(self, **configs: object) -> Consumer:
        own = {name.replace("_", "."): value for name, value in configs.items()}
        common = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
        common |= {"check.crcs": True, "fetch.wait.max.ms": 50}
        return Consumer({"bootstrap.servers": self.cluster.bootstrap, "auto.offset.reset": "error", **common, **own})

    def read(self, partitions: list[int], start: int = -2, **configs: object) -> dict[int, dict[int, str]]:
        """The keys from `start` to the end of each partition. The default isolation level is read_committed."""
        consumer, unfinished = self.consumer(**configs), set(partitions)
        found: dict[int, dict[int, str]] = {index: {} for index in partitions}
        try:
            consumer.assign([TopicPartition(self.name, index, start) for index in partitions])
            deadline = time.monotonic() + WAIT_S
            while unfinished:
                assert time.monotonic() < deadline, f"the consumer is stuck after {[max(keys, default=None) for keys in found.values()]}"
                if (message := consumer.poll(0.1)) is None:
                    continue
                partition, offset, key = message.partition(), message.offset(), message.key()
                if error := message.error():
                    assert error.code() == KafkaError._PARTITION_EOF, error
                    unfinished.discard(partition)
                    continue
                assert partition is not None and offset is not None and key is not None
                assert message.value() == value_of(key.decode())
                assert offset > max(found[partition], default=-1)
                found[partition][offset] = key.decode()
            return found
        finally:
            consumer.close()

    def expect_all(self) -> None:
        assert self.read(list(self.keys)) == self.keys

    def forget(self, offsets: range | list[int], partition: int = 0) -> None:
        for offset in offsets:
            self.keys[partition].pop(offset, None)

    def describe(self, partition: int = 0) -> dict[str, Any]:
        return dict(self.corelog.json(f"topic describe {self.name}")[0]["partitions"][partition])

    def await_evicted(self, offset: int, partition: int = 0) -> None:
        """Waits until the leader has the records below `offset` only in the store."""
        until(f"{self.name} is remote below {offset}", lambda: self.describe(partition).get("local_start_offset", 0) >= offset)
