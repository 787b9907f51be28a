"""Replicas that lack records of the remote log, with the store available and with the store down."""

import contextlib
import shutil

import pytest
from harness.local_cluster import until
from harness.tiered_topic import TieredTopic, directory_configs

pytestmark = pytest.mark.long


@contextlib.contextmanager
def outage(store):
    moved = store.rename(store.with_name("unreachable"))
    store.touch()
    yield
    store.unlink()
    moved.rename(store)


def segments_of(cluster, node, topic):
    return sorted(cluster.path(node, f"data/{topic.name}-0").glob("*.log"))


def test_an_uncleanly_elected_leader_continues_the_remote_log_and_accepts_nothing_before(start_cluster, folder):
    cluster = start_cluster(3, directory_configs(folder / "store"))
    topic = TieredTopic(cluster, "orders", "-r 2 --set min.insync.replicas=1 --set unclean.leader.election.enable=true")
    topic.write(3)
    leader = topic.describe()["leader"]
    (behind,) = set(topic.describe()["in_sync"]) - {leader}
    cluster.script("stop", behind)
    topic.write(32)
    topic.await_evicted(30)
    cluster.script("kill", leader)
    with outage(folder / "store"):
        cluster.script("restart", behind)
        log = cluster.path(behind, "broker.log")
        until("the new leader waits for the store", lambda: "cannot load the state at the end of the remote log" in log.read_text())
        producer = topic.producer(message_timeout_ms=1000)
        errors = []
        producer.produce(topic.name, b"early", on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        assert errors[0] is not None
    topic.forget(range(30, 35))
    assert topic.write(12) == list(range(30, 42))
    cluster.script("restart", leader)
    until("the old leader is in sync", lambda: leader in topic.describe()["in_sync"])
    assert list(cluster.path(leader, "data/__set_aside").glob("orders-0/*"))
    cluster.script("stop", behind)
    topic.expect_all()


def test_followers_are_rebuilt_and_repaired_from_their_leader_while_the_store_is_down(start_cluster, folder):
    cluster = start_cluster(3, directory_configs(folder / "store"))
    kept = TieredTopic(cluster, "kept", "-r 3 --set local.retention.bytes=-2")
    evicted = TieredTopic(cluster, "evicted", "-r 3 --set local.retention.bytes=1200000")
    kept.write(25)
    evicted.write(35)
    until("the sealed segments are uploaded", lambda: kept.describe()["remote_bytes"] > 2_000_000)
    leaders = {kept.describe()["leader"], evicted.describe()["leader"]}
    node = next(node for node in cluster.clients if node not in leaders)
    evicted.await_evicted(20)
    until("the follower has evicted", lambda: int(segments_of(cluster, node, evicted)[0].stem) == 20)
    cluster.script("stop", node)
    shutil.rmtree(cluster.path(node, "data/kept-0"))
    with segments_of(cluster, node, evicted)[0].open("r+b") as segment:
        segment.seek(500)
        segment.write(b"damage")
    with outage(folder / "store"):
        cluster.script("restart", node)
        until("the damage is repaired", lambda: cluster.of_shards(node, "repaired_segments_total"))
        for topic in (kept, evicted):
            until(f"{topic.name} is in sync", lambda topic=topic: node in topic.describe()["in_sync"])
        assert not cluster.of_shards(node, "remote_resets_total")
    for topic in (kept, evicted):
        topic.corelog.run(f"partition move {topic.name} 0 --to {node} --yes")
        until("it leads", lambda topic=topic: topic.describe()["leader"] == node)
        topic.expect_all()
