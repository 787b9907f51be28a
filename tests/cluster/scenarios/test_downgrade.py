"""The previous release on the data of this one. Compiling it takes minutes, so these checks run only when they are named."""

import pathlib
import shutil

import pytest
from harness import releases
from harness.local_cluster import SCRIPT, LocalCluster, run, until
from harness.releases import level_7, level_9
from testkit.cluster import corelog, has, tool

from .journal import kill

pytestmark = [pytest.mark.alone, pytest.mark.long, pytest.mark.timeout(3600)]

PIN = "cluster.level.pin=9"


def features(cluster: LocalCluster, *arguments: str, code: int = 0) -> str:
    return str(tool(cluster, 1, "FeatureCommand", *arguments, code=code))


def test_a_pinned_cluster_rolls_back_until_the_operator_raises_its_level(binary: str, folder: pathlib.Path) -> None:
    old = releases.build(releases.PREVIOUS)
    create = ["topic", "create", "t", "--set", "flush.only.replica=false"]
    upgrade = ["upgrade", "--feature", "corelog.level=10"]
    with LocalCluster(binary, folder, 2, [PIN], controllers=1) as cluster:
        cluster.script("restart", 2, "--binary", old)
        has(features(cluster, *upgrade, code=1), "node 2 supports only levels 1 to 9")
        cluster.script("restart", 2)
        has(features(cluster, *upgrade, "--dry-run"), "can be upgraded to 10")
        levels = rf"SupportedMinVersion: 9\s+SupportedMaxVersion: {releases.NEWEST_LEVEL}\s+FinalizedVersionLevel: 9"
        has(features(cluster, "describe"), rf"corelog.level\s+{levels}")
        has(corelog(cluster, 1, *create, code=1), "needs cluster level 10")
        has(features(cluster, *upgrade), "was upgraded to 10")
        corelog(cluster, 1, *create)
        has(features(cluster, "downgrade", "--feature", "corelog.level=9", code=1), "never lowered")
        cluster.script("stop", 2)
        has(run(SCRIPT, "restart", folder, 2, "--binary", old, code=1), "feature level 10")
        shutil.rmtree(cluster.path(2, "data"))
        has(run(SCRIPT, "restart", folder, 2, "--binary", old, code=1), "at level 10, but node 2 supports only levels 1 to 9")


def test_the_level_waits_for_a_controller_of_the_previous_release(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(releases.build(releases.PREVIOUS), folder, 1, controllers=1) as cluster:
        cluster.script("restart", 1, "--binary", binary)
        has(features(cluster, "upgrade", "--feature", "corelog.level=10", code=1), "node 2 supports only levels 1 to 9")
        cluster.script("restart", 2, "--binary", binary)
        until("the level rises by itself", lambda: cluster.metric(1, "feature_level") == releases.NEWEST_LEVEL)


def test_a_cluster_at_level_9_rolls_back_to_0a0d097a_also_after_a_kill(binary: str, folder: pathlib.Path) -> None:
    old = str(releases.build("0a0d097a"))
    with LocalCluster(binary, folder, 3, [PIN]) as cluster:
        cluster.await_whole()
        level_7.write(cluster, binary, defers=False)
        level_9.write(cluster)
        for node in cluster.clients:
            if node != 2:
                kill(cluster, node)
            cluster.script("restart", node, "--binary", old)
            cluster.await_whole()
            level_7.check_long_log(cluster, round_number=node)
            level_7.check_groups(cluster)
        level_7.check_transactions(cluster, defers=False)
        level_9.check(cluster)
