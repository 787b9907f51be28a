"""A thread that moves partitions, deletes old records and watches a log start offset while the faults happen."""

import contextlib
import json
import random
import threading
from collections.abc import Iterator

from harness import requests

from .history import Ack, Deletion, History, LogStart, Partition, Send
from .rig import BROKERS, Rig
from .workload import Topics

INTERVAL_S = 2.0
INTERNAL_TOPICS = ["__consumer_offsets", "__transaction_state"]


class Administrator:
    def __init__(self, rig: Rig, topics: Topics, history: History, seed: str) -> None:
        self._rig, self._topics, self._history = rig, topics, history
        self._choices = random.Random(f"{seed} administrator")
        self.move_count = 0
        self._moving = threading.Lock()
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._stopping.set()

    def await_moves(self) -> None:
        self._rig.require("all moves complete", lambda: not json.loads(self._rig.command("partition", "moves", "--json")))

    @contextlib.contextmanager
    def without_moves(self) -> Iterator[None]:
        with self._moving:
            self.await_moves()
            yield

    def _run(self) -> None:
        while not self._stopping.wait(INTERVAL_S):
            with contextlib.suppress(*requests.FAILURES):
                self._shorten(self._topics.expiring.partitions[0])
            if self._moving.acquire(blocking=False):
                try:
                    self._move()
                finally:
                    self._moving.release()

    def _move(self) -> None:
        internal = [Partition(topic, number) for topic in INTERNAL_TOPICS for number in range(2)]
        partition, target = self._choices.choice(self._topics.partitions + internal), self._choices.sample(BROKERS, 3)
        if not self._stopping.is_set():
            # The command refuses a partition that is moving, and a broker that is down.
            attempt = self._rig.try_command("partition", "move", *partition, "--to", ",".join(map(str, target)), "--yes", "--no-wait")
            self.move_count += attempt.returncode == 0

    def _shorten(self, partition: Partition) -> None:
        addresses, deletes = self._rig.cluster.clients, self._choices.random() < 0.1
        placement = requests.placements(addresses[self._choices.choice(BROKERS)], partition.topic)[partition]
        if not (leader := addresses.get(placement.leader)):
            return
        start = requests.list_offset(leader, partition, requests.EARLIEST, placement.leader_epoch)
        self._history.add(LogStart(partition, placement.leader_epoch, start))
        if deletes:
            sent = {send.id for send in self._history.all(Send) if send.partition == partition}
            end = max((ack.offset or 0 for ack in self._history.all(Ack) if ack.id in sent), default=0)
            self._history.add(Deletion(partition, (start + end) // 2))
            requests.delete_records(leader, partition, (start + end) // 2)
