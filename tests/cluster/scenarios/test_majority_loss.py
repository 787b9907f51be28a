"""What brokers serve without a controller majority, and what their answers say then."""

import base64
import pathlib
import struct
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.commits import fetch_commit
from harness.group_wire import FETCH, PRODUCE, Wire, array, commit, find_coordinator, int16, int32, string
from harness.local_cluster import WAIT_S, LocalCluster, until
from harness.replicated import NOT_LEADER_OR_FOLLOWER, Replicated, batch
from testkit.cluster import QUIET, expect_consumed

from .journal import kill

SETTINGS = ["broker.session.timeout.ms=3000", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=2"]
# Longer than a lease.
LEASE_END_S = 3.5
OFFSET_OUT_OF_RANGE = 1
DESCRIBE_LOG_DIRS = 35
# Of the flexible versions: no tagged fields, and an array of one.
UNTAGGED, ONE = b"\0", b"\2"


def create_offsets_topic(cluster: LocalCluster, topic: str) -> None:
    def commits() -> bool:
        with Wire(cluster.clients[1]) as wire:
            error, node, _ = find_coordinator(wire, "first")
        if error:
            return False
        with Wire(cluster.clients[node]) as wire:
            return not any(commit(wire, "first", {topic: [(0, 0, -1, "")]}).values())

    until("a group commits", commits)
    until("all replicas are in sync", lambda: not any(cluster.of_shards(node, "under_replicated_partitions") for node in cluster.clients))


def expect_stock_clients_work(cluster: LocalCluster, topic: str, node: int) -> None:
    """On an empty topic."""
    values: list[bytes] = []
    errors: list[object] = []
    for config in ({"enable.idempotence": True}, {"acks": 1}):
        producer = Producer({"bootstrap.servers": cluster.clients[node], **config, **QUIET})
        for _ in range(50):
            values.append(str(len(values)).encode())
            producer.produce(topic, values[-1], partition=0, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(WAIT_S) == 0 and not any(errors), errors
    expect_consumed(cluster, topic, "readers", values)
    consumer = Consumer({"bootstrap.servers": cluster.clients[node], "group.id": "readers", **QUIET})
    assert fetch_commit(consumer, topic).offset == len(values)
    assert consumer.get_watermark_offsets(TopicPartition(topic, 0), WAIT_S) == (0, len(values))
    consumer.close()


def compact(content: bytes) -> bytes:
    return bytes([len(content) + 1]) + content


def expect_refusal_without_hint(cluster: LocalCluster, partition: Replicated, node: int, end: int) -> None:
    topic_id = base64.urlsafe_b64decode((partition.directory(node) / "partition.metadata").read_text().split()[-1] + "==")
    produce = b"\0" + int16(1) + int32(1000) + ONE + compact(partition.topic.encode()) + ONE + int32(0) + compact(batch("x")) + 3 * UNTAGGED
    fetch = struct.pack(">iiibii", 0, 0, 1 << 20, 0, 0, -1) + ONE + topic_id + ONE + struct.pack(">iiqiqi", 0, -1, end, -1, -1, 1 << 20)
    fetch += 2 * UNTAGGED + compact(b"") + compact(b"") + UNTAGGED
    host = cluster.clients[node].split(":")[0].encode()
    for key, version, body in ((PRODUCE, 10, produce), (FETCH, 16, fetch)):
        answer = partition.ask(node, key, version, UNTAGGED + body).content
        assert int32(0) + int16(NOT_LEADER_OR_FOLLOWER) in answer and host not in answer, answer


def test_clients_continue_while_the_controller_is_silent_and_the_isr_is_up(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        Replicated(cluster, "stock")
        raw = Replicated(cluster, "raw", (1, 2))
        create_offsets_topic(cluster, "raw")
        cluster.freeze(4)
        try:
            time.sleep(LEASE_END_S)
            expect_stock_clients_work(cluster, "stock", 1)
            raw.confirm(1, "a", acks=1)
            assert raw.stored(2) == ["a"], "acks=1 has waited for the follower"
            assert raw.fetch(1) == (0, 1, ["a"]) and raw.fetch(1, 1) == (0, 1, [])
            assert raw.fetch(1, 9)[0] == OFFSET_OUT_OF_RANGE

            cluster.script("kill", 2)
            until("the leader misses its follower", lambda: raw.fetch(1, 1)[0] == NOT_LEADER_OR_FOLLOWER)
            expect_refusal_without_hint(cluster, raw, 1, end=1)
            assert raw.fetch(1) == (0, 1, ["a"])
        finally:
            cluster.script("kill", 4)


def test_clients_continue_after_three_of_five_voters_are_killed(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 5, SETTINGS) as cluster:
        partition = Replicated(cluster, "survivors", (1, 2), ["min.insync.replicas=2"])
        for node in (3, 4, 5):
            cluster.script("kill", node)
        time.sleep(LEASE_END_S)
        assert partition.produce(1, batch("a")) == (0, 0)
        assert partition.produce(1, batch("b"), acks=1) == (0, 1)
        assert partition.fetch(1) == (0, 2, ["a", "b"]) and partition.latest(1) == (0, 2)


def test_a_leader_that_saw_the_voters_exit_reports_no_latest_offset_without_its_isr(binary: str, folder: pathlib.Path) -> None:
    """It cannot tell whether they have restarted beyond a network partition, and elected its follower."""
    with LocalCluster(binary, folder, 3, SETTINGS) as cluster:
        partition, alone = Replicated(cluster, "replicated"), Replicated(cluster, "alone", (1,))
        partition.confirm(1, "a")
        kill(cluster, 2, 3)
        time.sleep(LEASE_END_S)
        assert partition.latest(1)[0] == partition.fetch(1, 1)[0] == NOT_LEADER_OR_FOLLOWER
        assert partition.fetch(1)[2] == ["a"] and alone.latest(1) == (0, 0)


def test_clients_continue_after_one_of_two_nodes_stops_cleanly(binary: str, folder: pathlib.Path) -> None:
    for stops_controller in (True, False):
        with LocalCluster(binary, folder / str(stops_controller), 2, SETTINGS) as cluster:
            controller = cluster.await_whole()
            stopped = controller if stops_controller else 3 - controller
            Replicated(cluster, "stock", (stopped, 3 - stopped))
            create_offsets_topic(cluster, "stock")
            cluster.script("stop", stopped)
            time.sleep(LEASE_END_S)
            expect_stock_clients_work(cluster, "stock", 3 - stopped)


def test_log_dirs_list_only_topics_with_a_replica_on_the_broker(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 2, SETTINGS) as cluster:
        here = Replicated(cluster, "on-the-first", (1,))
        elsewhere = Replicated(cluster, "on-the-second", (2,))
        until("the first broker knows both topics", lambda: elsewhere.state(1).leader == 2)
        for topics in (int32(-1), array(string(name) + array([int32(0)]) for name in ("on-the-first", "on-the-second"))):
            answer = here.ask(1, DESCRIBE_LOG_DIRS, 1, topics).content
            assert b"on-the-first" in answer and b"on-the-second" not in answer, answer
