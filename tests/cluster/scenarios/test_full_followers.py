"""Both followers are full, so the high watermark cannot advance. Deleting records must still free their disks, without a restart."""


import pytest
from .disks import on_small_disks
from .full_followers import block, delete_records, expect_recovery, lower_retention_ms


@pytest.mark.long
def test_a_lower_retention_frees_two_full_followers(binary, folder):
    with on_small_disks(binary, folder) as (cluster, disks):
        partition = block(cluster, disks, 0.995)
        lower_retention_ms(cluster, disks)
        expect_recovery(cluster, partition)


def test_deleting_records_frees_two_full_followers_and_keeps_later_records(binary, folder):
    with on_small_disks(binary, folder) as (cluster, disks):
        partition = block(cluster, disks, 0.995)
        error, high_watermark = partition.latest(1)
        assert error == 0
        delete_records(cluster, disks)
        expect_recovery(cluster, partition)
        for node in (1, 2, 3):
            later = (record for stored in partition.batches(node) for record in stored["records"] if record["offset"] >= high_watermark)
            assert [record["value"]["text"] for record in later][:3] == ["uncommitted", "uncommitted", "acknowledged"]
