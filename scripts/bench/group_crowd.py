"""Many light members that join one consumer group at once, and a probe of the broker's shards."""

import asyncio
import contextlib
import dataclasses
import itertools
import multiprocessing
import os
import socket
import struct
import time
from multiprocessing.connection import Connection
from typing import Any

from harness.local_cluster import until
from harness.schema_wire import Codec, SchemaWire, error_codes, varint

from . import shard_clocks

PARTITIONS_PER_TOPIC = 1000
OFFSETS_PARTITION_COUNT = 50
HEARTBEAT_KEY, CONSUMER_GROUP_HEARTBEAT_KEY, CONSUMER_GROUP_DESCRIBE_KEY, UNKNOWN_MEMBER_ID = 12, 68, 69, 25
PROBE_INTERVAL_S = 0.001
IDLE_S = 2
CONVERGENCE_TIMEOUT_S = 300


@dataclasses.dataclass
class Probes:
    """The probes of one phase."""

    max_ms: float
    p99_ms: float
    # The most CPU time that a shard used from one probe's response to the next. Without the shards' clocks, the longest such interval.
    stall_ms: float


@dataclasses.dataclass
class Convergence:
    stable_s: float
    heartbeat_count: int
    idle: Probes
    join: Probes
    describe: Probes
    removal: Probes


def create_topic(bootstrap: str, name: str, partition_count: int) -> None:
    """Returns when all partitions answer, so that their creation is not measured."""
    wire: Any = SchemaWire(bootstrap)
    with wire:
        topic = {"Name": name, "NumPartitions": partition_count, "ReplicationFactor": 1}
        until(f"{name} is created", lambda: error_codes(wire.ask("CreateTopics", {"Topics": [topic], "timeoutMs": 50_000})) <= {36})
        partitions = [{"PartitionIndex": index, "Timestamp": -1} for index in range(partition_count)]
        request = {"ReplicaId": -1, "Topics": [{"Name": name, "Partitions": partitions}]}
        until(f"{name} is ready", lambda: not error_codes(wire.ask("ListOffsets", request, 1)))


def topic_sizes(partition_count: int) -> dict[str, int]:
    firsts = range(0, partition_count, PARTITIONS_PER_TOPIC)
    return {f"large-{number}": min(PARTITIONS_PER_TOPIC, partition_count - first) for number, first in enumerate(firsts)}


def create_topics(bootstrap: str, partition_count: int) -> None:
    for name, size in topic_sizes(partition_count).items():
        create_topic(bootstrap, name, size)


def await_coordinator(bootstrap: str, group: str) -> None:
    wire: Any = SchemaWire(bootstrap)
    with wire:
        until("there is a coordinator", lambda: not error_codes(wire.ask("FindCoordinator", {"CoordinatorKeys": [group]})))
        until("the coordinator has loaded", lambda: not error_codes(wire.ask("OffsetFetch", {"GroupId": group}, 7)))


def offsets_partition(group: str) -> int:
    """Kafka's choice, from Java's hash of the id."""
    code = sum(ord(character) * 31**power for power, character in enumerate(reversed(group))) % 2**32
    return int(min(code, 2**32 - code) % OFFSETS_PARTITION_COUNT)


def framed(key: int, version: int, rest: bytes) -> bytes:
    return struct.pack(">ihhih", 10 + len(rest), key, version, 0, -1) + rest


def probe_request(partition: int) -> bytes:
    """A heartbeat for an absent group of this offsets partition."""
    names = (f"probe-{number}" for number in itertools.count())
    name = next(name for name in names if offsets_partition(name) == partition)
    return framed(HEARTBEAT_KEY, 0, Codec("HeartbeatRequest", 0).encode({"GroupId": name, "MemberId": "nobody"}))


def probe(bootstrap: str, pid: int, group: str, parent: Connection) -> None:
    """Times requests to the group's coordinator and to every other shard. Each message from the parent ends a phase and gets its times."""
    # What a shard does while this process waits for a core would count as a stall.
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    threads = shard_clocks.shard_threads(pid)
    clocks = shard_clocks.open_clocks(threads)
    # Consecutive partitions are on different shards. The partitions do not wrap around, because that would break the sequence.
    count = min(max(len(threads), 1), OFFSETS_PARTITION_COUNT)
    first = min(offsets_partition(group), OFFSETS_PARTITION_COUNT - count)
    requests = b"".join(probe_request(first + number) for number in range(count))
    expected = struct.pack(">iih", 6, 0, UNKNOWN_MEMBER_ID) * count
    host, _, port = bootstrap.rpartition(":")
    with socket.create_connection((host, int(port))) as connection:

        def round_trip_ms() -> float:
            began = time.perf_counter()
            connection.sendall(requests)
            responses = connection.recv(len(expected), socket.MSG_WAITALL)
            assert responses == expected, responses
            return 1000 * (time.perf_counter() - began)

        def clocks_ms() -> list[float]:
            return [shard_clocks.read_ms(clock) for clock in clocks] or [1000 * time.perf_counter()]

        round_trip_ms()
        while True:
            times_ms: list[float] = []
            stall_ms, before, has_ended = 0.0, clocks_ms(), False
            while not has_ended:
                has_ended = parent.poll(PROBE_INTERVAL_S)
                times_ms.append(round_trip_ms())
                after = clocks_ms()
                stall_ms = max(stall_ms, *(end - begin for begin, end in zip(before, after, strict=True)))
                before = after
            parent.recv()
            times_ms.sort()
            parent.send(Probes(round(times_ms[-1], 1), round(times_ms[len(times_ms) * 99 // 100], 1), round(stall_ms, 1)))


class Crowd:
    """The members' view of who owns what."""

    def __init__(self, group: str, member_count: int, partition_count: int) -> None:
        self.group, self.member_count, self.partition_count = group, member_count, partition_count
        self.topics = list(topic_sizes(partition_count))
        self.owned: set[tuple[bytes, int]] = set()
        self.balanced_sizes = {partition_count // member_count, -(-partition_count // member_count)}
        self.balanced_members: set[str] = set()
        self.heartbeat_count = 0
        self.is_stable = asyncio.Event()

    def replace(self, member: str, before: set[tuple[bytes, int]], after: set[tuple[bytes, int]]) -> None:
        self.owned -= before
        assert self.owned.isdisjoint(after), "a partition has two owners"
        self.owned |= after
        if len(after) in self.balanced_sizes:
            self.balanced_members.add(member)
        else:
            self.balanced_members.discard(member)
        if len(self.balanced_members) == self.member_count and len(self.owned) == self.partition_count:
            self.is_stable.set()

    async def run(self, bootstrap: str) -> float:
        """Returns the seconds from the first join until each member has its share."""
        host, _, port = bootstrap.rpartition(":")
        members = [Member(self, f"member-{number}", *await asyncio.open_connection(host, port)) for number in range(self.member_count)]
        began = time.monotonic()
        tasks = [asyncio.create_task(member.run()) for member in members] + [asyncio.create_task(self.await_stable())]
        done, _ = await asyncio.wait(tasks, timeout=CONVERGENCE_TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED)
        stable_s = time.monotonic() - began
        for task in done:
            task.result()
        assert done, f"the group was not stable within {CONVERGENCE_TIMEOUT_S} s"
        return stable_s

    async def await_stable(self) -> None:
        await self.is_stable.wait()


class Member:
    """Packs its frequent messages by hand, because the schema codec would make this process the bottleneck."""

    def __init__(self, crowd: Crowd, name: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.crowd, self.name, self.reader, self.writer = crowd, name, reader, writer
        self.ids = b"".join(varint(len(text) + 1) + text.encode() for text in (crowd.group, name))
        join = {"GroupId": crowd.group, "MemberId": name, "RebalanceTimeoutMs": 300_000, "TopicPartitions": []}
        self.join = Codec("ConsumerGroupHeartbeatRequest", 1).encode(join | {"SubscribedTopicNames": crowd.topics})
        self.owned: set[tuple[bytes, int]] = set()

    async def run(self) -> None:
        body = self.join
        try:
            while True:
                self.writer.write(framed(CONSUMER_GROUP_HEARTBEAT_KEY, 1, b"\0" + body))
                response = await self.reader.readexactly(int.from_bytes(await self.reader.readexactly(4), "big"))
                self.crowd.heartbeat_count += 1
                # The header, the throttle time, the error code, a null message and the member id come first.
                assert response[9:12] == b"\0\0\0", f"the heartbeat of {self.name} failed: {response!r}"
                rest = response[12 + response[12] :]
                epoch, interval_ms, has_assignment = struct.unpack_from(">iib", rest)
                topics = rest[9:-2]
                if has_assignment > 0 and self.adopt(topics):
                    owned = topics
                else:
                    owned = b"\0"
                    await asyncio.sleep(interval_ms / 1000)
                # Null or -1 leaves a field unchanged. The owned partitions have the layout of the assignment.
                body = self.ids + struct.pack(">i2xi3x", epoch, -1) + owned + b"\0"
        finally:
            self.writer.close()

    def adopt(self, topics: bytes) -> bool:
        """Returns whether the assignment has changed."""
        codec: Any = Codec("ConsumerGroupHeartbeatResponse", 1)
        codec.input = memoryview(topics)
        assigned: set[tuple[bytes, int]] = set()
        for _ in range(codec.take_varint() - 1):
            topic, count = codec.take(16), codec.take_varint() - 1
            assigned.update((topic, index) for index in struct.unpack(f">{count}i", codec.take(4 * count)))
            codec.skip_tags()
        before, self.owned = self.owned, assigned
        self.crowd.replace(self.name, before, assigned)
        return before != assigned


async def describe(bootstrap: str, group: str) -> None:
    """Does not decode the members, because the codec would take seconds."""
    host, _, port = bootstrap.rpartition(":")
    reader, writer = await asyncio.open_connection(host, port)
    writer.write(framed(CONSUMER_GROUP_DESCRIBE_KEY, 1, b"\0" + Codec("ConsumerGroupDescribeRequest", 1).encode({"GroupIds": [group]})))
    response = await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
    writer.close()
    # The header, the throttle time and the number of groups come before the error code.
    assert response[10:12] == b"\0\0", f"cannot describe {group}: {response[:100]!r}"


def converge(bootstrap: str, pid: int, group: str, member_count: int, partition_count: int) -> Convergence:
    await_coordinator(bootstrap, group)
    ours, theirs = multiprocessing.Pipe()
    prober = multiprocessing.get_context("fork").Process(target=probe, args=(bootstrap, pid, group, theirs), daemon=True)
    prober.start()
    theirs.close()
    crowd = Crowd(group, member_count, partition_count)

    def end_phase() -> Any:
        ours.send(None)
        return ours.recv()

    async def join_all() -> tuple[float, int, Probes, Probes, Probes]:
        await asyncio.sleep(IDLE_S)
        idle = end_phase()
        stable_s = await crowd.run(bootstrap)
        heartbeat_count, join = crowd.heartbeat_count, end_phase()
        await describe(bootstrap, group)
        return round(stable_s, 2), heartbeat_count, idle, join, end_phase()

    try:
        figures = asyncio.run(join_all())
        # The members have disconnected. Without this request their sessions would expire during the next round.
        wire: Any = SchemaWire(bootstrap)
        with wire:
            wire.ask("LeaveGroup", {"GroupId": group, "Members": [{"MemberId": f"member-{number}"} for number in range(member_count)]})
        return Convergence(*figures, removal=end_phase())
    finally:
        prober.kill()
        prober.join()
