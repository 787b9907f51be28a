"""The remedies for disks that fill up, hang or lose power, on three brokers with small file systems."""

import contextlib
import os
import time

import pytest
from harness.local_cluster import until
from harness.replicated import batch
from harness.tiered_topic import VALUE_BYTES, store_outage
from scenarios.disks import fill, on_small_disks, shut_down
from scenarios.faulty_brokers import frozen

from .audited import Audited, audited, await_problem, broker_configs

pytestmark = pytest.mark.long

KAFKA_STORAGE_ERROR = 56
# 4 % of a disk, so that removing the sealed segments ends the shortage.
LARGE_COUNT, SEALED_COUNT = 75, 70


def large_topic(cluster, is_tiered):
    topic = Audited(cluster, is_tiered, (1, 2, 3), {"local.retention.bytes": -2})
    topic.write(LARGE_COUNT)
    until("it is uploaded", lambda: not is_tiered or topic.describe().get("remote_bytes", 0) > SEALED_COUNT * VALUE_BYTES)
    return topic


@contextlib.contextmanager
def full(cluster, disks):
    """The remedy within the context must make room on all disks."""
    for node in disks:
        fill(cluster, disks, node, 0.955, 1)
    yield
    until("all brokers have room", lambda: all(cluster.metric(node, "disk_guard_level") == 0 for node in disks))
    for disk in disks.values():
        disk.clear()


@pytest.mark.sequence
class TestSmallDisks:
    @pytest.fixture(scope="class")
    @staticmethod
    def machines(binary, folder):
        with on_small_disks(binary, folder, *broker_configs(folder)) as machines:
            yield machines

    def test_disk_filling_a_lower_local_retention_loses_nothing(self, machines):
        topic = large_topic(machines[0], is_tiered=True)
        with full(*machines):
            assert "remote_deletions" not in topic.set("local.retention.bytes=1000000")[0]
        topic.expect_all()

    @pytest.mark.parametrize("is_tiered", [False, True])
    @pytest.mark.parametrize(
        ("command", "start"),
        [
            ("config alter --topic {} --set retention.bytes=1000000", 60),
            ("config alter --topic {} --set retention.ms=1", LARGE_COUNT),
            ("topic delete-records {} --before-offset 63 --yes", 63),
            ("topic delete {}", None),
        ],
    )
    def test_disk_filling_a_deletion_loses_only_what_it_announces(self, machines, command, start, is_tiered):
        topic = large_topic(machines[0], is_tiered)
        with full(*machines):
            (result,) = topic.corelog.json(command.format(topic.name))
        assert ("remote_deletions" in result) == is_tiered
        for deletion in result.get("remote_deletions", []):
            assert deletion["start_offset"] == 0 and deletion["end_offset"] >= min(start or LARGE_COUNT, SEALED_COUNT)
        if start:
            until(f"the log starts at {start}", lambda: topic.describe()["start_offset"] == start)
            topic.forget(range(start))
            topic.expect_all()

    @pytest.mark.parametrize("remedy", ["fix the store", "grow the disks", "shorten a plain topic"])
    def test_remote_store_an_outage_that_fills_the_disks_loses_no_tiered_record(self, machines, folder, remedy):
        cluster, disks = machines
        with audited(cluster) as (plain, tiered), contextlib.ExitStack() as outage:
            outage.enter_context(store_outage(folder / "store"))
            tiered.corelog.run("quota set --client-id loader --producer-byte-rate 1000000")
            tiered.write(50, producer=tiered.producer(client_id="loader"))
            plain.write(50)
            with full(cluster, disks):
                leader = tiered.describe()["leader"]
                until("writes are refused", lambda: tiered.partition.produce(leader, batch("x"))[0] == KAFKA_STORAGE_ERROR)
                if remedy == "fix the store":
                    outage.close()
                elif remedy == "grow the disks":
                    for disk in disks.values():
                        os.truncate(disk.path / "ballast", 0)
                else:
                    plain.corelog.run(f"topic delete-records {plain.name} --before-offset 70 --yes")
                    plain.forget(range(70))
            tiered.write(1)
            tiered.corelog.run("quota delete --client-id loader")

    def test_hung_disk_a_thawed_disk_loses_nothing(self, machines):
        cluster, disks = machines
        with audited(cluster, (3, 1, 2)) as topics:
            with frozen(disks[3]):
                for topic in topics:
                    topic.write(12, producer=topic.producer(request_timeout_ms=3000))
                await_problem(cluster, "disk_unwritable")
            for topic in topics:
                topic.lead_from(3)

    def test_power_cut_starting_all_nodes_loses_nothing_that_was_synced(self, machines):
        cluster, disks = machines
        with audited(cluster, configs={"flush.messages": 1}):
            for node in cluster.pids:
                cluster.freeze(node)
            for node, disk in disks.items():
                shut_down(disk.path)
                cluster.script("kill", node)
                disk.mount_again()
            cluster.script("kill", 4)
            for node in (4, *disks):
                cluster.script("restart", node)

    def test_remote_store_a_lower_local_retention_waits_for_the_store(self, machines, folder):
        topic = large_topic(machines[0], is_tiered=True)
        with full(*machines), store_outage(folder / "store"):
            topic.set("local.retention.bytes=1")
            time.sleep(2)
            assert [int(topic.partition.segments(node)[0].stem) for node in (1, 2, 3)] == [0, 0, 0]
        topic.expect_all()
