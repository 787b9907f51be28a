"""Transactions beside damaged coordinator logs, stopped brokers, missing rights and changed configs."""

import struct

import pytest
from confluent_kafka import KafkaException, TopicPartition
from harness import group_wire
from harness.command_line import REFUSED, CommandLine
from harness.group_wire import NONE
from harness.local_cluster import WAIT_S, LocalCluster, until
from harness.replicated import states

from .group_offsets import commit, committed
from .transactions import SETTINGS, UNSTABLE_OFFSET_COMMIT, Writer, stable_offset

# A byte of a batch, and the bits that are flipped in it.
RECORD, HUGE_BASE_OFFSET, BASE_OFFSET_PLUS_512, NEGATIVE_BASE_OFFSET, NEGATIVE_DELTA = (70, 1), (4, 1), (6, 2), (0, 128), (23, 128)


def restart_with_damaged_offsets(cluster, batch, flip):
    byte, bits = flip
    cluster.script("stop", 1)
    segment = cluster.path(1, f"data/__consumer_offsets-0/{0:020}.log")
    content, position = bytearray(segment.read_bytes()), 0
    for _ in range(batch):
        position += 12 + struct.unpack_from(">i", content, position + 8)[0]
    content[position + byte] ^= bits
    segment.write_bytes(content)
    cluster.script("restart", 1)


def await_log(cluster, node, words):
    until(f"the log says '{words}'", lambda: words in cluster.path(node, "broker.log").read_text())


@pytest.mark.long
def test_a_damaged_marker_is_reported_and_changes_no_outcome(binary, folder):
    commit_marker, abort_marker = 1, 3
    flips = [NEGATIVE_DELTA, NEGATIVE_BASE_OFFSET, HUGE_BASE_OFFSET, RECORD]
    for batch, flip in [*((abort_marker, flip) for flip in flips), (commit_marker, RECORD)]:
        with LocalCluster(binary, folder / f"{batch}-{flip[0]}", 1, SETTINGS) as cluster:
            corelog = CommandLine(cluster)
            corelog.create_topic("t", "--partitions 2")
            writer = Writer(cluster, "writer")
            writer.begin("committed", 1)
            writer.commit()
            writer.begin("aborted", 99)
            writer.abort()
            writer.producer.begin_transaction()
            writer.producer.send_offsets_to_transaction([TopicPartition("t", 1, 5)], writer.group, WAIT_S)
            writer.commit()
            restart_with_damaged_offsets(cluster, batch, flip)
            await_log(cluster, 1, "skipping damaged data while loading a coordinator")
            corelog.run("group describe g")
            assert stable_offset(cluster, 1) == (NONE, 1)


def test_a_raised_base_offset_costs_a_coordinator_only_that_batch(binary, folder):
    with LocalCluster(binary, folder, 1, SETTINGS) as cluster:
        CommandLine(cluster).create_topic("t", "--partitions 1")
        groups = [f"g{index}" for index in range(600)]
        with group_wire.Wire(cluster.clients[1]) as wire:
            until("the offsets topic exists", lambda: group_wire.find_coordinator(wire, "g")[0] == NONE)
            commit(cluster, 1, groups[0], "t", 5)
            # The log must be longer than one read of the load.
            for group in groups[1:]:
                assert group_wire.commit(wire, group, {"t": [(0, 5, -1, "x" * 4000)]})["t", 0] == NONE
        restart_with_damaged_offsets(cluster, 3, BASE_OFFSET_PLUS_512)
        assert [group for group in groups if committed(cluster, [1], group, "t") != 5] == ["g3"]
        await_log(cluster, 1, "skipping damaged data while loading a coordinator")


def test_damage_to_another_groups_commit_leaves_an_offset_pending(binary, folder):
    with LocalCluster(binary, folder, 1, SETTINGS) as cluster:
        CommandLine(cluster).create_topic("t", "--partitions 1")
        Writer(cluster, "writer").begin("open", 1)
        for offset in (7, 8):
            commit(cluster, 1, "other", "t", offset)
        restart_with_damaged_offsets(cluster, 1, RECORD)
        assert committed(cluster, [1], "other", "t") == 8
        assert stable_offset(cluster, 1) == (UNSTABLE_OFFSET_COMMIT, -1)


def test_consume_waits_for_the_pending_offsets_of_its_own_partitions_only(binary, folder):
    with LocalCluster(binary, folder, 1, [*SETTINGS, "group.initial.rebalance.delay.ms=0"]) as cluster:
        corelog = CommandLine(cluster)
        for topic in "tu":
            corelog.create_topic(topic, "--partitions 1")
            corelog.run(f"produce {topic}", "input\n")
        writer = Writer(cluster, "writer")
        writer.begin("output", 1)
        corelog.fails("consume t -g g -n 1 --isolation read_committed --timeout 2s", REFUSED, "UNSTABLE_OFFSET_COMMIT")
        writer.commit()
        writer.begin("output", 2)
        assert corelog.lines("consume u -g g -e --isolation read_committed") == ["input"]


def test_a_transaction_is_aborted_after_the_largest_timeout_was_lowered(binary, folder):
    with LocalCluster(binary, folder, 1, SETTINGS) as cluster:
        corelog = CommandLine(cluster)
        corelog.create_topic("t", "--partitions 1")
        Writer(cluster, "writer").begin("open")
        cluster.script("stop", 1)
        (config,) = cluster.path(1, "").glob("*.properties")
        config.write_text(config.read_text() + "\ntransaction.max.timeout.ms=60000\n")
        cluster.script("restart", 1)
        corelog.run("transaction abort writer --yes")
        assert corelog.json("transaction list --state ongoing") == []


@pytest.mark.long
def test_a_transaction_that_waits_for_a_broker_is_logged_and_not_taken_for_hanging(binary, folder):
    settings = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "transaction.state.log.replication.factor=1",
    ]
    with LocalCluster(binary, folder, 2, [*SETTINGS, *settings], controllers=1) as cluster:
        cluster.await_whole()
        corelog = CommandLine(cluster)
        corelog.create_topic("t", "--partitions 2 --replication-factor 1")
        writer = Writer(cluster, "writer")
        writer.begin("first")
        writer.producer.produce("t", "second", partition=1)
        assert writer.producer.flush(WAIT_S) == 0
        coordinator = states(cluster.clients[1], "__transaction_state")[0].leader
        partitions = states(cluster.clients[1], "t")
        (remote,) = [index for index in (0, 1) if partitions[index].leader != coordinator]

        aborting = Writer(cluster, "aborting").producer
        aborting.begin_transaction()
        aborting.produce("t", "aborted", partition=remote)
        assert aborting.flush(WAIT_S) == 0

        cluster.script("stop", partitions[remote].leader)
        aborting.abort_transaction(WAIT_S)
        with pytest.raises(KafkaException, match="_TIMED_OUT"):
            writer.producer.commit_transaction(1)
        await_log(cluster, coordinator, "a commit waits for a partition without a leader")
        await_log(cluster, coordinator, f"partitions=t-{remote}")

        corelog.run("acl add --principal User:other --topic __transaction_state --operation Describe")
        cluster.script("stop", coordinator)
        cluster.script("restart", partitions[remote].leader)
        corelog.fails(f"transaction abort --topic t:{remote} --start-offset 0 --yes", REFUSED, "TOPIC_AUTHORIZATION_FAILED")
        cluster.script("restart", coordinator)
        writer.commit()
        until("both records are read", lambda: sorted(corelog.lines("consume t -e --isolation read_committed")) == ["first", "second"])
