"""What compaction and recompression leave in a log, as replicas and clients see it."""

import pathlib
import shutil
import struct
import time

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from harness.group_wire import blob, int64
from harness.local_cluster import WAIT_S, LocalCluster, run, until
from harness.replicated import NOT_ENOUGH_REPLICAS, Replicated, crc32c, elect_preferred
from testkit.cluster import QUIET, corelog

SETTINGS = ["broker.session.timeout.ms=4000", "auto.leader.rebalance.enable=false", "log.cleaner.backoff.ms=200"]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def keyed(key: str, producer: int = -1, sequence: int = -1) -> bytes:
    """A batch of one record with a short key."""
    record = bytes([0, 0, 0, 2 * len(key)]) + key.encode() + b"\x02v\0"
    now_ms = int(time.time() * 1000)
    covered = struct.pack(">hiqqqhiiB", 0, 0, now_ms, now_ms, producer, min(producer, 0), sequence, 1, 2 * len(record)) + record
    return int64(0) + blob(struct.pack(">ibI", -1, 2, crc32c(covered)) + covered)


def stored_batches(p0: Replicated, node: int) -> list[tuple[int, str, int]]:
    """Base offset, codec and producer id of each. Empty while the cleaner replaces a file."""
    return [(batch["base_offset"], batch["codec"], batch["producer_id"]) for batch in p0.batches(node)]


def offsets(p0: Replicated, node: int) -> list[int]:
    return [offset for offset, _, _ in stored_batches(p0, node)]


def append(p0: Replicated, records: bytes) -> None:
    until("a batch is acknowledged", lambda: p0.produce(p0.state(2).leader, records)[0] == 0)


def rebuild(cluster: LocalCluster, p0: Replicated, node: int) -> None:
    cluster.script("stop", node)
    shutil.rmtree(p0.directory(node))
    cluster.script("restart", node)
    until("the replica is rebuilt", lambda: offsets(p0, node)[-1:] == offsets(p0, 2)[-1:] != [])
    p0.await_isr(1, 2, 3)


def test_gaps_of_an_interrupted_first_cleaning_are_not_damage(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, SETTINGS) as cluster:
        p0 = Replicated(cluster, "t", settings=["cleanup.policy=compact", "segment.ms=200", "min.cleanable.dirty.ratio=0.01"])
        for key in "aaab":
            append(p0, keyed(key))
        time.sleep(0.3)
        append(p0, keyed("c"))
        # Offset 0 keeps an empty batch, as the start of its leader epoch.
        until("all replicas are compacted", lambda: all(offsets(p0, node) == [0, 2, 3, 4] for node in (1, 2, 3)))
        corelog(cluster, 1, "topic", "alter", "t", "--set", "cleanup.policy=delete")
        cluster.script("stop")
        for node in (1, 2, 3):
            # Earlier releases wrote it only after a complete pass.
            (p0.directory(node) / "cleaner.checkpoint").unlink()
        cluster.script("start", 3, "--binary", binary, "--base-port", cluster.base_port, *(f"--set={it}" for it in SETTINGS))
        p0.await_isr(1, 2, 3)
        rebuild(cluster, p0, 3)
        append(p0, keyed("d"))
        assert [cluster.of_shards(node, "damaged_copies_total") for node in (1, 2, 3)] == [0, 0, 0]
        cluster.script("stop", 3)
        run(binary, "log", "verify", p0.directory(3))


@pytest.mark.long
def test_a_rebuilt_replica_does_not_revive_an_expired_producer(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, [*SETTINGS, "producer.id.expiration.ms=6000", "log.retention.check.interval.ms=200"]) as cluster:
        p0 = Replicated(cluster, "t", settings=["cleanup.policy=compact", "segment.ms=200", "min.cleanable.dirty.ratio=0.01"])
        producer = p0.producer_id(1)
        for sequence, key in enumerate(["kept", "replaced"]):
            append(p0, keyed(key, producer, sequence))

        def only_its_first_batch_is_left() -> bool:
            append(p0, keyed("replaced"))
            time.sleep(0.3)
            return all([offset for offset, _, its in stored_batches(p0, node) if its == producer] == [0] for node in (2, 3))

        until("the last batch of the expired producer is removed", only_its_first_batch_is_left)
        rebuild(cluster, p0, 1)
        until("the rebuilt replica leads", lambda: elect_preferred(cluster.clients[2]) or p0.state(1).leader == 1)
        append(p0, keyed("other"))
        # A forgotten producer continues after one retriable error.
        assert [p0.produce(1, keyed("new", producer, 2))[0] for _ in range(2)] == [NOT_ENOUGH_REPLICAS, 0]


def test_every_producer_codec_is_stored_in_the_codec_of_the_topic(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, [*SETTINGS, "compression.type=lz4", "log.roll.jitter.hours=1"]) as cluster:
        topics = {codec: Replicated(cluster, codec, settings=[f"compression.type={codec}"]) for codec in ("gzip", "snappy", "zstd")}
        topics["none"] = Replicated(cluster, "none", settings=["compression.type=uncompressed", "max.message.bytes=400000"])
        topics["lz4"] = Replicated(cluster, "lz4")
        client = {"bootstrap.servers": cluster.bootstrap, **QUIET}
        sent, errors, start_ms = [], [], int(time.time() * 1000)
        for codec in CODECS:
            producer = Producer({**client, "compression.type": codec, "enable.idempotence": True})
            for number in range(20):
                key, value, headers = f"{codec}-{number}".encode(), f"{number} ".encode() * 3000, [("codec", codec.encode())]
                sent.append((key, value, headers, start_ms - number))
                for topic in topics:
                    producer.produce(
                        topic, value, key, headers=headers, timestamp=start_ms - number, on_delivery=lambda error, _: errors.append(error)
                    )
            assert producer.flush(WAIT_S) == 0 and not any(errors), errors
        producer.produce("none", b"x" * 500_000, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(WAIT_S) == 0 and errors[-1].code() == KafkaError.MSG_SIZE_TOO_LARGE, errors[-1]

        consumer = Consumer({**client, "group.id": "g", "enable.auto.commit": False, "check.crcs": True})
        for codec, p0 in topics.items():
            assert {stored for node in (1, 2, 3) for _, stored, _ in stored_batches(p0, node)} == {codec}
            consumer.assign([TopicPartition(codec, 0, 0)])
            read = consumer.consume(len(sent), WAIT_S)
            assert [(record.key(), record.value(), record.headers(), record.timestamp()[1]) for record in read] == sent, codec
        consumer.close()
