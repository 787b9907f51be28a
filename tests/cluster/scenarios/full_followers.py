"""Both followers are full, so the high watermark cannot advance. Deleting records must still free their disks, without a restart."""

from harness.local_cluster import until
from harness.replicated import Replicated, batch
from testkit.cluster import corelog

from .disks import MIB, fill, on_small_disks, send

TOPIC, LOG_BYTES = "large", 20 * MIB


def block(cluster, disks, ratio, *configs):
    """Fills the followers of a new topic one after the other, so that broker 2 and the leader have uncommitted records."""
    partition = Replicated(cluster, TOPIC, settings=["min.insync.replicas=3", *configs])
    assert send(cluster, TOPIC, LOG_BYTES)
    for node, in_sync in ((3, (1, 2)), (2, (1,))):
        fill(cluster, disks, node, ratio, 2)
        partition.confirm(1, ["uncommitted"], acks=1)
        partition.await_isr(*in_sync)
    assert partition.produce(1, batch("refused"))[0] != 0
    return partition


def expect_recovery(cluster, partition):
    """Every broker has room again, acks=all works, and the uncommitted records have become visible unless they have expired."""
    for node in (1, 2, 3):
        until(f"broker {node} has room", lambda node=node: cluster.metric(node, "disk_guard_level") == 0)
    partition.await_isr(1, 2, 3)
    until("acks=all works", lambda: partition.produce(partition.state(1).leader, batch("acknowledged"))[0] == 0)


def lower_retention_ms(cluster, _disks):
    corelog(cluster, 1, "config", "alter", "--topic", TOPIC, "--set", "retention.ms=1000")


def delete_records(cluster, _disks):
    corelog(cluster, 1, "topic", "delete-records", TOPIC, "--all", "--yes")


def a_lower_retention_frees_two_full_followers(binary, folder):
    with on_small_disks(binary, folder) as (cluster, disks):
        partition = block(cluster, disks, 0.995)
        lower_retention_ms(cluster, disks)
        expect_recovery(cluster, partition)


def deleting_records_frees_two_full_followers_and_keeps_later_records(binary, folder):
    with on_small_disks(binary, folder) as (cluster, disks):
        partition = block(cluster, disks, 0.995)
        error, high_watermark = partition.latest(1)
        assert error == 0
        delete_records(cluster, disks)
        expect_recovery(cluster, partition)
        for node in (1, 2, 3):
            later = (record for stored in partition.batches(node) for record in stored["records"] if record["offset"] >= high_watermark)
            assert [record["value"]["text"] for record in later][:3] == ["uncommitted", "uncommitted", "acknowledged"]


CHECKS = [a_lower_retention_frees_two_full_followers, deleting_records_frees_two_full_followers_and_keeps_later_records]
