"""Transactions in logs that compaction, DeleteRecords, kills and repairs change. The random runs compare both protocols with a model."""

import random
import struct
import time

from harness.group_wire import NONE, Reader, blob, int64
from harness.local_cluster import LocalCluster, until
from harness.replicated import Replicated, crc32c, states
from harness.schema_wire import SchemaWire, error_codes, values_of

ONLY_WHEN_NAMED = True

RETRIABLE = {3, 5, 6, 7, 14, 15, 16, 19, 20, 51, 78, 88}
TRANSACTIONAL, CONTROL = 0x10, 0x20
# Positions in a batch.
MAGIC, PRODUCER_ID_END = 16, 50
OFFSETS, COORDINATOR, GROUP = "__consumer_offsets", "__transaction_state", "g"
SETTINGS = [
    "transaction.state.log.num.partitions=1",
    "offsets.topic.num.partitions=1",
    "log.cleaner.backoff.ms=100",
    "log.retention.check.interval.ms=200",
    "log.roll.ms=150",
    "log.cleaner.min.cleanable.ratio=0.01",
    "log.cleaner.delete.retention.ms=1",
]


def transactional_batch(producer, sequence, key, value):
    record = bytes([0, 0, 0, 2 * len(key)]) + key + bytes([2 * len(value)]) + value + b"\0"
    now_ms = int(time.time() * 1000)
    identity = producer["ProducerId"], producer["ProducerEpoch"]
    covered = struct.pack(">hiqqqhiiB", TRANSACTIONAL, 0, now_ms, now_ms, *identity, sequence, 1, 2 * len(record))
    return int64(0) + blob(struct.pack(">ibI", -1, 2, crc32c(covered + record)) + covered + record)


class Brokers:
    def __init__(self, cluster):
        self.cluster, self.wires, self.leaders, self.down = cluster, {}, {}, None

    def ask(self, topic, api, version, body):
        """The final answer of the topic's leader."""

        def attempt():
            try:
                if topic not in self.leaders:
                    address = next(address for node, address in self.cluster.clients.items() if node != self.down)
                    self.leaders[topic] = states(address, topic)[0].leader
                leader = self.leaders[topic]
                if leader not in self.wires:
                    self.wires[leader] = SchemaWire(self.cluster.clients[leader])
                answer = self.wires[leader].ask(api, body, version)
                if not error_codes(answer) & RETRIABLE:
                    return answer
            except (OSError, LookupError):
                self.wires.clear()
            self.leaders.pop(topic, None)
            return None

        return until(f"{api} is answered", attempt)

    def do(self, *request):
        answer = self.ask(*request)
        assert error_codes(answer) <= {NONE}, (request, answer)
        return answer

    def kill(self, node):
        self.cluster.script("kill", node)
        self.wires.clear()
        self.down = node

    def restart(self):
        self.cluster.script("restart", self.down)
        self.down = None

    def offset(self, topic, timestamp, isolation=1):
        partitions = [{"CurrentLeaderEpoch": -1, "Timestamp": timestamp}]
        body = {"ReplicaId": -1, "IsolationLevel": isolation, "Topics": [{"Name": topic, "Partitions": partitions}]}
        return self.do(topic, "ListOffsets", 5, body)["Topics"][0]["Partitions"][0]["Offset"]

    def committed_offsets(self, topic, start, end, max_bytes):
        """The offsets of the records that a read_committed consumer returns."""
        offsets, position = [], start
        while position < end:
            partitions = [{"FetchOffset": position, "PartitionMaxBytes": max_bytes}]
            body = {"ReplicaId": -1, "IsolationLevel": 1, "Topics": [{"Topic": topic, "Partitions": partitions}]}
            fetched = self.do(topic, "Fetch", 11, body)["Responses"][0]["Partitions"][0]
            aborted = sorted((it["FirstOffset"], it["ProducerId"]) for it in fetched["AbortedTransactions"] or [])
            log, aborting = Reader(fetched["Records"]), set()
            while log.position < len(log.content):
                offset, batch = log.int64(), log.blob()
                attributes, _, _, _, producer, _, _, count = struct.unpack_from(">hiqqqhii", batch, 9)
                while aborted and aborted[0][0] <= offset:
                    aborting.add(aborted.pop(0)[1])
                if attributes & CONTROL:
                    aborting.discard(producer)
                elif count and producer not in aborting and offset < end:
                    offsets.append(offset)
                position = offset + 1
        return offsets


class Model:
    def __init__(self):
        # The key of each committed record, by topic and offset.
        self.committed = {"compacted": {}, "trimmed": {}}
        self.commit_count, self.group_offset = 0, -1


class Producer:
    def __init__(self, brokers, model, name, is_v2):
        self.brokers, self.model, self.name, self.is_v2 = brokers, model, name, is_v2
        self.init()

    def init(self):
        """Aborts the open transaction."""
        body = {"TransactionalId": self.name, "TransactionTimeoutMs": 600_000}
        self.take_epoch(self.brokers.do(COORDINATOR, "InitProducerId", 4, body))

    def take_epoch(self, answer):
        self.identity = {"TransactionalId": self.name, "ProducerId": answer["ProducerId"], "ProducerEpoch": answer["ProducerEpoch"]}
        self.sequences, self.records, self.group_offset = {}, [], None

    def produce(self, topic, key):
        if not self.is_v2:
            topics = [{"Name": topic, "Partitions": [0]}]
            body = {f"V3AndBelow{name}": value for name, value in {**self.identity, "Topics": topics}.items()}
            self.brokers.do(COORDINATOR, "AddPartitionsToTxn", 3, body)
        sequence = self.sequences[topic] = self.sequences.get(topic, -1) + 1
        partitions = [{"Records": transactional_batch(self.identity, sequence, key, b"v")}]
        body = {**self.identity, "Acks": -1, "TimeoutMs": 30_000, "TopicData": [{"Name": topic, "PartitionData": partitions}]}
        answer = self.brokers.do(topic, "Produce", 12 if self.is_v2 else 11, body)
        self.records.append((topic, values_of(answer, "BaseOffset")[0], key))

    def send_offset(self):
        """Each commit has a higher offset, so the last record in the log has the highest."""
        self.model.commit_count += 1
        self.group_offset = self.model.commit_count
        if not self.is_v2:
            self.brokers.do(COORDINATOR, "AddOffsetsToTxn", 3, {**self.identity, "GroupId": GROUP})
        topics = [{"Name": "trimmed", "Partitions": [{"CommittedOffset": self.group_offset}]}]
        self.brokers.do(OFFSETS, "TxnOffsetCommit", 5 if self.is_v2 else 4, {**self.identity, "GroupId": GROUP, "Topics": topics})

    def end(self, commits):
        if not self.records and self.group_offset is None:
            return
        answer = self.brokers.do(COORDINATOR, "EndTxn", 5 if self.is_v2 else 4, {**self.identity, "Committed": commits})
        if commits:
            for topic, offset, key in self.records:
                self.model.committed[topic][offset] = key
            self.model.group_offset = max(self.model.group_offset, self.group_offset or -1)
        self.records, self.group_offset = [], None
        if self.is_v2:
            self.take_epoch(answer)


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


def one_broker_keeps_transactions_atomic_through_compaction_and_kills(binary, folder):
    with LocalCluster(binary, folder, 1, SETTINGS) as cluster:
        run(cluster, seed=1, round_count=10)


def three_brokers_keep_transactions_atomic_through_compaction_and_kills(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        run(cluster, seed=2, round_count=10)


def flip_byte(path, position):
    with open(path, "r+b") as file:
        byte = file.read(position + 1)[position]
        file.seek(position)
        file.write(bytes([byte ^ 1]))


def flip_last_value_byte(path, batch_bytes):
    flip_byte(path, batch_bytes - 2)


def a_repair_inside_a_transaction_keeps_the_records_that_the_leader_cannot_read(binary, folder, policy="compact"):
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


def a_repair_of_a_formerly_compacted_log_keeps_the_records_that_the_leader_cannot_read(binary, folder):
    a_repair_inside_a_transaction_keeps_the_records_that_the_leader_cannot_read(binary, folder, policy="delete")


def a_repair_does_not_take_an_outcome_from_a_damaged_marker(binary, folder):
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
        until("the follower truncates", lambda: cluster.of_shards(2, "log_truncations_total") > 0)
        topic.await_isr(1, 2)
        brokers.kill(1)
        assert brokers.committed_offsets("trimmed", 0, 1, max_bytes=1) == [0]
        assert brokers.committed_offsets("trimmed", 0, 6, max_bytes=1000) == [0, 4]


CHECKS = [
    a_repair_does_not_take_an_outcome_from_a_damaged_marker,
    a_repair_of_a_formerly_compacted_log_keeps_the_records_that_the_leader_cannot_read,
    a_repair_inside_a_transaction_keeps_the_records_that_the_leader_cannot_read,
    one_broker_keeps_transactions_atomic_through_compaction_and_kills,
    three_brokers_keep_transactions_atomic_through_compaction_and_kills,
]
