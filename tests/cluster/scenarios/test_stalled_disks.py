"""The disks of all brokers hang together."""

import pytest
from harness.local_cluster import until
from harness.replicated import Replicated

from scenarios.faulty_brokers import disk_of, frozen, health, on_own_disks, problems

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]


def test_no_leader_changes_when_all_disks_hang_and_idle_brokers_name_them(binary, folder):
    with on_own_disks(binary, folder, 3, (1, 2, 3)) as (cluster, disks):
        p0 = Replicated(cluster, "t")
        p0.confirm(1, "a")
        before = p0.state(1)
        with frozen(*disks.values()):
            until("all disks are named", lambda: problems(cluster, 1) == [f"{disk_of(cluster, node)} hangs" for node in disks])
            assert p0.shown(1) == ["a"]
        until("the cluster is healthy", lambda: health(cluster, 1)["verdict"] == "healthy")
        p0.confirm(1, "b")
        assert p0.state(1) == before
