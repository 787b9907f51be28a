"""Broker 2 follows broker 1 over a link with a long round trip. Node 3 is their controller."""

import contextlib
import pathlib
import threading
import time
from collections.abc import Iterator

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient
from harness import large_machine
from harness.clusters import StartCluster
from harness.local_cluster import WAIT_S, LocalCluster, run, until
from harness.replicated import Replicated

from . import CONFIGS
from .far_link import FarLink

MIB = 1 << 20
# The slow sync of an only replica would hold the high watermark back, and let the follower reach it.
ONE_IS_ENOUGH = ["min.insync.replicas=1", "flush.only.replica=false"]
SEND_INTERVAL_S = 0.01


@contextlib.contextmanager
def steady_producer(partition: Replicated, acks: str, bytes_per_second: int) -> Iterator[None]:
    """Keeps many requests in flight, so that the leader's log grows during every round trip."""
    configs = {"bootstrap.servers": partition.cluster.clients[1], "acks": acks, "linger.ms": 0, "log_level": 0}
    producer, stop = Producer(configs), threading.Event()
    errors: list[KafkaError | None] = []

    def produce() -> None:
        value, due = bytes(int(bytes_per_second * SEND_INTERVAL_S)), time.monotonic()
        while not stop.wait(max(0, (due := due + SEND_INTERVAL_S) - time.monotonic())):
            producer.produce(partition.topic, value, partition=0, on_delivery=lambda error, _: errors.append(error))
            producer.poll(0)

    thread = threading.Thread(target=produce)
    thread.start()
    try:
        until("the producer runs", lambda: errors)
        yield
    finally:
        stop.set()
        thread.join()
    assert producer.flush(WAIT_S) == 0 and not any(errors), errors


def await_isr(partition: Replicated, *nodes: int) -> None:
    until(f"the leader has the ISR {nodes}", lambda: partition.state(1).isr == set(nodes))


def delete(partition: Replicated) -> None:
    admin = AdminClient({"bootstrap.servers": partition.cluster.clients[1]})
    admin.delete_topics([partition.topic])[partition.topic].result()


class TestFarFollower:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster: StartCluster) -> LocalCluster:
        return start_cluster(2, CONFIGS, controllers=1)

    @pytest.fixture(scope="class")
    @classmethod
    def link(cls, cluster: LocalCluster) -> FarLink:
        return FarLink(cluster, 1)

    @pytest.mark.parametrize(
        ("round_trip_ms", "acks"),
        [
            (250, "all"),
            *(pytest.param(*case, marks=pytest.mark.long) for case in [(60, "1"), (60, "all"), (250, "1"), (1000, "1"), (2000, "all")]),
        ],
    )
    def test_a_restarted_follower_rejoins_beside_a_steady_producer(
        self, cluster: LocalCluster, link: FarLink, round_trip_ms: int, acks: str
    ) -> None:
        link.round_trip_s = 0
        partition = Replicated(cluster, f"restart-{round_trip_ms}-{acks}", (1, 2), ONE_IS_ENOUGH)
        cluster.script("stop", 2)
        await_isr(partition, 1)
        link.round_trip_s = round_trip_ms / 1000
        with steady_producer(partition, acks, 100_000):
            cluster.script("restart", 2)
            await_isr(partition, 1, 2)
        delete(partition)

    @pytest.mark.long
    def test_a_new_replica_joins_beside_a_steady_producer(self, cluster: LocalCluster, link: FarLink) -> None:
        link.round_trip_s = 0.25
        partition = Replicated(cluster, "grown", (1,), ONE_IS_ENOUGH)
        with steady_producer(partition, "1", 100_000):
            run(cluster.binary, "topic", "alter", partition.topic, "--replication-factor", 2, "--yes", "--no-wait", "-b", cluster.bootstrap)
            await_isr(partition, 1, 2)


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.parametrize("shard_count", [2, 63])
def test_a_hot_partition_has_the_whole_window_with_any_number_of_shards(
    start_cluster: StartCluster, optimized_binary: str, folder: pathlib.Path, shard_count: int
) -> None:
    launcher = large_machine.launcher(optimized_binary, folder, [2, large_machine.cpu_count_for(shard_count), 2])
    configs = [*CONFIGS, *large_machine.CONFIGS, "replica.lag.time.max.ms=120000"]
    cluster = start_cluster(2, configs, controllers=1, binary=launcher)
    link = FarLink(cluster, 1)
    partition = Replicated(cluster, "hot", (1, 2), ONE_IS_ENOUGH)
    link.round_trip_s = 1
    with steady_producer(partition, "1", 16 * MIB):
        time.sleep(8)
    live_bytes = link.take_window_bytes()
    print(f"live: {live_bytes / MIB:.1f} MiB per round trip")
    assert live_bytes >= 11 * MIB
    partition.confirm(1, ["caught up"])

    cluster.script("stop", 2)
    await_isr(partition, 1)
    # More than the quarter of the window that catch-up always has.
    with steady_producer(partition, "1", 6 * MIB):
        time.sleep(4)
        link.take_window_bytes()
        cluster.script("restart", 2)
        try:
            await_isr(partition, 1, 2)
        finally:
            print(f"catch-up: {link.take_window_bytes() / MIB:.1f} MiB per round trip")
