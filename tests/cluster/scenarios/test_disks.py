"""Full disks and stored high watermarks, on three brokers with a controller of their own."""

import os
import time

from harness.group_wire import Wire, commit, fetch_offsets, find_coordinator, int32
from harness.local_cluster import LocalCluster, run, until
from harness.replicated import ELECT_LEADERS, OFFSET_NOT_AVAILABLE, Replicated, batch, states
from testkit.cluster import corelog

from .disks import DISK_BYTES, MIB, SETTINGS, fill, on_small_disks, send

COORDINATOR_LOAD_IN_PROGRESS, PREFERRED_LEADER_NOT_AVAILABLE = 14, 80


def leaders(cluster, topic):
    return [(state.leader, state.epoch) for state in states(cluster.clients[2], topic)]


def test_a_full_leader_transfers_leadership_and_takes_none_until_it_has_room(binary, folder):
    with on_small_disks(binary, folder, "leader.imbalance.check.interval.seconds=1") as (cluster, disks):
        p0 = Replicated(cluster, "moves", partitions=6)
        p0.confirm(1, "abc")
        fill(cluster, disks, 2, 0.97, 1)
        fill(cluster, disks, 1, 0.97, 1)
        until("the only broker with room leads", lambda: {leader for leader, _ in leaders(cluster, "moves")} == {3})
        p0.confirm(3, "d")
        before = leaders(cluster, "moves")
        answer = p0.ask(3, ELECT_LEADERS, 0, p0.only(b"") + int32(10_000))
        answer.take(">ii"), answer.string()
        assert answer.take(">iih")[2] == PREFERRED_LEADER_NOT_AVAILABLE
        new = Replicated(cluster, "new")
        until("a new topic leaves the full broker", lambda: new.state(3).leader == 3)

        fill(cluster, disks, 3, 0.97, 1)
        time.sleep(3)
        assert leaders(cluster, "moves") == before, "no leadership moves while every disk is full"
        assert p0.produce(3, batch("x"))[0] != 0
        assert p0.shown(3) == list("abcd")

        disks[1].clear()
        until("leadership returns", lambda: {leader for leader, _ in leaders(cluster, "moves")} == {1})
        p0.confirm(1, "e")
        assert p0.shown(1) == list("abcde")


def test_a_full_follower_stops_fetching_and_catches_up_when_it_has_room(binary, folder):
    with on_small_disks(binary, folder) as (cluster, disks):
        p0 = Replicated(cluster, "backlog")
        p0.confirm(1, "a")
        fill(cluster, disks, 3, 0.995, 2)
        assert send(cluster, "backlog", 10 * MIB)
        p0.await_isr(1, 2)
        time.sleep(1)
        before = cluster.of_shards(3, "replication_received_bytes_total")
        time.sleep(3)
        received = cluster.of_shards(3, "replication_received_bytes_total") - before
        assert received < MIB, f"the full follower has received {received} bytes"
        disks[3].clear()
        p0.await_isr(1, 2, 3)


def test_brokers_on_one_disk_fill_it_with_records_and_stop_at_the_mark(binary, folder):
    with on_small_disks(binary, folder, is_shared=True) as (cluster, disks):
        corelog(cluster, 1, "topic", "create", "fills", "--partitions", 6)
        empty, total = disks[1].used_and_total_bytes()
        # Followers still write what their leaders accepted below the mark. With one small request in flight per broker that is under
        # 1 MB, whatever the timing. With kcat's defaults it can be more than the 9 MB that this disk has above the mark.
        small_requests = "max.in.flight=1", "batch.size=100000"
        # On a busy machine a send may also time out before the disk is full.
        refusals = (not send(cluster, "fills", 8 * MIB, *small_requests) for _ in range(DISK_BYTES // (8 * MIB)))
        assert any(is_refused and cluster.metric(1, "disk_guard_level") > 0 for is_refused in refusals)
        used, _ = disks[1].used_and_total_bytes()
        assert 0.93 < used / total < 0.99, f"{used} of {total} bytes are used"
        count = len(run("kcat", "-Cqe", "-b", cluster.bootstrap, "-t", "fills", "-f", "x"))
        assert 3 * count * 10_000 > 0.9 * (used - empty), f"{count} records occupy {used - empty} bytes"


def test_a_lone_replica_serves_records_but_no_latest_state_after_all_were_killed(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        topics = [Replicated(cluster, f"lone-{number}") for number in range(4)]

        def ask_coordinator(nodes, ask):
            with Wire(cluster.clients[nodes[0]]) as wire:
                error, node, _ = find_coordinator(wire, "g")
            if error or node not in nodes:
                return None
            with Wire(cluster.clients[node]) as wire:
                return ask(wire)

        place, offsets = ("lone-0", 0), {"lone-0": [(0, 42, -1, "")]}
        until("42 is committed", lambda: ask_coordinator([1, 2, 3], lambda wire: commit(wire, "g", offsets)) == {place: 0})
        for p0 in topics:
            p0.confirm(1, "abc")
        # Less than the 10 s after which an idle partition may be checkpointed.
        time.sleep(5)
        # The controller goes first, so that every replica stays eligible.
        for node in (4, 1, 2, 3):
            cluster.script("kill", node)
        # It returns with one shard instead of one for each core.
        with open(cluster.path(2, "server.properties"), "a") as properties:
            properties.write(f"cores={min(os.sched_getaffinity(0))}\n")
        for node in (4, 2):
            cluster.script("restart", node)
        for p0 in topics:
            until("the lone replica leads alone", lambda p0=p0: p0.state(2)[::3] == (2, {2}))
            until("it serves every record", lambda p0=p0: p0.shown(2) == list("abc"))
            assert p0.latest(2)[0] == OFFSET_NOT_AVAILABLE, "one disk cannot prove where the log ends"
        loading = until("it is the coordinator", lambda: ask_coordinator([2], lambda wire: fetch_offsets(wire, "g")))
        assert loading[1] == COORDINATOR_LOAD_IN_PROGRESS, "one disk cannot prove that it has the last commit"
        cluster.script("restart", 3)
        until("the groups load", lambda: ask_coordinator([2, 3], lambda wire: fetch_offsets(wire, "g")) == ({place: (42, -1, "", 0)}, 0))
