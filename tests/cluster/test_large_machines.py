"""Brokers that see 32 or more CPUs."""

import contextlib
import re
import selectors
import socket
import threading

import pytest
from harness import large_machine, memory_limit
from harness.local_cluster import run, until

TOPIC = "wide"


@contextlib.contextmanager
def strangers(port, count):
    """Keeps `count` silent connections to a local port, and opens a new one for each that the broker closes."""
    stop, waiting = threading.Event(), selectors.DefaultSelector()

    def occupy():
        while not stop.is_set():
            while len(waiting.get_map()) < count:
                waiting.register(socket.create_connection(("127.0.0.1", port)), selectors.EVENT_READ)
            for key, _ in waiting.select(0.05):
                waiting.unregister(key.fileobj).fileobj.close()
            stop.wait(0.02)

    thread = threading.Thread(target=occupy)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        for key in waiting.get_map().values():
            key.fileobj.close()


def evictions(cluster, node):
    return cluster.metric(node, 'peer_refusals_total{reason="connections"}') or 0


def start_with_tls(start_cluster, binary, folder, cpu_counts):
    configs = large_machine.CONFIGS + large_machine.peer_tls(folder / "ca")
    return start_cluster(len(cpu_counts), configs, binary=large_machine.launcher(binary, folder, cpu_counts))


# Brokers with different numbers of shards connect every shard to every shard.
@pytest.mark.long
@pytest.mark.alone
@pytest.mark.parametrize("cpu_counts", [(32, 32, 32), (32, 31, 30), (128, 128, 128)], ids=lambda counts: "-".join(map(str, counts)))
def test_many_shards_replicate_and_commit_over_tls_without_filling_a_listener(start_cluster, optimized_binary, folder, cpu_counts):
    cluster = start_with_tls(start_cluster, optimized_binary, folder, cpu_counts)
    large_machine.create_topic(cluster, TOPIC, 900)
    large_machine.write_everywhere(cluster, TOPIC, 900)
    large_machine.write_everywhere(cluster, TOPIC, 900, "one")
    until("the markers are written", lambda: any(cluster.of_shards(node, "transaction_commits_total") for node in cluster.clients))
    large_machine.await_in_sync(cluster, TOPIC)
    assert [evictions(cluster, node) for node in cluster.clients] == [0, 0, 0]


@pytest.mark.long
@pytest.mark.alone
def test_strangers_that_fill_a_listener_keep_no_shard_from_connecting(start_cluster, optimized_binary, folder):
    cluster = start_with_tls(start_cluster, optimized_binary, folder, (16, 15, 14))
    with strangers(cluster.base_port + 1, 400):
        until("the listener is full", lambda: evictions(cluster, 1))
        large_machine.create_topic(cluster, TOPIC, 300)
        large_machine.write_everywhere(cluster, TOPIC, 300, "one")
        large_machine.await_in_sync(cluster, TOPIC)


def test_cores_auto_runs_the_shards_that_fit_into_the_memory_of_the_compose_file(start_cluster, binary, folder):
    with memory_limit.limited(large_machine.launcher(binary, folder, [128]), 2 << 30, folder / "limited") as limited:
        cluster = start_cluster(1, large_machine.CONFIGS, binary=limited)
        try:
            large_machine.create_topic(cluster, TOPIC, 16)
            large_machine.write_everywhere(cluster, TOPIC, 16)
        finally:
            cluster.script("stop")
        pattern = r"(\d+) shards, not pinned; the memory limit of 2048 MiB is too low for 127 shards"
        logged = re.search(pattern, cluster.path(1, "broker.log").read_text())
        assert logged and 4 <= int(logged[1]) < 20
        assert logged[0] in run(limited, "preflight", "--set=cores.pinned=false", "--data", folder / "preflight")
