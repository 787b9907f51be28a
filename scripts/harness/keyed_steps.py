"""Keyed produce requests, one at a time. The next follows when the consumers have every record, so a busy machine cannot merge them.

A step has 150 records of 1 KiB with uniform keys over 100 partitions, which is what a default Java producer sends at 30 MB/s. It sends
one idempotent request to each leader. Each consumer has a range of the partitions, and fetches again as soon as it has a response.
"""

import collections
import contextlib
import random
import selectors
import struct
import time
from collections.abc import Iterator

from crc32c import crc32c

from .group_wire import FETCH, PRODUCE, TIMEOUT_S, Wire, array, blob, int16, int32, int64, string
from .local_cluster import LocalCluster, until
from .replicated import INIT_PRODUCER_ID, states

PARTITION_COUNT = 100
RECORDS_PER_STEP = 150
RECORD_BYTES = 1024
# Long enough for the consumers' next fetches to arrive, and for all shards to fall asleep.
PAUSE_S = 0.01
FETCH_WAIT_MS = 30_000
SEED = 1


def varint(number: int) -> bytes:
    """Of a number from 0 to 8,191."""
    return bytes([2 * number]) if number < 64 else bytes([2 * number & 0x7F | 0x80, number >> 6])


def batch_of(record_count: int, producer_id: int = -1, sequence: int = -1) -> bytes:
    key_and_value = varint(3) + b"key" + varint(RECORD_BYTES) + bytes(RECORD_BYTES)
    bodies = (b"\0\0" + varint(index) + key_and_value + b"\0" for index in range(record_count))
    now_ms = int(time.time() * 1000)
    covered = struct.pack(">hiqqqhii", 0, record_count - 1, now_ms, now_ms, producer_id, min(producer_id, 0), sequence, record_count)
    covered += b"".join(varint(len(body)) + body for body in bodies)
    return bytes(int64(0) + blob(struct.pack(">ibI", -1, 2, crc32c(covered)) + covered))


def end_offset(batches: bytes) -> int:
    end, position = 0, 0
    while position < len(batches):
        base_offset, length, last_offset_delta = struct.unpack_from(">qi11xi", batches, position)
        end, position = base_offset + last_offset_delta + 1, position + 12 + length
    return end


def send_batches(wire: Wire, topic: str, batches: dict[int, bytes]) -> None:
    """One request with acks=all, and a batch for each of the partitions."""
    partitions = array(int32(partition) + blob(batch) for partition, batch in batches.items())
    wire.send(PRODUCE, 7, string(None) + int16(-1) + int32(TIMEOUT_S * 1000) + array([string(topic) + partitions]))


def await_acks(wire: Wire) -> None:
    response = wire.receive()
    response.int32(), response.string()
    errors = [response.take(">ihqqq")[1] for _ in range(response.int32())]
    assert not any(errors), f"a produce request failed with errors {errors}"


def new_producer_id(wire: Wire) -> int:
    def granted() -> list[int]:
        _throttle_ms, error, producer_id = wire.ask(INIT_PRODUCER_ID, 1, string(None) + int32(TIMEOUT_S * 1000)).take(">ihq")
        return [] if error else [producer_id]

    return int(until("the broker has granted a producer id", granted)[0])


class Fetcher:
    """One consumer's connection to one leader. It always has a fetch in flight."""

    def __init__(self, wire: Wire, topic: str, partitions: list[int], has_session: bool) -> None:
        self.wire, self.topic, self.offsets = wire, topic, dict.fromkeys(partitions, 0)
        self.session_id, self.epoch = 0, 0 if has_session else -1
        self.send(self.offsets)

    def send(self, offsets: dict[int, int]) -> None:
        partitions = array(int32(partition) + int64(offset) + int64(-1) + int32(1 << 20) for partition, offset in offsets.items())
        limits = int32(-1) + int32(FETCH_WAIT_MS) + int32(1) + int32(50 << 20) + b"\0"
        topics = array([string(self.topic) + partitions] if offsets else [])
        self.wire.send(FETCH, 7, limits + int32(self.session_id) + int32(self.epoch) + topics + array([]))

    def receive(self) -> int:
        """Reads a response, fetches again, and returns the number of new records."""
        response, moved = self.wire.receive(), dict[int, int]()
        _throttle_ms, error, self.session_id = response.take(">ihi")
        assert error == 0, f"a fetch failed with error {error}"
        for _ in range(response.int32()):
            response.string()
            for _ in range(response.int32()):
                partition, error, *_ = response.take(">ihqqqi")
                assert error == 0, f"the fetch of partition {partition} failed with error {error}"
                if batches := response.blob():
                    moved[partition] = end_offset(batches)
        record_count = sum(end - self.offsets[partition] for partition, end in moved.items())
        self.offsets |= moved
        if self.epoch >= 0:
            assert self.session_id, "the broker declined a fetch session"
            self.epoch += 1
        self.send(moved if self.session_id else self.offsets)
        return record_count


class Steps:
    def __init__(self, topic: str, producers: list[tuple[Wire, list[int]]], fetchers: selectors.BaseSelector) -> None:
        self.topic, self.producers, self.fetchers = topic, producers, fetchers
        self.keys = random.Random(SEED)
        self.producer_id = new_producer_id(producers[0][0])
        self.sequences = collections.Counter[int]()
        self.batch_count = 0

    def run(self, step_count: int) -> None:
        for _ in range(step_count):
            self.step(collections.Counter(self.keys.choices(range(PARTITION_COUNT), k=RECORDS_PER_STEP)))

    def step(self, record_counts: collections.Counter[int]) -> None:
        batches = {index: batch_of(count, self.producer_id, self.sequences[index]) for index, count in record_counts.items()}
        self.sequences += record_counts
        self.batch_count += len(batches)
        for wire, partitions in self.producers:
            send_batches(wire, self.topic, {index: batches[index] for index in partitions if index in batches})
        unread_count = sum(record_counts.values()) if self.fetchers.get_map() else 0
        while unread_count:
            ready = self.fetchers.select(TIMEOUT_S)
            assert ready, f"the consumers lack {unread_count} records after {TIMEOUT_S} s"
            unread_count -= sum(key.data.receive() for key, _ in ready)
        for wire, _ in self.producers:
            await_acks(wire)
        time.sleep(PAUSE_S)


@contextlib.contextmanager
def connected(cluster: LocalCluster, topic: str, consumer_count: int = 4, has_sessions: bool = True) -> Iterator[Steps]:
    """`topic` must be empty and have PARTITION_COUNT partitions. After the warm-up, the partitions are open and the sessions exist."""
    led: dict[str, list[int]] = {}
    for partition, state in enumerate(states(cluster.clients[1], topic)):
        led.setdefault(cluster.clients[state.leader], []).append(partition)
    with contextlib.ExitStack() as opened:
        producers = [(opened.enter_context(Wire(address)), partitions) for address, partitions in led.items()]
        fetchers = opened.enter_context(selectors.DefaultSelector())
        for consumer in range(consumer_count):
            for address, partitions in led.items():
                if assigned := [index for index in partitions if index * consumer_count // PARTITION_COUNT == consumer]:
                    fetcher = Fetcher(opened.enter_context(Wire(address)), topic, assigned, has_sessions)
                    fetchers.register(fetcher.wire.socket, selectors.EVENT_READ, fetcher)
        steps = Steps(topic, producers, fetchers)
        steps.step(collections.Counter(range(PARTITION_COUNT)))
        steps.run(5)
        yield steps
