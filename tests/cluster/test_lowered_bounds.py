"""Partitions whose log start offset an election has lowered, below cluster level 9, before an upgrade by a full stop."""

import pytest
from harness import releases
from harness.local_cluster import until
from harness.replicated import Replicated
from test_full_stop import replace_pin
from test_power_loss import elect_unclean
from test_short_leaders import BROKERS, CONTROLLER, UNCLEAN, has_led_or_waited, set_aside

# The first run compiles the release.
pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.timeout(3600)]

OFFSET_OUT_OF_RANGE = 1


def lower_the_log_start(start_cluster, binary, folder, *configs: str, has_new_epoch: bool = False) -> Replicated:
    """Broker 1 has won an unclean election with the offsets 0 to 2. Broker 2 is down, and its log starts at offset 6."""
    installed = folder / "corelog"
    installed.symlink_to(releases.build(releases.PREVIOUS))
    cluster = start_cluster(2, ["cluster.level.pin=8"], controllers=1, binary=str(installed))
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
    for node in (1, CONTROLLER):
        cluster.script("stop", node)
    for node in (*BROKERS, CONTROLLER):
        replace_pin(cluster, node, "")
    installed.unlink()
    installed.symlink_to(binary)
    for node in (CONTROLLER, 1):
        cluster.script("restart", node)
    topic.await_isr(1)
    return topic


@pytest.mark.parametrize("has_new_epoch", [False, True], ids=["intact", "counts as damaged"])
def test_a_log_above_the_lowered_start_is_set_aside_also_after_a_later_deletion(start_cluster, binary, folder, has_new_epoch):
    topic = lower_the_log_start(start_cluster, binary, folder, has_new_epoch=has_new_epoch)
    topic.confirm(1, "XY")
    assert topic.delete_before(1, 4) == 0
    topic.cluster.script("restart", 2)
    topic.await_isr(*BROKERS)
    assert b"only on broker 2" in set_aside(topic, 2)


def test_a_log_above_the_lowered_start_can_win_the_next_unclean_election(start_cluster, binary, folder):
    topic = lower_the_log_start(start_cluster, binary, folder)
    topic.cluster.script("stop", 1)
    topic.cluster.script("restart", 2)
    topic.await_isr(2)
    topic.confirm(2, "Z")
    topic.cluster.script("restart", 1)
    topic.await_isr(*BROKERS)
    assert [topic.stored(node)[-2:] for node in BROKERS] == [["only on broker 2", "Z"]] * 2
    assert not set_aside(topic, 2)
    assert "replica is damaged" not in topic.cluster.path(2, "broker.log").read_text()


def test_a_log_above_the_lowered_start_that_counts_as_damaged_wins_a_manual_election_with_its_records(start_cluster, binary, folder):
    topic = lower_the_log_start(start_cluster, binary, folder, has_new_epoch=True)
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


def test_a_follower_sets_its_diverged_records_aside_before_it_adopts_the_unclean_leaders_log_start(start_cluster, binary, folder):
    topic = lower_the_log_start(start_cluster, binary, folder, "segment.ms=1")
    values = [f"at offset {offset} of broker 1" for offset in range(3, 8)]
    topic.confirm(1, values)
    topic.cluster.script("stop", 1)
    topic.cluster.script("restart", 2)
    topic.await_isr(2)
    topic.confirm(2, "Z")
    topic.cluster.script("restart", 1)
    topic.await_isr(*BROKERS)
    assert [value for value in values if value.encode() not in set_aside(topic, 1)] == []


def test_a_replica_that_has_lost_records_at_reused_offsets_asks_for_no_unclean_election(start_cluster, binary, folder):
    topic = lower_the_log_start(start_cluster, binary, folder, "segment.ms=1")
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
