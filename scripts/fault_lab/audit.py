"""Reads every replica and the committed offsets into a history, after the clients have stopped."""

import contextlib
import hashlib
import io
import struct
import time
from collections.abc import Iterator

import crc32c
from confluent_kafka import Consumer, KafkaException, TopicPartition
from harness import requests
from harness.failure import ClusterFailure
from harness.group_wire import Wire
from harness.requests import FAILURES, BrokerRefusal, Placement

from .history import Batch, Commit, CommittedOffset, History, Partition, Record, Replica, Transaction, digest
from .rig import BROKERS, RECOVERY_BOUND_S, Rig
from .writer import CLIENT_CONFIG, id_of

# Several times the clients' transaction timeout.
SETTLE_BOUND_S = 60
BATCH_HEAD = struct.Struct(">qiibIhiqqqhii")
LENGTH_END, CRC_END = 12, 21
TRANSACTIONAL, CONTROL = 0x10, 0x20


def split_batches(content: bytes) -> Iterator[bytes]:
    """Stops at an incomplete batch, and at preallocated space."""
    position = 0
    while length := int.from_bytes(content[position + 8 : position + LENGTH_END], "big"):
        if position + LENGTH_END + length > len(content):
            break
        yield content[position : position + LENGTH_END + length]
        position += LENGTH_END + length


def read_varint(stream: io.BytesIO) -> int:
    number = shift = 0
    while (byte := stream.read(1)[0]) > 127:
        number, shift = number | (byte & 127) << shift, shift + 7
    number |= byte << shift
    return number >> 1 ^ -(number & 1)


def read_field(stream: io.BytesIO) -> bytes | None:
    length = read_varint(stream)
    return None if length < 0 else stream.read(length)


def records_of(batch: bytes) -> Iterator[Record]:
    base_offset, *_, count = BATCH_HEAD.unpack_from(batch)
    stream = io.BytesIO(batch[BATCH_HEAD.size :])
    for _ in range(count):
        _length, _attributes, _timestamp, offset_delta = read_varint(stream), stream.read(1), read_varint(stream), read_varint(stream)
        key, value = read_field(stream), read_field(stream)
        headers = {read_field(stream): read_field(stream) for _ in range(read_varint(stream))}
        yield Record(base_offset + offset_delta, id_of(value, headers.get(b"id")), digest(key, value))


def read_replica(address: str, partition: Partition, broker: int, start_offset: int, end_offset: int, unreadable: set[int]) -> Replica:
    """Reads as a read_committed consumer does, up to the leader's last stable offset. Errors at the `unreadable` offsets are skipped."""
    batches: list[Batch] = []
    records: list[Record] = []
    offset = start_offset
    with Wire(address, requests.TIMEOUT_S) as wire:
        while offset < end_offset:
            try:
                fetched = requests.fetch(wire, partition, offset)
                if not (received := list(split_batches(fetched.batches))):
                    raise BrokerRefusal(f"no records at {partition}@{offset}")
            except BrokerRefusal:
                if offset not in unreadable:
                    raise
                offset += 1
                continue
            aborted, aborting = sorted(fetched.aborted, key=lambda entry: entry[1]), set()
            for batch in received:
                base_offset, _, leader_epoch, _, crc, attributes, last_delta, _, _, producer, *_ = BATCH_HEAD.unpack_from(batch)
                if crc32c.crc32c(batch[CRC_END:]) != crc:
                    raise ClusterFailure("changed-record", f"broker {broker} served {partition}@{base_offset} with a wrong CRC")
                offset = max(offset + 1, base_offset + last_delta + 1)
                batches.append(Batch(base_offset, leader_epoch, hashlib.sha256(batch).digest()))
                while aborted and aborted[0][1] < offset:
                    aborting.add(aborted.pop(0)[0])
                if attributes & CONTROL:
                    aborting.discard(producer)
                elif not (attributes & TRANSACTIONAL and producer in aborting):
                    records += [record for record in records_of(batch) if record.offset >= start_offset]
    return Replica(partition, broker, start_offset, end_offset, end_offset, batches, records)


class Audit:
    def __init__(self, rig: Rig, history: History) -> None:
        self._rig, self._history = rig, history
        self._addresses: dict[int, str] = rig.cluster.clients

    def _placements(self, topics: list[str]) -> dict[Partition, Placement]:
        found = {key: value for topic in topics for key, value in requests.placements(self._addresses[BROKERS[0]], topic).items()}
        if leaderless := [partition for partition, placement in found.items() if placement.leader < 0]:
            raise BrokerRefusal(f"{leaderless[0]} has no leader")
        return found

    def _ends(self, partition: Partition, placement: Placement) -> tuple[int, int]:
        """The last stable offset and the high watermark."""
        address = self._addresses[placement.leader]
        stable = requests.list_offset(address, partition, requests.LATEST, isolation=requests.READ_COMMITTED)
        return stable, requests.list_offset(address, partition, requests.LATEST)

    def _is_settled(self, topics: list[str]) -> bool:
        with contextlib.suppress(*FAILURES):
            return all(stable == end for stable, end in (self._ends(*entry) for entry in self._placements(topics).items()))
        return False

    def _read(self, topics: list[str], unreadable: set[int]) -> list[Replica]:
        replicas = []
        for partition, placement in self._placements(topics).items():
            stable, end = self._ends(partition, placement)
            if partition.topic not in self._history.topics:
                replicas.append(Replica(partition, placement.leader, 0, stable, end, [], []))
                continue
            start = requests.list_offset(self._addresses[placement.leader], partition, requests.EARLIEST)
            for broker in placement.replicas:
                try:
                    replica = read_replica(self._addresses[broker], partition, broker, start, stable, unreadable)
                except FAILURES as error:
                    raise BrokerRefusal(f"broker {broker}: {error}") from None
                replicas.append(replica._replace(high_watermark=end))
        return replicas

    def read_replicas(self, internal_topics: list[str], unreadable: set[int]) -> bool:
        """Of the internal topics, only the ends are read. Returns whether all transactions have ended."""
        topics = [*self._history.topics, *internal_topics]
        is_settled = self._rig.wait(lambda: self._is_settled(topics), SETTLE_BOUND_S)
        errors = []

        def succeeds() -> bool:
            try:
                replicas = self._read(topics, unreadable)
            except FAILURES as error:
                errors.append(str(error))
                return False
            for replica in replicas:
                self._history.add(replica)
            return True

        # A read can be the first to find damage, which the replica then repairs.
        if not self._rig.wait(succeeds, RECOVERY_BOUND_S, 1):
            raise ClusterFailure("unreadable-replica", f"a replica stayed unreadable for {RECOVERY_BOUND_S} s: {errors[-1]}")
        self._history.audited_s = time.monotonic()
        return is_settled

    def read_committed_offsets(self, of_transactions: Partition) -> None:
        groups = {transaction.group: {of_transactions} for transaction in self._history.all(Transaction) if transaction.group}
        for commit in self._history.all(Commit):
            groups.setdefault(commit.group, set()).add(commit.partition)
        for group, partitions in groups.items():
            self._read_group(group, partitions)

    def _read_group(self, group: str, partitions: set[Partition]) -> None:
        def succeeds() -> bool:
            began_s = time.monotonic()
            try:
                reads = consumer.committed([TopicPartition(*partition) for partition in partitions], requests.TIMEOUT_S)
            except KafkaException:
                return False
            if any(read.error for read in reads):
                return False
            for read in reads:
                self._history.add(CommittedOffset(group, Partition(read.topic, read.partition), read.offset, began_s, time.monotonic()))
            return True

        with contextlib.closing(Consumer({**CLIENT_CONFIG, "bootstrap.servers": self._rig.bootstrap, "group.id": group})) as consumer:
            self._rig.require(f"the offsets of {group} can be read", succeeds)
