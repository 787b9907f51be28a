"""A partition that may have lost acknowledged records with a journal file waits until an operator accepts the loss."""

import shutil

import pytest
from harness.command_line import CHECK_FAILED, CommandLine
from harness.local_cluster import until
from harness.replicated import Replicated, batch
from scenarios.journal import FIRST_BLOCK_POSITION, RING_CONFIGS, SETTINGS
from test_missing_logs import Brokers
from test_power_loss import commit, committed

ACCEPT = "cluster elect --unclean --all"


def journal(cluster, node):
    return cluster.path(node, "data/__journal")


def restart_all(cluster):
    for node in cluster.clients:
        cluster.script("restart", node, "--no-wait")


def kill_all(cluster):
    for node in cluster.clients:
        cluster.freeze(node)
    for node in cluster.clients:
        cluster.script("kill", node)


def await_ready_count(cluster, node, count):
    until("the broker is ready", lambda: cluster.path(node, "broker.log").read_text().count("ready:") >= count)


def expect_wait(cluster, topic):
    """Also after another restart, when the journal is new."""
    corelog = CommandLine(cluster)
    for has_restarted in (False, True):
        if has_restarted:
            kill_all(cluster)
            restart_all(cluster)
        for node in cluster.clients:
            await_ready_count(cluster, node, 2 + has_restarted)
        until("health names the command", lambda: "--unclean" in corelog.run("cluster health", code=None).stdout)
        corelog.run("cluster health", code=CHECK_FAILED)
        assert all(topic.produce(node, batch("early"))[0] != 0 for node in cluster.clients)


def remove_all(path):
    shutil.rmtree(path.parent)


def shorten(path):
    path.write_bytes(path.read_bytes()[:FIRST_BLOCK_POSITION])


def zero_first_block(path):
    whole = path.read_bytes()
    path.write_bytes(whole[:FIRST_BLOCK_POSITION] + bytes(4096) + whole[FIRST_BLOCK_POSITION + 4096 :])


def remove_manifest(path):
    (path.parents[1] / "journal.manifest").unlink()


def zero(path):
    path.write_bytes(bytes(path.stat().st_size))


@pytest.mark.parametrize(
    ("file", "damage"),
    [
        pytest.param("0.ring", remove_all, id="directory"),
        pytest.param("0.acks", lambda path: path.unlink(), id="ack buffer"),
        pytest.param("0.ring", lambda path: path.unlink(), id="ring", marks=pytest.mark.long),
        pytest.param("0.ring", shorten, id="shortened", marks=pytest.mark.long),
        pytest.param("0.acks", zero, id="zeroed", marks=pytest.mark.long),
    ],
)
def test_an_only_replica_waits_for_the_operator_and_keeps_its_intact_records(start_cluster, file, damage):
    cluster = start_cluster(1, [*SETTINGS, *RING_CONFIGS[file]])
    topic = Replicated(cluster, "t", (1,))
    topic.confirm(1, "ab")
    cluster.script("stop", 1)
    cluster.script("restart", 1)
    topic.confirm(1, "cd", acks=1)
    cluster.script("kill", 1)
    damage(journal(cluster, 1) / file)
    cluster.path(1, "broker.log").write_text("ready:\n")
    cluster.script("restart", 1)
    expect_wait(cluster, topic)
    CommandLine(cluster).run(ACCEPT)
    topic.confirm(1, "z")
    for _ in range(2):
        CommandLine(cluster).run("cluster health --wait")
        assert "".join(topic.shown(1)) in ("abz", "abcz", "abcdz")
        cluster.script("kill", 1)
        cluster.script("restart", 1)


def test_the_records_in_the_other_file_and_the_committed_offsets_return_with_the_accepted_loss(start_cluster):
    cluster = start_cluster(1, [*SETTINGS, "offsets.topic.num.partitions=2"])
    topic = Replicated(cluster, "t", (1,), ["flush.messages=1"])
    topic.confirm(1, "abc")
    commit(cluster, "readers", 2)
    cluster.script("kill", 1)
    (journal(cluster, 1) / "0.acks").unlink()
    cluster.script("restart", 1)
    problems = CommandLine(cluster).json("cluster health", code=CHECK_FAILED)["problems"]
    offline = {row["topic"] for problem in problems if problem["kind"] == "offline" for row in problem["partitions"]}
    assert offline == {"t", "__consumer_offsets"}
    CommandLine(cluster).run(ACCEPT)
    topic.confirm(1, "z")
    assert topic.shown(1) == list("abcz") and committed(cluster, "readers") == 2


def test_after_a_clean_stop_the_journal_is_not_needed(start_cluster):
    cluster = start_cluster(1, SETTINGS)
    topic = Replicated(cluster, "t", (1,))
    topic.confirm(1, "ab")
    cluster.script("stop", 1)
    shutil.rmtree(journal(cluster, 1))
    cluster.script("restart", 1)
    topic.confirm(1, "c")
    assert topic.shown(1) == list("abc")


@pytest.mark.long
def test_only_the_partitions_of_the_disk_with_the_lost_journal_wait(start_cluster, folder):
    brokers = Brokers(start_cluster, folder, 1)
    brokers.create("t", 1)
    brokers.stop("kill")
    shutil.rmtree(brokers.path(1, "b") / "__journal")
    brokers.start()
    assert brokers.offline() == {("t", index) for index in brokers.partitions_in(1, "b", "t")}
    brokers.await_health(f"{brokers.path(1, 'b')} of node 1 has lost a journal file")


@pytest.mark.parametrize(
    ("synced", "damage"),
    [
        ("", remove_all),
        pytest.param("ab", remove_all, marks=pytest.mark.long),
        pytest.param("", zero_first_block, marks=pytest.mark.long),
        pytest.param("", remove_manifest, marks=pytest.mark.long),
    ],
)
def test_a_partition_waits_if_all_its_replicas_have_lost_journaled_records(start_cluster, synced, damage):
    cluster = start_cluster(3, SETTINGS)
    topic = Replicated(cluster, "t")
    topic.confirm(1, synced)
    for node in cluster.clients if synced else ():
        cluster.script("restart", node)
        topic.await_isr(1, 2, 3)
    topic.confirm(topic.await_isr(1, 2, 3), "cd")
    kill_all(cluster)
    for node in cluster.clients:
        damage(journal(cluster, node) / "0.acks")
        cluster.path(node, "broker.log").write_text("ready:\n")
    restart_all(cluster)
    expect_wait(cluster, topic)
    CommandLine(cluster).run("cluster elect t 0 --unclean")
    leader = topic.await_isr(1, 2, 3)
    topic.confirm(leader, "z")
    assert "".join(topic.shown(leader)) in (f"{synced}{kept}z" for kept in ("", "c", "cd"))
    kill_all(cluster)
    restart_all(cluster)
    CommandLine(cluster).run("cluster health --wait")
