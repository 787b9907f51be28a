"""A transactional producer that sends single requests, and a model of what it wrote."""

import struct
import time

from harness.group_wire import NONE, Reader, blob, int64
from harness.local_cluster import until
from harness.replicated import crc32c, states
from harness.schema_wire import SchemaWire, error_codes, values_of

RETRIABLE = {3, 5, 6, 7, 14, 15, 16, 19, 20, 51, 78, 88}
TRANSACTIONAL, CONTROL = 0x10, 0x20
OFFSETS, COORDINATOR, GROUP = "__consumer_offsets", "__transaction_state", "g"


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
