"""The cases of scripts/bench-cores for limits and promises that must not depend on the number of shards."""

import collections
import contextlib
import dataclasses
import json
import re
import time
from collections.abc import Iterable

from harness import large_machine
from harness.cluster_work import Counts, Meter
from harness.group_wire import API_VERSIONS, Wire
from harness.keyed_steps import PAUSE_S, Fetcher, await_acks, batch_of, send_batches
from harness.local_cluster import LocalCluster, run, until
from harness.replicated import Replicated, elect_preferred, states

from .cores_bed import CACHE_BYTES, TOPIC, Bed

RECORDS_PER_BATCH = 96
BUSY_BYTES = 64 << 20
BATCH_COUNT = 300
CATCH_UP_BYTES_PER_S = 10_000_000
# The backlog lasts for the measurement even at this multiple of the limit.
BACKLOG_FACTOR = 8
EARLIER_SHARD_COUNT = 7


def write(cluster: LocalCluster, topic: str, partition_count: int, amount_bytes: float, pause_s: float = 0) -> int:
    """Sends batches of 100 KB to the partitions of node 1 in turn, one at a time. Returns the number of records."""
    batch = batch_of(RECORDS_PER_BATCH)
    batch_count = round(amount_bytes / len(batch))
    with Wire(cluster.clients[1]) as wire:
        for number in range(batch_count):
            send_batches(wire, topic, {number % partition_count: batch})
            await_acks(wire)
            time.sleep(pause_s)
    return batch_count * RECORDS_PER_BATCH


def by_shard(cluster: LocalCluster, node: int, gauge: str) -> list[int]:
    return [int(value) for value in re.findall(rf"^corelog_{gauge}{{shard=\S+ (\d+)$", cluster.page(node, "/metrics"), re.M)]


def spread(name: str, counts: Iterable[int]) -> Counts:
    ordered = sorted(counts)
    return {f"shards without {name}": ordered.count(0), f"fewest {name} on a shard": ordered[0], f"most {name} on a shard": ordered[-1]}


def cache(bed: Bed) -> Counts:
    with bed.cluster() as cluster:
        large_machine.create_topic(cluster, "earlier", 4 * bed.shard_count)
        large_machine.create_topic(cluster, TOPIC, 1)
        write(cluster, "earlier", 4 * bed.shard_count, 1.5 * CACHE_BYTES)
        unread_count = write(cluster, TOPIC, 1, BUSY_BYTES)
        with Wire(cluster.bootstrap) as wire:
            consumer = Fetcher(wire, TOPIC, [0], has_session=False)
            while unread_count:
                unread_count -= consumer.receive()
        cached, from_disk = (cluster.of_shards(1, name) for name in ("tail_read_bytes_total", "cache_block_read_bytes_total"))
        return {"% of the newest 64 MiB that the cache lacks": 100 * from_disk / (cached + from_disk)}


def batches(bed: Bed) -> Counts:
    with bed.cluster() as cluster:
        large_machine.create_topic(cluster, TOPIC, 1)
        counts = Meter(cluster).measure(lambda: write(cluster, TOPIC, 1, BATCH_COUNT * 100_000, PAUSE_S))
        return {"disk writes per batch of 100 KB": counts["disk_writes"] / counts["batches"]}


def catch_up(bed: Bed) -> Counts:
    """Node 2 copies a topic from node 1. Its client writes to two partitions, so at most two of its shards see a client."""
    with bed.cluster(f"replica.catchup.busy.bytes.per.second={CATCH_UP_BYTES_PER_S}") as cluster:
        Replicated(cluster, "backlog", replicas=(1,), partitions=2 * bed.shard_count)
        Replicated(cluster, TOPIC, replicas=(2,), partitions=2)
        backlog_bytes = BACKLOG_FACTOR * CATCH_UP_BYTES_PER_S * bed.seconds
        write(cluster, "backlog", 2 * bed.shard_count, backlog_bytes)

        def copied() -> tuple[float, float]:
            return time.monotonic(), cluster.of_shards(2, "disk_write_bytes_total")

        with bed.load(cluster, "1-topic-1-partition-1kb --partitions 2 --rate 100msg/s --linger-ms 0 --keys round-robin"):
            run(cluster.binary, "topic", "alter", "backlog", "-r", 2, "--yes", "--no-wait", "-b", cluster.bootstrap)
            until("the catch-up has started", lambda: copied()[1] > CATCH_UP_BYTES_PER_S)
            first = last = copied()
            while last == first or (last[0] < first[0] + bed.seconds and last[1] < 0.9 * backlog_bytes):
                time.sleep(0.2)
                last = copied()
        return {"MB/s at a limit of 10": (last[1] - first[1]) / (last[0] - first[0]) / 1e6}


def placement(bed: Bed) -> Counts:
    """The topic has two partitions to lead for each shard. The rows cover the shards of all brokers."""
    with dataclasses.replace(bed, shard_count=EARLIER_SHARD_COUNT).cluster() as cluster:
        large_machine.create_topic(cluster, TOPIC, 2 * bed.shard_count * bed.broker_count)
        bed.launcher(bed.shard_count)
        for node in cluster.clients:
            large_machine.await_in_sync(cluster, TOPIC)
            cluster.script("restart", node)

        def have_preferred_leaders() -> bool:
            elect_preferred(cluster.clients[1])
            return all(state.leader == state.replicas[0] for state in states(cluster.clients[1], TOPIC))

        large_machine.await_in_sync(cluster, TOPIC)
        run(cluster.binary, "cluster", "rebalance", "--yes", "-b", cluster.bootstrap, "--timeout", "60s")
        until("the preferred leaders lead", have_preferred_leaders)
        hot = json.loads(run(cluster.binary, "topic", "hot", TOPIC, "--json", "-b", cluster.bootstrap, "--timeout", "60s"))
        led = collections.Counter((partition["broker"], partition["shard"]) for partition in hot["partitions"])
        leaders = {node: [led[node, shard] for shard in range(bed.shard_count)] for node in cluster.clients}
        counts: Counts = {"fewest shards of a broker that lead": min(len(of_node) - of_node.count(0) for of_node in leaders.values())}
        counts |= spread("leaders", (count for of_node in leaders.values() for count in of_node))
        return counts | spread("replicas", (count for node in cluster.clients for count in by_shard(cluster, node, "partitions")))


def small_topics(bed: Bed) -> Counts:
    with bed.cluster() as cluster:
        for number in range(bed.shard_count):
            large_machine.create_topic(cluster, f"{TOPIC}-{number}", 1)
        until("the partitions are open", lambda: cluster.of_shards(1, "partitions") >= bed.shard_count)
        return spread("partitions", by_shard(cluster, 1, "partitions"))


def connections(bed: Bed) -> Counts:
    with bed.cluster() as cluster, contextlib.ExitStack() as opened:
        until("the earlier connections are closed", lambda: not cluster.of_shards(1, "connections"))
        for _ in range(bed.shard_count):
            opened.enter_context(Wire(cluster.bootstrap)).ask(API_VERSIONS, 0, b"")
        until("the connections are counted", lambda: cluster.of_shards(1, "connections") == bed.shard_count)
        return spread("connections", by_shard(cluster, 1, "connections"))
