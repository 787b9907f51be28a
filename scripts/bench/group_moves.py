"""A group of librdkafka consumers under load, and what its partitions experience when one more consumer joins."""

import dataclasses
import random
import threading
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.local_cluster import until

from .group_crowd import await_coordinator, create_topic

TOPIC = GROUP = "moves"
PARTITIONS_PER_MEMBER = 3
RECORD_INTERVAL_S = 0.02
# Kafka's default. Starts and joins are spread over it, because the heartbeats of real consumers are not in step.
HEARTBEAT_INTERVAL_S = 5
QUIET_S = 1


@dataclasses.dataclass
class Move:
    # For each moved partition, from the end of its revocation to its assignment.
    gaps_ms: list[float]
    join_ms: float
    # The rest is about the partitions that kept their consumer.
    needlessly_revoked: int
    # Of the consumers that gave up no partition, and of those that did.
    delay_ms: float
    revoker_delay_ms: float
    quiet_delay_ms: float


class Member(threading.Thread):
    def __init__(self, group: Group, start_delay_s: float) -> None:
        super().__init__(daemon=True)
        self.group, self.start_delay_s = group, start_delay_s
        self.owned: frozenset[int] = frozenset()
        self.leaves = threading.Event()
        self.start()

    def run(self) -> None:
        time.sleep(self.start_delay_s)
        consumer = Consumer({"bootstrap.servers": self.group.bootstrap, "group.id": GROUP, "group.protocol": "consumer"})
        consumer.subscribe([TOPIC], on_assign=self.gain, on_revoke=self.lose, on_lost=self.lose)
        while not self.leaves.is_set():
            record = consumer.poll(0.05)
            if record is not None and (value := record.value()) and not record.error():
                self.group.delays.append((record.partition() or 0, float(value), time.monotonic() - float(value)))
        consumer.close()

    def gain(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.group.assigned_at.update({place.partition: time.monotonic() for place in partitions})
        self.owned |= {place.partition for place in partitions}

    def lose(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.owned -= {place.partition for place in partitions}
        self.group.revoked_at.update({place.partition: time.monotonic() for place in partitions})


class Group:
    def __init__(self, bootstrap: str, member_count: int) -> None:
        self.bootstrap = bootstrap
        self.partition_count = PARTITIONS_PER_MEMBER * (member_count + 1)
        self.assigned_at: dict[int, float] = {}
        self.revoked_at: dict[int, float] = {}
        # Of each consumed record: its partition, when it was sent, and its delay in seconds.
        self.delays: list[tuple[int, float, float]] = []
        create_topic(bootstrap, TOPIC, self.partition_count)
        await_coordinator(bootstrap, GROUP)
        self.members = [Member(self, HEARTBEAT_INTERVAL_S * number / member_count) for number in range(member_count)]
        self.producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 1})

    def is_stable(self, members: list[Member]) -> bool:
        counts = [len(member.owned) for member in members]
        return sum(counts) == self.partition_count and max(counts) - min(counts) <= 1

    def produce(self, stops: threading.Event) -> None:
        while not stops.wait(RECORD_INTERVAL_S):
            for partition in range(self.partition_count):
                self.producer.produce(TOPIC, repr(time.monotonic()), partition=partition)
        self.producer.flush()

    def measure_join(self, rng: random.Random) -> Move:
        """The new member leaves again. The group recovers from that while the other broker is measured."""
        until("the group is stable", lambda: self.is_stable(self.members))
        stops = threading.Event()
        load = threading.Thread(target=self.produce, args=(stops,), daemon=True)
        load.start()
        self.delays.clear()
        until("all partitions are consumed", lambda: len({delay[0] for delay in list(self.delays)}) == self.partition_count)
        quiet_from = time.monotonic()
        time.sleep(QUIET_S + rng.uniform(0, HEARTBEAT_INTERVAL_S - QUIET_S))
        self.revoked_at.clear()
        before = [member.owned for member in self.members]
        joined_at = time.monotonic()
        new = Member(self, 0)
        until("the group is stable", lambda: self.is_stable([*self.members, new]))
        stable_at, moved = time.monotonic(), new.owned
        others = set(range(self.partition_count)) - moved
        # A record that a pause has held up must arrive before the delays are read.
        until("the others have caught up", lambda: others <= {p for p, sent_at, _ in list(self.delays) if sent_at > stable_at})
        stops.set()
        load.join()

        def longest_delay_ms(partitions: set[int], begin: float, end: float) -> float:
            delays = (delay for p, sent_at, delay in list(self.delays) if p in partitions and begin <= sent_at <= end)
            return round(1000 * max(delays, default=0), 1)

        of_revokers = others & {partition for owned in before if owned & moved for partition in owned}
        move = Move(
            gaps_ms=[round(1000 * (self.assigned_at[partition] - self.revoked_at[partition]), 1) for partition in moved],
            join_ms=round(1000 * (max(self.assigned_at[partition] for partition in moved) - joined_at), 1),
            needlessly_revoked=len(others & set(self.revoked_at)),
            delay_ms=longest_delay_ms(others - of_revokers, joined_at, stable_at),
            revoker_delay_ms=longest_delay_ms(of_revokers, joined_at, stable_at),
            quiet_delay_ms=longest_delay_ms(others, quiet_from, joined_at),
        )
        new.leaves.set()
        new.join()
        return move

    def close(self) -> None:
        for member in self.members:
            member.leaves.set()
        for member in self.members:
            member.join()
        del self.producer
