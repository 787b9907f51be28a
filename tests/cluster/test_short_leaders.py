"""Elections among replicas of which one has a log that ends below the log start offset."""

import shutil

import pytest
from harness.local_cluster import until
from harness.replicated import Replicated

BROKERS, CONTROLLER = (1, 2), 3
UNCLEAN = "unclean.leader.election.enable=true"


def set_aside(topic: Replicated, node: int) -> bytes:
    return b"".join(path.read_bytes() for path in topic.cluster.path(node, "data/__set_aside").glob(f"{topic.topic}-0/*"))


def start_with_restored_log(topic: Replicated, is_killed: bool = False) -> None:
    """Broker 1 returns with a log that ends at offset 2. Broker 2 is eligible and down, and has the offsets 4 to 7."""
    cluster, snapshot = topic.cluster, topic.cluster.folder / "snapshot"
    topic.confirm(1, "ab")
    cluster.script("stop", 1)
    shutil.copytree(topic.directory(1), snapshot)
    cluster.script("restart", 1)
    leader = topic.await_isr(*BROKERS)
    topic.confirm(leader, "cdefgh")
    assert topic.delete_before(leader, 4) == 0
    for node in (2, 1):
        cluster.script("stop", node)
    if is_killed:
        cluster.script("restart", 1)
        topic.await_isr(1)
        cluster.script("kill", 1)
    shutil.rmtree(topic.directory(1))
    snapshot.rename(topic.directory(1))
    cluster.script("restart", 1)
    await_log_line(topic, "partition is read-only" if is_killed else "the elected replica has lost committed records")


def await_log_line(topic: Replicated, line: str) -> None:
    until(f"broker 1 logs '{line}'", lambda: line in topic.cluster.path(1, "broker.log").read_text())


def expect_intact_replica_takes_over(topic: Replicated) -> None:
    topic.cluster.script("restart", 2)
    topic.await_isr(*BROKERS)
    assert [topic.stored(node)[-4:] for node in BROKERS] == [list("efgh")] * 2


def test_a_short_replica_delays_an_unclean_election_for_the_eligible_replica(start_cluster):
    topic = Replicated(start_cluster(2, controllers=1), "t", BROKERS, ["min.insync.replicas=2", UNCLEAN])
    start_with_restored_log(topic)
    until("broker 1 leads, or has waited as long as any unclean election does", lambda: has_led_or_waited(topic))
    expect_intact_replica_takes_over(topic)


@pytest.mark.long
def test_a_short_leader_that_was_killed_waits_for_the_eligible_replica_too(start_cluster):
    topic = Replicated(start_cluster(2, controllers=1), "t", BROKERS, ["min.insync.replicas=2", UNCLEAN])
    start_with_restored_log(topic, is_killed=True)
    expect_intact_replica_takes_over(topic)


def has_led_or_waited(topic: Replicated, node: int = 1) -> bool:
    log = topic.cluster.path(node, "broker.log").read_text()
    return "leading after an unclean election" in log or "partition has no leader" in log


@pytest.mark.long
def test_the_delay_of_the_unclean_election_ends_and_the_lost_records_are_set_aside(start_cluster):
    cluster = start_cluster(2, ["unclean.recovery.timeout.ms=3000"], controllers=1)
    topic = Replicated(cluster, "t", BROKERS, ["min.insync.replicas=2", UNCLEAN])
    start_with_restored_log(topic)
    await_log_line(topic, "leading after an unclean election")
    cluster.script("restart", 2)
    topic.await_isr(*BROKERS)
    assert topic.latest(1) == (0, 4)
    assert "e" not in topic.stored(2)
    assert set_aside(topic, 2)


@pytest.mark.long
def test_a_short_leader_yields_to_an_eligible_replica_without_unclean_elections(start_cluster):
    topic = Replicated(start_cluster(2, controllers=1), "t", BROKERS, ["min.insync.replicas=2"])
    start_with_restored_log(topic)
    expect_intact_replica_takes_over(topic)


@pytest.mark.parametrize("is_deleted", [True, False], ids=["deleted", "lost"])
def test_a_log_without_its_first_records_is_set_aside_only_if_the_unclean_leader_has_none_of_the_rest(start_cluster, is_deleted):
    cluster = start_cluster(2, controllers=1)
    topic = Replicated(cluster, "t", BROKERS, ["min.insync.replicas=1", "segment.ms=1", UNCLEAN])
    topic.confirm(1, "abc")
    cluster.script("stop", 1)
    topic.await_isr(2)
    if is_deleted:
        topic.confirm(2, ["d", "only on broker 2"])
        assert topic.delete_before(2, 4) == 0
    cluster.script("stop", 2)
    if not is_deleted:
        topic.segments(2)[0].unlink()
    cluster.script("restart", 1)
    await_log_line(topic, "leading after an unclean election")
    cluster.script("restart", 2)
    topic.await_isr(*BROKERS)
    if is_deleted:
        assert b"only on broker 2" in set_aside(topic, 2)
    else:
        assert (topic.stored(2), set_aside(topic, 2)) == (list("abc"), b"")
