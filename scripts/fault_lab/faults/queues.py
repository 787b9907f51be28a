"""A queue of jobs on brokers without the lab's configs. Its topic and its share group have no configs either."""

import collections
import contextlib
import time
from collections.abc import Iterator

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer
from harness import requests
from harness.failure import ClusterFailure

from ..history import Ack, History, Partition, Topic
from ..rig import BROKERS, CONFIGS, RECOVERY_BOUND_S
from ..rounds import PROGRESS_BOUND_S, Round
from ..writer import CLIENT_CONFIG, SOCKET_TIMEOUT_S, Writer, record_of
from .several_disks import second_disk

PARTITION_COUNT = 4
BACKLOG_BATCH_COUNT = 12
# The default lock lasts 30 s. On an overloaded machine it may expire during the moves.
SURELY_LOCKED_S = 25


@contextlib.contextmanager
def default_configs(lab: Round) -> Iterator[None]:
    """Restarts all brokers without `CONFIGS`, and afterwards with them."""
    rig = lab.rig
    originals = {broker: rig.properties(broker).read_text() for broker in BROKERS}

    def restart(omitted: list[str]) -> None:
        rig.kill(*BROKERS)
        for broker, text in originals.items():
            rig.properties(broker).write_text("".join(f"{line}\n" for line in text.splitlines() if line not in omitted))
        rig.start(*BROKERS)
        rig.await_health()

    # A request for the metadata of a deleted topic must not create it again.
    restart([config for config in CONFIGS if not config.startswith("auto.create.topics")])
    yield
    restart([])


class Queue:
    """A producer and one librdkafka worker, which acknowledges in a request of its own after each fetch."""

    def __init__(self, lab: Round, topic: Topic) -> None:
        self._lab, self.topic = lab, topic
        self._history = History([topic])
        self._delivered: set[str] = set()
        self._worker: ShareConsumer | None = None

    def start_worker(self) -> None:
        config = {"bootstrap.servers": self._lab.rig.bootstrap, "group.id": self.topic.name, "share.acknowledgement.mode": "explicit"}
        self._worker = ShareConsumer({**CLIENT_CONFIG, **config, "max.poll.records": 1, "fetch.wait.max.ms": 100})
        self._worker.subscribe([self.topic.name])

    def stop_worker(self) -> None:
        if self._worker:
            self._worker.close()
        self._worker = None

    def send(self, partitions: list[Partition], batch_count: int = 1) -> set[str]:
        """Each job is a batch. Returns the ids of the acknowledged jobs."""
        writer = Writer(f"jobs{time.monotonic_ns()}", self._lab.rig.bootstrap, self._history.add)
        sent = set()
        for _ in range(batch_count):
            sent |= {writer.send(partition, None) for partition in partitions}
            writer.producer.flush(RECOVERY_BOUND_S)
        return sent & {ack.id for ack in self._history.all(Ack)}

    def receive(self) -> list[Message]:
        assert self._worker
        try:
            messages = list(self._worker.poll(0.5))
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            return []
        self._delivered |= {record_of(message)[1].id for message in messages}
        return messages

    def accept(self, messages: list[Message]) -> list[object]:
        """Returns the errors."""
        assert self._worker
        for message in messages:
            self._worker.acknowledge(message, AcknowledgeType.ACCEPT)
        return [error for error in self._worker.commit_sync(2 * SOCKET_TIMEOUT_S).values() if error]

    def work(self) -> list[Partition]:
        """Accepts the jobs of one fetch, and returns their partitions."""
        self.accept(messages := self.receive())
        return [record_of(message)[0] for message in messages]

    def await_start(self) -> None:
        """The group starts at the end of each log, so only a delivery shows that it has started."""
        waiting = set(self.topic.partitions)

        def has_started() -> bool:
            self.send(sorted(waiting))
            while served := self.work():
                waiting.difference_update(served)
            return not waiting

        self.start_worker()
        self._lab.rig.require("the share group starts", has_started)

    def expect_delivery(self, jobs: set[str]) -> None:
        def are_delivered() -> bool:
            self.work()
            return jobs <= self._delivered

        if not self._lab.rig.wait(are_delivered, PROGRESS_BOUND_S, 0):
            raise ClusterFailure("share-undelivered", f"{len(jobs - self._delivered)} of {len(jobs)} jobs of {self.topic.name} are missing")


@contextlib.contextmanager
def started_queue(lab: Round, leader: int, partition_count: int) -> Iterator[Queue]:
    followers = lab.choices.sample([broker for broker in BROKERS if broker != leader], 2)
    with lab.own_topic([leader, *followers], partition_count=partition_count) as topic:
        queue = Queue(lab, topic)
        try:
            queue.await_start()
            yield queue
        finally:
            queue.stop_worker()


def default_queue_grows(lab: Round) -> None:
    """with default configs, a share group's topic gains partitions while its worker runs, and again while it is stopped"""
    rig = lab.rig
    with default_configs(lab), started_queue(lab, lab.pick(1)[0], 1) as queue:

        def grow_and_send(count: int) -> set[str]:
            grown = Topic(queue.topic.name, count)

            def has_grown() -> bool:
                rig.try_command("topic", "alter", grown.name, "--partitions", count)
                return len(lab.placements([grown])) == count

            rig.require(f"{grown.name} has {count} partitions", has_grown)
            return queue.send(grown.partitions, 3)

        queue.expect_delivery(grow_and_send(PARTITION_COUNT))
        queue.stop_worker()
        jobs = grow_and_send(2 * PARTITION_COUNT)
        rig.kill(*BROKERS)
        rig.start(*BROKERS)
        rig.await_health()
        queue.start_worker()
        queue.expect_delivery(jobs)


def expect_turns(lab: Round, queue: Queue) -> None:
    partitions = queue.topic.partitions
    queue.send(partitions, BACKLOG_BATCH_COUNT)
    served: collections.Counter[Partition] = collections.Counter()

    def has_worked() -> bool:
        served.update(queue.work())
        return served.total() >= BACKLOG_BATCH_COUNT

    lab.rig.require("the worker gets jobs", has_worked)
    if starved := [str(partition) for partition in partitions if not served[partition]]:
        raise ClusterFailure("share-starved", f"none of {served.total()} jobs came from {', '.join(starved)}")


def expect_lock_to_outlast_move(lab: Round, queue: Queue, broker: int) -> None:
    rig, held, asked_s = lab.rig, list[Message](), time.monotonic()

    def holds_job() -> bool:
        held.extend(queue.receive())
        return bool(held)

    rig.require("the worker gets a job", holds_job)
    partition = record_of(held[0])[0]
    source, target = sorted([rig.disks[broker].data, rig.spare_disk.data], key=lambda log_dir: not (log_dir / str(partition)).is_dir())

    def has_moved() -> bool:
        with contextlib.suppress(*requests.FAILURES):
            requests.move_to_directory(rig.cluster.clients[broker], partition, target)
        return not (source / str(partition)).is_dir()

    before = lab.placements([queue.topic])[partition]
    rig.require(f"{partition} moves to {target}", has_moved)
    errors, after = queue.accept(held), lab.placements([queue.topic])[partition]
    has_led_throughout = before.leader == after.leader and after.leader_epoch <= before.leader_epoch + 1
    if errors and has_led_throughout and time.monotonic() < asked_s + SURELY_LOCKED_S:
        raise ClusterFailure("share-lock-lost", f"a job of {partition} cannot be accepted after a move between disks: {errors[0]}")


def default_queue_moves(lab: Round) -> None:
    """with default configs, a worker takes jobs from a backlog in four partitions, and holds one during a move between disks"""
    with (
        default_configs(lab),
        second_disk(lab) as broker,
        lab.administrator.without_moves(),
        started_queue(lab, broker, PARTITION_COUNT) as queue,
    ):
        expect_turns(lab, queue)
        expect_lock_to_outlast_move(lab, queue, broker)


FAULTS = [default_queue_grows, default_queue_moves]
