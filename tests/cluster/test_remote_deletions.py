"""Commands say what they delete from the remote store, and delete no more than that."""

import json
import time

import pytest
from harness.command_line import REFUSED
from harness.local_cluster import until
from harness.tiered_topic import VALUE_BYTES, TieredTopic, directory_configs, store_outage

DAY_MS = 86_400_000
SWITCH_OFF = "--set remote.storage.enable=false --set remote.log.delete.on.disable=true"


def archived(cluster, name, flags="--set retention.ms=-1"):
    """The offsets 0 to 29 are only in the store, and 30 to 34 only on disk. Those below 15 are ten days old."""
    topic = TieredTopic(cluster, name, f"{flags} --set segment.ms={100 * DAY_MS}")
    topic.write(15, timestamp=int(time.time() * 1000) - 10 * DAY_MS)
    topic.write(20)
    topic.await_evicted(30)
    return topic


def announced(topic, command):
    done = topic.corelog.run(f"{command} --json")
    deletions = [deletion for row in json.loads(done.stdout) for deletion in row.get("remote_deletions", [])]
    assert ("from the remote store" in done.stderr) == bool(deletions), done.stderr
    return [(deletion["extent"], deletion.get("start_offset"), deletion.get("end_offset")) for deletion in deletions]


def expect_from(topic, start):
    until(f"the log starts at {start}", lambda: topic.describe()["start_offset"] == start)
    topic.forget(range(start))
    topic.expect_all()


class TestOneBroker:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster, folder):
        return start_cluster(1, [*directory_configs(folder / "store"), "log.retention.check.interval.ms=500"])

    def test_delete_records_announces_the_remote_records_even_while_the_store_is_down(self, cluster, folder):
        topic, command = archived(cluster, "records"), "topic delete-records records"
        with store_outage(folder / "store"):
            assert announced(topic, f"{command} --before-offset 0") == []
            assert announced(topic, f"{command} --all") == [("all", 0, 30)]
            assert "records-0: offsets 0 to 29 (3.00 MB), which is all" in topic.corelog.run(f"{command} --all").stderr
            assert "offsets 0 to 4; this frees nothing" in topic.corelog.run(f"{command} --before-offset 5 --yes").stderr
            assert announced(topic, f"{command} --before-offset 12 --yes") == [("part", 5, 12)]
        expect_from(topic, 12)

    @pytest.mark.long
    def test_without_the_store_a_time_deletes_nothing_and_retention_announces_the_worst_case(self, cluster, folder):
        topic = archived(cluster, "outage")
        with store_outage(folder / "store"):
            topic.corelog.fails("topic delete-records outage --before-time 2d --yes --timeout 3s", None, "nothing was deleted")
            assert announced(topic, f"config alter --topic outage --set retention.ms={DAY_MS}") == [("at_most", 0, 30)]
        expect_from(topic, 10)

    @pytest.mark.long
    def test_a_lower_retention_announces_an_upper_bound(self, cluster):
        topic, command = archived(cluster, "retained"), "config alter --topic retained"
        for harmless in (f"retention.ms={20 * DAY_MS}", "retention.bytes=9000000", "retention.bytes=-1", "local.retention.bytes=2"):
            assert announced(topic, f"{command} --set {harmless}") == []
        assert announced(topic, f"{command} --set retention.ms=1 --dry-run") == [("at_most", 0, 30)]
        assert announced(topic, "topic alter retained --unset retention.ms") == [("at_most", 0, 15)]
        expect_from(topic, 10)
        until("the first segment is dropped", lambda: topic.describe()["remote_bytes"] < 21 * VALUE_BYTES)
        assert "at most the oldest 1.30 MB of offsets 10 to 29" in topic.corelog.run(f"{command} --set retention.bytes=1200000").stderr
        expect_from(topic, 20)
        topic.corelog.run("topic delete retained")

    @pytest.mark.long
    def test_a_lower_default_announces_the_topics_that_inherit_it(self, cluster):
        own, command = archived(cluster, "own"), "config alter --broker 1"
        assert announced(own, f"{command} --set log.retention.ms=-1") == []
        inheriting = archived(cluster, "inheriting", "")
        assert announced(own, f"{command} --unset log.retention.ms") == [("at_most", 0, 15)]
        expect_from(inheriting, 10)
        own.expect_all()

    @pytest.mark.long
    def test_switching_off_announces_the_lost_offsets_unless_it_is_refused(self, cluster):
        topic, command = archived(cluster, "off"), "config alter --topic off"
        assert "warning" not in topic.corelog.run(f"{command} --set remote.storage.enable=false", code=REFUSED).stderr
        assert "offsets 0 to 29 are not on the leader's disk" in topic.corelog.run(f"{command} {SWITCH_OFF} --dry-run").stderr
        topic.expect_all()
        assert announced(topic, f"{command} --unset remote.storage.enable --set remote.log.delete.on.disable=true") == [("all", 0, 30)]
        expect_from(topic, 30)
        for untiered in ("topic delete-records off --all", f"{command} --set retention.ms=1", "topic delete off"):
            assert announced(topic, untiered) == []

    @pytest.mark.long
    def test_deleting_a_topic_announces_its_partitions_with_remote_records(self, cluster):
        topic = archived(cluster, "deleted", "--partitions 2 --set retention.ms=-1")
        assert announced(topic, "topic delete deleted absent --if-exists --dry-run") == [("all", 0, 30)]
        topic.expect_all()
        done = topic.corelog.run("topic delete deleted")
        assert done.stdout == "deleted: deleted\n" and "deleted-0: offsets 0 to 29" in done.stderr


@pytest.mark.long
def test_a_silent_leader_is_announced_and_does_not_fail_the_command(start_cluster, folder):
    cluster = start_cluster(2, [*directory_configs(folder / "store"), "broker.session.timeout.ms=30000"], controllers=1)
    topic = archived(cluster, "orders", "-r 1 --set retention.ms=-1")
    leader = topic.describe()["leader"]
    cluster.freeze(leader)
    del cluster.clients[leader]
    try:
        assert announced(topic, "config alter --topic orders --set retention.ms=1 --timeout 4s") == [("unknown", None, None)]
    finally:
        cluster.script("kill", leader)
    assert announced(topic, "topic delete orders") == [("unknown", None, None)]


@pytest.mark.long
def test_a_user_with_few_rights_is_warned_and_not_refused(start_cluster, folder):
    acls = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]
    cluster = start_cluster(1, [*directory_configs(folder / "store"), *acls])
    altered, deleted = archived(cluster, "altered"), archived(cluster, "deleted")
    for right in ("--topic altered --operation AlterConfigs", "--topic deleted --operation Delete", "--cluster --operation Create"):
        altered.corelog.run(f"acl add --principal User:ANONYMOUS {right}")
    assert announced(deleted, "topic delete deleted") == [("all", 0, 30)]
    for flags in ("--dry-run", ""):
        assert "cannot check whether" in altered.corelog.run(f"config alter --topic altered --set retention.ms=1 {flags}").stderr
