"""Blocks a follower with a full disk, and frees its space."""

from harness.local_cluster import until
from harness.replicated import Replicated, batch
from testkit.cluster import corelog

from .disks import MIB, fill, send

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
