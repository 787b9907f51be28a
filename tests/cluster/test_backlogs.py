"""A consumer with a backlog does not wait for `fetch.min.bytes`, and the broker reads each of its bytes from disk about once."""

import os
import pathlib
import re
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import large_machine
from harness.clusters import StartCluster
from harness.local_cluster import LocalCluster, until
from harness.schema_wire import SchemaWire

MIB = 1 << 20
LONG = pytest.mark.long
# With one record, a batch's first offset would be the one in its index entry.
RECORDS_PER_BATCH = 2


def write(cluster: LocalCluster, topic: str, partition_count: int, batch_count: int, batch_bytes: int) -> None:
    """Appends `batch_count` batches to each of the first `partition_count` partitions."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "batch.num.messages": RECORDS_PER_BATCH, "linger.ms": 60_000, "acks": 1})
    value = os.urandom(batch_bytes // RECORDS_PER_BATCH)
    errors: list[object] = []
    for number in range(partition_count * batch_count * RECORDS_PER_BATCH):
        producer.produce(topic, value, partition=number % partition_count, on_delivery=lambda error, _: errors.append(error))
    producer.flush(large_machine.TIMEOUT_S)
    assert [str(error) for error in errors] == ["None"] * partition_count * batch_count * RECORDS_PER_BATCH


def wait_count(cluster: LocalCluster) -> float:
    pattern = r'^corelog_request_duration_seconds_count\{.*api="Fetch",stage="wait"\} (\S+)$'
    return sum(map(float, re.findall(pattern, cluster.page(1, "/metrics"), re.M)))


@pytest.mark.parametrize(("session_epoch", "isolation"), [(-1, 0), (0, 1)])
def test_only_a_consumer_without_a_full_partition_waits_for_min_bytes(
    start_cluster: StartCluster, session_epoch: int, isolation: int
) -> None:
    cluster = start_cluster(1)
    large_machine.create_topic(cluster, "orders", 4)
    write(cluster, "orders", 1, 30, 100_000)

    def fetch(batch: int, wait_ms: int) -> dict[str, Any]:
        offset = batch * RECORDS_PER_BATCH
        partitions = [{"Partition": index, "FetchOffset": 0 if index else offset, "PartitionMaxBytes": MIB} for index in range(4)]
        limits = {"MaxWaitMs": wait_ms, "MinBytes": 2 * MIB, "MaxBytes": 50 * MIB}
        topics = [{"Topic": "orders", "Partitions": partitions}]
        return limits | {"IsolationLevel": isolation, "SessionEpoch": session_epoch, "Topics": topics}

    def batch_count(response: dict[str, Any]) -> int:
        return sum(len(partition["Records"] or b"") for partition in response["Responses"][0]["Partitions"]) // 100_000

    with SchemaWire(cluster.bootstrap) as wire:
        assert [batch_count(wire.ask("Fetch", fetch(batch, 500), 12)) for batch in (0, 10)] == [10, 10]
        assert wait_count(cluster) == 0
        assert batch_count(wire.ask("Fetch", fetch(25, 200), 12)) == 5
        assert wait_count(cluster) == 1
        wire.send("Fetch", fetch(30, 600_000), 12)
        until("the fetch waits", lambda: cluster.of_shards(1, "fetches_waiting") == 1)
        write(cluster, "orders", 1, 11, 100_000)
        assert batch_count(wire.receive("Fetch", 12)) == 10


def read_from_disk(
    start_cluster: StartCluster, launcher: pathlib.Path, partition_count: int, batch_bytes: int, fetch_bytes: int, is_restarted: bool
) -> tuple[float, float]:
    """Reads 180 MB through a cache of 64 MiB. Returns the disk bytes per byte that was not cached, and the bytes per disk read."""
    cluster = start_cluster(1, [*large_machine.CONFIGS, "cores=auto", f"log.tail.cache.bytes={64 * MIB}"], binary=str(launcher))
    large_machine.create_topic(cluster, "old", partition_count)
    batch_count = 180_000_000 // partition_count // batch_bytes
    write(cluster, "old", partition_count, batch_count, batch_bytes)
    if is_restarted:
        cluster.script("stop", 1)
        cluster.script("restart", 1)
    limits = {"max.partition.fetch.bytes": fetch_bytes, "fetch.queue.backoff.ms": 5}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False} | limits)
    consumer.assign([TopicPartition("old", partition, 0) for partition in range(partition_count)])
    for _ in range(partition_count * batch_count * RECORDS_PER_BATCH):
        record = consumer.poll(large_machine.TIMEOUT_S)
        assert record is not None and not record.error()
    consumer.close()
    names = ("disk_read_bytes_total", "disk_read_seconds_count", "cache_block_read_bytes_total")
    disk_bytes, read_count, delivered_bytes = (cluster.of_shards(1, name) for name in names)
    print(f"{disk_bytes / delivered_bytes:.2f} disk bytes per byte, {read_count:.0f} reads for {delivered_bytes / MIB:.0f} MiB")
    return disk_bytes / delivered_bytes, disk_bytes / read_count


@pytest.mark.parametrize(
    ("shard_count", "partition_count", "batch_bytes", "is_restarted"),
    [
        (2, 60, 16_000, True),
        (2, 120, 130_000, False),
        pytest.param(2, 60, 16_000, False, marks=LONG),
        pytest.param(2, 60, 500_000, True, marks=LONG),
        pytest.param(15, 60, 16_000, True, marks=LONG),
        pytest.param(15, 600, 16_000, False, marks=LONG),
        pytest.param(2, 600, 52_000, True, marks=LONG),
    ],
)
def test_small_fetches_of_many_partitions_read_each_byte_about_once(
    start_cluster: StartCluster,
    binary: str,
    folder: pathlib.Path,
    shard_count: int,
    partition_count: int,
    batch_bytes: int,
    is_restarted: bool,
) -> None:
    launcher = large_machine.launcher(binary, folder, [large_machine.cpu_count_for(shard_count)])
    factor, _ = read_from_disk(start_cluster, launcher, partition_count, batch_bytes, 100_000, is_restarted)
    assert factor <= 1.5


@pytest.mark.parametrize("fetch_bytes", [100_000, pytest.param(MIB, marks=LONG)])
def test_a_single_reader_gets_whole_blocks(start_cluster: StartCluster, binary: str, folder: pathlib.Path, fetch_bytes: int) -> None:
    launcher = large_machine.launcher(binary, folder, [large_machine.cpu_count_for(2)])
    factor, bytes_per_read = read_from_disk(start_cluster, launcher, 1, 16_000, fetch_bytes, True)
    assert factor <= 1.05 and bytes_per_read >= 0.95 * MIB


def test_a_fetch_after_a_seek_reads_only_what_it_returns(start_cluster: StartCluster) -> None:
    cluster = start_cluster(1)
    large_machine.create_topic(cluster, "orders", 1)
    write(cluster, "orders", 1, 600, 16_000)
    cluster.script("stop", 1)
    cluster.script("restart", 1)
    before_bytes = cluster.of_shards(1, "disk_read_bytes_total")
    topics = [{"Topic": "orders", "Partitions": [{"Partition": 0, "FetchOffset": 100 * RECORDS_PER_BATCH, "PartitionMaxBytes": MIB}]}]
    with SchemaWire(cluster.bootstrap) as wire:
        response = wire.ask("Fetch", {"MaxBytes": MIB, "SessionEpoch": -1, "Topics": topics}, 12)
    assert len(response["Responses"][0]["Partitions"][0]["Records"]) > MIB - 16_500
    assert cluster.of_shards(1, "disk_read_bytes_total") - before_bytes <= 1.1 * MIB
