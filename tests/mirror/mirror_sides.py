"""The two clusters of a mirror, seen through `corelog`, librdkafka and raw fetches."""

import contextlib
import itertools
import json
import struct
import subprocess

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.commits import fetch_commit
from harness.local_cluster import WAIT_S, until
from harness.schema_wire import SchemaWire

SMALL = [
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
    "group.initial.rebalance.delay.ms=0",
    "log.cleaner.backoff.ms=200",
]
CORELOG = [*SMALL, "cores=0", "cores.pinned=false"]
COMPACTED = ["cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0"]
LOG_NUMBERS = itertools.count()


class Side:
    """One cluster. Each `line` is split at spaces."""

    def __init__(self, binary, bootstrap, *flags):
        self.binary, self.bootstrap, self.flags = binary, bootstrap, flags

    def command(self, line):
        timeout = [] if "--timeout" in line or line.startswith("mirror run") else ["--timeout", f"{WAIT_S}s"]
        return [self.binary, *line.split(), *timeout, "-b", self.bootstrap, *self.flags]

    def run(self, line, stdin="", code=0):
        done = subprocess.run(self.command(line), input=stdin, capture_output=True, text=True, timeout=3 * WAIT_S)
        assert code in (None, done.returncode), f"corelog {line} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done

    def json(self, line, code=0):
        return json.loads(self.run(f"{line} --json", code=code).stdout)

    def refusal(self, line, stdin=""):
        return self.run(line, stdin, code=1).stderr

    def create(self, topic, *configs, partitions=1):
        self.run(f"topic create {topic} --partitions {partitions} " + " ".join(f"--set {config}" for config in configs))
        until(f"{topic} is served", lambda: self.run(f"consume {topic} --until-end", code=None).returncode == 0)

    def write(self, topic, values, flags=""):
        self.run(f"produce {topic} {flags}", "".join(f"{value}\n" for value in values))

    def records(self, topic, isolation="read_uncommitted"):
        lines = self.run(f"consume {topic} --until-end --json --isolation {isolation}").stdout.splitlines()
        return sorted(map(json.loads, lines), key=lambda record: (record["partition"], record["offset"]))

    def values(self, topic):
        return [record["value"] for record in self.records(topic, "read_committed")]

    def configs(self, topic):
        return {entry["name"]: entry["value"] for entry in self.json(f"config describe --topic {topic}")}

    def producer(self, **configs):
        configs = {name.replace("_", "."): value for name, value in configs.items()}
        producer = Producer({"bootstrap.servers": self.bootstrap, "enable.idempotence": True, "log_level": 0, **configs})
        if "transactional.id" in configs:
            producer.init_transactions(WAIT_S)
        return producer

    def consumer(self, group, protocol="classic"):
        configs = {"group.id": group, "group.protocol": protocol, "enable.auto.commit": False, "auto.offset.reset": "error"}
        return contextlib.closing(Consumer({"bootstrap.servers": self.bootstrap, **configs}))

    def commit(self, group, topic, offset, metadata=""):
        with self.consumer(group) as consumer:
            # A fetch of offsets waits for the coordinator, and a commit does not.
            fetch_commit(consumer, topic)
            consumer.commit(offsets=[TopicPartition(topic, 0, offset, metadata)], asynchronous=False)

    def committed(self, group, topic):
        with self.consumer(group) as consumer:
            return fetch_commit(consumer, topic)

    def take_producer_id(self):
        request = {"TransactionalId": None, "TransactionTimeoutMs": 1000}
        with SchemaWire(self.bootstrap) as wire:

            def granted():
                response = wire.ask("InitProducerId", request, version=1)
                return response["ErrorCode"] == 0 and response

            return until("the broker has producer ids", granted)["ProducerId"]

    def bounds(self, topic):
        """The log start and high watermark of partition 0, on a single broker."""
        with SchemaWire(self.bootstrap) as wire:
            asked = ([{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Timestamp": mark}]}] for mark in (-2, -1))
            responses = [wire.ask("ListOffsets", {"ReplicaId": -1, "Topics": topics}, version=2) for topics in asked]
        return tuple(response["Topics"][0]["Partitions"][0]["Offset"] for response in responses)

    def batches(self, topic):
        """The batches with records in one fetch of partition 0 from a single broker, without their leader epochs."""
        partition = {"Partition": 0, "FetchOffset": self.bounds(topic)[0], "PartitionMaxBytes": 1 << 24}
        with SchemaWire(self.bootstrap) as wire:
            response = wire.ask("Fetch", {"ReplicaId": -1, "MaxBytes": 1 << 24, "Topics": [{"Topic": topic, "Partitions": [partition]}]}, 4)
        rest, batches = bytes(response["Responses"][0]["Partitions"][0]["Records"]), []
        while rest:
            size = 12 + struct.unpack_from(">i", rest, 8)[0]
            batches += [rest[:12] + rest[16:size]] if any(rest[57:61]) else []
            rest = rest[size:]
        return batches


def send(producer, topic, values, **fields):
    errors = []
    producer.list_topics(topic, WAIT_S)
    for value in values:
        producer.produce(topic, str(value), on_delivery=lambda error, _: errors.append(error), **fields)
    assert producer.flush(WAIT_S) == 0 and not any(errors), errors


def transact(producer, topic, values, end="commit"):
    producer.begin_transaction()
    send(producer, topic, values)
    if end:
        getattr(producer, f"{end}_transaction")(WAIT_S)


def compact(side, topic, is_done, flags=""):
    """Appends to a compacted topic, which rolls its segments, until its keys satisfy `is_done`."""

    def keys():
        side.write(topic, ["roll:x"], f"-k : {flags}")
        return [record["key"] for record in side.records(topic)]

    until(f"{topic} is compacted", lambda: is_done(keys()))


class Pair:
    def __init__(self, folder, source, target):
        self.folder, self.source, self.target = folder, source, target

    def start(self, topics, flags=""):
        # A failed test shows the files with this ending.
        with open(self.folder / f"mirror-{next(LOG_NUMBERS)}-to-broker.log", "w") as log:
            command = self.target.command(f"mirror run --source {self.source.bootstrap} --topics {topics} {flags}")
            return subprocess.Popen(command, stdout=log, stderr=log)

    @contextlib.contextmanager
    def mirroring(self, topics, flags=""):
        process = self.start(topics, flags)
        try:
            yield process
        finally:
            process.terminate()
        assert process.wait(WAIT_S) == 0

    def status(self, topics):
        return json.loads(self.target.run(f"mirror status --topics {topics} --json", code=None).stdout or '{"partitions": []}')

    def await_rows(self, topics, what, holds, count=1):
        def rows():
            found = self.status(topics)["partitions"]
            return len(found) == count and all(map(holds, found)) and found

        return until(f"{topics}: {what}", rows)

    def await_copy(self, topics, count=1):
        def is_copied(row):
            return (row["state"], row["lag"]) == ("copying", 0) and row["lag_seconds"] is not None

        return self.await_rows(topics, "everything is copied", is_copied, count)

    def await_stop(self, topic, kind):
        return self.await_rows(topic, f"it stops with {kind}", lambda row: row["state"] == "stopped" and row["problem"]["kind"] == kind)[0]

    def copy(self, topics, count=1):
        with self.mirroring(topics):
            self.await_copy(topics, count)

    def await_commit(self, group, topic, offset):
        until(f"{group} is at {offset} on the target", lambda: self.target.committed(group, topic).offset == offset)

    def promote(self, topics, flags=""):
        return self.target.json(f"mirror promote --topics {topics} {flags}")
