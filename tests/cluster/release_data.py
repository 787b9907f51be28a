"""What the data directories in tests/releases hold: `write` stores it through a released broker, `check` reads it back.

The archives are fixed, so never change what is written here. Add new content for a new release only.
The archives of 5df8be1c and later also hold the state of scripts/harness/releases/features.py, from 9d6cf59b on that of level_5.py,
from 42f3c76b on that of level_6.py, from 27702d58 on that of level_7.py and level_8.py, and from 0a0d097a on that of level_9.py.
"""

import collections
import pathlib
import subprocess

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic
from harness.commits import fetch_commits
from harness import releases
from harness.local_cluster import WAIT_S
from harness.releases import features, level_5, level_6, level_7, level_8, level_9

ARCHIVES = pathlib.Path(__file__).resolve().parents[1] / "releases"
NODE_COUNTS = {"bd5ae46": 1, "e9d3564": 3, "5df8be1c": 3, "9d6cf59b": 3, "42f3c76b": 3, "27702d58": 3, "0a0d097a": 3}

# The archives get older, and nothing in them may expire.
SETTINGS = ["offsets.retention.minutes=2147483647", "group.initial.rebalance.delay.ms=0", "log.cleaner.backoff.ms=100"]
KEPT = {"retention.ms": "-1", "segment.bytes": "1048576"}
TOPICS = {
    "orders": (3, KEPT | {"max.message.bytes": "500000"}),
    "large": (1, KEPT),
    "state": (1, KEPT | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}),
    "recreated": (1, KEPT),
}
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
LARGE_START_OFFSET = 1500
COMMITS = {"billing": {("orders", 0): (17, "note"), ("orders", 2): (50, None)}, "audit": {("large", 0): (2000, None)}}

Record = collections.namedtuple("Record", "offset key value timestamp headers")


def records(topic, partition):
    count, keys, padding = {"orders": (50, 7, 0), "large": (3000, 3000, 1000), "state": (3000, 40, 1000), "recreated": (5, 5, 0)}[topic]
    return [
        Record(
            offset,
            f"key-{offset % keys}".encode(),
            None if topic == "orders" and offset % 10 == 9 else f"{topic}-{partition}-{offset}".encode().ljust(padding, b"."),
            1_790_000_000_000 + offset,
            [("n", str(offset).encode())],
        )
        for offset in range(count)
    ]


def broker_configs(release, folder):
    of_features = [*features.CONFIGS, "log.journal.bytes=16777216"] if releases.has_features(release) else []
    of_level_5 = level_5.configs(folder) if releases.has_level_5(release) else []
    # The smallest ack buffers, so that they wrap around.
    of_level_6 = [*level_6.configs(folder), "log.ack.buffer.bytes=262144"] if releases.has_level_6(release) else []
    return [*SETTINGS, *of_features, *of_level_5, *of_level_6]


def archive(release, stop):
    return ARCHIVES / f"{release}-{stop}.tar.xz"


def unpack(release, stop, folder):
    subprocess.run(["tar", "--extract", "--no-same-owner", "--file", archive(release, stop)], cwd=folder, check=True)


def expect_unwritten_records(binary, release, folder):
    """The nodes were killed, so their newest records are in no segment."""
    for node in features.NODES:
        if releases.has_features(release):
            features.expect_only_in_journal(binary, folder, node)
        if releases.has_level_6(release):
            level_6.expect_only_in_ack_buffers(folder, node)


def expect_files(binary, release, stop, folder):
    """The stopped nodes have the files that the checks are about."""
    if stop == "killed":
        expect_unwritten_records(binary, release, folder)
    if releases.has_level_8(release):
        level_7.expect_files(folder)
        assert ("deferring" in level_7.mark_kinds(folder, level_7.DEFERRING)) == (stop == "killed")
        level_8.expect_files(binary, folder)
    if releases.has_level_9(release):
        level_9.expect_files(folder)


def results(futures):
    return [future.result(WAIT_S) for future in futures.values()]


def produce(bootstrap, topic, partition, sent, codec="none"):
    """Returns the offsets that the broker assigned."""
    config = {"bootstrap.servers": bootstrap, "enable.idempotence": True, "compression.type": codec, "batch.size": 100_000}
    producer, offsets = Producer(config), []

    def on_delivery(error, message):
        offsets.append(error or message.offset())

    for record in sent:
        producer.produce(topic, record.value, record.key, partition, on_delivery, timestamp=record.timestamp, headers=record.headers)
    assert producer.flush(WAIT_S) == 0, f"{topic}-{partition} does not acknowledge"
    return offsets


def consume(bootstrap, topic, partition):
    config = {"group.id": "unused", "enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 20}
    consumer = Consumer({"bootstrap.servers": bootstrap, **config})
    consumer.assign([TopicPartition(topic, partition, -2)])
    read = []
    while (message := consumer.poll(WAIT_S)) is not None and not message.error():
        read.append(Record(message.offset(), message.key(), message.value(), message.timestamp()[1], message.headers()))
    consumer.close()
    assert message is not None and message.error().code() == KafkaError._PARTITION_EOF, f"{topic}-{partition} does not read to its end"
    return read


def write(bootstrap, node_count, await_compaction):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    results(admin.create_topics([NewTopic(name, 2, node_count) for name in ("deleted", "recreated")]))
    produce(bootstrap, "recreated", 0, records("orders", 0))
    results(admin.delete_topics(["deleted", "recreated"]))
    results(admin.create_topics([NewTopic(name, 1, node_count, config=configs) for name, (_, configs) in TOPICS.items()]))
    results(admin.create_partitions([NewPartitions("orders", 3)]))
    for partition in range(3):
        for at, codec in enumerate(CODECS):
            produce(bootstrap, "orders", partition, records("orders", partition)[10 * at : 10 * at + 10], codec)
    for topic in ("large", "state", "recreated"):
        produce(bootstrap, topic, 0, records(topic, 0))
    results(admin.delete_records([TopicPartition("large", 0, LARGE_START_OFFSET)]))
    await_compaction(lambda: len(consume(bootstrap, "state", 0)) < len(records("state", 0)))
    for group, commits in COMMITS.items():
        consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group})
        offsets = [TopicPartition(*place, offset, *filter(None, [note])) for place, (offset, note) in commits.items()]
        consumer.commit(offsets=offsets, asynchronous=False)
        consumer.close()


def check(bootstrap, node_count, other_topics):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    listed = admin.list_topics(timeout=WAIT_S).topics
    assert set(listed) == {*TOPICS, "__consumer_offsets", *other_topics}, listed
    for topic, (partition_count, configs) in TOPICS.items():
        assert [len(it.replicas) for it in listed[topic].partitions.values()] == [node_count] * partition_count, topic
        [described] = results(admin.describe_configs([ConfigResource("topic", topic)]))
        assert {name: described[name].value for name in configs} == configs, topic
        for partition in range(partition_count):
            check_partition(bootstrap, topic, partition)
    for group, commits in COMMITS.items():
        consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group})
        committed = fetch_commits(consumer, [TopicPartition(*place) for place in commits])
        consumer.close()
        assert {(it.topic, it.partition): (it.offset, it.metadata or None) for it in committed} == commits, committed


def check_partition(bootstrap, topic, partition):
    """An append gets the next offset. Once it is acknowledged, the high watermark has passed all stored records."""
    written = records(topic, partition)
    written.append(Record(len(written), b"new", b"after the upgrade", 1_790_000_100_000, [("n", b"")]))
    assert produce(bootstrap, topic, partition, written[-1:]) == [written[-1].offset], (topic, partition)
    read = consume(bootstrap, topic, partition)
    if topic == "state":
        assert len(read) < len(written) and all(record == written[record.offset] for record in read)
        assert {record.key: record for record in read} == {record.key: record for record in written}
    else:
        assert read == written[LARGE_START_OFFSET if topic == "large" else 0 :], (topic, partition)
