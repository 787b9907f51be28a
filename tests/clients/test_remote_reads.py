"""Consumers and tools on topics whose older records are only in the remote store."""

import json
import os
import subprocess
import time

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from harness import object_store
from harness.local_cluster import WAIT_S, run, until
from harness.schema_wire import SchemaWire
from harness.suite import CACHE

KAFKA_STORAGE_ERROR, REQUEST_TIMED_OUT = 56, 7
EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD = -2, -3, -4, -5, -6
DEBUGGING_REPLICA = -2
TASK_INTERVAL = "remote.log.manager.task.interval.ms=100"
VALUE = bytes(50_000)
# Three segments and a part of a fourth.
RECORD_COUNT = 70
NEWEST_INDEX = 12


class Topic:
    """Keeps only its active segments on disk."""

    def __init__(self, cluster, name, partitions=1, replicas=1, configs=("local.retention.bytes=1",)):
        self.cluster, self.name = cluster, name
        configs = ["remote.storage.enable=true", "segment.bytes=1048576", "file.delete.delay.ms=0", *configs]
        self.corelog("topic", "create", name, "-p", partitions, "-r", replicas, *(f"--set={config}" for config in configs))
        self.first_ms = int(time.time() * 1000) - 60_000

    def corelog(self, *words):
        return run(self.cluster.binary, *words, "-b", self.cluster.bootstrap)

    def describe(self):
        return json.loads(self.corelog("topic", "describe", self.name, "--json"))[0]["partitions"]

    def fill(self):
        """The timestamps rise by 10 ms, but an early record has the largest."""
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap, "batch.num.messages": 2, "enable.idempotence": True})
        for index in range(RECORD_COUNT):
            timestamp = self.first_ms + (5_000 if index == NEWEST_INDEX else 10 * index)
            producer.produce(self.name, VALUE, str(index), partition=0, timestamp=timestamp)
        assert producer.flush(WAIT_S) == 0
        return self.await_local_start(RECORD_COUNT - 20)

    def await_local_start(self, least):
        until("the segments are evicted", lambda: all(partition["local_start_offset"] >= least for partition in self.describe()))
        return self.describe()[0]["local_start_offset"]

    def consumer(self, **configs):
        configs = {name.replace("_", "."): value for name, value in configs.items()}
        common = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "error"}
        return Consumer({"bootstrap.servers": self.cluster.bootstrap, "check.crcs": True, **common, **configs})

    def keys(self, offset=0, partitions=1, **configs):
        """The keys of each partition, from `offset` to the end."""
        consumer, keys, ended = self.consumer(**configs), [[] for _ in range(partitions)], set()
        consumer.assign([TopicPartition(self.name, partition, offset) for partition in range(partitions)])

        def has_all():
            for message in consumer.consume(1000, 0.05):
                if error := message.error():
                    assert error.code() == KafkaError._PARTITION_EOF, error
                    ended.add(message.partition())
                else:
                    keys[message.partition()].append(message.key().decode())
            return len(ended) == partitions

        until("the consumer is at the end", has_all)
        consumer.close()
        return keys

    def list_offset(self, timestamp, node=1, version=11, **fields):
        topics = [{"Name": self.name, "Partitions": [{"PartitionIndex": 0, "CurrentLeaderEpoch": -1, "Timestamp": timestamp}]}]
        with SchemaWire(self.cluster.clients[node]) as wire:
            return wire.ask("ListOffsets", {"ReplicaId": -1, "Topics": topics, **fields}, version)["Topics"][0]["Partitions"][0]

    def fetch(self, *offsets, node=1, wait_ms=0, version=12):
        partitions = [{"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": 1} for offset in offsets]
        request = {"MaxWaitMs": wait_ms, "MinBytes": 1, "MaxBytes": 1 << 20, "Topics": [{"Topic": self.name, "Partitions": partitions}]}
        with SchemaWire(self.cluster.clients[node]) as wire:
            return wire.ask("Fetch", request, version)["Responses"][0]["Partitions"]


def numbers(start=0, end=RECORD_COUNT):
    return [str(index) for index in range(start, end)]


def start_with_directory(start_cluster, folder, count):
    store = ["remote.log.storage.system.enable=true", f"remote.storage.url={(folder / 'store').as_uri()}"]
    return start_cluster(count, [*store, TASK_INTERVAL, "remote.fetch.max.wait.ms=30000", "transaction.state.log.num.partitions=1"])


def java_tool(cluster, name, *options):
    command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{CACHE}/kafka/libs/*", f"org.apache.kafka.tools.{name}"]
    return subprocess.run([*command, "--bootstrap-server", cluster.bootstrap, *options], capture_output=True, text=True, check=True).stdout


class TestBothTiers:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster, folder):
        return start_with_directory(start_cluster, folder, 1)

    @pytest.fixture(scope="class")
    @staticmethod
    def topic(cluster):
        topic = Topic(cluster, "events")
        topic.local_start = topic.fill()
        return topic

    def test_a_fetch_that_does_not_wait_gets_remote_records(self, topic):
        assert topic.fetch(30)[0]["Records"]

    def test_a_consumer_reads_from_the_start_and_from_inside_a_batch(self, topic):
        assert topic.keys() == [numbers()]
        assert topic.keys(25, fetch_min_bytes=5_000_000, fetch_wait_max_ms=100) == [numbers(25)]

    def test_offsets_are_listed_across_both_tiers(self, topic):
        expected = {EARLIEST: 0, MAX_TIMESTAMP: NEWEST_INDEX, EARLIEST_LOCAL: topic.local_start, LATEST_TIERED: topic.local_start - 1}
        expected |= {EARLIEST_PENDING_UPLOAD: topic.local_start, topic.first_ms + 41: 5, topic.first_ms + 600: NEWEST_INDEX}
        for timestamp, offset in expected.items():
            listed = topic.list_offset(timestamp)
            assert (listed["ErrorCode"], listed["Offset"], listed["LeaderEpoch"]) == (0, offset, 0), timestamp
        assert topic.list_offset(topic.first_ms + 5_001)["Offset"] == -1

    def test_the_tools_show_both_sizes_and_read_both_tiers(self, topic):
        (partition,) = topic.describe()
        assert partition["remote_bytes"] // len(VALUE) == topic.local_start
        assert partition["local_bytes"] // len(VALUE) == RECORD_COUNT - topic.local_start
        assert partition["upload_lag_bytes"] == 0
        assert "UPLOAD LAG" in topic.corelog("topic", "describe", topic.name)
        until("the console has the size", lambda: json.loads(topic.cluster.page(1, "/api/topics/events"))["remote_bytes"])
        assert "remote size" in topic.cluster.page(1, "/topics/events")
        assert len(topic.corelog("consume", topic.name, "--from", "earliest", "--until-end").splitlines()) >= RECORD_COUNT

    def test_aborted_records_stay_hidden_also_if_their_marker_is_in_another_segment(self, cluster):
        topic = Topic(cluster, "transactions")
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "id", "batch.num.messages": 2})
        producer.init_transactions(WAIT_S)
        for first, last, end in [(0, 5, "commit"), (5, 45, "abort"), (45, 50, "commit"), (50, 52, "abort"), (52, 85, "commit")]:
            producer.begin_transaction()
            for index in range(first, last):
                producer.produce(topic.name, VALUE, str(index), partition=0)
            assert producer.flush(WAIT_S) == 0
            getattr(producer, f"{end}_transaction")(WAIT_S)
        topic.await_local_start(60)
        later = numbers(45, 50) + numbers(52, 85)
        assert topic.keys(isolation_level="read_committed") == [numbers(0, 5) + later]
        assert topic.keys(30, isolation_level="read_committed") == [later]
        assert topic.keys(isolation_level="read_uncommitted") == [numbers(0, 85)]

    def test_a_missing_object_is_named_and_no_consumer_passes_it(self, cluster, folder):
        earlier = set(folder.glob("store/**/*.log"))
        topic = Topic(cluster, "damaged")
        topic.fill()
        lost = sorted(set(folder.glob("store/**/*.log")) - earlier)[1]
        offset, kept = int(lost.name[:20]), lost.rename(folder / "kept")
        assert topic.fetch(offset)[0]["ErrorCode"] == KAFKA_STORAGE_ERROR
        until("the log names the object", lambda: lost.name in cluster.path(1, "broker.log").read_text())
        consumer, keys = topic.consumer(), []
        consumer.assign([TopicPartition(topic.name, 0, 0)])

        def count_keys():
            keys.extend(message.key().decode() for message in consumer.consume(100, 0.2) if not message.error())
            return len(keys)

        until("the consumer reaches the object", lambda: count_keys() >= offset)
        assert count_keys() == offset
        kept.rename(lost)
        until("the consumer continues", lambda: count_keys() >= RECORD_COUNT)
        consumer.close()
        assert keys == numbers()

    @pytest.mark.long
    def test_the_java_tools_list_and_read_both_tiers(self, topic):
        for name, offset in [("earliest-local", 0), ("latest-tiered", -1), ("earliest-pending-upload", 0)]:
            listed = java_tool(topic.cluster, "GetOffsetShell", "--topic", topic.name, "--time", name)
            assert listed.split() == [f"{topic.name}:0:{topic.local_start + offset}"]
        options = ["--topic", topic.name, "--partition", "0", "--offset", "earliest", "--max-messages", str(RECORD_COUNT)]
        options += ["--formatter-property=print.key=true", "--formatter-property=print.value=false"]
        assert java_tool(topic.cluster, "consumer.ConsoleConsumer", *options).split() == numbers()

    @pytest.mark.long
    def test_one_consumer_reads_a_thousand_remote_partitions(self, cluster):
        topic, count = Topic(cluster, "wide", partitions=1000, configs=["local.retention.ms=1000"]), 3
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
        for index in range(count * 1000):
            producer.produce(topic.name, VALUE[:5000], str(index // 1000), partition=index % 1000)
        assert producer.flush(WAIT_S) == 0
        topic.await_local_start(count)
        assert topic.keys(partitions=1000) == [numbers(0, count)] * 1000


@pytest.mark.long
def test_a_follower_and_a_new_leader_read_from_the_store_and_know_its_epochs(start_cluster, folder):
    cluster = start_with_directory(start_cluster, folder, 3)
    topic = Topic(cluster, "replicated", replicas=3)
    local_start = topic.fill()
    leader = topic.describe()[0]["leader"]
    for node in {1, 2, 3} - {leader}:
        until(
            "the follower has evicted too",
            lambda node=node: topic.list_offset(EARLIEST_LOCAL, node, ReplicaId=DEBUGGING_REPLICA)["Offset"] == local_start,
        )
        assert topic.fetch(0, node=node)[0]["Records"]
    cluster.script("stop", leader)
    assert topic.keys() == [numbers()]
    leader = topic.describe()[0]["leader"]
    assert [topic.list_offset(at, leader)["LeaderEpoch"] for at in (EARLIEST, LATEST_TIERED, topic.first_ms)] == [0, 0, 0]
    with SchemaWire(cluster.clients[leader]) as wire:
        topics = [{"Topic": topic.name, "Partitions": [{"Partition": 0, "CurrentLeaderEpoch": -1, "LeaderEpoch": 0}]}]
        (end,) = wire.ask("OffsetForLeaderEpoch", {"ReplicaId": -1, "Topics": topics})["Topics"][0]["Partitions"]
    assert (end["LeaderEpoch"], end["EndOffset"]) == (0, RECORD_COUNT)


@pytest.mark.long
def test_a_hanging_store_delays_no_local_records_and_times_lookups_out(start_cluster, folder):
    with object_store.SeaweedFS(folder / "store") as server, object_store.Proxy(server.port, delay_s=0.03) as proxy:
        os.environ.update(object_store.ENVIRONMENT)
        topic = Topic(start_cluster(1, [*object_store.store_configs(proxy.port), TASK_INTERVAL]), "stalled")
        local_start = topic.fill()
        proxy.fault = "hang"
        # The connection's own timeout is shorter than this wait.
        remote, local = topic.fetch(0, local_start, wait_ms=600_000)
        assert (remote["ErrorCode"], bool(remote["Records"]), bool(local["Records"])) == (0, False, True)
        assert topic.list_offset(topic.first_ms, TimeoutMs=200)["ErrorCode"] == REQUEST_TIMED_OUT
        proxy.fault = None
        assert topic.keys() == [numbers()]
