"""The earliest offset of a partition whose replicas have all lost the records just below its log start offset."""

import contextlib
import json
import os
import shutil
import signal

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from harness.local_cluster import LocalCluster, until
from harness.replicated import Replicated
from harness.schema_wire import SchemaWire
from scenarios.journal import RING_CONFIGS, SETTINGS, kill

BROKERS, CONTROLLER = (1, 2), 3
CONFIGS = [*SETTINGS, *RING_CONFIGS["0.ring"]]
EARLIEST, EARLIEST_LOCAL = -2, -4
POLL_S = 0.1
START = 5


def list_offset(topic: Replicated, node: int, timestamp: int) -> tuple[int, int]:
    """Returns the error code and the offset."""
    topics = [{"Name": topic.topic, "Partitions": [{"PartitionIndex": 0, "CurrentLeaderEpoch": -1, "Timestamp": timestamp}]}]
    with SchemaWire(topic.cluster.clients[node]) as wire:
        (partition,) = wire.ask("ListOffsets", {"ReplicaId": -1, "Topics": topics})["Topics"][0]["Partitions"]
    return partition["ErrorCode"], partition["Offset"]


def kill_all(cluster: LocalCluster) -> None:
    """The controller stops first, so that the kill changes no ISR."""
    cluster.freeze(CONTROLLER)
    kill(cluster, CONTROLLER, *BROKERS)


def lose_deleted_records(cluster: LocalCluster, topic: Replicated) -> None:
    """Leaves all nodes down. Both logs end at offset 2, and the log start offset in the metadata is 5."""
    topic.confirm(1, "ab")
    for node in BROKERS:
        cluster.freeze(node)
        shutil.copytree(cluster.path(node, "data"), cluster.path(node, "snapshot"))
        os.kill(cluster.pids[node], signal.SIGCONT)
    leader = topic.await_isr(*BROKERS)
    topic.confirm(leader, "cde")
    assert topic.delete_before(leader, 5) == 0
    kill_all(cluster)
    for node in BROKERS:
        shutil.rmtree(cluster.path(node, "data"))
        cluster.path(node, "snapshot").rename(cluster.path(node, "data"))


class Reader:
    """A consumer that starts at the earliest offset, and fails instead of resetting a position that is out of range."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        self.records: list[tuple[int, str]] = []
        self.lookup_count = 0
        config = {"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"}
        self._consumer = Consumer({**config, "statistics.interval.ms": 100, "stats_cb": self._count_lookups})
        self._consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])

    def _count_lookups(self, statistics: str) -> None:
        self.lookup_count = sum(broker["req"]["ListOffsets"] for broker in json.loads(statistics)["brokers"].values())

    def poll(self) -> Reader:
        for message in self._consumer.consume(100, POLL_S):
            assert not message.error(), message.error()
            self.records.append((message.offset(), message.value().decode()))
        return self

    def close(self) -> None:
        self._consumer.close()


def test_an_unverified_leader_reports_no_earliest_offset_that_would_make_a_consumer_skip_new_records(start_cluster, folder):
    # The snapshots must leave out the metadata log, because a broker may refuse to start with an outdated one.
    configs = [*CONFIGS, f"metadata.log.dir={folder}/metadata-{{id}}"]
    cluster = start_cluster(len(BROKERS), configs, controllers=1)
    topic, intact = (Replicated(cluster, name, BROKERS, ["min.insync.replicas=2"]) for name in ("t", "intact"))
    intact.confirm(1, "ab")
    assert intact.delete_before(1, 2) == 0
    lose_deleted_records(cluster, topic)
    for node in (CONTROLLER, 1):
        cluster.script("restart", node)
    until("broker 1 is the unverified leader of both topics", lambda: cluster.of_shards(1, "unverified_partitions") == 2)
    for timestamp in (EARLIEST, EARLIEST_LOCAL):
        assert list_offset(topic, 1, timestamp) == (0, START)
        assert list_offset(intact, 1, timestamp) == (0, 2), "this log ends exactly at its log start offset"

    with contextlib.closing(Reader(cluster.clients[1], topic.topic)) as reader:
        until("the consumer has its offset", lambda: reader.poll().lookup_count > 0)
        cluster.script("restart", 2)
        leader = topic.await_isr(*BROKERS)
        topic.confirm(leader, "vwxyz")
        until("the consumer has the last record", lambda: (START + 4, "z") in reader.poll().records)
        assert reader.records == list(enumerate("vwxyz", start=START))
    assert list_offset(topic, leader, EARLIEST) == (0, START)


def test_a_leader_without_a_second_log_keeps_its_new_records(start_cluster, folder):
    configs = [*CONFIGS, f"metadata.log.dir={folder}/metadata-{{id}}"]
    cluster = start_cluster(len(BROKERS), configs, controllers=1)
    topic = Replicated(cluster, "t", BROKERS, ["min.insync.replicas=2"])
    lose_deleted_records(cluster, topic)
    for directory in (cluster.path(2, "data"), folder / "metadata-2"):
        shutil.rmtree(directory)
    for node in (CONTROLLER, 1):
        cluster.script("restart", node)
    until("broker 1 is the unverified leader", lambda: cluster.of_shards(1, "unverified_partitions") == 1)
    cluster.script("restart", 2)
    topic.confirm(topic.await_isr(*BROKERS), "vwxyz")
    # Each new leader applies the log start offset of the metadata.
    for node in BROKERS:
        cluster.script("restart", node)
        leader = topic.await_isr(*BROKERS)
        assert list_offset(topic, leader, EARLIEST) == (0, START)
    with contextlib.closing(Reader(cluster.bootstrap, topic.topic)) as reader:
        until("the consumer has the last record", lambda: (START + 4, "z") in reader.poll().records)
        assert reader.records == list(enumerate("vwxyz", start=START))
