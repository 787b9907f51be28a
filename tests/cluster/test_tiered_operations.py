"""What an operator does to tiered topics, and sees of them: switching off, damaged segments, the health check and the rate limits."""

import shutil
import time

import pytest
from harness.local_cluster import until
from harness.replicated import Replicated
from harness.schema_wire import SchemaWire
from harness.tiered_topic import CONFIGS, VALUE_BYTES, TieredTopic, directory_configs, value_of

pytestmark = pytest.mark.long

EARLIEST, MAX_TIMESTAMP, DEBUGGING_REPLICA = -2, -3, -2
NOT_LEADER_OR_FOLLOWER = 6
KEEP_ALL = "--set local.retention.bytes=-2"
RACK_AWARE = ["replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector", "auto.leader.rebalance.enable=false"]


def await_uploaded(topic, count):
    until(f"{count} records are uploaded", lambda: topic.describe().get("remote_bytes", 0) > count * VALUE_BYTES)


def segments_of(topic, node=1):
    return sorted(topic.cluster.path(node, f"data/{topic.name}-0").glob("*.log"))


def list_offset(topic, node, timestamp, replica=-1):
    topics = [{"Name": topic.name, "Partitions": [{"PartitionIndex": 0, "CurrentLeaderEpoch": -1, "Timestamp": timestamp}]}]
    with SchemaWire(topic.cluster.clients[node]) as wire:
        return wire.ask("ListOffsets", {"ReplicaId": replica, "Topics": topics})["Topics"][0]["Partitions"][0]


def log_start_on(topic, node):
    return list_offset(topic, node, EARLIEST, DEBUGGING_REPLICA)["Offset"]


def on_three_racks(start_cluster, folder, local_bytes):
    cluster = start_cluster(3, [*directory_configs(folder / "store"), *RACK_AWARE], racks=3)
    configs = CONFIGS | {"local.retention.bytes": local_bytes}
    Replicated(cluster, "orders", settings=[f"{name}={value}" for name, value in configs.items()])
    topic = TieredTopic(cluster, "orders", None)
    topic.write(25)
    await_uploaded(topic, 20)
    return topic


def test_after_switching_off_the_leader_keeps_and_serves_what_a_follower_lacks(start_cluster, folder):
    topic = on_three_racks(start_cluster, folder, 10**12)
    topic.cluster.script("stop", 3)
    for segment in segments_of(topic, 3)[:2]:
        segment.unlink()
    topic.cluster.script("restart", 3)
    until("it is in sync", lambda: 3 in topic.describe()["in_sync"])
    topic.write(20)
    # The ISR cannot spare the follower, so it stays short.
    topic.corelog.run("config alter --topic orders --set min.insync.replicas=3")
    topic.corelog.run("config alter --topic orders --set remote.storage.enable=false --set remote.log.delete.on.disable=true")
    until("the objects are deleted", lambda: not any(folder.glob("store/**/*.log")))
    assert topic.read([0], client_rack="rack-3") == topic.keys
    assert [int(segments_of(topic, node)[0].stem) for node in (1, 2, 3)] == [0, 0, 20]
    topic.cluster.script("stop", 3)
    topic.corelog.run("config alter --topic orders --set remote.storage.enable=true")
    topic.cluster.script("restart", 3)
    until("it is in sync", lambda: 3 in topic.describe()["in_sync"])
    await_uploaded(topic, 40)
    assert topic.read([0], client_rack="rack-3") == topic.keys
    topic.corelog.run("partition move orders 0 --to 3 --yes")
    until("the follower leads", lambda: topic.describe()["leader"] == 3)
    topic.expect_all()


def test_with_the_copy_disabled_a_replica_that_resets_keeps_and_serves_the_whole_log(start_cluster, folder):
    topic = on_three_racks(start_cluster, folder, 1)
    until("all have evicted", lambda: all(int(segments_of(topic, node)[0].stem) == 20 for node in (1, 2, 3)))
    topic.corelog.run(f"config alter --topic orders --set remote.log.copy.disable=true {KEEP_ALL}")
    topic.cluster.script("stop", 3)
    shutil.rmtree(topic.cluster.path(3, "data/orders-0"))
    topic.cluster.script("restart", 3)
    until("it has reset", lambda: topic.cluster.of_shards(3, "remote_resets_total"))
    until("it is in sync", lambda: 3 in topic.describe()["in_sync"])
    topic.write(20)
    assert topic.read([0], client_rack="rack-3") == topic.keys
    assert topic.cluster.of_shards(3, "remote_fetch_bytes_total")
    topic.corelog.run("partition move orders 0 --to 3 --yes")
    until("the follower leads", lambda: topic.describe()["leader"] == 3)
    topic.write(10)
    topic.expect_all()
    assert len(list(folder.glob("store/**/*.log"))) == 2 and topic.describe()["local_start_offset"] == 20
    topic.corelog.run("config alter --topic orders --set remote.log.copy.disable=false --set local.retention.bytes=1")
    topic.await_evicted(50)
    topic.expect_all()


def overwrite(segment, position=350_000):
    with segment.open("r+b") as file:
        file.seek(position)
        file.write(b"damage")


def drop_last_batches(segment):
    with segment.open("r+b") as file:
        file.truncate(12 + int.from_bytes(file.read(12)[8:]))


def test_an_only_replica_serves_its_damaged_segments_from_the_store(start_cluster, folder):
    cluster = start_cluster(1, directory_configs(folder / "store"))
    damages = {"overwritten": overwrite, "shortened": drop_last_batches, "removed": lambda segment: segment.unlink()}
    topics = [TieredTopic(cluster, name, KEEP_ALL) for name in damages]
    for topic in topics:
        topic.write(35)
        await_uploaded(topic, 30)
    topics[0].corelog.run("config alter --topic overwritten --set remote.log.copy.disable=true")
    # The restart empties the cache.
    cluster.script("stop", 1)
    cluster.script("restart", 1)
    for topic in topics:
        until("the log is open", lambda topic=topic: log_start_on(topic, 1) == 0)
        damages[topic.name](segments_of(topic)[1])
        topic.expect_all()
        assert topic.describe()["local_start_offset"] == 0, topic.name


def test_a_lookup_by_time_finds_the_records_of_a_damaged_segment_in_the_store(start_cluster, folder):
    def offset_at(topic, timestamp):
        answers = (list_offset(topic, 1, timestamp) for _ in range(3))
        answer = next(answer for answer in answers if answer["ErrorCode"] != NOT_LEADER_OR_FOLLOWER)
        assert answer["ErrorCode"] == 0, topic.name
        return answer["Offset"]

    cluster, now_ms = start_cluster(1, directory_configs(folder / "store")), int(time.time() * 1000)
    overwritten, removed, absent, newest = topics = [TieredTopic(cluster, name, KEEP_ALL) for name in ("over", "removed", "absent", "new")]
    for topic in topics:
        producer = topic.producer()
        for offset in range(35):
            topic.write(1, producer=producer, timestamp=now_ms + (100 if (topic, offset) == (newest, 13) else offset))
        await_uploaded(topic, 30)
    cluster.script("stop", 1)
    segments_of(absent)[1].unlink()
    cluster.script("restart", 1)
    for topic in topics:
        until("the log is open", lambda topic=topic: log_start_on(topic, 1) == 0)
    overwrite(segments_of(overwritten)[1])
    overwrite(segments_of(newest)[1])
    segments_of(removed)[1].unlink()
    assert offset_at(newest, MAX_TIMESTAMP) == 13
    newest.corelog.run("topic delete-records new --before-offset 11 --yes")
    assert offset_at(newest, MAX_TIMESTAMP) == 13
    for topic in (overwritten, removed, absent):
        assert [offset_at(topic, now_ms + offset) for offset in (13, 5, 20, 34)] == [13, 5, 20, 34], topic.name
        assert offset_at(topic, MAX_TIMESTAMP) == 34


def test_a_consumer_gets_past_damage_that_follows_empty_batches(start_cluster, folder):
    cluster = start_cluster(1, [*directory_configs(folder / "store"), "log.cleaner.backoff.ms=200"])
    topic = TieredTopic(cluster, "orders", None)
    topic.corelog.create_topic("orders", "--set segment.bytes=1048576 --set cleanup.policy=compact --set min.cleanable.dirty.ratio=0.01")
    topic.keys[0], producer = {offset: f"key-{offset}" for offset in range(45)} | {25: "key-8", 26: "key-9"}, topic.producer()
    for key in topic.keys[0].values():
        producer.produce("orders", value_of(key), key, 0)
        producer.flush()
    topic.forget([8, 9])
    until("the end of the first segment is compacted", lambda: topic.read([0]) == topic.keys)
    for config in ("cleanup.policy=delete", "remote.storage.enable=true"):
        topic.corelog.run(f"config alter --topic orders --set {config}")
    await_uploaded(topic, 37)
    cluster.script("stop", 1)
    cluster.script("restart", 1)
    until("the log is open", lambda: log_start_on(topic, 1) == 0)
    overwrite(segments_of(topic)[1], 5000)
    topic.expect_all()


@pytest.mark.parametrize("is_unclean", ["false", "true"])
def test_a_follower_takes_from_the_store_what_its_leader_cannot_read(start_cluster, folder, is_unclean):
    cluster = start_cluster(3, [*directory_configs(folder / "store"), "auto.leader.rebalance.enable=false"])
    topic = TieredTopic(cluster, "orders", f"-r 2 {KEEP_ALL} --set min.insync.replicas=1 --set unclean.leader.election.enable={is_unclean}")
    topic.write(31)
    leader = topic.describe()["leader"]
    (follower,) = set(topic.describe()["replicas"]) - {leader}
    cluster.script("stop", follower)
    topic.write(14)
    await_uploaded(topic, 40)
    cluster.script("stop", leader)
    cluster.script("restart", leader)
    until("the log is open", lambda: log_start_on(topic, leader) == 0)
    overwrite(segments_of(topic, leader)[3])
    cluster.script("restart", follower)
    until("the leader has repaired its segment from the store", lambda: cluster.of_shards(leader, "repaired_segments_total"))
    until("the follower is in sync", lambda: follower in topic.describe()["in_sync"])
    topic.corelog.run(f"partition move orders 0 --to {follower} --yes")
    until("the damaged leader has handed over", lambda: topic.describe()["leader"] == follower)
    topic.expect_all()


def test_the_health_check_names_the_partitions_whose_uploads_fail(start_cluster, folder):
    cluster = start_cluster(1, directory_configs(folder / "store"))
    topic = TieredTopic(cluster, "orders", "--partitions 2")
    topic.write(15)
    topic.await_evicted(10)
    assert topic.corelog.json("cluster health")["problems"] == []
    away = (folder / "store").rename(folder / "away")
    topic.write(15, partition=1)
    (problem,) = until("the stall is reported", lambda: time.sleep(1) or topic.corelog.json("cluster health --ignore-store")["problems"])
    assert (problem["kind"], problem["nodes"]) == ("uploads_stalled", [1])
    assert [(affected["topic"], affected["partition"]) for affected in problem["partitions"]] == [("orders", 1)]
    text = topic.corelog.run("cluster health", code=3).stdout
    assert "cannot use the remote store" in text and "uploads from broker 1" in text and "orders-1" in text
    away.rename(folder / "store")
    until("the stall ends", lambda: not topic.corelog.json("cluster health", code=None)["problems"])


def test_the_remote_rates_and_a_fetch_quota_limit_their_traffic(start_cluster, folder):
    """A slow machine cannot fail a lower bound on the time."""
    cluster = start_cluster(1, [*directory_configs(folder / "store"), "remote.log.manager.copy.max.bytes.per.second=1000000"])
    topic, started = TieredTopic(cluster, "orders"), time.monotonic()
    topic.write(41)
    topic.await_evicted(40)
    assert time.monotonic() - started > 3
    topic.corelog.run("config alter --broker 1 --set remote.log.manager.fetch.max.bytes.per.second=1000000")
    started = time.monotonic()
    topic.expect_all()
    assert time.monotonic() - started > 3
    topic.corelog.run("config alter --broker 1 --unset remote.log.manager.fetch.max.bytes.per.second")
    topic.corelog.run("quota set --client-id limited --consumer-byte-rate 500000")
    assert topic.read([0], client_id="limited") == topic.keys
    assert cluster.of_shards(1, "fetch_throttles_total")
