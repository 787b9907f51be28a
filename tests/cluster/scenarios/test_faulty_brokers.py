"""Brokers whose disks hang or fail, and brokers that keep crashing. Each broker with a disk fault has its own file system."""

import contextlib
import json
import os
import signal
import threading
import time

from harness.client import Mismatch
from harness.group_wire import Wire
from harness.local_cluster import LocalCluster, run, until
from harness.replicated import NOT_LEADER_OR_FOLLOWER, Replicated, batch, states
from testkit.cluster import corelog

from scenarios.disks import AS_ROOT

from .faulty_brokers import SETTINGS, disk_of, frozen, health, on_own_disks, problems

HEALING = ["self.healing.enable=true", "self.healing.delay.ms=4000"]


def holders(cluster, topic):
    return {node for state in states(cluster.clients[1], topic) for node in state.replicas}


def expect_no_new_partitions(cluster, node):
    corelog(cluster, 1, "topic", "create", "new", "--partitions", 4, "--replication-factor", 2)
    corelog(cluster, 1, "topic", "alter", "new", "--partitions", 8)
    assert node not in holders(cluster, "new")


def test_a_controller_whose_disk_hangs_gives_up_its_replicated_partitions_until_the_disk_responds(binary, folder):
    with on_own_disks(binary, folder, 3, (1, 2, 3)) as (cluster, disks):
        hung = cluster.await_whole()
        others = [node for node in (1, 2, 3) if node != hung]
        led, followed = Replicated(cluster, "led", (hung, *others)), Replicated(cluster, "followed", (*others, hung))
        single = Replicated(cluster, "single", (hung,))
        for p0, leader in ((led, hung), (followed, others[0]), (single, hung)):
            p0.confirm(leader, "a")
        single_before = single.state(hung)
        with frozen(disks[hung]), Wire(cluster.clients[hung], 60) as wire:
            # The broker either refuses the request or closes the connection, long before the request's own timeout.
            with contextlib.suppress(ConnectionError, Mismatch):
                answer = wire.ask(*led.produce_request(batch("x"), timeout_ms=600_000))
                assert led.produced(answer)[0] == NOT_LEADER_OR_FOLLOWER
            leader = led.await_isr(*others)
            led.confirm(leader, "b")
            followed.confirm(followed.await_isr(*others), "b")
            until("the hung broker names its successor", lambda: led.state(hung).leader == leader)
            assert single.state(leader) == single_before and single.shown(hung) == ["a"]
            summary = f"{disk_of(cluster, hung)} hangs"
            for node in (hung, leader):
                assert summary in problems(cluster, node) and summary in cluster.page(node, "/")
                assert "systemctl start" not in json.dumps(health(cluster, node)) + cluster.page(node, "/")
            assert cluster.metric(hung, f'disk_hung{{directory="{cluster.path(hung, "data")}"}}') == 1
            corelog(cluster, leader, "topic", "create", "new", "--partitions", 6, "--replication-factor", 2)
            assert all(hung not in state.replicas for state in states(cluster.clients[leader], "new"))
        until("the cluster is healthy", lambda: health(cluster, leader)["verdict"] == "healthy")
        single.confirm(hung, "b")
        assert [value for value in led.shown(led.await_isr(1, 2, 3)) if value != "x"] == ["a", "b"]


def test_a_broker_with_an_offline_log_directory_is_replaced_and_gets_no_new_partitions(binary, folder):
    with on_own_disks(binary, folder, 3, (3,), *HEALING) as (cluster, disks):
        p0 = Replicated(cluster, "t", (1, 3))
        p0.confirm(1, "a")
        # Writes to an immutable file fail. The metadata log stays writable, so the process keeps running.
        files = [path for path in disks[3].path.glob("data/**/*") if path.is_file() and "__metadata" not in path.parts]
        run(*AS_ROOT, "chattr", "+i", *(path for path in files if path.suffix != ".tmp"))
        until("the directory is offline", lambda: p0.produce(1, batch("b")) and cluster.of_shards(3, "log_directories_offline"))
        until("the replica is replaced", lambda: holders(cluster, "t") == {1, 2})
        assert cluster.metric(1, 'broker_fenced{node="3"}') == 0
        assert f"{disk_of(cluster, 3)} is offline after an I/O error" in problems(cluster, 1)
        expect_no_new_partitions(cluster, 3)


@contextlib.contextmanager
def crash_loop(cluster, node):
    """The broker serves for a moment after each start, so it is never down for as long as the delay of self-healing."""
    is_over = threading.Event()

    def crash():
        while not is_over.is_set():
            os.kill(cluster.pids[node], signal.SIGKILL)
            cluster.script("restart", node)
            time.sleep(1)

    thread = threading.Thread(target=crash)
    thread.start()
    try:
        yield
        assert thread.is_alive(), "the broker did not start again"
    finally:
        is_over.set()
        thread.join()


def test_a_broker_that_keeps_crashing_is_replaced_and_gets_no_new_partitions(binary, folder):
    with LocalCluster(binary, folder, 3, [*SETTINGS, *HEALING]) as cluster:
        Replicated(cluster, "t", (1, 3)).confirm(1, "a")
        with crash_loop(cluster, 3):
            until("the replica is replaced", lambda: holders(cluster, "t") == {1, 2})
        # The broker serves now, but has not run for long enough to count as stable.
        expect_no_new_partitions(cluster, 3)
