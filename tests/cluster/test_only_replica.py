"""What a replica acknowledges alone outlasts a power loss. Needs root or sudo."""

import contextlib

import pytest
import release_data
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.commits import fetch_commit
from harness.local_cluster import WAIT_S
from harness.replicated import Replicated
from volumes import restart

# No background sync hides a missing one.
CONFIGS = ["offsets.topic.num.partitions=1", "log.flush.interval.ms=3600000"]
VALUES = [f"v{number}".encode() for number in range(200)]


def produce(cluster, topic, acks):
    producer, errors = Producer({"bootstrap.servers": cluster.clients[1], "acks": acks, "batch.num.messages": 7}), []
    for value in VALUES:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(WAIT_S) == 0 and not any(errors)


def stored(cluster, topic):
    return [record.value for record in release_data.consume(cluster.bootstrap, topic, 0)]


def group(cluster):
    return contextlib.closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "g"}))


def test_a_single_broker_syncs_acks_all_and_commits_but_nothing_else(volume, start_cluster):
    cluster = start_cluster(1, [*CONFIGS, f"log.dirs={volume.path}/data"])
    for name, configs in {"all": [], "one": [], "like-kafka": ["flush.only.replica=false"]}.items():
        Replicated(cluster, name, (1,), configs)
    produce(cluster, "all", "all")
    with group(cluster) as consumer:
        fetch_commit(consumer, "all")
        consumer.commit(offsets=[TopicPartition("all", 0, 150)], asynchronous=False)
    sync_count = cluster.of_shards(1, "fdatasync_seconds_count")
    produce(cluster, "one", 1)
    produce(cluster, "like-kafka", "all")
    assert cluster.of_shards(1, "fdatasync_seconds_count") == sync_count > 0
    volume.drop_out(cluster, 1)
    restart(cluster, 1)
    assert stored(cluster, "all") == VALUES
    with group(cluster) as consumer:
        assert fetch_commit(consumer, "all").offset == 150


@pytest.mark.parametrize(
    ("replicas", "configs"), [((1, 2), []), pytest.param((1, 2, 3), ["min.insync.replicas=1"], marks=pytest.mark.long)]
)
def test_a_leader_whose_followers_are_gone_syncs_acks_all(volume, start_cluster, folder, replicas, configs):
    cluster = start_cluster(len(replicas), [*CONFIGS, f"log.dirs={folder}/volume-{{id}}/data"], controllers=1)
    topic = Replicated(cluster, "t", replicas, configs)
    for node in replicas[1:]:
        cluster.script("stop", node)
    topic.await_isr(1)
    produce(cluster, "t", "all")
    volume.drop_out(cluster, 1)
    restart(cluster, *replicas)
    topic.await_isr(*replicas)
    assert stored(cluster, "t") == VALUES
