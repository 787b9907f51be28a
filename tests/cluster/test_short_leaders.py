"""Elections among replicas of which one has a log that ends below the log start offset."""

import shutil

import pytest
from harness import releases
from harness.local_cluster import until
from harness.replicated import Replicated
from test_power_loss import elect_unclean

BROKERS, CONTROLLER = (1, 2), 3
UNCLEAN = "unclean.leader.election.enable=true"
OFFSET_OUT_OF_RANGE = 1
# The newest level at which an election lowers the log start offset.
LOWERING_LEVEL = "cluster.level.pin=8"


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
def test_a_short_leader_yields_to_an_eligible_replica_under_a_controller_of_42f3c76b(start_cluster):
    cluster = start_cluster(2, ["cluster.level.pin=6"], controllers=1)
    cluster.script("restart", CONTROLLER, "--binary", releases.build("42f3c76b"))
    topic = Replicated(cluster, "t", BROKERS, ["min.insync.replicas=2"])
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


def lower_the_log_start(start_cluster, *configs: str, has_new_epoch: bool = False) -> Replicated:
    """Broker 1 has won an unclean election with the offsets 0 to 2. Broker 2 is down, and its log starts at offset 6."""
    cluster = start_cluster(2, [LOWERING_LEVEL], controllers=1)
    topic = Replicated(cluster, "t", BROKERS, ["min.insync.replicas=1", UNCLEAN, *configs])
    topic.confirm(1, "abc")
    cluster.script("stop", 1)
    topic.await_isr(2)
    topic.confirm(2, "def")
    assert topic.delete_before(2, 6) == 0
    if has_new_epoch:
        cluster.script("stop", 2)
        cluster.script("restart", 2)
    topic.confirm(2, ["only on broker 2"])
    cluster.script("stop", 2)
    cluster.script("restart", 1)
    topic.await_isr(1)
    return topic


@pytest.mark.parametrize("has_new_epoch", [False, True], ids=["intact", "counts as damaged"])
def test_a_log_above_the_lowered_start_is_set_aside_also_after_the_new_leader_has_deleted_records(start_cluster, has_new_epoch):
    topic = lower_the_log_start(start_cluster, has_new_epoch=has_new_epoch)
    topic.confirm(1, "XY")
    assert topic.delete_before(1, 4) == 0
    topic.cluster.script("restart", 2)
    topic.await_isr(*BROKERS)
    assert b"only on broker 2" in set_aside(topic, 2)


def test_a_log_above_the_lowered_start_can_win_the_next_unclean_election(start_cluster):
    topic = lower_the_log_start(start_cluster)
    topic.cluster.script("stop", 1)
    topic.cluster.script("restart", 2)
    topic.await_isr(2)
    topic.confirm(2, "Z")
    topic.cluster.script("restart", 1)
    topic.await_isr(*BROKERS)
    assert [topic.stored(node)[-2:] for node in BROKERS] == [["only on broker 2", "Z"]] * 2
    assert not set_aside(topic, 2)
    assert "replica is damaged" not in topic.cluster.path(2, "broker.log").read_text()


@pytest.mark.long
def test_a_log_above_the_lowered_start_that_counts_as_damaged_wins_a_manual_election_with_its_records(start_cluster):
    topic = lower_the_log_start(start_cluster, has_new_epoch=True)
    topic.cluster.script("stop", 1)
    topic.cluster.script("restart", 2)
    elect_unclean(topic, 2)
    topic.confirm(2, "Z")
    topic.cluster.script("restart", 1)
    topic.await_isr(*BROKERS)
    assert [topic.stored(node)[-2:] for node in BROKERS] == [["only on broker 2", "Z"]] * 2
    until("the damaged leader has transferred its leadership", lambda: topic.state(1).leader == 1)
    until("broker 1 serves the records", lambda: topic.fetch(1, 6)[0] == 0)
    assert [topic.fetch(1, offset)[0] for offset in range(6)] == [OFFSET_OUT_OF_RANGE] * 6


def test_a_follower_sets_its_diverged_records_aside_before_it_adopts_the_unclean_leaders_log_start(start_cluster):
    topic = lower_the_log_start(start_cluster, "segment.ms=1")
    values = [f"at offset {offset} of broker 1" for offset in range(3, 8)]
    topic.confirm(1, values)
    topic.cluster.script("stop", 1)
    topic.cluster.script("restart", 2)
    topic.await_isr(2)
    topic.confirm(2, "Z")
    topic.cluster.script("restart", 1)
    topic.await_isr(*BROKERS)
    assert [value for value in values if value.encode() not in set_aside(topic, 1)] == []


@pytest.mark.long
def test_a_replica_that_has_lost_records_at_reused_offsets_asks_for_no_unclean_election(start_cluster):
    topic = lower_the_log_start(start_cluster, "segment.ms=1")
    cluster = topic.cluster
    cluster.script("restart", 2)
    topic.await_isr(*BROKERS)
    topic.confirm(1, "XYZ")
    cluster.script("stop", 2)
    topic.await_isr(1)
    topic.confirm(1, "W")
    cluster.script("stop", 1)
    for segment in topic.segments(2)[:-1]:
        segment.unlink()
    cluster.script("restart", 2)
    until("broker 2 leads, or has waited as long as any unclean election does", lambda: has_led_or_waited(topic, 2))
    cluster.script("restart", 1)
    topic.await_isr(*BROKERS)
    assert [topic.stored(node)[-1] for node in BROKERS] == ["W", "W"]


def test_deleted_records_do_not_return_after_two_unclean_elections_that_lower_the_log_start(start_cluster):
    cluster = start_cluster(3, [LOWERING_LEVEL], controllers=1)
    topic = Replicated(cluster, "t", (2, 1, 3), ["min.insync.replicas=1", UNCLEAN])
    for values, stopped, remaining in (("ab", 1, (2, 3)), ("cde", 3, (2,))):
        topic.confirm(2, values)
        cluster.script("stop", stopped)
        topic.await_isr(*remaining)
    topic.confirm(2, "fgh")
    assert topic.delete_before(2, 6) == 0
    cluster.script("stop", 2)
    cluster.script("restart", 1)
    topic.await_isr(1)
    topic.confirm(1, "XY")
    assert topic.delete_before(1, 3) == 0
    cluster.script("stop", 1)
    cluster.script("restart", 3)
    topic.await_isr(3)
    topic.confirm(3, "Z")
    assert [topic.fetch(3, offset)[0] for offset in (3, 4, 5)] == [OFFSET_OUT_OF_RANGE, OFFSET_OUT_OF_RANGE, 0]
