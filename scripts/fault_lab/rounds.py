"""A round: new topics and clients, a few faults, and an audit. A fault is a function that gets the `Round`.

The history and the topics end with their round, so a run of hours needs no more memory or disk space than one of minutes.
"""

import contextlib
import itertools
import math
import pathlib
import random
import time
from collections.abc import Callable, Iterator, Sequence

from harness import requests
from harness.failure import ClusterFailure
from harness.replicated import Replicated
from harness.requests import Placement

from . import checker, health, share_member
from .administrator import INTERNAL_TOPICS, Administrator
from .audit import Audit
from .clients import Clients
from .history import Ack, Assignment, Demand, History, Partition, Poll, Send, Topic
from .rig import BROKERS, RECOVERY_BOUND_S, Rig
from .workload import Topics

# Only a stall counts as a failure. The report has the actual outages.
PROGRESS_BOUND_S = 60
MIN_INSYNC_REPLICAS = 2
REPLACEMENT_NOTE = "librdkafka stopped answering, and new consumers joined the group"


class Round:
    def __init__(self, rig: Rig, name: str, seed: str, output: pathlib.Path) -> None:
        """`output` is the round's folder beside the report. It is created when it gets a file."""
        self.rig, self.name, self.seed, self._output = rig, name, seed, output
        self.choices = random.Random(seed)
        self.topics = Topics.named(name)
        self.history = History(list(self.topics))
        self.administrator = Administrator(rig, self.topics, self.history, seed)
        # What the current step has to say in the timeline, and the verdicts on a fault's own topics.
        self.notes: list[str] = []
        self.verdicts: list[checker.Verdict] = []
        self._topic_numbers = itertools.count(1)
        self._stall_numbers = itertools.count(1)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        for topic in self.topics:
            configs = [f"--set={name}={value}" for name, value in topic.configs.items()]
            self.rig.command("topic", "create", topic.name, "--partitions", topic.partition_count, "--if-not-exists", *configs)
        configs = [f"--set={name}={value}" for name, value in share_member.GROUP_CONFIGS.items()]
        self.rig.command("config", "alter", "--group", share_member.group_of(self.name), *configs)
        self.clients = Clients(self.rig, self.name, self.seed, self.history)
        try:
            self.require_progress()
            self.administrator.start()
            yield
        finally:
            self.administrator.stop()
            self.clients.kill()

    def pick(self, count: int) -> list[int]:
        brokers = self.choices.sample(BROKERS, count)
        self.notes.append(f"broker{'s' * (count > 1)} {', '.join(map(str, brokers))}")
        return brokers

    def placements(self, topics: Sequence[Topic], *avoiding: int) -> dict[Partition, Placement]:
        address = next(self.rig.cluster.clients[broker] for broker in BROKERS if broker not in avoiding)
        found: dict[Partition, Placement] = {}

        def succeeds() -> bool:
            with contextlib.suppress(*requests.FAILURES):
                for topic in topics:
                    found.update(requests.placements(address, topic.name))
                return True
            return False

        self.rig.require(f"{address} answers Metadata requests", succeeds)
        return found

    def pick_busy(self) -> int:
        """The leader of one of the round's partitions."""
        leader = self.placements(self.topics)[self.choices.choice(self.topics.partitions)].leader
        broker = leader if leader in BROKERS else BROKERS[0]
        self.notes.append(f"broker {broker}")
        return broker

    def hold(self, *unhealthy: int, healthy_min: int = MIN_INSYNC_REPLICAS) -> None:
        """Lets a fault last for some seconds, and then until the partitions with enough healthy replicas have made progress.

        Unless every partition has enough, the caller must have stopped the moves.
        """
        self.rig.sleep(self.choices.uniform(2, 5))
        if 3 - len(unhealthy) >= healthy_min:
            self._demand(self.topics.partitions, True, PROGRESS_BOUND_S)
        else:
            placements = self.placements(self.topics, *unhealthy)
            healthy = [key for key, placement in placements.items() if len(set(placement.replicas) - set(unhealthy)) >= healthy_min]
            self.expect_writes(healthy)
        if self.rig.is_healthy(*unhealthy):
            health.check_leaders(self.rig, self.history)

    def expect_writes(self, partitions: list[Partition]) -> None:
        self._demand(partitions, False, PROGRESS_BOUND_S)

    def _wait(self, holds: Callable[[], bool], bound_s: float, poll_s: float) -> bool:
        """Waits for something that the clients must do."""

        def looks() -> bool:
            if stacks := self.clients.replace_deadlocked_group():
                self.notes.append(REPLACEMENT_NOTE)
                self._store_stacks(stacks)
            return holds()

        return self.rig.wait(looks, bound_s, poll_s)

    def _demand(self, partitions: list[Partition], of_coordinators: bool, bound_s: float) -> list[str]:
        demand = Demand(time.monotonic(), time.monotonic() + bound_s, partitions, of_coordinators)
        self._wait(lambda: not checker.stalled(self.history, demand), bound_s, 0.5)
        self.history.add(demand)
        if missing := checker.stalled(self.history, demand):
            self.notes.append(f"NO PROGRESS within {bound_s} s")
            self._store_stacks(self.clients.read_stacks())
        return missing

    def _store_stacks(self, stacks: str) -> None:
        self._output.mkdir(exist_ok=True)
        path = self._output / f"stacks-{next(self._stall_numbers)}.txt"
        path.write_text(stacks)
        self.notes.append(f"the clients' stacks are in {path}")

    def _await_clients(self, what: str, holds: Callable[[], bool], poll_s: float) -> bool:
        if self._wait(holds, RECOVERY_BOUND_S, poll_s):
            return True
        self.notes.append(f"not within {RECOVERY_BOUND_S} s: {what}")
        self._store_stacks(self.clients.read_stacks())
        return False

    def require_progress(self) -> None:
        if missing := self._demand(self.topics.partitions, True, RECOVERY_BOUND_S):
            raise ClusterFailure("no-progress", f"none for {RECOVERY_BOUND_S} s without a fault: {', '.join(missing)}")

    def recover(self) -> None:
        self.rig.await_health()
        self.rig.require("every leader can be read", lambda: health.check_leaders(self.rig, self.history))
        if self.history.power_cut_s is None:
            self.require_progress()

    def outage_s(self, since_s: float) -> float:
        """The longest time since then in which one of the round's partitions acknowledged no plain write."""
        partitions = {send.id: send.partition for send in self.history.all(Send) if not send.transaction}
        last_s, longest_s = dict.fromkeys(self.topics.partitions, since_s), 0.0
        for ack in self.history.all(Ack):
            if ack.at_s > since_s and (partition := partitions.get(ack.id)):
                longest_s, last_s[partition] = max(longest_s, ack.at_s - last_s[partition]), ack.at_s
        return max(longest_s, time.monotonic() - min(last_s.values()))

    @contextlib.contextmanager
    def own_topic(self, replicas: list[int], configs: dict[str, object] | None = None, partition_count: int = 1) -> Iterator[Topic]:
        """A topic for one fault."""
        topic = Topic(f"{self.name}-fault{next(self._topic_numbers)}", partition_count, configs or {})

        def is_created() -> bool:
            try:
                Replicated(
                    self.rig.cluster, topic.name, replicas, [f"{key}={value}" for key, value in topic.configs.items()], partition_count
                )
            except (AssertionError, *requests.FAILURES) as error:
                return "already exists" in str(error)
            return True

        self.rig.require(f"{topic.name} is created", is_created)
        yield topic
        self.delete(topic)

    def delete(self, *topics: Topic) -> None:
        for topic in topics:
            self.rig.command("topic", "delete", topic.name, "--if-exists")

    def audit_own(self, history: History, unreadable: set[int] | None = None) -> None:
        self.rig.await_health()
        Audit(self.rig, history).read_replicas([], unreadable or set())
        self.verdicts.append(checker.check(history))

    def _consumers_have_caught_up(self) -> bool:
        rules = checker.Checker(self.history)
        positions = {partition: -1 for assignment in self.history.all(Assignment) for partition in assignment.partitions}
        for poll in self.history.all(Poll):
            positions[poll.partition] = max(positions.get(poll.partition, -1), poll.record.offset)
        promised = ((rules.sends[record_id], offset) for record_id, (offset, _) in rules.promises.items() if record_id in rules.sends)
        return all((offset or 0) <= positions.get(send.partition, math.inf) for send, offset in promised if not send.is_tombstone)

    def audit(self) -> checker.Verdict:
        self.administrator.stop()
        if self.history.power_cut_s is None:
            self.clients.finish_producing()
            if not self._await_clients("the producers finish", lambda: self.clients.has_finished, 0.2):
                raise ClusterFailure("no-recovery", f"not within {RECOVERY_BOUND_S} s: the producers finish")
            # The checker reports the records that a group lacks.
            self._await_clients("the consumer group catches up", self._consumers_have_caught_up, 1)
            self._await_clients("the share group catches up", lambda: not checker.Checker(self.history).share_backlog(), 1)
            self.clients.kill()
        with self.administrator.without_moves():
            self.rig.await_health()
            audit = Audit(self.rig, self.history)
            if audit.read_replicas(INTERNAL_TOPICS, set()):
                audit.read_committed_offsets(self.topics.offsets_partition)
        verdict = checker.check(self.history)
        self.delete(*self.topics)
        return verdict
