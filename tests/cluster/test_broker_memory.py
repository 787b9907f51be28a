"""The cache and the memory for requests belong to the broker, so one partition gets as much of them on many shards as on two."""

import contextlib
import os
import pathlib
import re
import resource
import select
import struct
import subprocess

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import large_machine, memory_limit
from harness.broker import Corelog
from harness.clusters import StartCluster
from harness.group_wire import Wire
from harness.local_cluster import LocalCluster, until

MIB = 1 << 20
CACHE_MIB = 256
HOT_MIB = 64
RECORD_BYTES = MIB // 2
WIDE_PARTITION_COUNT = 64
LONG = pytest.mark.long


def start(start_cluster: StartCluster, binary: str, folder: pathlib.Path, shard_counts: list[int]) -> LocalCluster:
    launcher = large_machine.launcher(binary, folder, [large_machine.cpu_count_for(count) for count in shard_counts])
    configs = [*large_machine.CONFIGS, "cores=auto", f"log.tail.cache.bytes={CACHE_MIB * MIB}", "message.max.bytes=60000000"]
    return start_cluster(len(shard_counts), configs, binary=str(launcher))


def write(cluster: LocalCluster, topic: str, partition_count: int, record_count: int, record_bytes: int = RECORD_BYTES) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "message.max.bytes": record_bytes + 1000})
    value, errors = os.urandom(record_bytes), []
    for number in range(record_count):
        producer.produce(topic, value, partition=number % partition_count, on_delivery=lambda error, _: errors.append(error))
    producer.flush(large_machine.TIMEOUT_S)
    assert [str(error) for error in errors] == ["None"] * record_count


def read(cluster: LocalCluster, topic: str, partition_count: int, record_count: int) -> None:
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(partition_count)])
    for _ in range(record_count):
        record = consumer.poll(large_machine.TIMEOUT_S)
        assert record is not None and not record.error()
    consumer.close()


def gauges(cluster: LocalCluster, node: int, names: str) -> list[float]:
    return [float(value) for value in re.findall(rf"^corelog_(?:{names}){{shard=\S+ (\S+)$", cluster.page(node, "/metrics"), re.M)]


def cached_mib(cluster: LocalCluster, node: int) -> float:
    return sum(gauges(cluster, node, "tail_cache_bytes|cache_block_bytes")) / MIB


@pytest.mark.parametrize(
    ("shard_counts", "filled_by"),
    [
        ([15], "writes"),
        *(pytest.param([count], "writes", marks=LONG) for count in (2, 32, 63)),
        *(pytest.param([count], "reads", marks=LONG) for count in (2, 63)),
        pytest.param([15, 32], "writes", marks=LONG),
    ],
    ids=str,
)
def test_a_full_cache_keeps_all_new_records_of_one_partition(
    start_cluster: StartCluster, binary: str, folder: pathlib.Path, shard_counts: list[int], filled_by: str
) -> None:
    cluster = start(start_cluster, binary, folder, shard_counts)
    large_machine.create_topic(cluster, "wide", WIDE_PARTITION_COUNT)
    large_machine.create_topic(cluster, "hot", 1)
    wide_count, hot_count = (mib * MIB // RECORD_BYTES for mib in (CACHE_MIB + 32, HOT_MIB))
    write(cluster, "wide", WIDE_PARTITION_COUNT, wide_count)
    if filled_by == "reads":
        cluster.script("kill", 1)
        cluster.script("restart", 1)
        read(cluster, "wide", WIDE_PARTITION_COUNT, wide_count)
    until("the caches are full", lambda: all(cached_mib(cluster, node) > 0.95 * CACHE_MIB for node in cluster.clients))

    write(cluster, "hot", 1, hot_count)
    until("the caches are within their limit", lambda: all(cached_mib(cluster, node) <= CACHE_MIB for node in cluster.clients))
    before_bytes = sum(cluster.of_shards(node, "cache_block_read_bytes_total") for node in cluster.clients)
    read(cluster, "hot", 1, hot_count)
    missing_bytes = sum(cluster.of_shards(node, "cache_block_read_bytes_total") for node in cluster.clients) - before_bytes
    assert missing_bytes / (HOT_MIB * MIB) == 0
    nodes = cluster.clients
    until("each replica is cached", lambda: all(max(gauges(cluster, node, "tail_cache_bytes")) >= HOT_MIB * MIB for node in nodes))


@LONG
def test_a_request_above_a_shards_memory_is_accepted_replicated_and_served(
    start_cluster: StartCluster, binary: str, folder: pathlib.Path
) -> None:
    with memory_limit.limited(pathlib.Path(binary), 3072 * MIB, folder / "limited") as limited:
        cluster = start(start_cluster, str(limited), folder, [15, 15])
        try:
            assert cluster.metric(1, "shards") == 15
            large_machine.create_topic(cluster, "large", 2)
            write(cluster, "large", 2, 6, 50_000_000)
            read(cluster, "large", 2, 6)
        finally:
            cluster.script("stop")


@pytest.mark.parametrize("memory_mib", [400, pytest.param(2048, marks=LONG)])
def test_more_cpus_allow_no_fewer_connections_and_preflight_and_the_refusal_agree(
    binary: str, folder: pathlib.Path, memory_mib: int
) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with memory_limit.limited(pathlib.Path(binary), memory_mib * MIB, folder / "limited") as limited:
        counts: list[int] = []
        for cpu_count in (1, 2, 16):
            launcher = large_machine.launcher(str(limited), folder, [cpu_count])
            command = [str(launcher), "preflight", "--data", str(folder / "unused")]
            said = subprocess.run(command, capture_output=True, text=True, check=False).stdout
            counts += map(int, re.findall(r"(\d+) for connections \(set by the memory limit\)", " ".join(said.split())))
        assert counts == counts[:1] * 3 and counts
        broker = Corelog(str(launcher), folder, ["log.journal.bytes=1048576"], cache_bytes=None)
        try:
            broker.start()
            with contextlib.ExitStack() as connections:
                for _ in range(counts[0] + 1):
                    connections.enter_context(Wire(broker.bootstrap))
                refusal = rf"too many connections for the memory limit.*connections_max={counts[0]}\b"
                until("a connection is refused", lambda: re.search(refusal, broker.log_path.read_text()))
        finally:
            broker.kill9()


@LONG
def test_paused_uploads_do_not_delay_another_large_request(start_cluster: StartCluster, binary: str, folder: pathlib.Path) -> None:
    with memory_limit.limited(pathlib.Path(binary), 2048 * MIB, folder / "limited") as limited:
        cluster = start(start_cluster, str(limited), folder, [15])
        try:
            large_machine.create_topic(cluster, "large", 1)
            with Wire(cluster.bootstrap) as one, Wire(cluster.bootstrap) as other, Wire(cluster.bootstrap) as third:
                for paused in one, other, third:
                    paused.socket.sendall(struct.pack(">i", 60_000_000) + bytes(300_000))
                write(cluster, "large", 1, 1, 25_000_000)
                assert not select.select([one.socket, other.socket, third.socket], [], [], 0)[0], "no upload has timed out"
        finally:
            cluster.script("stop")
