"""Single requests to a chosen broker, which a client library does not offer. Each raises one of `FAILURES` unless it succeeds."""

import pathlib
import struct
import time
from collections.abc import Iterable
from typing import Any, NamedTuple

import crc32c

from . import replicated
from .client import Mismatch
from .group_wire import FETCH, Wire, array, int32, int64, string
from .partition import Partition

TIMEOUT_S = 5
ALTER_REPLICA_LOG_DIRS = 34
CONSUMER, READ_COMMITTED = -1, 1
EARLIEST_LOCAL, EARLIEST, LATEST = -4, -2, -1


class BrokerRefusal(Exception):
    pass


FAILURES = (OSError, Mismatch, struct.error, BrokerRefusal)


class Placement(NamedTuple):
    leader: int
    leader_epoch: int
    replicas: list[int]


class Fetched(NamedTuple):
    high_watermark: int
    last_stable_offset: int
    # Producer id and first offset.
    aborted: list[tuple[int, int]]
    batches: bytes


def placements(address: str, topic: str) -> dict[Partition, Placement]:
    if not (states := replicated.states(address, topic, TIMEOUT_S)):
        raise BrokerRefusal(f"{address} does not know {topic}")
    return {Partition(topic, number): Placement(state.leader, state.epoch, state.replicas) for number, state in enumerate(states)}


def of_partition(partition: Partition, fields: bytes) -> bytes:
    return bytes(array([string(partition.topic) + array([int32(partition.number) + fields])]))


def error_in(answer: Any) -> int:
    """Reads a response's list of one topic up to the error code of its one partition."""
    if answer.int32() != 1:
        raise BrokerRefusal("the response has no topic")
    answer.string()
    return int(answer.take(">iih")[2])


def expect_success(answer: Any, partition: Partition) -> None:
    if error := error_in(answer):
        raise BrokerRefusal(f"error {error} for {partition}")


def list_offset(address: str, partition: Partition, timestamp: int, leader_epoch: int = -1, isolation: int = 0) -> int:
    with Wire(address, TIMEOUT_S) as wire:
        body = struct.pack(">ib", CONSUMER, isolation) + of_partition(partition, int32(leader_epoch) + int64(timestamp))
        answer = wire.ask(replicated.LIST_OFFSETS, 5, body)
    answer.int32()
    expect_success(answer, partition)
    return int(answer.take(">qq")[1])


def local_start(address: str, partition: Partition) -> int:
    """Brokers accept this timestamp from ListOffsets version 8, which has compact fields."""
    name = partition.topic.encode()
    partitions = bytes([2]) + struct.pack(">iiq", partition.number, -1, EARLIEST_LOCAL) + bytes(1)
    body = bytes(1) + struct.pack(">ib", CONSUMER, 0) + bytes([2, len(name) + 1]) + name + partitions + bytes(2)
    with Wire(address, TIMEOUT_S) as wire:
        answer = wire.ask(replicated.LIST_OFFSETS, 8, body)
    # After the header's tags, the throttle time, the topic and the partition's number.
    error, _, offset = answer.take(f">{len(name) + 12}xhqq")
    if error:
        raise BrokerRefusal(f"error {error} for {partition}")
    return int(offset)


def delete_records(address: str, partition: Partition, offset: int) -> None:
    with Wire(address, TIMEOUT_S) as wire:
        wire.ask(replicated.DELETE_RECORDS, 1, of_partition(partition, int64(offset)) + int32(1000))


def move_to_directory(address: str, partition: Partition, log_dir: pathlib.Path) -> None:
    """Starts, redirects or cancels a move between the broker's log directories."""
    with Wire(address, TIMEOUT_S) as wire:
        answer = wire.ask(ALTER_REPLICA_LOG_DIRS, 1, array([string(str(log_dir)) + of_partition(partition, b"")]))
    answer.int32()
    expect_success(answer, partition)


def fetch_body(topic: str, offsets: Iterable[tuple[int, int]], partition_bytes: int) -> bytes:
    """Fetch version 11, which followers serve too, for pairs of partition number and offset."""
    partitions = array(struct.pack(">iiqqi", number, -1, offset, -1, partition_bytes) for number, offset in offsets)
    head = struct.pack(">iiiibii", CONSUMER, 0, 0, 50 << 20, READ_COMMITTED, 0, -1)
    return bytes(head + array([string(topic) + partitions]) + array([]) + string(""))


def fetch(wire: Any, partition: Partition, offset: int) -> Fetched:
    answer = wire.ask(FETCH, 11, fetch_body(partition.topic, [(partition.number, offset)], 1 << 20))
    answer.take(">ihi")
    expect_success(answer, partition)
    high_watermark, last_stable_offset, _ = answer.take(">qqq")
    aborted = answer.array(lambda: answer.take(">qq"))
    answer.int32()
    return Fetched(high_watermark, last_stable_offset, aborted, answer.blob() or b"")


def varint(number: int) -> bytes:
    encoded, rest = b"", number << 1
    while rest > 127:
        encoded, rest = encoded + bytes([rest & 127 | 128]), rest >> 7
    return encoded + bytes([rest])


def bulk_batch(size_bytes: int) -> bytes:
    """One record of zeros, without a producer id, so that it can be sent any number of times."""
    record, now_ms = bytes([0, 0, 0, 1]) + varint(size_bytes) + bytes(size_bytes + 1), int(time.time() * 1000)
    covered = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, -1, -1, -1, 1) + varint(len(record)) + record
    return struct.pack(">qiibI", 0, 9 + len(covered), -1, 2, crc32c.crc32c(covered)) + covered


def produce_body(partition: Partition, batch: bytes, timeout_ms: int) -> bytes:
    """Produce version 7 with acks=all."""
    return bytes(string(None) + struct.pack(">hi", -1, timeout_ms) + of_partition(partition, int32(len(batch)) + batch))
