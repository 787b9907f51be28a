"""The case `resources` of scripts/bench-cores: what a broker holds, and what a request to one partition costs."""

import os
import pathlib
import sys
import time
from collections.abc import Iterable, Sequence

from harness import large_machine, procfs
from harness.group_wire import FETCH, PRODUCE, Wire, array, blob, int16, int32, int64, string
from harness.local_cluster import LocalCluster, until
from harness.replicated import batch

TOPIC = "cores"
PARTITION_COUNT = 128
REQUEST_COUNT = 10
TAILED_TOPIC = "tailed"
TAILED_RECORD_COUNT = 1000
# Long enough for all shards to fall asleep between two requests.
PAUSE_S = 0.002
# A broker makes a part of its cache resident in advance, so the default size would make the result depend on the machine.
CONFIGS = [*large_machine.CONFIGS, "log.tail.cache.bytes=268435456"]

Counts = dict[str, float]


def series_count(cluster: LocalCluster, path: str) -> int:
    return sum(not line.startswith("#") for line in cluster.page(1, path).splitlines())


def produce_once(wire: Wire, indexes: Iterable[int], topic: str = TOPIC) -> None:
    """One request with one small batch for each of the partitions."""
    partitions = array([int32(partition) + blob(batch("record")) for partition in indexes])
    answer = wire.ask(PRODUCE, 7, string(None) + int16(-1) + int32(30_000) + array([string(topic) + partitions]))
    answer.int32(), answer.string()
    errors = answer.array(lambda: answer.take(">ihqqq")[1])
    assert not any(errors), errors


def send_fetch(wire: Wire, session: tuple[int, int], offsets: dict[int, int], wait_ms: int) -> None:
    """Version 7, with the session's id and epoch."""
    partitions = array([int32(partition) + int64(offset) + int64(-1) + int32(1 << 20) for partition, offset in offsets.items()])
    limits = int32(-1) + int32(wait_ms) + int32(1) + int32(50 << 20) + b"\0"
    wire.send(FETCH, 7, limits + int32(session[0]) + int32(session[1]) + array([string(TAILED_TOPIC) + partitions]) + array([]))


def shard_sleep_count(pid: int) -> int:
    statuses = (path.read_text() for path in pathlib.Path(f"/proc/{pid}/task").glob("*/status"))
    return sum(int(status.split("\nvoluntary_ctxt_switches:")[1].split()[0]) for status in statuses if status.startswith("Name:\tshard-"))


def count_wake_ups(cluster: LocalCluster) -> Counts:
    """Each record goes to one partition. The consumer waits for all partitions. The wake-ups of an idle broker are subtracted."""
    large_machine.create_topic(cluster, TAILED_TOPIC, PARTITION_COUNT)
    large_machine.write_everywhere(cluster, TAILED_TOPIC, PARTITION_COUNT)
    pid, offsets = cluster.pids[1], dict.fromkeys(range(PARTITION_COUNT), 1)
    time.sleep(2)
    before = shard_sleep_count(pid)
    time.sleep(2)
    idle_per_s = (shard_sleep_count(pid) - before) / 2
    counts: Counts = {}
    for name, first_epoch in [("no consumer", None), ("a consumer in a session", 0), ("a consumer without a session", -1)]:
        with Wire(cluster.bootstrap) as producer, Wire(cluster.bootstrap) as consumer:
            send_fetch(consumer, (0, first_epoch or 0), offsets, 0)
            session_id, moved = consumer.receive().take(">ihi")[2], dict[int, int]()
            before, began = shard_sleep_count(pid), time.monotonic()
            for number in range(TAILED_RECORD_COUNT):
                if first_epoch is not None:
                    session, named = ((session_id, number + 1), moved) if session_id else ((0, -1), offsets)
                    send_fetch(consumer, session, named, 30_000)
                time.sleep(PAUSE_S)
                partition = number % PARTITION_COUNT
                produce_once(producer, [partition], TAILED_TOPIC)
                offsets[partition] += 1
                moved = {partition: offsets[partition]}
                if first_epoch is not None:
                    assert consumer.receive().take(">ih")[1] == 0
            sleep_count = shard_sleep_count(pid) - before - idle_per_s * (time.monotonic() - began)
        counts[f"wake-ups per produce request, with {name}"] = round(sleep_count / TAILED_RECORD_COUNT, 1)
    return counts


def peer_connection_count(cluster: LocalCluster) -> int:
    """The established connections of all peer listeners."""
    ports = {cluster.base_port + 3 * index + 1 for index in range(cluster.count)}
    sockets = (line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:])
    return sum(int(fields[1].partition(":")[2], 16) in ports and fields[3] == "01" for fields in sockets)


def count_on_one_broker(cluster: LocalCluster) -> Counts:
    pid, shard_count = cluster.pids[1], cluster.page(1, "/metrics").count("\ncorelog_ticks_total{")
    counts: Counts = {"shards": shard_count, "threads": len(os.listdir(f"/proc/{pid}/task"))}
    counts |= {"file descriptors at start": procfs.open_files(pid), "resident MiB at start": procfs.rss_bytes(pid) >> 20}
    large_machine.create_topic(cluster, TOPIC, PARTITION_COUNT)
    large_machine.write_everywhere(cluster, TOPIC, PARTITION_COUNT)
    with Wire(cluster.bootstrap) as wire:
        before = cluster.of_shards(1, "disk_write_seconds_count")
        for _ in range(REQUEST_COUNT):
            produce_once(wire, range(PARTITION_COUNT))
        writes = cluster.of_shards(1, "disk_write_seconds_count") - before
    counts[f"disk writes per request over {PARTITION_COUNT} partitions"] = round(writes / REQUEST_COUNT, 1)
    # Connections spread over the shards, and each shard has series for the APIs that it has served.
    for _ in range(4 * shard_count):
        with Wire(cluster.bootstrap) as wire:
            produce_once(wire, [0])
    counts |= count_wake_ups(cluster)
    counts["resident MiB after the requests"] = procfs.rss_bytes(pid) >> 20
    return counts | {"series": series_count(cluster, "/metrics"), "series, shards=total": series_count(cluster, "/metrics?shards=total")}


def count_in_cluster(cluster: LocalCluster) -> Counts:
    partition_count, name = PARTITION_COUNT * cluster.count, f"connections per peer listener, {cluster.count} brokers"
    large_machine.create_topic(cluster, TOPIC, partition_count)
    large_machine.write_everywhere(cluster, TOPIC, partition_count)
    counts: Counts = {name: round(peer_connection_count(cluster) / cluster.count)}
    large_machine.write_everywhere(cluster, TOPIC, partition_count, "cores")
    until("the markers are written", lambda: any(cluster.of_shards(node, "transaction_commits_total") for node in cluster.clients))
    return counts | {f"{name}, after a transaction": round(peer_connection_count(cluster) / cluster.count)}


def measure(binary: pathlib.Path, cpu_count: int, broker_counts: Sequence[int], folder: pathlib.Path, more: Sequence[str]) -> Counts:
    counts: Counts = {}
    launcher = large_machine.launcher(binary, folder, [cpu_count])
    for broker_count in broker_counts:
        configs = CONFIGS if broker_count == 1 else CONFIGS + large_machine.peer_tls(folder / "ca")
        with LocalCluster(launcher, folder / f"cluster-{broker_count}", broker_count, [*configs, *more]) as cluster:
            cluster.await_whole()
            counts |= count_on_one_broker(cluster) if broker_count == 1 else count_in_cluster(cluster)
        print(f"{cpu_count} CPUs: {counts}", file=sys.stderr, flush=True)
    return counts
