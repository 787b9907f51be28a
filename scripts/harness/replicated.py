"""A replicated partition, spoken to in bytes: each request goes to the broker that the caller names, and is never sent again unasked."""

import collections
import json
import struct
import subprocess
import time

from .group_wire import FETCH, METADATA, PRODUCE, Wire, array, blob, int16, int32, int64, string
from .local_cluster import until

CREATE_TOPICS, DELETE_RECORDS, INIT_PRODUCER_ID, OFFSET_FOR_LEADER_EPOCH, ELECT_LEADERS = 19, 21, 22, 23, 43
NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT, NOT_ENOUGH_REPLICAS, FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH = 6, 7, 19, 74, 75
LIST_OFFSETS, LEADER_NOT_AVAILABLE, NOT_ENOUGH_REPLICAS_AFTER_APPEND, OFFSET_NOT_AVAILABLE = 2, 5, 20, 78
ALL = -1
HEADER_BYTES = 61

State = collections.namedtuple("State", "leader epoch replicas isr")


def crc32c(content):
    crc = 0xFFFFFFFF
    for byte in content:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def batch(value, producer=-1, sequence=-1):
    """Of one record with a short text, so that every varint is one byte."""
    record = bytes([0, 0, 0, 1, 2 * len(value)]) + value.encode() + b"\0"
    now_ms = int(time.time() * 1000)
    covered = struct.pack(">hiqqqhiiB", 0, 0, now_ms, now_ms, producer, min(producer, 0), sequence, 1, 2 * len(record)) + record
    return int64(0) + blob(struct.pack(">ibI", -1, 2, crc32c(covered)) + covered)


def values_in(batches):
    values, at = [], 0
    while (length := int.from_bytes(batches[at + 8 : at + 12], "big")) and at + 12 + length <= len(batches):
        values.append(batches[at + HEADER_BYTES + 6 : at + 11 + length].decode())
        at += 12 + length
    return values


def states(address, topic, timeout_s=10):
    """Of each partition, as that broker tells it."""
    with Wire(address, timeout_s) as wire:
        answer = wire.ask(METADATA, 7, array([string(topic)]) + b"\0")
    answer.int32(), answer.array(lambda: (answer.int32(), answer.string(), answer.int32(), answer.string()))
    answer.string(), answer.take(">iih"), answer.string(), answer.take(">?")

    def state():
        _error, index, leader, epoch = answer.take(">hiii")
        replicas, isr, _offline = (answer.array(answer.int32) for _ in range(3))
        return index, State(leader, epoch, replicas, set(isr))

    return [it for _, it in sorted(answer.array(state))]


def elect_preferred(address):
    with Wire(address) as wire:
        wire.ask(ELECT_LEADERS, 0, int32(-1) + int32(10_000))


class Replicated:
    """The first partition of a new topic."""

    def __init__(self, cluster, topic, replicas=(1, 2, 3), settings=(), partitions=1):
        self.cluster, self.topic = cluster, topic
        layout = int32(-1) + int16(-1) + array([int32(it) + array(map(int32, replicas)) for it in range(partitions)])
        asked = string(topic) + layout + array(b"".join(map(string, it.split("="))) for it in settings)
        answer = self.ask(replicas[0], CREATE_TOPICS, 4, array([asked]) + int32(30_000) + b"\0")
        answer.take(">ii"), answer.string()
        assert answer.int16() == 0, answer.string()
        self.await_isr(*replicas)

    def ask(self, node, *request):
        with Wire(self.cluster.clients[node]) as wire:
            return wire.ask(*request)

    def only(self, fields):
        return array([string(self.topic) + array([int32(0) + fields])])

    def state(self, node):
        return (states(self.cluster.clients[node], self.topic) or [State(-1, -1, [], set())])[0]

    def await_isr(self, *nodes):
        """Until they all say so. Gives the leader."""
        until(f"{nodes} are in sync", lambda: all(it.isr == set(nodes) and it.leader in nodes for it in map(self.state, nodes)))
        return self.state(nodes[0]).leader

    def producer_id(self, node):
        _throttle, error, producer = self.ask(node, INIT_PRODUCER_ID, 1, string(None) + int32(60_000)).take(">ihq")
        assert error == 0, error
        return producer

    def produce_request(self, records, acks=ALL, timeout_ms=30_000):
        return PRODUCE, 7, string(None) + int16(acks) + int32(timeout_ms) + self.only(blob(records))

    @staticmethod
    def produced(answer):
        """Error code and offset."""
        answer.int32(), answer.string()
        return answer.take(">iihq")[2:]

    def produce(self, node, records, **how):
        return self.produced(self.ask(node, *self.produce_request(records, **how)))

    def confirm(self, node, values, acks=ALL):
        """Waits for a leader that has only just become one."""
        for value in values:
            until(f"{value} is confirmed", lambda: self.produce(node, batch(value), acks=acks)[0] == 0)

    def fetch(self, node, *where, **how):
        return self.fetched(self.ask(node, *self.fetch_request(*where, **how)))

    def fetch_request(self, offset=0, replica=-1, epoch=-1):
        asked = self.only(struct.pack(">iqqi", epoch, offset, -1, 1 << 20))
        return FETCH, 9, struct.pack(">iiiibii", replica, 0, 0, 1 << 20, 0, 0, -1) + asked + array([])

    @staticmethod
    def fetched(answer):
        """Error code, high watermark and values."""
        answer.take(">ihii"), answer.string()
        error, high_watermark = answer.take(">iihqqqi")[2:4]
        return error, high_watermark, values_in(answer.blob() or b"")

    def shown(self, node):
        values = []
        while more := self.fetch(node, len(values))[2]:
            values += more
        return values

    def latest(self, node, version=5):
        """Error code and offset."""
        answer = self.ask(node, LIST_OFFSETS, version, int32(-1) + b"\0" + self.only(int32(-1) + int64(-1)))
        answer.take(">ii"), answer.string()
        _count, _index, error, _timestamp, offset = answer.take(">iihqq")
        return error, offset

    def end_of_epoch(self, node, epoch):
        """Error code, epoch and offset."""
        answer = self.ask(node, OFFSET_FOR_LEADER_EPOCH, 2, self.only(int32(-1) + int32(epoch)))
        answer.take(">ii"), answer.string()
        _count, error, _index, found, offset = answer.take(">ihiiq")
        return error, found, offset

    def delete_before(self, node, offset):
        """Error code."""
        answer = self.ask(node, DELETE_RECORDS, 1, self.only(int64(offset)) + int32(10_000))
        answer.take(">ii"), answer.string()
        return answer.take(">iiqh")[3]

    def directory(self, node):
        return self.cluster.path(node, f"data/{self.topic}-0")

    def segments(self, node):
        return sorted(self.directory(node).glob("*.log"))

    def batches(self, node):
        """As `corelog log dump` shows them, from the segments and the journal. Empty while a file is replaced."""
        command = [self.cluster.binary, "log", "dump", "--json", "--records", self.directory(node)]
        dump = subprocess.run(command, capture_output=True, text=True, timeout=60)
        if dump.returncode == 1 and "No such file" in dump.stderr:
            return []
        assert dump.returncode in (0, 3), dump.stderr
        return [line for line in map(json.loads, dump.stdout.splitlines()) if "base_offset" in line]

    def stored(self, node):
        """The values of a short log."""
        return [record["value"]["text"] for batch in self.batches(node) for record in batch["records"]]
