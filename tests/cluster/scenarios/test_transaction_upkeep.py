"""Transactions in logs that compaction, DeleteRecords, kills and repairs change. The random runs compare both protocols with a model."""

import random
import time

import pytest
from harness.local_cluster import LocalCluster, until
from harness.replicated import Replicated
from harness.schema_wire import SchemaWire, values_of

from .transaction_upkeep import GROUP, OFFSETS, Brokers, Model, Producer, transactional_batch

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

# Positions in a batch.
MAGIC, PRODUCER_ID_END = 16, 50
SETTINGS = [
    "transaction.state.log.num.partitions=1",
    "offsets.topic.num.partitions=1",
    "log.cleaner.backoff.ms=100",
    "log.retention.check.interval.ms=200",
    "log.roll.ms=150",
    "log.cleaner.min.cleanable.ratio=0.01",
    "log.cleaner.delete.retention.ms=1",
]


def check(brokers, model, producers, max_bytes):
    """Returns how many committed records compaction has removed."""
    removed_count = 0
    for topic, committed in model.committed.items():
        start, end = brokers.offset(topic, -2), brokers.offset(topic, -1)
        first_open = [offset for producer in producers for name, offset, _ in producer.records if name == topic]
        assert all(end <= max(offset, start) for offset in first_open), (topic, end, first_open)
        read = set(brokers.committed_offsets(topic, start, end, max_bytes))
        expected = {offset for offset in committed if start <= offset < end}
        assert read <= expected, f"{topic}: aborted records were read: {sorted(read - expected)}"
        newest = {committed[offset]: offset for offset in sorted(committed)}
        required = expected & set(newest.values()) if topic == "compacted" else expected
        assert required <= read, f"{topic}: committed records are missing: {sorted(required - read)}"
        removed_count += len(expected - read)
    if all(producer.group_offset is None for producer in producers):
        body = {"GroupId": GROUP, "Topics": [{"Name": "trimmed", "PartitionIndexes": [0]}], "RequireStable": True}
        assert values_of(brokers.do(OFFSETS, "OffsetFetch", 7, body), "CommittedOffset") == [model.group_offset]
    return removed_count


def run(cluster, seed, round_count):
    rng, brokers, model, nodes = random.Random(seed), Brokers(cluster), Model(), list(cluster.clients)
    Replicated(cluster, "compacted", nodes, ["cleanup.policy=compact"])
    Replicated(cluster, "trimmed", nodes[::-1])
    for key_type in (0, 1):
        brokers.do("trimmed", "FindCoordinator", 3, {"Key": GROUP, "KeyType": key_type})
    producers = [Producer(brokers, model, f"p{index}", is_v2=index % 2) for index in range(4)]
    for _ in range(round_count):
        for _ in range(80):
            producer, draw = rng.choice(producers), rng.random()
            if draw < 0.55:
                producer.produce(rng.choice(list(model.committed)), b"%d" % rng.randrange(12))
            elif draw < 0.67:
                producer.send_offset()
            elif draw < 0.93:
                producer.end(commits=rng.random() < 0.5)
            elif draw < 0.96:
                producer.init()
            elif draw < 0.97:
                offset = rng.randint(brokers.offset("trimmed", -2), brokers.offset("trimmed", -1, isolation=0))
                body = {"Topics": [{"Name": "trimmed", "Partitions": [{"Offset": offset}]}], "TimeoutMs": 30_000}
                brokers.do("trimmed", "DeleteRecords", 1, body)
            else:
                time.sleep(0.2)
        if brokers.down is None:
            brokers.kill(rng.choice(nodes))
        elif len(nodes) > 1:
            brokers.restart()
        if len(nodes) == 1:
            brokers.restart()
        check(brokers, model, producers, max_bytes=rng.choice([500, 1 << 20]))
    for producer in producers:
        producer.end(commits=True)
    for topic in model.committed:
        until("no transaction hangs", lambda topic=topic: brokers.offset(topic, -1) == brokers.offset(topic, -1, isolation=0))
    assert check(brokers, model, producers, max_bytes=1) > 0, "compaction has not run"


def test_one_broker_keeps_transactions_atomic_through_compaction_and_kills(binary, folder):
    with LocalCluster(binary, folder, 1, SETTINGS) as cluster:
        run(cluster, seed=1, round_count=10)


def test_three_brokers_keep_transactions_atomic_through_compaction_and_kills(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        run(cluster, seed=2, round_count=10)


def flip_byte(path, position):
    with open(path, "r+b") as file:
        byte = file.read(position + 1)[position]
        file.seek(position)
        file.write(bytes([byte ^ 1]))


def flip_last_value_byte(path, batch_bytes):
    flip_byte(path, batch_bytes - 2)


def test_a_repair_inside_a_transaction_keeps_the_records_that_the_leader_cannot_read(binary, folder, policy="compact"):
    with LocalCluster(binary, folder, 2, SETTINGS[:2], controllers=1) as cluster:
        settings = [f"cleanup.policy={policy}", "min.compaction.lag.ms=3600000", "segment.ms=200", "min.insync.replicas=1"]
        topic, brokers = Replicated(cluster, "compacted", [1, 2], settings), Brokers(cluster)
        brokers.do("compacted", "FindCoordinator", 3, {"Key": "p", "KeyType": 1})
        producer = Producer(brokers, Model(), "p", is_v2=True)
        for key in (b"a", b"b"):
            producer.produce("compacted", key)
            time.sleep(0.4)
        producer.end(commits=True)
        until("the marker is committed", lambda: brokers.offset("compacted", -1) == 3)
        for node in (2, 1):
            cluster.script("stop", node)
        if policy == "delete":
            # A compaction leaves this file behind.
            (topic.directory(2) / "cleaner.checkpoint").touch()
        batch_bytes = len(transactional_batch(producer.identity, 0, b"a", b"v"))
        first, second = topic.segments(2)[:2]
        intact = [first.read_bytes()[:batch_bytes], second.read_bytes()[:batch_bytes]]
        flip_last_value_byte(topic.segments(1)[0], batch_bytes)
        flip_last_value_byte(second, batch_bytes)
        for node in (1, 2):
            cluster.script("restart", node)
            until("the damage is found", lambda node=node: cluster.of_shards(node, "damaged_copies_total") > 0)
        # A replica that is going to truncate has done so by then.
        time.sleep(5)
        assert first.exists() and first.read_bytes()[:batch_bytes] == intact[0], "the last intact replica of a record was deleted"

        cluster.script("stop", 1)
        flip_last_value_byte(topic.segments(1)[0], batch_bytes)
        cluster.script("restart", 1)
        topic.await_isr(1, 2)
        stored = b"".join(path.read_bytes() for path in topic.segments(2))
        assert all(batch in stored for batch in intact)


def test_a_repair_of_a_formerly_compacted_log_keeps_the_records_that_the_leader_cannot_read(binary, folder):
    test_a_repair_inside_a_transaction_keeps_the_records_that_the_leader_cannot_read(binary, folder, policy="delete")


def test_compacted_replicas_that_are_damaged_inside_one_transaction_repair_each_other(binary, folder):
    with LocalCluster(binary, folder, 2, SETTINGS[:2], controllers=1) as cluster:
        settings = ["cleanup.policy=compact", "min.compaction.lag.ms=3600000", "segment.ms=200"]
        topic, brokers = Replicated(cluster, "compacted", [1, 2], settings), Brokers(cluster)
        brokers.do("compacted", "FindCoordinator", 3, {"Key": "p", "KeyType": 1})
        producer = Producer(brokers, Model(), "p", is_v2=True)
        for key in (b"a", b"b"):
            producer.produce("compacted", key)
            time.sleep(0.4)
        producer.end(commits=True)
        until("the marker is committed", lambda: brokers.offset("compacted", -1) == 3)
        for node in (2, 1):
            cluster.script("stop", node)
        intact = {path: path.read_bytes() for path in (topic.segments(1)[1], topic.segments(2)[0])}
        for path in intact:
            flip_last_value_byte(path, len(intact[path]))
        for node in (1, 2):
            cluster.script("restart", node)
        until("both are repaired", lambda: all(path.read_bytes() == before for path, before in intact.items()))
        assert [cluster.of_shards(node, "log_truncations_total") for node in (1, 2)] == [0, 0]


def test_a_repair_does_not_take_an_outcome_from_a_damaged_marker(binary, folder):
    with LocalCluster(binary, folder, 2, SETTINGS[:2], controllers=1) as cluster:
        topic, brokers = Replicated(cluster, "trimmed", [1, 2], ["segment.ms=200", "min.insync.replicas=1"]), Brokers(cluster)
        brokers.do("trimmed", "FindCoordinator", 3, {"Key": "p", "KeyType": 1})
        producer = Producer(brokers, Model(), "p", is_v2=True)
        for commits in (True, False, True):
            producer.produce("trimmed", b"a")
            time.sleep(0.4)
            producer.end(commits)
            time.sleep(0.4)
        cluster.script("stop", 2)
        cluster.script("restart", 2)
        topic.await_isr(1, 2)
        # The scrubber has passed by then, so a fetch finds the later damage first.
        time.sleep(4)
        first_marker, aborted_batch = topic.segments(2)[1:3]
        flip_byte(first_marker, PRODUCER_ID_END)
        flip_byte(aborted_batch, MAGIC)
        with SchemaWire(cluster.clients[2]) as wire:
            partitions = [{"FetchOffset": 2, "PartitionMaxBytes": 70}]
            wire.ask("Fetch", {"ReplicaId": -1, "Topics": [{"Topic": "trimmed", "Partitions": partitions}]}, 11)
        until("both segments are repaired", lambda: cluster.of_shards(2, "repaired_segments_total") >= 2)
        topic.await_isr(1, 2)
        brokers.kill(1)
        assert brokers.committed_offsets("trimmed", 0, 1, max_bytes=1) == [0]
        assert brokers.committed_offsets("trimmed", 0, 6, max_bytes=1000) == [0, 4]
