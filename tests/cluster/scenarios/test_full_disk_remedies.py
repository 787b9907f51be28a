"""Each remedy that the runbook gives for a full disk, on leaders and followers whose file systems have no free block."""

import os

import pytest
from harness.local_cluster import until
from harness.replicated import Replicated, batch
from testkit.cluster import corelog

from .disks import MIB, fill, on_small_disks, send
from .full_followers import LOG_BYTES, TOPIC, block, delete_records, expect_recovery, lower_retention_ms

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

OTHER_TOPIC = "other"


def fill_completely(disk):
    with open(disk.path / "ballast", "ab") as file:
        for step_bytes in (MIB, 4096, 1024):
            try:
                while True:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step_bytes)
            except OSError:
                pass


def lower_retention_bytes(cluster, _disks):
    corelog(cluster, 1, "config", "alter", "--topic", TOPIC, "--set", "retention.bytes=1000000")


def delete_topic(cluster, _disks):
    corelog(cluster, 1, "topic", "delete", OTHER_TOPIC)


def move_partition(cluster, disks):
    disks[1].clear()
    corelog(cluster, 1, "partition", "move", OTHER_TOPIC, 0, "--to", 1, "--yes")


def remove_other_files(_cluster, disks):
    """To a broker this looks like a larger disk. Resizing a mounted file system needs a capability that containers lack."""
    for disk in disks.values():
        disk.clear()


def expect_three_full_brokers_freed(binary, folder, remedy, *configs):
    with on_small_disks(binary, folder) as (cluster, disks):
        Replicated(cluster, OTHER_TOPIC)
        assert send(cluster, OTHER_TOPIC, LOG_BYTES)
        partition = block(cluster, disks, 0.995, *configs)
        fill(cluster, disks, 1, 0.995, 2)
        for disk in disks.values():
            fill_completely(disk)
        remedy(cluster, disks)
        if remedy is delete_records:
            # The leader's segment also had uncommitted records, which are committed once the followers have room.
            partition.await_isr(1, 2, 3)
            delete_records(cluster, disks)
        expect_recovery(cluster, partition)


def test_a_lower_retention_ms_frees_three_full_brokers(binary, folder):
    expect_three_full_brokers_freed(binary, folder, lower_retention_ms)


def test_a_lower_retention_bytes_frees_three_full_brokers(binary, folder):
    expect_three_full_brokers_freed(binary, folder, lower_retention_bytes, f"segment.bytes={2 * MIB}")


def test_deleting_records_frees_three_full_brokers(binary, folder):
    expect_three_full_brokers_freed(binary, folder, delete_records)


def test_deleting_a_topic_frees_three_full_brokers(binary, folder):
    expect_three_full_brokers_freed(binary, folder, delete_topic)


def test_moving_a_partition_frees_three_full_brokers(binary, folder):
    expect_three_full_brokers_freed(binary, folder, move_partition)


def test_removing_other_files_frees_three_full_brokers(binary, folder):
    expect_three_full_brokers_freed(binary, folder, remove_other_files)


def test_deleting_records_frees_a_single_replica(binary, folder):
    with on_small_disks(binary, folder) as (cluster, disks):
        partition = Replicated(cluster, TOPIC, [1])
        assert send(cluster, TOPIC, LOG_BYTES)
        fill(cluster, disks, 1, 0.995, 2)
        fill_completely(disks[1])
        delete_records(cluster, disks)
        until("the broker accepts records", lambda: partition.produce(1, batch("acknowledged"))[0] == 0)


def test_a_lower_retention_frees_followers_that_know_a_higher_high_watermark_than_their_leader(binary, folder):
    with on_small_disks(binary, folder) as (cluster, disks):
        partition = block(cluster, disks, 0.995)
        cluster.script("stop", 1)
        (cluster.path(1, "data") / "high-watermarks.checkpoint").unlink(missing_ok=True)
        (partition.directory(1) / "partition.checkpoint").unlink()
        cluster.script("restart", 1)
        lower_retention_ms(cluster, disks)
        expect_recovery(cluster, partition)
