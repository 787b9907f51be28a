"""A broker that sees another store, and copies of a cluster that share its store."""

import re
import time

import pytest
from harness.command_line import CommandLine
from harness.local_cluster import LocalCluster, run, until
from harness.tiered_topic import TieredTopic, directory_configs

# With the tests' intervals, a broker that may delete has swept its partitions within this time.
SWEEP_S = 8


def objects_in(store, pattern="*"):
    return {path for path in store.glob(f"**/{pattern}") if path.is_file()}


def await_problem(cluster, kind, node=1):
    def found():
        time.sleep(0.3)
        report = CommandLine(cluster).json("cluster health", code=None)
        problems = [problem for problem in report["problems"] if (problem["kind"], problem["nodes"]) == (kind, [node])]
        assert not problems or report["verdict"] != "healthy"
        return problems

    problem = until(f"broker {node} reports {kind}", found)[0]
    until("the alert's metric is set", lambda: cluster.of_shards(node, f"remote_{kind}") == 1)
    return problem


def take_over(cluster, kind):
    remedy = await_problem(cluster, kind)["remedies"][-1]
    CommandLine(cluster).run(re.search(r"config alter .*takeover=\w+", remedy["command"])[0])
    CommandLine(cluster).run("cluster health --wait")


def reconfigure(cluster, node, old, new):
    cluster.script("stop", node)
    file = cluster.path(node, "server.properties")
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))
    cluster.script("restart", node)
    cluster.await_whole()


def has_first_segment(topic, node, partition=0):
    return topic.cluster.path(node, f"data/{topic.name}-{partition}/{0:020}.log").exists()


def archived_topic(start_cluster, store, configs=()):
    topic = TieredTopic(start_cluster(1, [*directory_configs(store), *configs]), "orders")
    topic.write(15)
    topic.await_evicted(10)
    return topic


def stop_and_copy(cluster, folder):
    cluster.script("stop", 1)
    (folder / "copy/node-1").mkdir(parents=True)
    run("cp", "--archive", "--sparse=always", cluster.path(1, "data"), folder / "copy/node-1")


@pytest.mark.parametrize(
    "snapshot", ["earlier", *(pytest.param(name, marks=pytest.mark.long) for name in ("latest", "original stopped"))]
)
def test_a_copy_of_a_cluster_changes_nothing_in_the_store(start_cluster, binary, folder, snapshot):
    store = folder / "store"
    topic = archived_topic(start_cluster, store)
    stop_and_copy(topic.cluster, folder)
    if snapshot != "original stopped":
        topic.cluster.script("restart", 1)
    if snapshot == "earlier":
        topic.write(10)
        topic.await_evicted(20)
        until("the earlier manifest is deleted", lambda: len(objects_in(store, "*.manifest")) == 1)
    before = objects_in(store, "*.log") | objects_in(store, "*.manifest")
    with LocalCluster(binary, folder / "copy", 1, directory_configs(store)) as copy:
        copied = TieredTopic(copy, "orders", None)
        copied.write(15)
        copied.corelog.run("config alter --topic orders --set retention.ms=1")
        await_problem(copy, "store_conflict")
        copied.corelog.run("topic delete orders")
        time.sleep(SWEEP_S)
        assert objects_in(store, "*.log") | objects_in(store, "*.manifest") == before
    if snapshot == "original stopped":
        topic.cluster.script("restart", 1)
    topic.await_evicted(topic.write(10)[0])
    topic.expect_all()
    assert topic.corelog.json("cluster health")["problems"] == []


@pytest.mark.long
def test_a_read_only_copy_is_healthy_and_reads_the_archive(start_cluster, binary, folder):
    topic = archived_topic(start_cluster, folder / "store")
    stop_and_copy(topic.cluster, folder)
    keys = {0: dict(topic.keys[0])}
    topic.cluster.script("restart", 1)
    topic.write(20)
    topic.await_evicted(30)
    until("the copy's manifest is deleted", lambda: len(objects_in(folder / "store", "*.manifest")) == 1)
    with LocalCluster(binary, folder / "copy", 1, [*directory_configs(folder / "store"), "remote.storage.read.only=true"]) as copy:
        copied = TieredTopic(copy, "orders", None)
        assert copied.read([0]) == keys
        copied.corelog.run("topic delete orders")
        time.sleep(SWEEP_S)
        assert [problem["kind"] for problem in copied.corelog.json("cluster health")["problems"]] == ["store_read_only"]
    topic.expect_all()


@pytest.mark.long
def test_a_restored_snapshot_saves_the_later_records_and_takes_the_store_over(start_cluster, binary, folder):
    topic = archived_topic(start_cluster, folder / "store")
    stop_and_copy(topic.cluster, folder)
    keys = {0: dict(topic.keys[0])}
    topic.cluster.script("restart", 1)
    for end in (20, 30):
        topic.write(10)
        topic.await_evicted(end)
    topic.cluster.script("stop", 1)
    with LocalCluster(binary, folder / "copy", 1, directory_configs(folder / "store")) as copy:
        restored, saved = TieredTopic(copy, "orders", None), TieredTopic(copy, "saved", None)
        restored.corelog.run("topic restore orders --as saved")
        take_over(copy, "store_conflict")
        restored.keys = keys
        restored.write(30)
        restored.await_evicted(40)
        restored.expect_all()
        assert saved.read([0]) == {0: {offset: key for offset, key in topic.keys[0].items() if offset < 30}}
        topic.cluster.script("restart", 1)
        await_problem(topic.cluster, "store_conflict")


@pytest.mark.parametrize("mistake", ["another directory", pytest.param("no store", marks=pytest.mark.long)])
def test_a_broker_without_the_clusters_store_neither_uploads_nor_evicts(start_cluster, folder, mistake):
    cluster = start_cluster(3, directory_configs(folder / "store"))
    topic = TieredTopic(cluster, "orders", "-r 3 --partitions 3 --set remote.storage.enable=false")
    right, wrong = ("system.enable=true", "system.enable=false") if mistake == "no store" else (f"{folder}/store", f"{folder}/unmounted")
    reconfigure(cluster, 3, right, wrong)
    topic.corelog.run("cluster health --wait")
    topic.corelog.run("partition move orders 0 --to 3,1,2 --yes")
    topic.corelog.run("partition move orders 1 --to 1,2,3 --yes")
    until("the leaders have moved", lambda: [topic.describe(index)["leader"] for index in (0, 1)] == [3, 1])
    topic.corelog.run("config alter --topic orders --set remote.storage.enable=true")
    topic.write(15, partition=0)
    topic.write(15, partition=1)
    topic.await_evicted(10, partition=1)
    assert "takeover" not in str(await_problem(cluster, "store_unusable", 3))
    assert all(has_first_segment(topic, node) for node in (1, 2, 3)) and has_first_segment(topic, 3, partition=1)
    assert not objects_in(folder / "unmounted", "*.log")
    reconfigure(cluster, 3, wrong, right)
    until("broker 3 evicts", lambda: not has_first_segment(topic, 3))
    topic.corelog.run("cluster health --wait")
    topic.expect_all()


@pytest.mark.long
def test_a_deletion_is_remembered_while_the_mount_is_missing(start_cluster, folder):
    topic = archived_topic(start_cluster, folder / "store")
    mounted = (folder / "store").rename(folder / "mounted")
    (folder / "store").mkdir()
    topic.corelog.run("topic delete orders")
    topic.cluster.script("restart", 1)
    await_problem(topic.cluster, "store_unusable")
    time.sleep(SWEEP_S)
    assert topic.cluster.of_shards(1, "remote_deletions_pending") == 1
    mounted.rename(folder / "store")
    until("the deletion ends", lambda: topic.cluster.of_shards(1, "remote_deletions_pending") == 0)
    assert not objects_in(folder / "store", "*.log")


@pytest.mark.long
def test_a_segment_that_went_below_the_mount_point_is_uploaded_again(start_cluster, folder):
    """With the longest interval, the mount is most likely back before the next periodic check."""
    topic = archived_topic(start_cluster, folder / "store", ["remote.log.sweep.interval.ms=60000"])
    mounted = (folder / "store").rename(folder / "mounted")
    (folder / "store").mkdir()
    topic.write(10)
    until("the broker reacts", lambda: objects_in(folder / "store", "*.index") or topic.cluster.of_shards(1, "remote_store_unusable"))
    (folder / "store").rename(folder / "hidden")
    mounted.rename(folder / "store")
    topic.await_evicted(20)
    topic.expect_all()


@pytest.mark.long
def test_a_new_store_replaces_a_lost_one_after_a_takeover(start_cluster, folder):
    topic = archived_topic(start_cluster, folder / "store")
    (folder / "store").rename(folder / "lost")
    (folder / "store").mkdir()
    topic.write(10)
    take_over(topic.cluster, "store_unusable")
    topic.corelog.run("topic delete-records orders --before-offset 10 --yes")
    topic.forget(range(10))
    topic.await_evicted(20)
    topic.expect_all()


@pytest.mark.long
@pytest.mark.parametrize("damage", ["missing", "truncated"])
def test_a_segment_stays_on_disk_while_its_object_is_lost(start_cluster, folder, damage):
    topic = TieredTopic(start_cluster(1, directory_configs(folder / "store")), "orders", "--set local.retention.bytes=-2")
    topic.write(35)
    until("all is uploaded", lambda: topic.describe().get("remote_bytes", 0) > 3_000_000)
    second = sorted(objects_in(folder / "store", "*.log"))[1]
    intact = second.rename(folder / "intact")
    if damage == "truncated":
        second.write_bytes(intact.read_bytes()[:-1])
    topic.corelog.run("config alter --topic orders --set local.retention.bytes=1")
    assert second.name in await_problem(topic.cluster, "store_unusable")["summary"]
    assert topic.describe()["local_start_offset"] == 10
    topic.expect_all()
    intact.rename(second)
    topic.await_evicted(30)
    topic.corelog.run("cluster health --wait")
