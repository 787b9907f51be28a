"""Two idempotent producers with acks=all that send numbers without end, and note when each is confirmed."""

import contextlib
import itertools
import select
import threading
import time

from confluent_kafka import Producer

from harness.client import Mismatch
from harness.group_wire import Wire
from harness.local_cluster import WAIT_S, run
from harness.replicated import Replicated, batch, states

PACE_S = 0.002
BACK_OFF_S = 0.005
# After so long without an answer the probe asks others whether its broker still leads.
DOUBT_S = 0.02


class Witness(threading.Thread):
    def __init__(self, cluster, topic):
        super().__init__(daemon=True)
        self.partition, self.is_over = Replicated(cluster, topic), False
        self.times, self.confirmed, self.errors = [], [], []
        self.start()

    def confirm(self, value):
        self.confirmed.append(value)
        self.times.append(time.monotonic())

    def longest_gap_ms(self, since):
        return 1000 * max(after - before for before, after in zip(self.times, self.times[1:]) if after >= since)

    def audit(self):
        self.is_over = True
        self.join()
        read = run("kcat", "-Cqe", "-b", self.partition.cluster.bootstrap, "-t", self.partition.topic).split()
        missing = len(set(self.confirmed) - set(read))
        return {"confirmed": len(self.confirmed), "missing": missing, "doubled": len(read) - len(set(read)), "errors": len(self.errors)}


class Probe(Witness):
    """Has next to no back-off, so its gaps are the cluster's."""

    def run(self):
        p0, leader = self.partition, 1
        producer = p0.producer_id(leader)
        while not self.is_over:
            with contextlib.suppress(OSError, Mismatch), Wire(p0.cluster.clients[leader]) as wire:
                while not self.is_over and self.send(wire, leader, producer):
                    time.sleep(PACE_S)
            time.sleep(BACK_OFF_S)
            leader = self.successor_of(leader)

    def send(self, wire, leader, producer):
        number = len(self.confirmed)
        wire.send(*self.partition.produce_request(batch(str(number), producer, number)))
        while not select.select([wire.socket], [], [], DOUBT_S)[0]:
            if self.successor_of(leader) != leader:
                return False
        if is_confirmed := self.partition.produced(wire.receive())[0] == 0:
            self.confirm(str(number))
        return is_confirmed

    def successor_of(self, leader):
        for address in (it for node, it in self.partition.cluster.clients.items() if node != leader):
            with contextlib.suppress(OSError, Mismatch):
                if (told := states(address, self.partition.topic, DOUBT_S)[0].leader) > 0:
                    return told
        return leader


class Librdkafka(Witness):
    """With its own back-offs. It leaves a silent broker only when it next asks for metadata, which it is told to do each second."""

    def run(self):
        settings = {"enable.idempotence": True, "log_level": 0, "topic.metadata.refresh.interval.ms": 1000, "request.timeout.ms": 2000}
        producer = Producer({"bootstrap.servers": self.partition.cluster.bootstrap, "socket.timeout.ms": 2500, **settings})
        for number in itertools.takewhile(lambda _: not self.is_over, itertools.count()):
            producer.produce(self.partition.topic, str(number), on_delivery=self.on_delivery)
            time.sleep(PACE_S)
            producer.poll(0)
        self.errors += ["never answered"] * producer.flush(WAIT_S)

    def on_delivery(self, error, message):
        if error:
            self.errors.append(str(error))
        else:
            self.confirm(message.value().decode())
