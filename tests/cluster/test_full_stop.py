"""A cluster below level 9 upgrades only by a full stop. test_releases.py checks all that its data holds."""

import shutil

import pytest
import release_data
from harness import releases
from harness.local_cluster import SCRIPT, run, until
from harness.replicated import Replicated
from scenarios.journal import checksums

NODES = (1, 2, 3)
# The first run compiles the release.
WITH_RELEASE = [pytest.mark.long, pytest.mark.alone, pytest.mark.timeout(3600)]


def await_level(cluster, nodes, level):
    until(f"the level is {level}", lambda: all(cluster.metric(node, "feature_level") == level for node in nodes))


def killed_cluster(start_cluster, folder, release):
    """A cluster with the stored data of `release`, of which no node runs."""
    cluster = start_cluster(len(NODES), release_data.SETTINGS, folder=folder)
    for node in NODES:
        cluster.script("kill", node)
        shutil.rmtree(cluster.path(node, "data"))
    release_data.unpack(release, "killed", folder)
    return cluster


def stored_files(cluster, node):
    return {path: digest for path, digest in checksums(cluster.path(node, "data")).items() if path.name != ".lock"}


def expect_refusal(cluster, node, binary, words):
    before = stored_files(cluster, node)
    assert words in run(SCRIPT, "restart", cluster.folder, node, "--binary", binary, code=1)
    assert stored_files(cluster, node) == before


def replace_pin(cluster, node, line):
    path = cluster.path(node, "server.properties")
    kept = [config for config in path.read_text().splitlines() if not config.startswith("cluster.level.pin")]
    path.write_text("\n".join([*kept, line, ""]))


def test_a_majority_migrates_and_a_node_that_returns_with_old_data_catches_up(start_cluster, folder):
    cluster = killed_cluster(start_cluster, folder, "e9d3564")
    before = stored_files(cluster, 1)
    cluster.script("restart", 1)
    until("node 1 waits", lambda: "raise the cluster level" in cluster.path(1, "broker.log").read_text())
    cluster.script("kill", 1)
    assert stored_files(cluster, 1) == before
    for node in (2, 1):
        cluster.script("restart", node)
    await_level(cluster, (1, 2), releases.OLDEST_LEVEL)
    cluster.script("restart", 3)
    await_level(cluster, NODES, releases.NEWEST_LEVEL)
    release_data.check(cluster.bootstrap, len(NODES), [])


def test_a_pin_below_level_9_is_refused_and_a_pin_at_9_holds_the_migrated_cluster(start_cluster, binary, folder):
    cluster = killed_cluster(start_cluster, folder, "e9d3564")
    replace_pin(cluster, 1, "cluster.level.pin=8")
    expect_refusal(cluster, 1, binary, "upgrades by a full stop, or one node at a time to 0.5.0 first")
    replace_pin(cluster, 1, "cluster.level.pin=9")
    for node in NODES:
        cluster.script("restart", node)
    release_data.check(cluster.bootstrap, len(NODES), [])
    assert [cluster.metric(node, "feature_level") for node in NODES] == [releases.OLDEST_LEVEL] * len(NODES)


@pytest.mark.parametrize(
    ("release", "configs"),
    [pytest.param("27702d58", [], marks=WITH_RELEASE), pytest.param(releases.PREVIOUS, ["cluster.level.pin=8"], marks=WITH_RELEASE)],
    ids=["0.4.0", "pinned 0.5.0"],
)
class TestBesideOlderNodes:
    def test_an_upgraded_broker_or_only_voter_exits_unchanged_and_returns_to_its_release(self, start_cluster, binary, release, configs):
        cluster = start_cluster(2, configs, controllers=1, binary=str(releases.build(release)))
        topic = Replicated(cluster, "t", (1, 2))
        topic.confirm(1, "a")
        for node, how in ((2, "kill"), (3, "stop")):
            cluster.script(how, node)
            replace_pin(cluster, node, "")
            expect_refusal(cluster, node, binary, "Stop all nodes, and then start them with this release")
            cluster.script("restart", node)
            topic.confirm(topic.await_isr(1, 2), how)
        await_level(cluster, NODES, 8)

    def test_an_empty_node_does_not_join(self, start_cluster, binary, release, configs):
        cluster = start_cluster(2, configs, controllers=1, binary=str(releases.build(release)))
        cluster.script("stop", 2)
        shutil.rmtree(cluster.path(2, "data"))
        replace_pin(cluster, 2, "")
        said = run(SCRIPT, "restart", cluster.folder, 2, "--binary", binary, code=1)
        assert "Stop all nodes" in said or "run a release that supports level 8" in said


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.timeout(3600)
def test_a_migrated_cluster_refuses_a_node_of_its_old_release_and_accepts_the_previous_one(start_cluster, binary):
    cluster = start_cluster(len(NODES), binary=str(releases.build("27702d58")))
    topic = Replicated(cluster, "t", NODES)
    topic.confirm(1, "a")
    for node in NODES:
        cluster.script("kill", node)
    for node in (1, 2):
        cluster.script("restart", node, "--binary", binary)
    assert "level 9" in run(SCRIPT, "restart", cluster.folder, 3, code=1)
    cluster.script("restart", 3, "--binary", releases.build(releases.PREVIOUS))
    leader = topic.await_isr(*NODES)
    topic.confirm(leader, "b")
    assert topic.shown(leader) == ["a", "b"]
    await_level(cluster, NODES, releases.OLDEST_LEVEL)
