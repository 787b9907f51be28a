"""A Kafka Streams word count with exactly_once_v2 gives exact totals while brokers and the application are killed.

scripts/install-test-peers --transactions && tests/cluster/run streams
"""

import collections
import contextlib
import random
import subprocess
import threading
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.command_line import CommandLine
from harness.local_cluster import LocalCluster, until
from harness.suite import CACHE

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

KILL_COUNT = 20
PARTITION_COUNT = 3
WORDS = [f"word-{number}" for number in range(50)]
PROGRESS_WAIT_S = 400
# The input pauses while this many words await their count, so that a slow machine does not fall behind for good.
BACKLOG_WORDS_MAX = 64
SETTINGS = [
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "min.insync.replicas=2",
    # Three debug brokers and a JVM may share two cores.
    "cores=0",
    "broker.session.timeout.ms=10000",
    "group.initial.rebalance.delay.ms=0",
]


class Application:
    def __init__(self, cluster, folder):
        assert (CACHE / "streams/classes").exists(), "run scripts/install-test-peers --transactions"
        # A killed JVM leaves RocksDB's native library in its temporary directory.
        options = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", f"-Djava.io.tmpdir={folder}"]
        classpath = f"{CACHE}/streams/classes:{CACHE}/streams/libs/*"
        self.command = ["java", *options, "-cp", classpath, "WordCount", cluster.bootstrap, folder / "state"]
        self.log = folder / "streams.log"
        self.start()

    def start(self):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)

    def close(self):
        self.process.kill()
        self.process.wait()


class Lines(threading.Thread):
    """Produces random lines until it is closed, and counts their words."""

    def __init__(self, cluster, counts):
        super().__init__()
        self.counts = counts
        self.producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0})
        self.totals, self.errors, self.stopped = collections.Counter(dict.fromkeys(WORDS, 0)), [], threading.Event()
        self.start()

    def run(self):
        words = random.Random(1)
        while not self.stopped.wait(0.05):
            if self.totals.total() - self.counts.totals.total() >= BACKLOG_WORDS_MAX:
                continue
            line = words.choices(WORDS, k=8)
            self.totals.update(line)
            partition = words.randrange(PARTITION_COUNT)
            self.producer.produce("lines", " ".join(line), partition=partition, on_delivery=lambda error, _: self.errors.append(error))
            self.producer.poll(0)

    def close(self):
        self.stopped.set()
        self.join()
        assert self.producer.flush(60) == 0
        assert not any(self.errors), set(map(str, self.errors))


class Counts:
    """Reads the committed output. Each word's counts must be 1, 2, 3 and so on."""

    def __init__(self, cluster, application):
        config = {"group.id": "check", "isolation.level": "read_committed", "enable.auto.commit": False, "log_level": 0}
        self.consumer = Consumer({"bootstrap.servers": cluster.bootstrap, **config})
        self.consumer.assign([TopicPartition("counts", partition, 0) for partition in range(PARTITION_COUNT)])
        self.totals, self.application = collections.Counter(dict.fromkeys(WORDS, 0)), application

    def read_until(self, what, holds):
        deadline = time.monotonic() + PROGRESS_WAIT_S
        while not holds():
            is_alive = self.application.process.poll() is None and time.monotonic() < deadline
            assert is_alive, f"waiting for {what}:\n{self.application.log.read_text()[-6000:]}"
            for message in self.consumer.consume(1000, 0.05):
                if not message.error():
                    word, count = message.key().decode(), int(message.value())
                    self.totals[word] += 1
                    assert count == self.totals[word], f"{word} has the count {count} in place of {self.totals[word]}"

    def read_for(self, duration_s):
        end = time.monotonic() + duration_s
        self.read_until("a moment", lambda: time.monotonic() >= end)

    def catch_up(self, what, lines):
        target = lines.totals.total()
        self.read_until(what, lambda: self.totals.total() > target)

    def close(self):
        self.consumer.close()


def test_a_word_count_is_exact_through_kills_of_brokers_and_of_the_application(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS) as cluster, contextlib.ExitStack() as stack:
        corelog, chance = CommandLine(cluster), random.Random(2)
        for topic in ("lines", "counts"):
            corelog.create_topic(topic, f"--partitions {PARTITION_COUNT} --replication-factor 3")
        application = stack.enter_context(contextlib.closing(Application(cluster, folder)))
        counts = stack.enter_context(contextlib.closing(Counts(cluster, application)))
        lines = stack.enter_context(contextlib.closing(Lines(cluster, counts)))
        counts.catch_up("the first counts", lines)

        for kill in range(KILL_COUNT):
            counts.read_for(chance.uniform(0.2, 0.8))
            if kill % 4 == 3:
                application.close()
                application.start()
            else:
                node = kill % 3 + 1
                cluster.script("kill", node)
                counts.catch_up(f"counts without broker {node}", lines)
                cluster.script("restart", node)
                corelog.run("cluster health --wait")
                # The restarted broker leads again, so that its next kill hits leaders and coordinators.
                corelog.run("cluster elect", code=None)
            counts.catch_up(f"counts after kill {kill + 1}", lines)
            print(f"kill {kill + 1}: {counts.totals.total()} counts are exact", flush=True)

        lines.close()
        counts.read_until("the last counts", lambda: counts.totals.total() >= lines.totals.total())
        until("no transaction is open", lambda: not corelog.json("transaction list --older-than 0s"))
        assert counts.totals == lines.totals
        committed, written = len(corelog.lines("consume counts -e --isolation read_committed")), len(corelog.lines("consume counts -e"))
        assert committed == lines.totals.total()
        assert corelog.json("transaction list --hanging") == []
        print(f"{committed} words counted through {KILL_COUNT} kills; {written - committed} aborted counts were hidden")
