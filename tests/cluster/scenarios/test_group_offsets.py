"""Committed offsets are the same before and after the group coordinator moves."""

import contextlib
import os
import signal

from harness import group_wire
from harness.group_wire import COORDINATOR_NOT_AVAILABLE, DELETE_GROUPS, NONE, OFFSET_DELETE, Wire, array, int16, int32, string
from harness.local_cluster import LocalCluster, until
from harness.replicated import CREATE_TOPICS, Replicated

from .group_offsets import await_coordinator, commit, committed, offsets_leader

DELETE_TOPICS = 20
LARGE_PARTITION_COUNT = 600

# One coordinator for all groups. A stalled follower stays in the ISR for longer than a commit waits for it.
SETTINGS = [
    "offsets.topic.num.partitions=1",
    "auto.leader.rebalance.enable=false",
    "broker.session.timeout.ms=20000",
    "replica.lag.time.max.ms=20000",
]


def test_timed_out_group_writes_read_the_same_before_and_after_a_failover(binary, folder):
    groups = ["committing", "deleted", "offset-deleted"]
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        Replicated(cluster, "t")
        coordinator = await_coordinator(cluster)
        others = [node for node in cluster.clients if node != coordinator]
        for group in groups:
            commit(cluster, coordinator, group, "t", 1000)

        with contextlib.ExitStack() as stack:
            committing, deleting, deleting_offset = (stack.enter_context(Wire(cluster.clients[coordinator])) for _ in groups)
            cluster.freeze(others[0])
            stack.callback(os.kill, cluster.pids[others[0]], signal.SIGCONT)
            group_wire.send_commit(committing, groups[0], {"t": [(0, 7, -1, "")]})
            deleting.send(DELETE_GROUPS, 1, array([string(groups[1])]))
            deleting_offset.send(OFFSET_DELETE, 0, string(groups[2]) + array([string("t") + array([int32(0)])]))
            assert group_wire.receive_commit(committing) == {("t", 0): COORDINATOR_NOT_AVAILABLE}
            assert deleting.receive().content.endswith(int16(COORDINATOR_NOT_AVAILABLE))
            assert deleting_offset.receive().int16() == COORDINATOR_NOT_AVAILABLE
            assert [committed(cluster, [coordinator], group, "t") for group in groups] == [1000] * 3

        # Once a later write is acknowledged, the high watermark has passed the three.
        commit(cluster, coordinator, "later", "t", 0)
        before = [committed(cluster, [coordinator], group, "t") for group in groups]
        cluster.script("stop", coordinator)
        after = [committed(cluster, others, group, "t") for group in groups]
        assert before == after == [7, -1, -1], (before, after)


def test_an_offset_of_a_recreated_topic_survives_a_move_to_a_broker_that_is_creating_directories(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        coordinator = await_coordinator(cluster)
        others = [node for node in cluster.clients if node != coordinator]
        Replicated(cluster, "x", replicas=[coordinator])
        commit(cluster, coordinator, "g", "x", 7)

        with Wire(cluster.clients[coordinator]) as wire:
            # The coordinator has no replica of the large topic, so only its successors are busy.
            assignments = array(int32(index) + array(map(int32, others)) for index in range(LARGE_PARTITION_COUNT))
            large = string("large") + int32(-1) + int16(-1) + assignments + array([])
            assert wire.ask(CREATE_TOPICS, 2, array([large]) + int32(30_000) + b"\0").content.endswith(int16(NONE) + string(None))
            delete(wire, "x")
        Replicated(cluster, "x", replicas=[coordinator])
        assert committed(cluster, [coordinator], "g", "x") == -1
        commit(cluster, coordinator, "g", "x", 42)

        cluster.script("stop", coordinator)
        assert committed(cluster, others, "g", "x") == 42
        # A broker answers CreateTopics when it has applied all earlier changes, the deletion among them.
        (successor,) = until("the metadata names the successor", lambda: {offsets_leader(cluster, others[0])} & set(others))
        Replicated(cluster, "later", replicas=[successor])
        commit(cluster, successor, "g", "later", 0)
        assert committed(cluster, others, "g", "x") == 42


def test_a_coordinator_that_missed_a_deletion_loses_no_commit_for_the_recreated_topic(binary, folder):
    with LocalCluster(binary, folder, 3, [*SETTINGS[:2], "broker.session.timeout.ms=3000"], controllers=1) as cluster:
        coordinator = await_coordinator(cluster)
        others = [node for node in cluster.clients if node != coordinator]
        Replicated(cluster, "x", replicas=others)
        commit(cluster, coordinator, "g", "x", 7)

        with Wire(cluster.clients[coordinator]) as committing, Wire(cluster.clients[others[0]]) as admin:
            cluster.freeze(coordinator)
            try:
                delete(admin, "x")
                assert create(admin, "x", others) == NONE
                group_wire.send_commit(committing, "g", {"x": [(0, 42, -1, "")]})
            finally:
                os.kill(cluster.pids[coordinator], signal.SIGCONT)
            is_acknowledged = group_wire.receive_commit(committing) == {("x", 0): NONE}

        # Once a commit for a later topic is acknowledged, the coordinator has applied the deletion. The thawed broker's metadata
        # may still name itself, so every broker is tried.
        Replicated(cluster, "later", replicas=others)

        def commits_later(node):
            with Wire(cluster.clients[node]) as wire:
                return group_wire.commit(wire, "g", {"later": [(0, 0, -1, "")]})["later", 0] == NONE

        current = until("a coordinator takes a commit", lambda: list(filter(commits_later, cluster.clients)))
        assert committed(cluster, current, "g", "x") in ({42} if is_acknowledged else {42, -1})


def test_a_name_is_not_reused_while_a_fenced_coordinator_has_no_successor(binary, folder):
    with LocalCluster(binary, folder, 2, [SETTINGS[0], "offsets.topic.replication.factor=1"], controllers=1) as cluster:
        with Wire(cluster.clients[1]) as wire:
            until("a coordinator is found", lambda: group_wire.find_coordinator(wire, "g")[0] == NONE)
        coordinator = offsets_leader(cluster, 1)
        (other,) = set(cluster.clients) - {coordinator}
        Replicated(cluster, "x", replicas=[other])
        commit(cluster, coordinator, "g", "x", 7)

        with Wire(cluster.clients[other]) as admin:
            cluster.freeze(coordinator)
            try:
                delete(admin, "x")
                assert create(admin, "x", [other]) == COORDINATOR_NOT_AVAILABLE
                assert create(admin, "new", [other]) == NONE
            finally:
                os.kill(cluster.pids[coordinator], signal.SIGCONT)
            until("the name is free again", lambda: create(admin, "x", [other]) == NONE)
        assert committed(cluster, [coordinator], "g", "x") == -1


def test_a_silent_broker_that_missed_a_deletion_holds_up_no_other_name(binary, folder):
    with LocalCluster(binary, folder, 2, SETTINGS, controllers=1) as cluster, Wire(cluster.clients[1]) as admin:
        assert create(admin, "x", [1]) == NONE
        cluster.freeze(2)
        try:
            delete(admin, "x")
            assert create(admin, "new", [1]) == NONE
        finally:
            os.kill(cluster.pids[2], signal.SIGCONT)


def delete(admin, topic):
    assert admin.ask(DELETE_TOPICS, 1, array([string(topic)]) + int32(30_000)).content.endswith(int16(NONE))


def create(admin, topic, replicas):
    """Returns the error code."""
    wanted = string(topic) + int32(-1) + int16(-1) + array([int32(0) + array(map(int32, replicas))]) + array([])
    content = admin.ask(CREATE_TOPICS, 2, array([wanted]) + int32(30_000) + b"\0").content
    return int.from_bytes(content.partition(string(topic))[2][:2], "big", signed=True)
