"""What Corelog adds to share groups (KIP-932): the metrics, and a state that outlasts restarts and failovers."""

import os
import time

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer
from harness.local_cluster import until
from harness.replicated import states
from harness.schema_wire import SchemaWire, error_codes
from testkit.share_wire import ACCEPT, RECORD_LIMIT, REJECT, RELEASE, Queue, ShareMember, acquired, acquired_by_partition, deliveries

NOT_LEADER_OR_FOLLOWER, SESSION_NOT_FOUND = 6, 122
SETTINGS = ["offsets.topic.num.partitions=1"]


def acknowledge_some(queue, member):
    """Leaves the offsets 2 and 3 released, and 7 to 9 locked."""
    queue.append(10)
    assert member.acquire() == deliveries(range(10))
    assert not member.acknowledge((0, 1, ACCEPT), (2, 3, RELEASE), (4, 4, REJECT), (5, 6, ACCEPT))


# A delivery counts only once its release is stored.
LEFT_OVER = deliveries([2, 3], 2) | deliveries([7, 8, 9])


def test_members_and_acknowledgements_outlast_a_kill(start_cluster):
    cluster = start_cluster(1, SETTINGS)
    with SchemaWire(cluster.bootstrap) as wire, ShareMember(cluster.bootstrap, queue := Queue(wire, "jobs"), "member") as before:
        acknowledge_some(queue, before.join())
        expected = {"sessions": 1, "partitions": 1, "locks": 3}
        expected |= {"deliveries_total": 10, "records_accepted_total": 4, "records_rejected_total": 1}
        until("the metrics are current", lambda: {name: cluster.of_shards(1, f"share_{name}") for name in expected} == expected)
        cluster.script("kill", 1)
    cluster.script("restart", 1)
    cluster.await_whole()
    with ShareMember(cluster.bootstrap, queue, "member") as after:
        queue.wire, after.epoch = after, before.epoch
        until("the coordinator knows the member", lambda: not after.heartbeat()["ErrorCode"])
        assert queue.offsets() == {0: (2, 5)}
        assert after.acknowledge((7, 9, ACCEPT), ShareSessionEpoch=before.session_epoch) == {SESSION_NOT_FOUND}
        assert after.acquire() == LEFT_OVER


def test_a_partition_that_is_added_between_two_kills_starts_at_offset_0(start_cluster):
    cluster = start_cluster(1, SETTINGS)

    def kill_and_restart():
        cluster.script("kill", 1)
        cluster.script("restart", 1)
        cluster.await_whole()

    with SchemaWire(cluster.bootstrap) as wire, ShareMember(cluster.bootstrap, queue := Queue(wire, "jobs", 2, {}), "first") as first:
        queue.append(3, 1)
        first.join(2).start_offsets(0)
        first.stop()
    kill_and_restart()
    with SchemaWire(cluster.bootstrap) as queue.wire:
        queue.grow(3)
        queue.append(3, 2)
    kill_and_restart()
    with SchemaWire(cluster.bootstrap) as queue.wire, ShareMember(cluster.bootstrap, queue, "next") as member:
        assert member.join(3).start_offsets(0, 1, 2) == [0, 3, 0]


def test_a_fetch_that_is_full_still_starts_the_group_in_its_other_partitions(start_cluster):
    """With several shards, each fetch first looks at all partitions."""
    cluster = start_cluster(1, [*SETTINGS, f"cores={min(os.sched_getaffinity(0))}"])
    with SchemaWire(cluster.bootstrap) as wire, ShareMember(cluster.bootstrap, queue := Queue(wire, "jobs", 8, {}), "member") as member:
        member.join(8).start_offsets(0, 1)
        for partition in (0, 1):
            queue.append(100, partition)
        one_record = {"ShareAcquireMode": RECORD_LIMIT, "MaxRecords": 1}
        until("partition 1 is next", lambda: 0 in acquired_by_partition(member.fetch(partitions=[], **one_record)))
        assert acquired(member.fetch(partitions=range(8), **one_record))
        until("all partitions have a start offset", lambda: len(queue.offsets()) == 8)


@pytest.mark.parametrize("moved", ["jobs", "__consumer_offsets"])
def test_locks_and_acknowledgements_outlast_moves_between_disks(moved, start_cluster, folder):
    cluster = start_cluster(1, [*SETTINGS, f"log.dirs={folder}/a,{folder}/b", "group.share.record.lock.duration.ms=60000"])
    with (
        SchemaWire(cluster.bootstrap) as wire,
        ShareMember(cluster.bootstrap, queue := Queue(wire, "jobs"), "holder") as holder,
        ShareMember(cluster.bootstrap, queue, "other") as other,
    ):
        queue.append(2_000)
        held = list(holder.join().acquire())
        other.join()

        def acknowledges_until_it_has_left(source):
            assert not holder.acknowledge((offset := held.pop(), offset, ACCEPT))
            response = other.fetch(MaxWaitMs=0)
            assert (acquired(response), error_codes(response)) == ({}, set())
            return not source.exists()

        for _ in range(3):
            (source,) = folder.glob(f"[ab]/{moved}-0")
            target = folder / ("b" if source.parent.name == "a" else "a")
            queue.must("AlterReplicaLogDirs", {"Dirs": [{"Path": str(target), "Topics": [{"Name": moved, "Partitions": [0]}]}]})
            until("the replica has moved", lambda source=source: acknowledges_until_it_has_left(source))
        assert not holder.acknowledge((0, 0, RELEASE), (1, held[-1], ACCEPT))
        assert other.acquire() == {0: 2}
        assert not other.acknowledge((0, 0, ACCEPT))
        queue.append(1)
        assert other.acquire() == {2_000: 1}


def test_librdkafka_gets_a_released_record_again_and_fetches_only_for_a_poll(start_cluster):
    """The fault lab relies on the second rule."""
    cluster = start_cluster(1, SETTINGS)
    config = {"bootstrap.servers": cluster.bootstrap, "group.id": "jobs", "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 50}
    with SchemaWire(cluster.bootstrap) as wire, ShareConsumer(config) as consumer:
        queue = Queue(wire, "jobs")

        def handle(*types):
            messages = until("records arrive", lambda: list(consumer.poll(0.1)))
            for message, kind in zip(messages, types, strict=True):
                consumer.acknowledge(message, kind)
            assert list(consumer.commit_sync().values()) == [None]
            return {message.offset(): message.delivery_count() for message in messages}

        queue.append(3)
        consumer.subscribe(["jobs"])
        assert handle(AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT) == deliveries(range(3))
        assert handle(AcknowledgeType.RELEASE) == {1: 2}
        time.sleep(0.3)
        with ShareMember(cluster.bootstrap, queue, "other") as other:
            assert other.acquire() == {1: 3}


@pytest.mark.long
def test_a_new_leader_delivers_only_what_was_not_finished(start_cluster):
    cluster = start_cluster(3, SETTINGS)

    def leader_of(topic, asked):
        found = states(cluster.clients[asked], topic)
        return found and found[0].leader

    with SchemaWire(cluster.clients[1]) as wire:
        queue = Queue(wire, "jobs", replication_factor=3)
    with ShareMember(cluster.clients[leader_of("__consumer_offsets", 1)], queue, "member") as member:
        member.join()
    leader = leader_of("jobs", 1)
    follower = leader % 3 + 1
    with ShareMember(cluster.clients[follower], queue, "member") as member:
        misdirected = member.fetch()
        assert error_codes(misdirected) == {NOT_LEADER_OR_FOLLOWER}
        assert [endpoint["NodeId"] for endpoint in misdirected["NodeEndpoints"]] == [leader]
    with ShareMember(cluster.clients[leader], queue, "member") as member:
        queue.wire = member
        acknowledge_some(queue, member)
        cluster.script("kill", leader)
    until("another broker leads", lambda: leader_of("jobs", follower) in set(cluster.clients) - {leader})
    with ShareMember(cluster.clients[leader_of("jobs", follower)], queue, "member") as member:
        assert member.acquire() == LEFT_OVER
