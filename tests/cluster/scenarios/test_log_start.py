"""Deleted records stay deleted without the file that stores the log start offset."""

from harness.local_cluster import LocalCluster, until
from harness.replicated import Replicated

OFFSET_OUT_OF_RANGE = 1


def test_a_single_replica_that_loses_its_checkpoint_revives_no_deleted_record(binary, folder):
    with LocalCluster(binary, folder, 1) as cluster:
        partition = Replicated(cluster, "trimmed", [1])
        partition.confirm(1, "abc")
        assert partition.delete_before(1, 2) == 0
        cluster.script("stop", 1)
        (partition.directory(1) / "partition.checkpoint").unlink()
        cluster.script("restart", 1)
        until("the broker serves the last record", lambda: partition.fetch(1, 2)[2] == ["c"])
        assert partition.fetch(1, 0)[0] == OFFSET_OUT_OF_RANGE
