"""A replica of a compacted topic returns with an earlier copy of its disk."""

import shutil

import pytest
from confluent_kafka import Producer
from harness.local_cluster import run, until
from harness.replicated import Replicated

COMPACTION = ["cleanup.policy=compact", "segment.ms=300", "delete.retention.ms=100", "min.cleanable.dirty.ratio=0"]


class Compacted(Replicated):
    def __init__(self, cluster, replicas, *configs):
        super().__init__(cluster, "state", replicas, [*COMPACTION, *configs])
        self._producer = Producer({"bootstrap.servers": cluster.bootstrap})

    def write(self, key, value):
        self._producer.produce(self.topic, value, key)
        assert self._producer.flush(60) == 0

    def keys(self, node):
        return {record["key"]["text"] for batch in self.batches(node) for record in batch["records"]}

    def is_tombstone_gone(self):
        self.write("other", "value")
        return self.keys(1) == self.keys(2) == {"kept", "other"}


@pytest.mark.parametrize("runs_empty", [False, pytest.param(True, marks=pytest.mark.long)], ids=["snapshot", "missing mount"])
def test_a_restored_replica_revives_no_key_whose_tombstone_is_gone(start_cluster, folder, runs_empty):
    cluster = start_cluster(3, ["log.cleaner.backoff.ms=100"])
    topic, data, saved = Compacted(cluster, (1, 2, 3)), cluster.path(3, "data"), folder / "snapshot"
    topic.write("kept", "value")
    topic.write("deleted", "value")
    cluster.script("stop", 3)
    shutil.copytree(data, saved)
    if runs_empty:
        shutil.rmtree(data)
    cluster.script("restart", 3)
    topic.await_isr(1, 2, 3)
    topic.write("deleted", None)
    until("the tombstone is gone", topic.is_tombstone_gone)

    cluster.script("stop", 3)
    topic.await_isr(1, 2)
    shutil.rmtree(data)
    shutil.move(saved, data)
    if not runs_empty:
        assert "outdated copy" in run(cluster.binary, "broker", "--config", cluster.path(3, "server.properties"), code=1)
    cluster.script("restart", 3)
    topic.await_isr(1, 2, 3)
    assert until("the log is readable", lambda: topic.keys(3)) == {"kept", "other"}


@pytest.mark.parametrize("order", [(1, 2), (2, 1)], ids=["elected first", "follower"])
def test_a_restored_replica_that_is_still_eligible_revives_no_key(start_cluster, folder, order):
    cluster = start_cluster(2, ["log.cleaner.backoff.ms=100"], controllers=1)
    topic, saved = Compacted(cluster, (1, 2), "min.insync.replicas=2"), folder / "snapshot"
    topic.write("kept", "value")
    topic.write("deleted", "value")
    directory = topic.directory(1)
    cluster.script("stop", 1)
    shutil.copytree(directory, saved)
    cluster.script("restart", 1)
    topic.await_isr(1, 2)
    topic.write("deleted", None)
    until("the tombstone is gone", topic.is_tombstone_gone)

    for node in (2, 1):
        cluster.script("stop", node)
    shutil.rmtree(directory)
    shutil.move(saved, directory)
    for node in order:
        cluster.script("restart", node)
    topic.await_isr(1, 2)
    assert until("the log has caught up", lambda: "other" in (keys := topic.keys(1)) and keys) == {"kept", "other"}
