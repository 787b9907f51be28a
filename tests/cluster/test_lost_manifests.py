"""Brokers and `corelog topic restore` recover a lost manifest or index, and a restore verifies its copies."""

import os
import shutil

import pytest
from harness.command_line import REFUSED
from harness.local_cluster import WAIT_S, until
from harness.object_store import ENVIRONMENT, SeaweedFS, store_configs
from harness.tiered_topic import QUICK, TieredTopic, directory_configs, log_of
from testkit.faulty_store import COPY, FaultyStore

REPAIRED = "remote_objects_repaired_total"
RARE_SWEEPS = "remote.log.sweep.interval.ms=21600000"


def flipped(content, position):
    return content[:position] + bytes([content[position] ^ 1]) + content[position + 1 :]


def flip(path):
    """In a manifest, this byte is part of the topic's name."""
    path.write_bytes(flipped(path.read_bytes(), min(49, path.stat().st_size - 1)))


def truncate(path):
    path.write_bytes(path.read_bytes()[:-40])


def remove(path):
    path.unlink()


def only_manifest(store):
    return until("one manifest is left", lambda: len(found := list(store.glob("**/*.manifest"))) == 1 and found[0])


def remove_mirrors(store):
    """The bucket is then like one of release 0.2.0."""
    for mirror in list(store.glob("**/*.mirror")):
        mirror.unlink(missing_ok=True)


def fill(cluster, store, flags=""):
    """The store has the offsets 13 to 39."""
    topic = TieredTopic(cluster, "orders", flags)
    topic.write(45)
    topic.await_evicted(40)
    topic.corelog.run("topic delete-records orders:0 --before-offset 13 --yes")
    topic.forget(range(13))
    until("the first segment is deleted", lambda: len(list(store.glob("**/*.log"))) == 3)
    only_manifest(store)
    return topic


@pytest.mark.parametrize("damage", [flip, pytest.param(remove, marks=pytest.mark.long)])
def test_reads_and_uploads_continue_after_a_manifest_is_lost(start_cluster, folder, damage):
    store = folder / f"store-{damage.__name__}"
    cluster = start_cluster(1, [*directory_configs(store), RARE_SWEEPS])
    topic = fill(cluster, store)
    remove_mirrors(store)
    damage(manifest := only_manifest(store))
    topic.expect_all()
    until("the repair is logged and counted", lambda: cluster.of_shards(1, REPAIRED) and manifest.name in log_of(cluster))
    damage(manifest)
    topic.write(10)
    topic.await_evicted(50)
    topic.expect_all()


@pytest.mark.long
def test_an_idle_partition_gets_back_its_manifest_and_its_mirror(start_cluster, folder):
    fill(start_cluster(1, directory_configs(folder / "idle")), folder / "idle")
    manifest = only_manifest(folder / "idle")
    content = manifest.read_bytes()
    for path in (manifest, manifest.parent.with_name("mirrors") / f"{manifest.stem}.mirror"):
        truncate(path)
        until(f"{path.name} is repaired", lambda path=path: path.read_bytes() == content)


@pytest.mark.long
def test_a_follower_that_resets_from_the_store_repairs_the_manifest(start_cluster, folder):
    store = folder / "follower"
    cluster = start_cluster(3, [*directory_configs(store), RARE_SWEEPS])
    topic = TieredTopic(cluster, "orders", "-r 3")
    topic.write(1)
    follower = next(node for node in (3, 2) if node != topic.describe()["leader"])
    cluster.script("stop", follower)
    topic.write(34)
    topic.await_evicted(30)
    manifest = only_manifest(store)
    remove_mirrors(store)
    remove(manifest)
    cluster.script("restart", follower)
    until("all are in sync", lambda: len(topic.describe()["in_sync"]) == 3)
    until("the manifest is back", manifest.exists)
    topic.expect_all()


@pytest.mark.long
def test_aborted_records_stay_hidden_after_an_index_is_lost(start_cluster, folder):
    store = folder / "indexes"
    cluster = start_cluster(1, [*directory_configs(store), "transaction.state.log.num.partitions=1"])
    topic = TieredTopic(cluster, "orders")
    producer = topic.producer(transactional_id="aborting")
    producer.init_transactions(WAIT_S)
    for count in (12, 2, 8):
        producer.begin_transaction()
        topic.forget(topic.write(count, producer=producer))
        producer.abort_transaction(WAIT_S)
        topic.write(1)
    topic.write(20)
    topic.await_evicted(40)
    lost = sorted(store.glob("**/*.index"))[1::2]
    for index in lost:
        remove(index)
    topic.expect_all()
    until("the indexes are back", lambda: all(index.exists() for index in lost))


@pytest.mark.long
class TestRestore:
    @pytest.fixture(scope="class")
    @staticmethod
    def source(start_cluster, folder):
        topic = fill(start_cluster(1, directory_configs(folder / "old")), folder / "old", "--set max.message.bytes=900000")
        topic.cluster.script("kill", 1)
        topic.forget(range(40, 45))
        return topic

    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster, folder):
        return start_cluster(1, directory_configs(folder / "new"))

    @pytest.mark.parametrize("damage", [flip, truncate, remove])
    def test_a_topic_keeps_its_name_configs_and_log_start(self, folder, source, cluster, damage):
        topic = TieredTopic(cluster, damage.__name__, None)
        store = shutil.copytree(folder / "old", folder / topic.name)
        if damage is not remove:
            remove_mirrors(store)
        damage(only_manifest(store))
        damage(min(store.rglob("*.index")))
        assert [listed["name"] for listed in topic.corelog.json(f"topic restore --list --from file://{store}")] == ["orders"]
        restored = topic.corelog.json(f"topic restore orders --from file://{store} --as {topic.name}")
        assert restored["configs"]["max.message.bytes"] == "900000"
        assert topic.read([0]) == source.keys

    def test_a_topic_without_any_manifest_is_restored_by_its_id_on_request(self, folder, source, cluster):
        topic, store = TieredTopic(cluster, "orders", None), shutil.copytree(folder / "old", folder / "nameless")
        remove_mirrors(store)
        remove(only_manifest(store))
        (topic_id,) = (listed["topic_id"] for listed in topic.corelog.json(f"topic restore --list --from file://{store}"))
        line = f"topic restore orders --from file://{store}"
        topic.corelog.fails(line, REFUSED, f"--topic-id={topic_id}")
        topic.corelog.fails(f"{line} --topic-id={topic_id}", REFUSED, "--allow-missing")
        assert "deleted records" in topic.corelog.run(f"{line} --topic-id={topic_id} --allow-missing").stderr
        assert topic.read([0], 13) == source.keys

    def test_damage_in_the_source_fails_the_restore_unless_it_is_allowed(self, folder, source, cluster):
        topic, store = TieredTopic(cluster, "damaged", None), shutil.copytree(folder / "old", folder / "damaged")
        flip(segment := min(store.rglob("*.log")))
        line = f"topic restore orders --from file://{store} --as damaged"
        topic.corelog.fails(line, REFUSED, str(segment))
        assert str(segment) in topic.corelog.run(f"{line} --allow-missing").stderr
        assert list(topic.read([0], 20)[0]) == list(range(20, 40))


@pytest.mark.long
def test_a_restore_repeats_the_copies_that_s3_has_not_made_or_that_were_damaged_since(start_cluster, folder):
    os.environ.update(ENVIRONMENT)
    with SeaweedFS(folder / "seaweedfs") as server, FaultyStore(server.port) as proxy:
        source = TieredTopic(start_cluster(1, [*store_configs(server.port), *QUICK]), "orders")
        source.write(45)
        source.await_evicted(40)
        source.forget(range(40, 45))
        source.cluster.script("kill", 1)
        originals = set(server.keys())
        topic = TieredTopic(start_cluster(1, [*store_configs(proxy.port), *QUICK]), "orders", None)
        proxy.add("empty-200", r"^PUT \S*/0+10-\S*\.log")
        topic.corelog.fails("topic restore orders", REFUSED, "the same command continues")
        assert topic.corelog.json("topic list") == []
        for key in set(server.keys()) - originals:
            if "/segments/" in key:
                server.put(key, flipped(server.get(key), 49))
        proxy.clear()
        rules = [proxy.add(fault, COPY, count=2) for fault in ("empty-200", "error-200")]
        topic.corelog.run("topic restore orders")
        assert [rule.hit_count for rule in rules] == [2, 2]
        assert topic.read([0]) == source.keys
