"""Released binaries on the data of this release. Compiling them takes minutes, so these checks run only when they are named."""

import contextlib
import pathlib
import shutil
from collections.abc import Iterator

import pytest
from harness import releases
from harness.local_cluster import SCRIPT, LocalCluster, run, until
from harness.releases import level_5, level_6, level_7, level_8, level_9
from harness.replicated import Replicated
from testkit.cluster import corelog, has, tool

from .journal import checksums, expect_served, kill

pytestmark = [pytest.mark.alone, pytest.mark.long, pytest.mark.timeout(3600)]

PIN = "cluster.level.pin=1"


@contextlib.contextmanager
def without_pin(cluster: LocalCluster, node: int) -> Iterator[None]:
    path = cluster.path(node, "server.properties")
    pinned = path.read_text()
    path.write_text(pinned.replace(f"{PIN}\n", ""))
    yield
    path.write_text(pinned)


def downgrade(cluster: LocalCluster, node: int) -> None:
    cluster.script("stop", node)
    cluster.path(node, "data/created-replicas").unlink()
    with without_pin(cluster, node):
        cluster.script("restart", node, "--binary", releases.build("e9d3564"))


def features(cluster: LocalCluster, *arguments: str, code: int = 0) -> str:
    return str(tool(cluster, 1, "FeatureCommand", *arguments, code=code))


def test_e9d3564_refuses_a_journal_with_records_and_starts_after_a_clean_stop(binary: str, folder: pathlib.Path) -> None:
    old = releases.build("e9d3564")
    with LocalCluster(binary, folder, 1, [PIN]) as cluster:
        p0, values = Replicated(cluster, "t", (1,)), ""
        # The second round has the meta.properties that e9d3564 wrote.
        for by_new, by_old in ("ab", "cd"):
            p0.confirm(1, by_new)
            kill(cluster, 1)
            before = checksums(p0.directory(1))
            with without_pin(cluster, 1):
                has(run(SCRIPT, "restart", folder, 1, "--binary", old, code=1), "Start that release and stop it with SIGTERM")
            assert checksums(p0.directory(1)) == before
            cluster.script("restart", 1)
            downgrade(cluster, 1)
            p0.confirm(1, by_old)
            values += by_new + by_old
            expect_served(p0, 1, values)
            kill(cluster, 1)
            cluster.script("restart", 1)
            expect_served(p0, 1, values)


def test_a_pinned_cluster_rolls_back_until_the_operator_raises_its_level(binary: str, folder: pathlib.Path) -> None:
    old = releases.build("e9d3564")
    create = ["topic", "create", "t", "--set", "write.caching=true"]
    upgrade = ["upgrade", "--feature", "corelog.level=2"]
    with LocalCluster(binary, folder, 2, [PIN], controllers=1) as cluster:
        downgrade(cluster, 2)
        has(features(cluster, *upgrade, code=1), "node 2 supports only level 1")
        cluster.script("restart", 2)
        has(features(cluster, *upgrade, "--dry-run"), "can be upgraded to 2")
        levels = rf"SupportedMinVersion: 1\s+SupportedMaxVersion: {releases.NEWEST_LEVEL}\s+FinalizedVersionLevel: 1"
        has(features(cluster, "describe"), rf"corelog.level\s+{levels}")
        has(corelog(cluster, 1, *create, code=1), "needs cluster level 2")
        has(features(cluster, *upgrade), "was upgraded to 2")
        corelog(cluster, 1, *create)
        has(features(cluster, "downgrade", "--feature", "corelog.level=1", code=1), "never lowered")
        cluster.script("stop", 2)
        with without_pin(cluster, 2):
            has(run(SCRIPT, "restart", folder, 2, "--binary", old, code=1), "feature level 2")
            shutil.rmtree(cluster.path(2, "data"))
            has(run(SCRIPT, "restart", folder, 2, "--binary", old, code=1), "the cluster is at level 2, but node 2 supports only level 1")


def test_the_level_waits_for_a_controller_of_e9d3564(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(releases.build("e9d3564"), folder, 1, controllers=1) as cluster:
        cluster.script("restart", 1, "--binary", binary)
        has(features(cluster, "upgrade", "--feature", "corelog.level=2", code=1), "node 2 supports only level 1")
        cluster.script("restart", 2, "--binary", binary)
        until("the level rises by itself", lambda: cluster.metric(1, "feature_level") == releases.NEWEST_LEVEL)


def test_a_cluster_at_level_5_rolls_back_to_9d6cf59b_also_after_a_kill(binary: str, folder: pathlib.Path) -> None:
    old = releases.build("9d6cf59b")
    with LocalCluster(binary, folder, 3, ["cluster.level.pin=5", *level_5.configs(folder)]) as cluster:
        cluster.await_whole()
        level_5.write(cluster).close()
        alone = Replicated(cluster, "alone", (1,))
        alone.confirm(1, "abc")
        kill(cluster, 1)
        assert alone.batches(1)[-1]["only_in_journal"]
        for node in cluster.clients:
            cluster.script("restart", node, "--binary", old)
            cluster.await_whole()
        expect_served(alone, 1, "abc")
        level_5.check(cluster, member=None)


def test_a_cluster_at_level_6_rolls_back_to_42f3c76b_also_after_a_kill(binary: str, folder: pathlib.Path) -> None:
    old = releases.build("42f3c76b")
    with LocalCluster(binary, folder, 3, ["cluster.level.pin=6", *level_6.configs(folder)]) as cluster:
        cluster.await_whole()
        level_6.write(cluster)
        for node in cluster.clients:
            level_6.write_buffered_records(cluster, node)
            if node != 3:
                kill(cluster, node)
                level_6.expect_only_in_ack_buffers(folder, node)
            cluster.script("restart", node, "--binary", old)
            run(old, "cluster", "health", "--wait", "-b", cluster.bootstrap)
            level_6.check_buffered_records(cluster, node)
            level_6.check_share_group(cluster, round_number=node)
        level_6.finish_move(cluster)


def test_a_cluster_at_level_8_rolls_back_to_27702d58_also_after_a_kill(binary: str, folder: pathlib.Path) -> None:
    old = str(releases.build("27702d58"))
    with LocalCluster(binary, folder, 3, ["cluster.level.pin=8"]) as cluster, level_8.start_source(binary, folder) as source:
        cluster.await_whole()
        level_7.write(cluster, binary, defers=False)
        level_8.write(cluster, source)
        for node in cluster.clients:
            if node != 2:
                kill(cluster, node)
            cluster.script("restart", node, "--binary", old)
            cluster.await_whole()
            level_7.check_long_log(cluster, round_number=node)
            level_7.check_groups(cluster)
            level_8.check(cluster, source, old, round_number=node)
        level_7.check_transactions(cluster, defers=False)
        level_8.promote(cluster, source, old)


def test_a_cluster_at_level_9_rolls_back_to_0a0d097a_also_after_a_kill(binary: str, folder: pathlib.Path) -> None:
    old = str(releases.build("0a0d097a"))
    with LocalCluster(binary, folder, 3, ["cluster.level.pin=9"]) as cluster:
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
