"""Reassignments that only remove followers."""

import shutil

from harness.local_cluster import until
from harness.replicated import Replicated
from harness.schema_wire import SchemaWire, error_codes

CONFIGS = ["broker.session.timeout.ms=20000"]
VALUES = [f"value-{number}" for number in range(20)]


def shrink(topic, through, replicas):
    partition = {"PartitionIndex": 0, "Replicas": replicas}
    request = {"Topics": [{"Name": topic.topic, "Partitions": [partition]}]}
    with SchemaWire(topic.cluster.clients[through]) as wire:
        assert not any(error_codes(wire.ask("AlterPartitionReassignments", request)))


def test_a_shrink_keeps_the_followers_of_a_leader_that_has_lost_its_log_but_is_not_fenced_yet(start_cluster):
    cluster = start_cluster(3, CONFIGS, controllers=1)
    topic = Replicated(cluster, "orders")
    topic.confirm(1, VALUES)
    cluster.freeze(1)
    shrink(topic, 2, [1])
    cluster.script("kill", 1)
    shutil.rmtree(cluster.path(1, "data"))
    cluster.script("restart", 1)
    until("the shrink completes", lambda: topic.state(1).replicas == [1])
    until("the records are served", lambda: topic.fetch(1, 0)[2] == VALUES)


def test_a_shrink_under_a_running_leader_is_complete_when_it_is_answered(start_cluster):
    topic = Replicated(start_cluster(3, CONFIGS), "orders")
    topic.confirm(1, VALUES)
    for replicas in [1, 2], [1]:
        shrink(topic, 3, replicas)
        assert topic.state(3).replicas == replicas
