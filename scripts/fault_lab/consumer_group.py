"""The consumer group of one round.

    python -m fault_lab.consumer_group BOOTSTRAP NAME SEED INCARNATION

It writes its events and errors as `workload` does. It is a process of its own, because librdkafka's consumer can deadlock while it holds
Python's interpreter lock: see docs/compatibility.md#clients. The process then writes its stacks and exits. It also exits
at the end of stdin.
"""

import faulthandler
import os
import signal
import struct
import sys
import time

from confluent_kafka import Consumer, KafkaException, TopicPartition

from .history import Assignment, Commit, CommittedOffset, Partition, Poll
from .workload import TICK_S, UNREPEATED_S, Workload, logging_errors
from .writer import CLIENT_CONFIG, SOCKET_TIMEOUT_S, record_of

COMMIT_INTERVAL_S = 1.0
REJOIN_INTERVAL_S = 20.0
# After this error, librdkafka fetches nothing until its next assignment: see docs/compatibility.md#clients.
OFFSET_FETCH_FAILED = "Failed to fetch committed offset"
DEADLOCK_S = 15
# How faulthandler begins the stacks at that timeout.
DEADLOCK_HEADING = "Timeout (0:"


class Member:
    """A read_committed consumer in the round's group. Before each commit, it reads the committed offsets back."""

    def __init__(self, workload: Workload, name: str, rejoins: bool) -> None:
        self._workload, self._name, self._rejoins = workload, name, rejoins
        self._group = f"{workload.name}-group"
        self._assignment_count = 0
        self._is_stranded = False
        self._positions: dict[Partition, int] = {}
        self._consumer = Consumer(
            {
                **CLIENT_CONFIG,
                "bootstrap.servers": workload.bootstrap,
                "group.id": self._group,
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
                "isolation.level": "read_committed",
                "check.crcs": True,
                "session.timeout.ms": 6000,
                "heartbeat.interval.ms": 1000,
                # Fewer and larger fetches keep the load light.
                "fetch.min.bytes": 100_000,
                "fetch.wait.max.ms": 400,
            }
        )

    def _subscribe(self) -> None:
        names = [topic.name for topic in self._workload.topics.consumed]
        self._consumer.subscribe(names, on_assign=self._on_assign, on_revoke=lambda *_: self._positions.clear())

    def _on_assign(self, consumer: Consumer, assigned: list[TopicPartition]) -> None:
        self._assignment_count += 1
        self._positions.clear()
        # librdkafka shows the generation only in its serialized group metadata.
        metadata = consumer.consumer_group_metadata()
        assert isinstance(metadata, bytes) and metadata.startswith(b"CGMDv2:")
        (generation,) = struct.unpack_from("=i", metadata, len(b"CGMDv2:"))
        if generation >= 0:
            partitions = [Partition(partition.topic, partition.partition) for partition in assigned]
            self._workload.record(Assignment(self._group, generation, self._name, partitions))

    def _poll(self) -> None:
        time.sleep(TICK_S)
        # One record at a time, because a rebalance within `consume` would mix two assignments.
        while message := self._consumer.poll(0):
            if error := message.error():
                if error.fatal():
                    raise KafkaException(error)
                self._is_stranded |= OFFSET_FETCH_FAILED in error.str()
                continue
            partition, record = record_of(message)
            self._workload.record(Poll(f"{self._name}.{self._assignment_count}", partition, record, time.monotonic()))
            self._positions[partition] = record.offset + 1

    def _commit(self) -> None:
        record, positions, began_s = self._workload.record, dict(self._positions), time.monotonic()
        for read in self._consumer.committed([TopicPartition(*partition) for partition in positions], SOCKET_TIMEOUT_S):
            if not read.error:
                record(CommittedOffset(self._group, Partition(read.topic, read.partition), read.offset, began_s, time.monotonic()))
        began_s = time.monotonic()
        for partition, offset in positions.items():
            record(Commit(self._group, partition, offset, began_s))
        offsets = [TopicPartition(*partition, offset) for partition, offset in positions.items()]
        for result in self._consumer.commit(offsets=offsets, asynchronous=False):
            if not result.error and (acked_s := time.monotonic()) - began_s < UNREPEATED_S:
                record(Commit(self._group, Partition(result.topic, result.partition), result.offset, began_s, acked_s))

    def await_main_thread(self) -> None:
        """librdkafka's main thread answers this without a broker."""
        self._consumer.assignment()

    def run(self) -> None:
        self._subscribe()
        committed_s = joined_s = time.monotonic()
        while True:
            self._poll()
            if self._positions and time.monotonic() > committed_s + COMMIT_INTERVAL_S:
                with logging_errors(self._name):
                    self._commit()
                committed_s = time.monotonic()
            if self._is_stranded or (self._rejoins and self._positions and time.monotonic() > joined_s + REJOIN_INTERVAL_S):
                self._is_stranded = False
                self._consumer.unsubscribe()
                self._poll()
                self._subscribe()
                joined_s = time.monotonic()


def exit_at_deadlock(members: list[Member]) -> None:
    while True:
        # This timer needs no interpreter lock.
        faulthandler.dump_traceback_later(DEADLOCK_S, exit=True)
        for member in members:
            member.await_main_thread()
        time.sleep(1)


def main(bootstrap: str, name: str, seed: str, incarnation: str) -> None:
    workload = Workload(bootstrap, name, seed)
    members = [Member(workload, f"steady{incarnation}", rejoins=False), Member(workload, f"rejoining{incarnation}", rejoins=True)]
    for member in members:
        workload.start(member.run)
    workload.start(lambda: exit_at_deadlock(members))
    sys.stdin.read()
    # Closing a consumer would wait for the brokers.
    os._exit(0)


if __name__ == "__main__":
    faulthandler.register(signal.SIGUSR1)
    main(*sys.argv[1:])
