"""A cluster grows, shrinks and heals through the command line, while an acks=all producer and a consumer group run."""

import collections
import json
import os
import re
import signal
import subprocess
import time

import pytest
from harness.broker import Corelog
from harness.load import Load
from harness.local_cluster import OPENER, WAIT_S, LocalCluster, run
from harness.ports import reserve
from harness.replicated import states
from harness.schema_wire import SchemaWire

PARTITION_COUNT = 8
TOPICS = ("t", "__consumer_offsets")
SETTINGS = [
    "cores.pinned=false",
    "log.journal.bytes=4194304",
    "offsets.topic.num.partitions=4",
    "group.initial.rebalance.delay.ms=0",
    # A busy machine must not fence a broker, and the disk of the test machine may be nearly full.
    "broker.session.timeout.ms=8000",
    "self.healing.disk.usage.max=1",
]
ANY_DISK = ("--max-disk-usage", "100")


def until(what, holds):
    """Polls slowly, because a metrics page costs a debug build more than the load does."""
    deadline = time.monotonic() + WAIT_S
    while not holds():
        assert time.monotonic() < deadline, f"not within {WAIT_S} s: {what}"
        time.sleep(0.3)


class Cluster:
    """Brokers that are added and removed one at a time."""

    def __init__(self, binary, folder):
        self.binary, self.folder = binary, folder
        self.brokers = {}
        self.base_port = reserve(10)[0]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in list(self.brokers):
            self.end(node, signal.SIGKILL)

    def start(self, node, voters):
        folder = self.folder / f"node-{node}"
        folder.mkdir()
        quorum = ",".join(f"{voter}@127.0.0.1:{self.base_port + voter}" for voter in voters)
        own = [f"node.id={node}", f"peer.listener=127.0.0.1:{self.base_port + node}", f"controller.quorum.voters={quorum}"]
        # One broker has a shard per core. The others save CPU time with one shard.
        own += [f"cores={min(os.sched_getaffinity(0))}"] * (node != 3)
        self.brokers[node] = Corelog(self.binary, folder, SETTINGS + own, cache_bytes=32 << 20)
        self.brokers[node].start()
        until(f"all brokers know broker {node}", lambda: self.all_report("brokers", len(self.brokers)))

    def end(self, node, how):
        process = self.brokers.pop(node).process
        process.send_signal(how)
        process.wait(WAIT_S)

    @property
    def bootstrap(self):
        return ",".join(broker.bootstrap for broker in self.brokers.values())

    def command(self, *words):
        return [self.binary, *map(str, words), "-b", self.bootstrap, "--timeout", f"{WAIT_S}s"]

    def run(self, *words, code=0):
        return run(*self.command(*words), code=code)

    def json(self, *words):
        done = subprocess.run(self.command(*words, "--json"), capture_output=True, text=True, timeout=2 * WAIT_S)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def move(self, *words):
        result = self.json(*words, "--yes", *ANY_DISK)
        assert result["status"] == "completed", result
        self.await_metadata()
        return result

    def await_metadata(self):
        """Waits until every broker has the changes that any broker has."""
        newest = max(self.metric(node, "image_version") for node in self.brokers)
        until("the brokers agree", lambda: all(self.metric(node, "image_version") >= newest for node in self.brokers))

    def metric(self, node, name):
        with OPENER.open(f"http://127.0.0.1:{self.brokers[node].admin_port}/metrics", timeout=WAIT_S) as page:
            return float(re.search(rf"^corelog_{re.escape(name)} (\S+)$", page.read().decode(), re.M)[1])

    def all_report(self, name, value):
        return all(self.metric(node, name) == value for node in self.brokers)

    def await_healing(self, state):
        name = f'self_healing_state{{state="{state}"}}'
        until(f"self-healing is {state}", lambda: any(self.metric(node, name) for node in self.brokers))

    def partitions(self):
        address = next(iter(self.brokers.values())).bootstrap
        return [state for topic in TOPICS for state in states(address, topic, WAIT_S)]

    def replica_counts(self):
        return collections.Counter(node for state in self.partitions() for node in state.replicas)

    def await_replicas(self, counts):
        until(f"the brokers have {counts} replicas", lambda: self.replica_counts() == counts)
        until("all replicas are in sync", lambda: all(state.isr == set(state.replicas) for state in self.partitions()))

    def is_throttled(self):
        self.await_metadata()
        resources = [("--topic", "t"), *(("--broker", node) for node in self.brokers)]
        return any("throttled" in self.run("config", "describe", *resource) for resource in resources)


def grow_to_three(cluster):
    assert "too few brokers" in cluster.run("topic", "alter", "t", "--replication-factor", 3, code=1)
    for node in (2, 3):
        cluster.start(node, voters=[1])
        cluster.run("cluster", "voter", "add", node)
    cluster.move("topic", "alter", "t", "--replication-factor", 3)
    cluster.await_replicas({1: 12, 2: 12, 3: 12})
    assert "too few brokers" in cluster.run("cluster", "drain", 1, "--yes", code=1)


def refuse_bad_plans(cluster):
    plan = cluster.folder / "plan.json"
    plan.write_text('{"partitions": [{"topic": "t", "partition": 0}]}')
    assert "missing field `replicas`" in cluster.run("partition", "move", "--file", plan, "--yes", code=2)
    assert "no broker 9" in cluster.run("partition", "move", "t", 0, "--to", "1,2,9", "--yes", code=1)
    assert "still has 12 replicas" in cluster.run("cluster", "unregister", 1, "--yes", code=1)


def interrupt_a_move(cluster):
    """The throttle is below the producer's rate, so the move cannot complete."""
    before = cluster.replica_counts()
    move = cluster.command("partition", "move", "t", 0, "--to", "4,2,3", "--throttle", "1kB", "--yes", "--json", *ANY_DISK)
    with subprocess.Popen(move, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as operator:
        try:
            until("the move is listed", lambda: cluster.json("partition", "moves"))
            assert cluster.is_throttled()
            assert "another operation is moving 1 partition" in cluster.run("cluster", "rebalance", "--yes", code=1)
            operator.send_signal(signal.SIGINT)
            printed, _ = operator.communicate(timeout=WAIT_S)
        finally:
            operator.kill()
    assert (operator.returncode, json.loads(printed)["status"]) == (1, "cancelled"), printed
    assert not cluster.is_throttled()
    assert cluster.replica_counts() == before


def rebalance_onto_a_fourth(cluster):
    before = cluster.replica_counts()
    assert "add --yes" in cluster.run("cluster", "rebalance", *ANY_DISK)
    assert cluster.replica_counts() == before
    cluster.move("cluster", "rebalance", "--throttle", "50MB")
    cluster.await_replicas({1: 9, 2: 9, 3: 9, 4: 9})
    assert not cluster.is_throttled()
    assert collections.Counter(state.replicas[0] for state in cluster.partitions()) == {1: 3, 2: 3, 3: 3, 4: 3}


def remove_the_first(cluster):
    cluster.run("cluster", "drain", 1, "--yes", "--no-wait", "--throttle", "1kB", *ANY_DISK)
    cluster.await_metadata()
    assert "cancel" in cluster.run("cluster", "undrain", 1, "--yes")
    assert not cluster.is_throttled()
    cluster.move("cluster", "drain", 1)
    cluster.await_replicas({2: 12, 3: 12, 4: 12})
    assert "draining" in cluster.run("topic", "create", "wide", "--replication-factor", 4, code=1)
    assert "still running" in cluster.run("cluster", "unregister", 1, "--yes", code=1)
    cluster.run("cluster", "voter", "add", 4)
    cluster.run("cluster", "voter", "remove", 1)
    cluster.end(1, signal.SIGTERM)
    with SchemaWire(cluster.brokers[2].bootstrap) as wire:
        assert wire.ask("UnregisterBroker", {"BrokerId": 1})["ErrorCode"] == 0, "a clean stop needs no wait"
    until("broker 1 is gone", lambda: cluster.all_report("brokers", 3))


def lose_one_and_heal(cluster):
    for node in cluster.brokers:
        cluster.run("config", "alter", "--broker", node, "--set", "self.healing.enable=true", "--set", "self.healing.delay.ms=1000")
    cluster.end(2, signal.SIGKILL)
    cluster.await_healing("stopped_too_few_brokers")
    cluster.start(5, voters=[3, 4])
    cluster.await_replicas({3: 12, 4: 12, 5: 12})
    cluster.await_healing("idle")
    cluster.await_metadata()
    assert cluster.json("cluster", "unregister", 2, "--yes")["steps"] == ["remove node 2 from the voters", "unregister node 2"]
    cluster.start(6, voters=[3, 4])
    cluster.await_replicas({3: 9, 4: 9, 5: 9, 6: 9})


@pytest.mark.long
def test_a_cluster_grows_shrinks_and_heals_without_losing_a_record(binary, folder):
    with Cluster(binary, folder) as cluster:
        cluster.start(1, voters=[1])
        cluster.run("topic", "create", "t", "--partitions", PARTITION_COUNT)
        load = Load(cluster.bootstrap, "t", PARTITION_COUNT, records_per_second=500)
        try:
            load.await_progress()
            grow_to_three(cluster)
            refuse_bad_plans(cluster)
            cluster.start(4, voters=[1])
            interrupt_a_move(cluster)
            for step in (rebalance_onto_a_fourth, remove_the_first, lose_one_and_heal):
                step(cluster)
                load.await_progress()
        finally:
            load.stop()
        assert not load.consumer_errors, load.consumer_errors
        load.bootstrap = cluster.bootstrap
        load.audit()


def test_a_refused_unregistration_leaves_a_running_controller_among_the_voters(binary, folder):
    with LocalCluster(binary, folder, 1, ["log.journal.bytes=4194304"], controllers=3) as cluster:
        active = cluster.await_whole()
        standby = next(node["id"] for node in cluster.describe()["nodes"] if node["voter"] and node["id"] != active)
        for node in (active, standby):
            assert "still running" in run(binary, "cluster", "unregister", node, "--yes", "-b", cluster.bootstrap, code=1)
        assert sum(node["voter"] for node in cluster.describe()["nodes"]) == 3
