"""A follower of a compacted topic returns with an earlier copy of its disk."""

import shutil

import pytest
from confluent_kafka import Producer
from harness.local_cluster import run, until
from harness.replicated import Replicated

COMPACTION = ["cleanup.policy=compact", "segment.ms=300", "delete.retention.ms=100", "min.cleanable.dirty.ratio=0"]


@pytest.mark.parametrize("runs_empty", [False, pytest.param(True, marks=pytest.mark.long)], ids=["snapshot", "missing mount"])
def test_a_restored_replica_revives_no_key_whose_tombstone_is_gone(start_cluster, folder, runs_empty):
    cluster = start_cluster(3, ["log.cleaner.backoff.ms=100"])
    topic, data, saved = Replicated(cluster, "state", settings=COMPACTION), cluster.path(3, "data"), folder / "snapshot"
    producer = Producer({"bootstrap.servers": cluster.clients[1]})

    def write(key, value):
        producer.produce(topic.topic, value, key)
        assert producer.flush(60) == 0

    def keys(node):
        return {record["key"]["text"] for batch in topic.batches(node) for record in batch["records"]}

    def is_tombstone_gone():
        write("other", "value")
        return keys(1) == keys(2) == {"kept", "other"}

    write("kept", "value")
    write("deleted", "value")
    cluster.script("stop", 3)
    shutil.copytree(data, saved)
    if runs_empty:
        shutil.rmtree(data)
    cluster.script("restart", 3)
    topic.await_isr(1, 2, 3)
    write("deleted", None)
    until("the tombstone is gone", is_tombstone_gone)

    cluster.script("stop", 3)
    topic.await_isr(1, 2)
    shutil.rmtree(data)
    shutil.move(saved, data)
    if not runs_empty:
        assert "outdated copy" in run(cluster.binary, "broker", "--config", cluster.path(3, "server.properties"), code=1)
    cluster.script("restart", 3)
    topic.await_isr(1, 2, 3)
    assert until("the log is readable", lambda: keys(3)) == {"kept", "other"}
