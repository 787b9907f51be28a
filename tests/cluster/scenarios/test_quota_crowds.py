"""Quotas with large requests and many connections: `tests/cluster/run quota_crowds`."""

import os

import pytest
from harness.group_wire import PRODUCE, Wire, array, blob, int16, int32, string
from harness.local_cluster import LocalCluster, run
from harness.replicated import Replicated, batch

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

ONE_SHARD = [f"cores={min(os.sched_getaffinity(0))}", "cores.pinned=false"]


def throttle_of_produce(wire, size_bytes):
    """The topic does not exist, but the request is charged."""
    topics = array([string("missing") + array([int32(0) + blob(bytes(size_bytes))])])
    answer = wire.ask(PRODUCE, 7, string(None) + int16(1) + int32(30_000) + topics)
    return int.from_bytes(answer.content[-4:], "big")


def test_a_throttled_request_does_not_hold_the_memory_of_other_clients(binary, folder):
    with LocalCluster(binary, folder, 1, ONE_SHARD) as cluster:
        run(binary, "quota", "set", "--user-defaults", "--producer-byte-rate", 1_000_000, "-b", cluster.bootstrap)
        with Wire(cluster.bootstrap) as first, Wire(cluster.bootstrap) as second:
            assert throttle_of_produce(first, 30_000_000) > 0
            # Had the request waited for the earlier debt, only its own 70 s would be left.
            assert throttle_of_produce(second, 70_000_000) > 71_000


def test_many_consumers_of_one_user_are_all_served(binary, folder):
    with LocalCluster(binary, folder, 1, ONE_SHARD) as cluster:
        partition, records = Replicated(cluster, "limited", replicas=(1,)), batch("x" * 50)
        wires = [Wire(cluster.bootstrap) for _ in range(60)]
        for _ in range(200):
            assert partition.produced(wires[0].ask(*partition.produce_request(records)))[0] == 0
        run(binary, "quota", "set", "--user-defaults", "--consumer-byte-rate", 20_000, "-b", cluster.bootstrap)
        for wire in wires:
            assert partition.fetched(wire.ask(*partition.fetch_request(200)))[2] == []
        for wire in wires:
            answer = wire.ask(*partition.fetch_request())
            throttle_ms = int.from_bytes(answer.content[4:8], "big")
            assert partition.fetched(answer)[2] and throttle_ms <= 10_000, throttle_ms
        for wire in wires:
            wire.close()
