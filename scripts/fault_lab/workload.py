"""The producers and the share group of one round, as a process of its own, so that the lab can kill them whatever they wait for.

    python -m fault_lab.workload BOOTSTRAP NAME SEED

Events go to stdout, pickled. At the end of stdin the producers finish their work and send None, and the share group continues.
Errors that the clients recover from go to stderr, and so do the stacks of all threads after SIGUSR1.
"""

import contextlib
import faulthandler
import functools
import itertools
import os
import pickle
import random
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from confluent_kafka import Consumer, TopicPartition

from .history import ClientFailure, Event, Partition, Topic, Transaction, TransactionEnd
from .share_member import ShareMember, group_of
from .writer import CLIENT_ERRORS, SOCKET_TIMEOUT_S, Config, Writer, log

TICK_S = 0.25
RECORDS_PER_TICK = 3
# The producer skips a partition that has this many unacknowledged records.
IN_FLIGHT_MAX = 30
KEY_COUNT = 60
# Large enough to bypass the journal.
LARGE_BYTES = 30_000
TRANSACTION_PAUSE_S = 1.0
TRANSACTION_TIMEOUT_S = 10
# librdkafka can block past its timeouts: see docs/compatibility.md#clients.
BLOCKED_S = 15
SHARE_MEMBER_COUNT = 2
# A request that took longer may have been repeated, and its first attempt may still arrive. Kafka's protocol fences no such
# OffsetCommit, and its classic transaction protocol no such EndTxn.
UNREPEATED_S = SOCKET_TIMEOUT_S / 2


class Topics(NamedTuple):
    plain: Topic
    compacted: Topic
    synced: Topic
    expiring: Topic

    @classmethod
    def named(cls, name: str) -> Topics:
        compaction = {"cleanup.policy": "compact", "segment.ms": 4000, "delete.retention.ms": 3000, "min.cleanable.dirty.ratio": 0.01}
        return cls(
            Topic(f"{name}-plain", 4, {"segment.ms": 15_000}),
            Topic(f"{name}-compacted", 2, compaction),
            Topic(f"{name}-synced", 1, {"flush.messages": 1}),
            Topic(f"{name}-expiring", 1, {"retention.ms": 20_000, "segment.ms": 4000}),
        )

    @property
    def partitions(self) -> list[Partition]:
        return [partition for topic in self for partition in topic.partitions]

    @property
    def consumed(self) -> list[Topic]:
        return [self.plain, self.compacted, self.synced]

    @property
    def offsets_partition(self) -> Partition:
        """The partition for which transactions commit offsets."""
        return self.plain.partitions[0]


class Workload:
    def __init__(self, bootstrap: str, name: str, seed: str) -> None:
        self.bootstrap, self.name, self.seed, self.topics = bootstrap, name, seed, Topics.named(name)
        self.finishing = threading.Event()
        self._output_lock = threading.Lock()

    def record(self, event: Event | None) -> None:
        with self._output_lock:
            try:
                sys.stdout.buffer.write(pickle.dumps(event))
                sys.stdout.buffer.flush()
            except BrokenPipeError:
                os._exit(1)

    def produce(self) -> None:
        choices = random.Random(f"{self.seed} produce")
        writer = Writer("plain", self.bootstrap, self.record, {"message.timeout.ms": 0})
        # A compacted topic rejects a record without a key.
        invalid = Writer("invalid", self.bootstrap, self.record, {"enable.idempotence": False, "message.timeout.ms": 5000})
        compacted = self.topics.compacted.partitions
        while not self.finishing.is_set():
            for partition in self.topics.partitions:
                for _ in range(RECORDS_PER_TICK if writer.in_flight[partition] < IN_FLIGHT_MAX else 0):
                    padding = choices.randbytes(LARGE_BYTES if choices.random() < 0.005 else choices.randrange(200))
                    if partition in compacted:
                        writer.send(partition, shared_key(choices), None if choices.random() < 0.25 else padding)
                    else:
                        writer.send(partition, None, padding)
            if choices.random() < 0.05:
                invalid.send(compacted[0], None)
            invalid.producer.poll(0)
            tick_end_s = time.monotonic() + TICK_S
            writer.producer.flush(TICK_S)
            time.sleep(max(0, tick_end_s - time.monotonic()))
        writer.producer.flush()

    def start(self, target: Callable[[], None]) -> threading.Thread:
        def run() -> None:
            try:
                target()
            except Exception as error:
                self.record(ClientFailure(f"a client failed: {error.__cause__ or error!r}"))

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def run(self) -> None:
        producers = [self.start(target) for target in (self.produce, Transactor(self, 1).run, Transactor(self, 2).run)]
        members = []
        for number in range(SHARE_MEMBER_COUNT):
            member = ShareMember(self.bootstrap, group_of(self.name), self.topics.consumed, f"{self.seed} share {number}", self.record)
            members.append(self.start(member.run))
        sys.stdin.read()
        self.finishing.set()
        for thread in producers:
            thread.join()
        self.record(None)
        for thread in members:
            thread.join()


class Transactor:
    """The producers of one transactional id. After any trouble, a new producer fences the old one, which ends its transaction."""

    def __init__(self, workload: Workload, number: int) -> None:
        self._workload, self._number = workload, number
        self._name = f"{workload.name}-transactions-{number}"
        self._choices = random.Random(f"{workload.seed} transact {number}")
        self._offsets = itertools.count(1)
        self._incarnation = 0
        self._active_s = time.monotonic()
        with contextlib.closing(Consumer({"group.id": self._name, "log_level": 0})) as consumer:
            self._group_metadata = consumer.consumer_group_metadata()

    def run(self) -> None:
        while not self._workload.finishing.wait(TICK_S):
            self._active_s = time.monotonic()
            thread = self._workload.start(functools.partial(self._run_producer, self._incarnation))
            while thread.is_alive() and time.monotonic() < self._active_s + BLOCKED_S:
                thread.join(1)
            if thread.is_alive():
                log(self._name, "the producer is blocked, and is replaced")
                faulthandler.dump_traceback()
            self._incarnation += 1

    def _run_producer(self, incarnation: int) -> None:
        workload = self._workload
        config: Config = {"transactional.id": self._name, "transaction.timeout.ms": TRANSACTION_TIMEOUT_S * 1000}
        writer = Writer(f"transactional{self._number}.{incarnation}", workload.bootstrap, workload.record, config)
        with logging_errors(writer.name):
            writer.producer.init_transactions(TRANSACTION_TIMEOUT_S)
            while incarnation == self._incarnation and not workload.finishing.is_set():
                began_s = self._active_s = time.monotonic()
                offset = next(self._offsets)
                self._transact(writer, Transaction(f"{self._name}.{offset}", 3, began_s, self._name, offset))
                if time.monotonic() - began_s > UNREPEATED_S:
                    break
                workload.finishing.wait(self._choices.uniform(0, TRANSACTION_PAUSE_S))
        with logging_errors(writer.name):
            writer.producer.purge()

    def _transact(self, writer: Writer, transaction: Transaction) -> None:
        record, topics, choices = self._workload.record, self._workload.topics, self._choices
        commits = choices.random() < 0.7
        record(transaction)
        if not commits:
            record(TransactionEnd(transaction.id, False, time.monotonic()))
        writer.producer.begin_transaction()
        for partition in choices.sample(topics.plain.partitions, transaction.record_count - 1):
            writer.send(partition, None, b"", transaction.id)
        # Compaction must keep a committed record, so that a missing one shows. An aborted record must replace no other.
        key = transaction.id.encode() if commits else shared_key(choices)
        writer.send(choices.choice(topics.compacted.partitions), key, b"", transaction.id)
        offset = TopicPartition(*topics.offsets_partition, transaction.group_offset)
        writer.producer.send_offsets_to_transaction([offset], self._group_metadata, TRANSACTION_TIMEOUT_S)
        writer.producer.flush(TRANSACTION_TIMEOUT_S)
        # Faults should also hit open transactions.
        time.sleep(choices.uniform(0, TICK_S))
        if commits:
            writer.producer.commit_transaction(TRANSACTION_TIMEOUT_S)
            record(TransactionEnd(transaction.id, True, time.monotonic()))
        else:
            writer.producer.abort_transaction(TRANSACTION_TIMEOUT_S)


@contextlib.contextmanager
def logging_errors(client: str) -> Iterator[None]:
    try:
        yield
    except CLIENT_ERRORS as error:
        log(client, error.__cause__ or error)


def shared_key(choices: random.Random) -> bytes:
    # Skewed, so that some keys stay deleted for longer than their tombstones last.
    return b"key-%d" % (KEY_COUNT * choices.random() ** 3)


if __name__ == "__main__":
    faulthandler.register(signal.SIGUSR1)
    Workload(*sys.argv[1:]).run()
