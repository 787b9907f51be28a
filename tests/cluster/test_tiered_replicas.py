"""No replica of a tiered topic deletes records because another one lacks them, or for a store that it cannot use."""

import shutil
import time

import pytest
from harness.local_cluster import until
from harness.replicated import Replicated
from harness.tiered_topic import CONFIGS, VALUE_BYTES, TieredTopic, directory_configs, log_of

KEEP_ALL, NEVER_REACHED = -2, 10**12
SWITCH_OFF = ("remote.storage.enable=false", "remote.log.delete.on.disable=true")


class Orders(TieredTopic):
    """Broker 1 leads."""

    def __init__(self, cluster, local_bytes, replicas=(1, 2, 3)):
        configs = CONFIGS | {"local.retention.bytes": local_bytes, "retention.ms": -1}
        Replicated(cluster, "orders", replicas, [f"{name}={value}" for name, value in configs.items()])
        super().__init__(cluster, "orders", None)

    def upload(self, count):
        sealed_count = self.write(count)[-1] // 10 * 10
        until("the sealed segments are uploaded", lambda: self.describe().get("remote_bytes", 0) > sealed_count * VALUE_BYTES)

    def alter(self, *configs):
        self.corelog.run("config alter --topic orders " + " ".join(f"--set {config}" for config in configs))

    def segments(self, node):
        return {int(path.stem): path for path in self.cluster.path(node, "data/orders-0").glob("*.log")}

    def local_starts(self):
        return [min(self.segments(node), default=None) for node in self.cluster.clients]

    def await_local_starts(self, *starts):
        until(f"the disks start at {starts}", lambda: self.local_starts() == list(starts))

    def rejoin(self, node):
        self.cluster.script("restart", node)
        until(f"broker {node} is in sync", lambda: node in self.describe()["in_sync"])

    def shorten(self, *starts):
        """A replica counts its missing first segments as evicted."""
        for node, start in enumerate(starts, 1):
            if start:
                self.cluster.script("stop", node)
                for base, path in self.segments(node).items():
                    if base < start:
                        path.unlink()
                self.rejoin(node)

    def move_to(self, *nodes):
        self.corelog.run(f"partition move orders 0 --to {','.join(map(str, nodes))} --yes")
        until("the move is complete", lambda: self.describe()["replicas"] == list(nodes))

    def elect(self, node):
        self.move_to(node, *(other for other in self.describe()["replicas"] if other != node))
        self.corelog.run("cluster elect")
        until(f"broker {node} leads", lambda: self.describe()["leader"] == node)

    def set_aside(self, node):
        return list(self.cluster.path(node, "data/__set_aside").glob("orders-0/*"))


@pytest.fixture
def cluster(start_cluster, folder):
    return start_cluster(3, [*directory_configs(folder / "store"), "auto.leader.rebalance.enable=false"])


@pytest.mark.parametrize("is_wiped", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_follower_that_was_behind_has_the_whole_log_after_the_switch(cluster, is_wiped):
    topic = Orders(cluster, KEEP_ALL)
    topic.upload(25)
    cluster.script("stop", 2)
    if is_wiped:
        shutil.rmtree(cluster.path(2, "data/orders-0"))
    topic.upload(60)
    topic.rejoin(2)
    topic.alter(*SWITCH_OFF)
    cluster.script("stop", 1)
    topic.rejoin(1)
    assert topic.local_starts() == [0, 0, 0]
    topic.expect_all()


@pytest.mark.long
@pytest.mark.parametrize("leader_start", [0, 30])
def test_a_move_of_all_replicas_leaves_nothing_only_in_the_store(cluster, leader_start):
    topic = Orders(cluster, NEVER_REACHED, (1, 2))
    topic.upload(45)
    topic.shorten(leader_start)
    topic.elect(1)
    topic.alter(f"local.retention.bytes={KEEP_ALL}")
    topic.move_to(3)
    topic.alter(*SWITCH_OFF)
    topic.await_local_starts(None, None, 0)
    topic.expect_all()


@pytest.mark.long
@pytest.mark.parametrize("starts", [(40, 0, 0), (0, 40, 40), (40, 20, 10)], ids=str)
def test_after_the_switch_every_replica_gets_what_any_replica_had(cluster, starts):
    topic = Orders(cluster, NEVER_REACHED)
    topic.upload(45)
    topic.shorten(*starts)
    topic.elect(1)
    assert topic.local_starts() == list(starts)
    topic.alter(*SWITCH_OFF)
    topic.write(5)
    topic.await_local_starts(*[min(starts)] * 3)
    topic.forget(range(min(starts)))
    topic.move_to(starts.index(40) + 1)
    topic.expect_all()


@pytest.mark.long
def test_a_short_follower_keeps_its_log_while_another_replica_is_down(cluster):
    topic = Orders(cluster, NEVER_REACHED)
    topic.upload(45)
    topic.shorten(0, 40)
    topic.elect(1)
    cluster.script("stop", 3)
    until("broker 3 is out of sync", lambda: 3 not in topic.describe()["in_sync"])
    topic.alter("min.insync.replicas=1", *SWITCH_OFF)
    time.sleep(2)
    topic.write(5)
    assert "copying the log again" not in log_of(cluster, 2)
    topic.rejoin(3)
    topic.await_local_starts(0, 0, 0)
    topic.expect_all()


@pytest.mark.long
def test_a_short_leader_deletes_nothing_if_tiering_is_switched_off_and_on(cluster):
    topic = Orders(cluster, NEVER_REACHED)
    topic.upload(45)
    topic.shorten(40)
    topic.elect(1)
    topic.alter(*SWITCH_OFF)
    topic.alter("remote.storage.enable=true", "local.retention.bytes=1")
    topic.upload(10)
    topic.await_local_starts(50, 50, 50)
    topic.expect_all()


@pytest.mark.long
@pytest.mark.parametrize("ending", ["returns", "is_given_up"])
def test_a_leader_waits_for_an_absent_replica_that_may_have_more(cluster, ending):
    topic = Orders(cluster, KEEP_ALL)
    topic.upload(45)
    cluster.script("stop", 3)
    topic.alter("local.retention.bytes=1")
    topic.await_local_starts(40, 40, 0)
    topic.alter(*SWITCH_OFF)
    # Broker 2 gets the leadership if it had not reported its eviction yet.
    until("the leader waits", lambda: "waiting for a broker that may have them" in log_of(cluster, 1) + log_of(cluster, 2))
    # Meanwhile a wiped replica joins, and clients write and read.
    cluster.script("stop", 2)
    shutil.rmtree(cluster.path(2, "data/orders-0"))
    topic.rejoin(2)
    topic.write(3)
    assert list(topic.read([0])[0]) == list(range(40, 48))
    start = 0 if ending == "returns" else 40
    if start:
        topic.corelog.run(f"topic delete-records orders --before-offset {start} --yes")
        topic.forget(range(start))
    topic.rejoin(3)
    topic.await_local_starts(start, start, start)
    topic.expect_all()


@pytest.mark.long
def test_records_before_a_gap_that_the_switch_has_made_are_set_aside(cluster):
    topic = Orders(cluster, KEEP_ALL)
    topic.upload(15)
    cluster.script("stop", 3)
    topic.alter("local.retention.bytes=1")
    topic.upload(30)
    topic.await_local_starts(40, 40, 0)
    topic.alter(*SWITCH_OFF)
    topic.rejoin(3)
    assert len(topic.set_aside(3)) == 2
    topic.alter("remote.storage.enable=true")
    topic.write(10)
    topic.await_evicted(50)
    topic.forget(range(40))
    topic.expect_all()


@pytest.mark.long
@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_follower_drops_only_records_that_it_finds_in_the_store(cluster, folder, is_damaged):
    topic, store = Orders(cluster, KEEP_ALL), folder / "store"
    topic.upload(25)
    cluster.script("stop", 3)
    early_objects = list(store.glob("**/*.log"))
    topic.alter("local.retention.bytes=1")
    topic.upload(20)
    topic.await_local_starts(40, 40, 0)
    if is_damaged:
        with topic.segments(3)[0].open("r+b") as segment:
            segment.truncate(500)
    early_objects[0].unlink()
    away = store.rename(folder / "away")
    cluster.script("restart", 3)
    until("the follower asks the store", lambda: "cannot load the state" in log_of(cluster, 3))
    assert sorted(topic.segments(3)) == [0, 10, 20]
    away.rename(store)
    until("it is in sync", lambda: 3 in topic.describe()["in_sync"])
    assert len(topic.set_aside(3)) >= 3


@pytest.mark.long
@pytest.mark.parametrize("restarts", [False, True])
def test_a_future_timestamp_keeps_nothing_on_disk_and_expires_nothing_early(start_cluster, folder, restarts):
    cluster = start_cluster(1, directory_configs(folder / "store"))
    topic = Orders(cluster, KEEP_ALL, (1,))
    for count in (22, 1):
        topic.write(1, timestamp=int(time.time() + 50 * 60) * 1000)
        topic.upload(count)
    if restarts:
        cluster.script("stop", 1)
        topic.rejoin(1)
    topic.alter("local.retention.ms=500", "retention.ms=500")
    topic.await_evicted(25)
    time.sleep(1)
    topic.expect_all()
