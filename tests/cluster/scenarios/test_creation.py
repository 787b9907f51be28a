"""Failures during the creation of a large topic, and what Metadata answers around a failover."""

import os
import shutil
import signal

import pytest
from harness.group_wire import Wire, array, int16, int32, string
from harness.local_cluster import LocalCluster, until
from harness.replicated import CREATE_TOPICS, Replicated, states

SETTINGS = ["broker.session.timeout.ms=4000", "auto.leader.rebalance.enable=false"]


def begin_creation(cluster, wire, topic, partition_count):
    """Returns when broker 2 has made its first directory."""
    wanted = string(topic) + int32(partition_count) + int16(3) + array([]) + array([])
    wire.send(CREATE_TOPICS, 4, array([wanted]) + int32(60_000) + b"\0")
    until("the creation begins", lambda: any(cluster.path(2, f"data/{topic}-{index}").exists() for index in range(4)))


def kill(cluster, *nodes):
    for node in nodes:
        os.kill(cluster.pids[node], signal.SIGKILL)


def await_fenced(cluster, node, serving_count):
    until("the broker is fenced", lambda: cluster.metric(node, "brokers") == serving_count)


@pytest.mark.long
def test_an_interrupted_creation_needs_no_replica_that_was_never_in_sync(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        cluster.await_whole()
        kill(cluster, 3)
        await_fenced(cluster, 1, 2)
        with Wire(cluster.clients[1]) as wire:
            begin_creation(cluster, wire, "large", 2000)
            kill(cluster, 1, 2)
        for node in (1, 2):
            cluster.script("restart", node)

        def are_led():
            partitions = states(cluster.clients[1], "large")
            return len(partitions) == 2000 and all(state.leader in (1, 2) for state in partitions)

        until("every partition has a leader", are_led)


def test_replicas_that_lost_their_directories_wait_for_the_one_that_has_records(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        cluster.await_whole()
        partition = Replicated(cluster, "lost")
        partition.confirm(1, ["a", "b"])
        kill(cluster, 3)
        partition.await_isr(1, 2)
        partition.confirm(1, ["c"])
        for node in (1, 2):
            cluster.script("kill", node)
            shutil.rmtree(partition.directory(node))
        for node in (1, 2, 3):
            cluster.script("restart", node)
            assert partition.state(node).leader == -1, "an empty replica leads"
        assert partition.stored(3) == ["a", "b"]


def test_metadata_follows_a_failover_during_a_creation(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        cluster.await_whole()
        partition = Replicated(cluster, "small")
        with Wire(cluster.clients[2]) as wire:
            begin_creation(cluster, wire, "large", 3000)
            kill(cluster, 1)
            until("another replica leads", lambda: any(partition.fetch(node)[0] == 0 for node in (2, 3)))
            assert 1 not in [partition.state(node).leader for node in (2, 3)]
