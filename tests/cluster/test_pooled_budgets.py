"""On a machine with many cores, one job can use the memory of the shards that are idle."""

import os
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
from harness.local_cluster import run, until
from harness.schema_wire import SchemaWire, error_codes
from harness.suite import CHECKOUT

SHARD_COUNT = 16
CONFIGS = [
    "cores=auto",
    "log.journal.bytes=1048576",
    "log.cleaner.backoff.ms=200",
    "log.cleaner.dedupe.buffer.size=4194304",
    # The coordinators then have 128 MiB in all, 8 MiB for each shard.
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
]


def create(cluster, topic, partition_count=1, configs=None):
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.create_topics([NewTopic(topic, partition_count, config=configs or {})])[topic].result()


def compact(cluster, topic, removed_count):
    """Returns how many bytes the cleaner wrote."""
    names = ("cleaner_records_removed_total", "cleaner_runs_total", "cleaner_write_bytes_total")
    removed, runs, written_bytes = (cluster.of_shards(1, name) for name in names)
    configs = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"}
    entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in configs.items()]
    admin, resource = AdminClient({"bootstrap.servers": cluster.bootstrap}), ConfigResource("topic", topic, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result()
    until("the log is compacted", lambda: cluster.of_shards(1, names[1]) > runs)
    assert cluster.of_shards(1, names[0]) == removed + removed_count
    return cluster.of_shards(1, names[2]) - written_bytes


@pytest.mark.long
class TestPooledBudgets:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster, folder):
        run("cc", "-shared", "-fPIC", "-o", folder / "many_cpus.so", CHECKOUT / "tests/support/many_cpus.c", "-ldl")
        os.environ.update(LD_PRELOAD=str(folder / "many_cpus.so"), CORELOG_TEST_CPUS=str(SHARD_COUNT))
        cluster = start_cluster(1, CONFIGS)
        del os.environ["LD_PRELOAD"]
        assert cluster.page(1, "/metrics").count("\ncorelog_cleaner_runs_total{") >= SHARD_COUNT - 1
        return cluster

    def test_keys_that_fit_into_the_dedupe_buffer_are_compacted_in_one_pass(self, cluster):
        create(cluster, "keys")
        producer = Producer({"bootstrap.servers": cluster.bootstrap})
        for number in range(90_000):
            producer.produce("keys", "v", f"{number % 80_000:05}")
        assert producer.flush(60) == 0
        written_bytes = compact(cluster, "keys", 10_000)
        print(f"compaction wrote {written_bytes} bytes")
        assert written_bytes <= 90_000 * 16

    def test_a_batch_that_needs_more_than_a_shards_window_is_accepted_found_and_compacted(self, cluster):
        create(cluster, "large", configs={"max.message.bytes": "50000000"})
        errors, timestamp = [], int(time.time() * 1000)
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "compression.type": "snappy", "message.max.bytes": 50_000_000})
        for later_ms, value in enumerate([bytes(24 << 20), b"small"]):
            producer.produce("large", value, "k", timestamp=timestamp + later_ms, on_delivery=lambda error, _: errors.append(error))
            producer.flush(60)
        assert errors == [None, None]
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused"})
        assert consumer.offsets_for_times([TopicPartition("large", 0, timestamp)], timeout=60)[0].offset == 0
        consumer.close()
        compact(cluster, "large", 1)

    def test_the_groups_of_one_partition_can_exceed_a_shards_share(self, cluster):
        create(cluster, "offsets", 20)
        partitions = [{"PartitionIndex": index, "CommittedOffset": 1, "CommittedMetadata": "m" * 4_000} for index in range(20)]
        with SchemaWire(cluster.bootstrap) as wire:

            def commit(group):
                body = {"GroupId": group, "GenerationIdOrMemberEpoch": -1, "Topics": [{"Name": "offsets", "Partitions": partitions}]}
                return error_codes(wire.ask("OffsetCommit", body, version=8))

            until("there is a coordinator", lambda: not error_codes(wire.ask("FindCoordinator", {"Key": "g"}, version=3)))
            until("the coordinator serves", lambda: not commit("first"))
            for number in range(150):
                assert not commit(f"group-{number}")
            until("the groups are counted", lambda: cluster.of_shards(1, "group_bytes") > 10 << 20)
            assert not commit("last")

    def test_ids_that_are_used_once_evict_the_idle_ones_and_a_recent_commit_can_be_repeated(self, cluster):
        create(cluster, "sink")
        with SchemaWire(cluster.bootstrap) as wire:

            def init(name, timeout_ms):
                return wire.ask("InitProducerId", {"TransactionalId": name, "TransactionTimeoutMs": timeout_ms}, version=4)

            until("there is a coordinator", lambda: not error_codes(wire.ask("FindCoordinator", {"Key": "t", "KeyType": 1}, version=3)))
            until("the coordinator serves", lambda: not error_codes(init("job", 900_000)))
            job = {"TransactionalId": "job"} | {key: value for key, value in init("job", 900_000).items() if key.startswith("Producer")}
            added = {f"V3AndBelow{key}": value for key, value in job.items()} | {"V3AndBelowTopics": [{"Name": "sink", "Partitions": [0]}]}
            assert not error_codes(wire.ask("AddPartitionsToTxn", added, version=3))
            assert not error_codes(wire.ask("EndTxn", job | {"Committed": True}, version=3))
            for number in range(1_800):
                assert not error_codes(init(f"{number:032000}", 1)), number
            assert not error_codes(wire.ask("EndTxn", job | {"Committed": True}, version=3))
        until("the ids are counted", lambda: 40 << 20 < cluster.of_shards(1, "transaction_bytes") <= 48 << 20)
        assert cluster.of_shards(1, "transactional_id_evictions_total") > 200
