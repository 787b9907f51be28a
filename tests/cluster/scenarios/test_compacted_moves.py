"""A new replica copies the start of a compacted log from a broker whose cleaner lags, and the rest from another broker."""

import subprocess
import time

from harness.local_cluster import LocalCluster, until
from harness.replicated import Replicated
from testkit.cluster import corelog

from .transaction_upkeep import Brokers, Model, Producer

TOPIC = "compacted"
SETTINGS = [
    "broker.session.timeout.ms=4000",
    "transaction.state.log.num.partitions=1",
    "log.cleaner.backoff.ms=100",
    "log.retention.check.interval.ms=200",
    "auto.leader.rebalance.enable=false",
]
TOPIC_CONFIGS = [
    "cleanup.policy=compact",
    "segment.ms=200",
    "delete.retention.ms=100",
    "min.cleanable.dirty.ratio=0",
    "min.insync.replicas=1",
    "leader.replication.throttled.replicas=*",
]
PADDING_KEYS = {f"padding-{index}" for index in range(200)}


class Log:
    """A compacted partition on brokers 1 and 2."""

    def __init__(self, cluster):
        self.cluster, self.brokers = cluster, Brokers(cluster)
        self.partition = Replicated(cluster, TOPIC, [1, 2], TOPIC_CONFIGS)
        self.brokers.do(TOPIC, "FindCoordinator", 3, {"Key": "p", "KeyType": 1})
        self.producer = Producer(self.brokers, Model(), "p", is_v2=True)

    def configure(self, node, setting):
        corelog(self.cluster, node, "config", "alter", "--broker", node, "--set", setting)

    def kcat(self, node, *arguments, lines=""):
        command = ["kcat", "-q", "-b", self.cluster.clients[node], "-t", TOPIC, *arguments]
        return subprocess.run(command, input=lines, capture_output=True, text=True, timeout=60, check=True).stdout

    def write(self, *lines):
        """An empty value is a tombstone."""
        self.kcat(1, "-PZ", "-K:", "-X", "batch.size=50000", lines="".join(f"{line}\n" for line in lines))

    def pad(self):
        self.write(*(f"{key}:{'x' * 10_000}" for key in sorted(PADDING_KEYS)))

    def has(self, node, offset):
        """Whether the replica has a record at this offset. `None` while its files are being replaced."""
        batches = self.partition.batches(node)
        return any(record["offset"] == offset for batch in batches for record in batch["records"]) if batches else None

    def let_cleaners_run(self):
        """Gives a cleaner the passes in which it would set a delete horizon and act on it."""
        for _ in range(5):
            self.write("tick:v")
            time.sleep(0.5)

    def move_from_both(self):
        """Broker 3 copies the start from broker 1 and the rest from broker 2, and then becomes the leader."""
        self.configure(1, "leader.replication.throttled.rate=50000")
        target = {"Name": TOPIC, "Partitions": [{"PartitionIndex": 0, "Replicas": [1, 2, 3]}]}
        self.brokers.do(TOPIC, "AlterPartitionReassignments", 0, {"TimeoutMs": 30_000, "Topics": [target]})
        until("broker 3 has the first record", lambda: self.partition.directory(3).exists() and self.has(3, 0))
        self.brokers.kill(1)
        self.partition.await_isr(2, 3)
        self.brokers.kill(2)
        self.partition.await_isr(3)

    def committed(self, node):
        """What a read_committed consumer knows after it has read the whole log."""
        lines = self.kcat(node, "-CeZ", "-f", "%k %S\n").splitlines()
        return {key for key, size in dict(map(str.split, lines)).items() if size != "-1"}


def test_a_move_revives_no_deleted_key_and_no_aborted_record(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        log = Log(cluster)
        log.configure(1, "log.cleaner.min.compaction.lag.ms=3600000")
        log.write("deleted:v")
        log.producer.produce(TOPIC, b"aborted")
        log.pad()
        log.write("deleted:")
        tombstone = 2 + len(PADDING_KEYS)
        log.producer.end(commits=False)
        log.producer.produce(TOPIC, b"committed")
        log.producer.end(commits=True)
        until("broker 2 has compacted", lambda: log.has(2, 0) is False)
        log.let_cleaners_run()
        log.move_from_both()
        assert log.committed(3) - PADDING_KEYS == {"committed", "tick"}

        for node in (1, 2):
            cluster.script("restart", node)
        log.partition.await_isr(1, 2, 3)
        assert all(log.has(node, tombstone) is not False for node in (1, 2, 3))
        log.configure(1, "log.cleaner.min.compaction.lag.ms=0")
        for node in (1, 2, 3):
            for offset in (tombstone, tombstone + 1):
                until("an idle log loses its tombstone and its abort marker", lambda at=(node, offset): log.has(*at) is False)


def test_a_move_leaves_no_committed_transaction_open(binary, folder):
    """Both brokers have compacted past the marker, but only broker 2 has removed the transaction's record, and with it the marker."""
    with LocalCluster(binary, folder, 3, [*SETTINGS, "producer.id.expiration.ms=1000"], controllers=1) as cluster:
        log = Log(cluster)
        log.producer.produce(TOPIC, b"replaced")
        log.pad()
        log.producer.end(commits=True)
        marker = 1 + len(PADDING_KEYS)
        log.let_cleaners_run()
        log.configure(1, "log.cleaner.min.compaction.lag.ms=3600000")
        log.write("replaced:again")
        log.let_cleaners_run()
        until("broker 2 has removed the marker", lambda: log.has(2, marker) is False)
        log.move_from_both()
        log.brokers.leaders[TOPIC] = 3
        assert log.brokers.offset(TOPIC, -1) == log.brokers.offset(TOPIC, -1, isolation=0), "a transaction is open"
        assert log.committed(3) - PADDING_KEYS == {"replaced", "tick"}
