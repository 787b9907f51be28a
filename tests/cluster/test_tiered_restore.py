"""`corelog topic restore`."""

import contextlib
import json
import os
import shutil
import time

import pytest
from harness import releases
from harness.command_line import CHECK_FAILED, REFUSED, USAGE, CommandLine
from harness.local_cluster import WAIT_S, run, until
from harness.object_store import ENVIRONMENT, Proxy, SeaweedFS, store_configs
from harness.tiered_topic import QUICK, TieredTopic, directory_configs

TRANSACTIONS = ["transaction.state.log.num.partitions=1"]


def await_only_the_newest_manifests(store):
    until("superseded manifests are deleted", lambda: all(len(list(path.glob("*"))) == 1 for path in store.glob("*/*/*/manifests")))


def files_of(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def manifests_in(store):
    for path in store.glob("*/*/*/manifests/*.manifest"):
        # The leader deletes superseded manifests.
        with contextlib.suppress(FileNotFoundError):
            yield path.read_bytes()


def restored_copy(source, cluster, name=None):
    topic = TieredTopic(cluster, name or source.name, None)
    topic.keys = {partition: dict(keys) for partition, keys in source.keys.items()}
    return topic


def test_a_topic_is_restored_with_its_offsets_and_configs_and_without_deleted_or_aborted_records(start_cluster, binary, folder):
    store = folder / "store"
    old = start_cluster(1, [*directory_configs(store), *TRANSACTIONS])
    source = TieredTopic(old, "orders", "--partitions 3 --set max.message.bytes=900000")
    source.write(12)
    committing, aborting = (source.producer(transactional_id=name) for name in ("committing", "aborting"))
    for producer in (committing, aborting):
        producer.init_transactions(WAIT_S)
        producer.begin_transaction()
    source.write(4, producer=committing)
    source.forget(source.write(8, producer=aborting))
    # Both markers are in the active segment, which the store never gets.
    committing.commit_transaction(WAIT_S)
    aborting.abort_transaction(WAIT_S)
    source.write(11, partition=1)
    source.await_evicted(20)
    source.await_evicted(10, partition=1)
    source.corelog.run("topic delete-records orders:0 --before-offset 13 --yes")
    source.corelog.run("topic delete-records orders:1 --all --yes")
    until("the deleted segments are gone", lambda: len(list(store.glob("**/*.log"))) == 1)
    await_only_the_newest_manifests(store)
    old.script("kill", 1)
    (old_folder,) = store.iterdir()
    old_files = files_of(old_folder)
    source.forget(range(13))
    source.keys.update({1: {}, 2: {}})

    (listed,) = json.loads(run(binary, "topic", "restore", "--list", "--from", f"file://{store}", "--json"))
    assert (listed["name"], listed["partitions"], listed["cluster_id"]) == ("orders", 3, old_folder.name)
    topic = restored_copy(source, start_cluster(1, [*directory_configs(store), *TRANSACTIONS]))
    restored = topic.corelog.json("topic restore orders")
    assert [(partition["start_offset"], partition["end_offset"]) for partition in restored["partitions"]] == [(13, 20), (11, 11), (0, 0)]
    assert topic.corelog.json("topic describe orders")[0]["settings"]["max.message.bytes"] == "900000"
    topic.expect_all()
    assert list(topic.read([0], isolation_level="read_uncommitted")[0]) == list(range(13, 20))

    # These producers get the ids of the old ones.
    assert [topic.write(1, partition) for partition in range(3)] == [[20], [11], [0]]
    for name in ("first", "second"):
        producer = topic.producer(transactional_id=name)
        producer.init_transactions(WAIT_S)
        producer.begin_transaction()
        topic.write(6, producer=producer)
        producer.commit_transaction(WAIT_S)
    topic.expect_all()
    topic.await_evicted(30)
    topic.cluster.script("restart", 1)
    topic.expect_all()
    topic.corelog.run("topic delete orders")
    until("the copy is deleted", lambda: not any(store.glob(f"*/{restored['topic_id']}")))
    assert files_of(old_folder) == old_files


def leave_old_records(start_cluster, store, default, **options):
    """A dead cluster's topic has ten uploaded records, which are 30 days old."""
    old = start_cluster(1, [*directory_configs(store), default], **options)
    source = TieredTopic(old, "orders")
    source.write(11, timestamp=int(time.time() - 30 * 86400) * 1000)
    source.await_evicted(10)
    source.forget([10])
    return source


@pytest.mark.parametrize(
    ("release", "retention_ms"), [(None, "-1"), (None, "8640000000"), pytest.param("0a0d097a", "-1", marks=pytest.mark.long)]
)
def test_the_new_brokers_defaults_delete_nothing_that_is_restored(start_cluster, folder, release, retention_ms):
    store, options = folder / "store", {"binary": str(releases.build(release))} if release else {}
    source = leave_old_records(start_cluster, store, f"log.retention.ms={retention_ms}", **options)
    source.cluster.script("kill", 1)
    defaults = ["log.retention.ms=1000", "log.retention.bytes=1", "log.cleanup.policy=compact,delete"]
    topic = restored_copy(source, start_cluster(1, [*directory_configs(store), *defaults]))
    topic.corelog.run("topic restore orders")
    expected = {"retention.ms": retention_ms, "retention.bytes": "-1", "cleanup.policy": "delete"}
    assert topic.corelog.json("topic describe orders")[0]["settings"].items() >= expected.items()
    # Retention has run by the time that these are uploaded and evicted.
    topic.write(11)
    topic.await_evicted(20)
    topic.expect_all()


@pytest.mark.long
def test_a_restore_exits_with_3_if_the_old_retention_has_expired_since(start_cluster, folder):
    store = folder / "store"
    source = leave_old_records(start_cluster, store, "log.retention.ms=-1")
    # The brokers' new default must reach the store too. The records pass it within the next 15 s.
    (first,) = source.corelog.run("consume orders --max-messages 1 --json").stdout.splitlines()
    expiry_ms = int(time.time() + 15) * 1000
    retention_ms = expiry_ms - json.loads(first)["timestamp_ms"]
    source.corelog.run(f"config alter --broker 1 --set log.retention.ms={retention_ms}")
    until("the manifest has it", lambda: any(str(retention_ms).encode() in content for content in manifests_in(store)))
    source.cluster.script("kill", 1)
    corelog = CommandLine(start_cluster(1, directory_configs(store)))
    until("the records have expired", lambda: time.time() * 1000 > expiry_ms)
    assert "--set retention.ms=-1" in corelog.run("topic restore orders --as expiring", code=CHECK_FAILED).stderr
    corelog.run("topic restore orders --set retention.ms=-1")
    restored_copy(source, corelog.cluster).expect_all()


@pytest.mark.long
class TestFromADirectory:
    @pytest.fixture(scope="class")
    @staticmethod
    def source(start_cluster, folder):
        """Its last leader epoch is above 0, and its cluster is dead."""
        old = start_cluster(1, directory_configs(folder / "old"))
        topic = TieredTopic(old, "orders")
        for _ in range(3):
            topic.write(12)
            old.script("restart", 1)
        topic.await_evicted(30)
        topic.forget(range(30, 36))
        await_only_the_newest_manifests(folder / "old")
        old.script("kill", 1)
        return topic

    def test_all_replicas_serve_a_topic_from_another_store(self, start_cluster, folder, source):
        cluster = start_cluster(3, directory_configs(folder / "replicated"))
        topic = restored_copy(source, cluster, "renamed")
        topic.corelog.run(f"topic restore orders --from file://{folder / 'old'} --as renamed -r 3")
        assert topic.write(12)[0] == 30
        topic.await_evicted(40)
        for node in cluster.clients:
            until("all are in sync", lambda: len(topic.describe()["in_sync"]) == 3)
            cluster.script("kill", node)
            topic.write(1)
            topic.expect_all()
            cluster.script("restart", node)

    def test_unclear_or_damaged_sources_are_refused(self, start_cluster, folder, source):
        store = shutil.copytree(folder / "old", folder / "unclear")
        (original,) = (path.parent.name for path in store.glob("*/*/0"))
        corelog = CommandLine(start_cluster(1, directory_configs(store)))
        corelog.fails("topic restore other", REFUSED, "has no topic 'other'")
        corelog.fails("topic restore orders --set retention.ms=x", REFUSED, "retention.ms")
        assert len(list(store.iterdir())) == 1
        corelog.run("topic restore orders")
        corelog.fails("topic restore orders --as second", USAGE, original)
        corelog.fails(f"topic restore orders --topic-id {original}", REFUSED, "already exists")
        lost = min(store.glob(f"*/{original}/0/segments/*.log"))
        lost.unlink()
        corelog.fails(f"topic restore orders --topic-id {original} --as second", REFUSED, lost.name)
        assert lost.name in corelog.run(f"topic restore orders --topic-id {original} --as second --allow-missing").stderr
        assert list(TieredTopic(corelog.cluster, "second", None).read([0], 10)[0]) == list(range(10, 30))
        assert "retention.ms=1 " in corelog.run("topic restore second --as third --allow-missing --set retention.ms=1").stderr

    def test_a_renamed_topic_gets_the_acls_of_its_old_name(self, start_cluster, folder, source):
        acls = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]
        corelog = CommandLine(start_cluster(1, [*directory_configs(folder / "guarded"), *acls]))
        corelog.run("acl add --principal User:ANONYMOUS --topic ord --prefixed --operation All")
        corelog.run("acl add --principal User:ANONYMOUS --topic orders --operation Read --deny")
        corelog.run(f"topic restore orders --from file://{folder / 'old'} --as saved")
        corelog.fails("consume saved --until-end", REFUSED, "TOPIC_AUTHORIZATION_FAILED")

    def test_a_cluster_without_a_store_or_a_client_without_rights_is_refused(self, start_cluster, folder, source):
        line = f"topic restore orders --from file://{folder / 'old'}"
        CommandLine(start_cluster(1)).fails(line, REFUSED, "remote.log.storage.system.enable")
        acls = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]
        corelog = CommandLine(start_cluster(1, [*directory_configs(folder / "secured"), *acls]))
        corelog.run("acl add --principal User:ANONYMOUS --cluster --operation DescribeConfigs,Create")
        corelog.fails(line, REFUSED, "Alter on the cluster")
        assert corelog.json("topic list") == [] and not (folder / "secured").exists()


@pytest.mark.long
def test_an_interrupted_restore_from_s3_creates_no_topic_and_continues(start_cluster, folder):
    os.environ.update(ENVIRONMENT)
    with SeaweedFS(folder / "seaweedfs") as server, Proxy(server.port) as proxy:
        source = TieredTopic(start_cluster(1, [*store_configs(server.port), *QUICK]), "orders")
        source.write(45)
        source.await_evicted(40)
        source.forget(range(40, 45))
        source.cluster.script("kill", 1)
        topic = restored_copy(source, start_cluster(1, [*store_configs(proxy.port), *QUICK]))
        proxy.pattern, proxy.fault = r"PUT .*\.manifest", "hang"
        with topic.corelog.start("topic restore orders"):
            until("the segments are copied", lambda: proxy.fault_count)
        assert topic.corelog.json("topic list") == []
        proxy.fault = None
        proxy.requests.clear()
        topic.corelog.run("topic restore orders")
        assert not [request for request in proxy.requests if request.startswith("PUT") and "/segments/" in request]
        topic.expect_all()
        assert [listed["unfinished_restore"] for listed in topic.corelog.json("topic restore --list")] == [False, False]
