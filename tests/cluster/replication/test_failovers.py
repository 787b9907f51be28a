"""Three nodes that are brokers and voters, with their defaults, under real clients."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys

import pytest
from testkit import librdkafka
from testkit.cluster import corelog
from harness.local_cluster import WAIT_S, until
from harness.replicated import NOT_ENOUGH_REPLICAS, Replicated, batch, states
from harness.suite import CACHE, CHECKOUT
from . import CONFIGS

JAVA = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{CACHE}/kafka/libs/*"]


def commands(client, bootstrap):
    """An idempotent producer of the lines that it is given, and a member of a group that prints what it reads. The topic is called like the client."""
    of_java = ["--bootstrap-server", bootstrap, "--topic", client]
    python = ["env", f"PYTHONPATH={CHECKOUT}/scripts:{CHECKOUT}/tests", sys.executable]
    return {
        "java": (
            [*JAVA, "org.apache.kafka.tools.ConsoleProducer", *of_java, "--timeout", "5", "--message-send-max-retries", "1000000"],
            [*JAVA, "org.apache.kafka.tools.consumer.ConsoleConsumer", *of_java, "--group", client, "--from-beginning"],
        ),
        "librdkafka": [[*python, "-m", "testkit.librdkafka", role, bootstrap, client] for role in ("produce", "consume")],
        "franz-go": [[CACHE / "bin/franz-go-lines", role, bootstrap, client] for role in ("produce", "consume")],
    }[client]


class Pair:
    """The two of one client."""

    def __init__(self, cluster, client, ends):
        self.client, self.sent, self.printed = client, [], cluster.folder / f"{client}.txt"
        corelog(cluster, 1, "topic", "create", client, "--partitions", 1)
        produce, consume = commands(client, cluster.bootstrap)
        self.producer = subprocess.Popen(produce, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, text=True)
        ends.callback(self.producer.kill)
        with open(self.printed, "w") as printed:
            ends.callback(subprocess.Popen(consume, stdout=printed, stderr=subprocess.DEVNULL).kill)

    def send(self):
        lines = [f"{number:08}" for number in range(len(self.sent), len(self.sent) + 50)]
        print(*lines, sep="\n", file=self.producer.stdin, flush=True)
        self.sent += lines

    def has_read(self, count):
        return set(self.sent[:count]) <= set(self.printed.read_text().split())


def is_in_sync(cluster, topics):
    return all(len(it.isr) == 3 for topic in topics for address in cluster.clients.values() for it in states(address, topic))


@pytest.mark.basic
@pytest.mark.sequence
@pytest.mark.early
class TestFailovers:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster):
        return start_cluster(3, CONFIGS)

    @pytest.fixture(autouse=True)
    @staticmethod
    def whole_cluster(cluster):
        cluster.await_whole()

    def test_the_load_generator_leaves_a_silent_leader(self, cluster):
        p0, report = Replicated(cluster, "load"), cluster.folder / "load.json"
        flags = "--topic load --partitions 1 --replication-factor 3 --acks all --idempotence --rate 1MB/s --duration 20s --warmup 0s --consumers 0"
        command = [f"{cluster.binary}-perf", "run", *flags.split(), "--read-duration=0s", "--baseline-seconds=0s", "-b", cluster.clients[2], "--json", report]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
            until("the load has begun", lambda: p0.segments(2))
            os.kill(cluster.pids[1], signal.SIGSTOP)
            try:
                leader = p0.await_isr(2, 3)
                until("it goes on with the next leader", lambda: cluster.of_shards(leader, "records_appended_total") > 3000)
            finally:
                os.kill(cluster.pids[1], signal.SIGCONT)
        assert json.loads(report.read_text())["audit"]["outcome"] == "passed"

    def test_java_librdkafka_and_franz_go_lose_and_double_nothing_whichever_brokers_end(self, cluster):
        clients = ["java", "librdkafka", "franz-go"]
        with contextlib.ExitStack() as ends:
            pairs = [Pair(cluster, client, ends) for client in clients]

            def go_on(*steps):
                for step in steps:
                    for pair in pairs:
                        pair.send()
                    cluster.script(*step)
                count = len(pairs[0].sent) + 1
                until(f"all clients go on after {steps}", lambda: all([it.send() or it.has_read(count) for it in pairs]))

            go_on()
            for how in ("kill", "stop"):
                for node in cluster.clients:
                    until("three copies of everything are in sync", lambda: is_in_sync(cluster, [*clients, "__consumer_offsets"]))
                    go_on((how, node))
                    go_on(("restart", node))
            go_on(*((how, node) for how in ("kill", "restart") for node in cluster.clients))
            for pair in pairs:
                pair.producer.stdin.close()
                assert pair.producer.wait(WAIT_S) == 0, f"the producer of {pair.client} has failed"
                until(f"{pair.client} has read everything", lambda: pair.has_read(len(pair.sent)))
                assert librdkafka.read_to_end(cluster.bootstrap, pair.client) == pair.sent, pair.client

    def test_the_last_of_three_refuses_writes_although_no_controller_is_left_to_tell_it(self, cluster):
        p0 = Replicated(cluster, "alone")
        p0.confirm(1, "abc")
        for node in (2, 3):
            cluster.script("kill", node)
        until("it refuses", lambda: p0.produce(1, batch("x"), timeout_ms=200)[0] == NOT_ENOUGH_REPLICAS)
        assert p0.shown(1) == list("abc")
        until("its metrics say so", lambda: cluster.of_shards(1, "under_replicated_partitions") > 0)
        for node in (2, 3):
            cluster.script("restart", node)
        p0.confirm(p0.await_isr(1, 2, 3), "d")

    def test_a_broker_with_a_new_disk_gets_its_copies_back(self, cluster):
        p0 = Replicated(cluster, "new-disk")
        p0.confirm(1, "abc")
        cluster.script("kill", 1)
        shutil.rmtree(cluster.path(1, "data"))
        cluster.script("restart", 1)
        p0.await_isr(1, 2, 3)
        assert p0.stored(1) == list("abc")
