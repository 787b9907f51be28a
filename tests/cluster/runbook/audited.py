"""Topics on chosen brokers whose records are checked after a remedy."""

import contextlib
import itertools

from harness.command_line import CommandLine, kinds
from harness.local_cluster import until
from harness.replicated import Replicated
from harness.tiered_topic import CONFIGS, TieredTopic, directory_configs

NUMBERS = itertools.count()


def broker_configs(folder):
    """A busy machine must not move a leader that a test counts on."""
    steady = ["broker.session.timeout.ms=6000", "auto.leader.rebalance.enable=false"]
    small = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "log.journal.bytes=4194304"]
    return [*directory_configs(folder / "store"), *steady, *small, "log.retention.check.interval.ms=500"]


class Audited(TieredTopic):
    def __init__(self, cluster, is_tiered, replicas, configs):
        super().__init__(cluster, f"{'tiered' if is_tiered else 'plain'}{next(NUMBERS)}", None)
        self.is_tiered = is_tiered
        configs = CONFIGS | {"remote.storage.enable": str(is_tiered).lower()} | configs
        self.partition = Replicated(cluster, self.name, replicas, [f"{name}={value}" for name, value in configs.items()])

    def set(self, *configs):
        return self.corelog.json(f"config alter --topic {self.name} " + " ".join(f"--set {config}" for config in configs))

    def hold_uploads(self):
        self.set("local.retention.bytes=-2", "remote.log.copy.disable=true")

    def resume_uploads(self):
        self.set("local.retention.bytes=1", "remote.log.copy.disable=false")

    def await_archived(self):
        """Waits until a tiered topic's sealed segments are only in the store."""
        if self.is_tiered:
            self.await_evicted(max(self.keys[0]) - 10)

    def lead_from(self, node):
        replicas = sorted(self.describe()["replicas"], key=lambda replica: replica != node)
        self.partition.await_isr(*replicas)
        self.corelog.run(f"partition move {self.name} 0 --to {','.join(map(str, replicas))} --yes")
        elect = f"cluster elect {self.name} 0"
        until(f"broker {node} leads", lambda: self.corelog.run(elect, code=None) and self.partition.state(node).leader == node)

    def damage(self, node, offset):
        """Returns the segment, which must be sealed."""
        key = self.keys[0][offset].encode()
        segment = max(path for path in self.partition.segments(node) if int(path.stem) <= offset)
        with segment.open("r+b") as file:
            file.seek(file.read().index(key) + 1000)
            file.write(b"damage")
        return segment


@contextlib.contextmanager
def audited(cluster, replicas=(1, 2, 3), configs=None):
    """Yields a plain and a tiered topic with 25 records each. The tiered one has the first 20 only in the store.

    Afterwards the cluster must become healthy, accept and upload more records, and serve all that the test has not given up with `forget`.
    """
    topics = [Audited(cluster, is_tiered, replicas, configs or {}) for is_tiered in (False, True)]
    for topic in topics:
        topic.write(25)
        topic.await_archived()
    yield topics
    await_healthy(cluster)
    for topic in topics:
        topic.write(12)
        topic.await_archived()
        topic.expect_all()
        topic.corelog.run(f"topic delete {topic.name}")


def await_healthy(cluster):
    CommandLine(cluster).run("cluster health --wait")


def await_problem(cluster, kind):
    corelog = CommandLine(cluster)
    until(f"the health check reports {kind}", lambda: kind in kinds(corelog.json("cluster health --timeout 10s", code=None)))


def restart_with(cluster, node, *configs):
    with cluster.path(node, "server.properties").open("a") as properties:
        print(*configs, sep="\n", file=properties)
    cluster.script("restart", node)
