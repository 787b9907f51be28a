"""Files that are changed."""

import os
import shutil
import signal
import time

import pytest
from testkit.cluster import corelog
from harness.local_cluster import SCRIPT, run, until
from harness.replicated import Replicated, batch, elect_preferred
from .tables import expect_consumed, expect_row, with_abc

SEGMENT_MS = 200


def damage(p0, node, offset):
    """Its value becomes an X. The broker is stopped."""
    with open(p0.segments(node)[0], "r+b") as file:
        file.seek((offset + 1) * len(batch("a")) - 2)
        file.write(b"X")


def await_damage(cluster, node):
    until(f"broker {node} finds its damage", lambda: cluster.of_shards(node, "damaged_copies_total") > 0)


def with_a_segment_each(p0, leader, values):
    for value in values:
        p0.confirm(leader, value)
        time.sleep(2 * SEGMENT_MS / 1000)
    assert len(p0.segments(leader)) >= len(values)


def lose_the_last_copy_in_sync(cluster, prefix):
    """Of three partitions, each in another way. Both their brokers are stopped."""
    partitions = removed, shortened, emptied = [Replicated(cluster, prefix + it, (1, 2)) for it in ("removed", "shortened", "emptied")]
    for p0 in partitions:
        p0.confirm(1, "abc")
    cluster.script("stop", 2)
    for p0 in partitions:
        p0.await_isr(1)
    cluster.script("stop", 1)
    shutil.rmtree(removed.directory(1))
    os.truncate(shortened.segments(1)[0], len(batch("a")))
    emptied.segments(1)[0].unlink()
    return partitions


def expect_to_wait_for_an_unclean_election(cluster, partitions):
    until("the partitions are offline", lambda: cluster.metric(3, "offline_partitions") == len(partitions))
    # A copy that is going to lead has done so by then.
    time.sleep(2)
    assert cluster.metric(3, "offline_partitions") == len(partitions)
    for p0 in partitions:
        assert (p0.state(3).leader, p0.stored(2)) == (-1, list("abc"))
        corelog(cluster, 3, "cluster", "elect", p0.topic, 0, "--unclean")
        expect_row(p0, "abc", "abc", "")


@pytest.mark.basic
@pytest.mark.sequence
@pytest.mark.early
@pytest.mark.usefixtures("relay")
class TestDamage:
    def test_a_damaged_copy_is_filled_again_and_costs_the_others_nothing(self, cluster):
        p0 = with_abc(cluster, "damaged")
        cluster.script("stop", 1)
        damage(p0, 1, 1)
        expect_row(p0, "aXc", "abc", "abc")
        cluster.script("restart", 1)
        expect_row(p0, "abc", "abc", "abc")
        until("it leads again", lambda: elect_preferred(cluster.clients[2]) or p0.state(1).leader == 1)
        expect_consumed(p0, 1, "abc")

    def test_replicas_that_are_all_damaged_in_their_active_segments_repair_each_other(self, cluster):
        p0 = with_abc(cluster, "all-damaged")
        p0.confirm(1, "d")
        for node in (1, 2, 3):
            cluster.script("stop", node)
            damage(p0, node, node - 1)
        for node in (3, 2, 1):
            cluster.script("restart", node)
        expect_row(p0, "abcd", "abcd", "abcd")
        p0.confirm(p0.await_isr(1, 2, 3), "e")

    def test_followers_get_past_damage_of_the_last_copy_once_it_is_deleted_or_given_up(self, cluster):
        deleted = Replicated(cluster, "deleted", settings=["min.insync.replicas=1"])
        given_up = Replicated(cluster, "given-up", settings=["min.insync.replicas=1", "unclean.leader.election.enable=true"])
        for node in (2, 3):
            cluster.script("stop", node)
        for p0 in (deleted, given_up):
            p0.confirm(1, "abc")
        cluster.script("stop", 1)
        for p0 in (deleted, given_up):
            damage(p0, 1, 1)
        for node in (1, 2, 3):
            cluster.script("restart", node)
        expect_row(given_up, "ac", "ac", "ac")
        expect_row(deleted, "aXc", "a", "a")
        until("the damage is deleted", lambda: deleted.delete_before(1, 2) == 0)
        assert deleted.await_isr(1, 2, 3) == 1
        expect_row(deleted, "aXc", "c", "c")

    def test_a_copy_without_its_first_segment_is_filled_again_however_often_it_starts(self, cluster):
        once, twice = (Replicated(cluster, f"head-{it}", (it, 1), [f"segment.ms={SEGMENT_MS}"]) for it in (2, 3))
        with_a_segment_each(once, 2, "abc")
        with_a_segment_each(twice, 3, "abc")
        for node in (1, 3):
            cluster.script("stop", node)
        for p0 in (once, twice):
            p0.segments(1)[0].unlink()
        cluster.script("restart", 1)
        expect_row(once, "abc", "abc", "")
        for node in (1, 3):
            cluster.script("restart", node)
        expect_row(twice, "abc", "", "abc")

    def test_a_copy_without_its_first_segments_is_filled_again_although_the_log_start_rises(self, cluster, relay):
        p0 = Replicated(cluster, "rising", (1, 2), [f"segment.ms={SEGMENT_MS}"])
        with_a_segment_each(p0, 1, "abcd")
        cluster.script("stop", 2)
        for segment in p0.segments(2)[:3]:
            segment.unlink()
        relay.deaf = {2}
        epoch = p0.state(1).epoch
        cluster.script("restart", 2)
        await_damage(cluster, 2)
        # The report of the damage starts a leader epoch, which would fail a DeleteRecords request that is in flight.
        until("the leader serves the new epoch", lambda: p0.fetch(1, epoch=epoch + 1)[0] == 0)
        assert p0.delete_before(1, 1) == 0
        # It has heard of the new start by then.
        time.sleep(1)
        relay.deaf = set()
        p0.await_isr(1, 2)
        assert p0.stored(2)[-3:] == list("bcd")

    def test_the_last_copy_in_sync_does_not_lead_without_its_records_and_cuts_no_other(self, cluster):
        partitions = lose_the_last_copy_in_sync(cluster, "")
        for node in (1, 2, 1):
            cluster.script("restart", node)
        expect_to_wait_for_an_unclean_election(cluster, partitions)

    def test_a_loss_is_not_forgotten_with_a_start_that_fails(self, cluster):
        # Partitions are recovered in the order of their topics' names.
        unreadable = Replicated(cluster, "zz-unreadable", (1,)).directory(1) / "partition.checkpoint"
        partitions = lose_the_last_copy_in_sync(cluster, "failed-")
        unreadable.unlink(missing_ok=True)
        unreadable.mkdir()
        assert "zz-unreadable" in run(SCRIPT, "restart", cluster.folder, 1, code=1)
        unreadable.rmdir()
        for node in (1, 2):
            cluster.script("restart", node)
        expect_to_wait_for_an_unclean_election(cluster, partitions)

    def test_a_loss_is_found_in_a_copy_that_is_opened_after_the_start(self, cluster):
        partitions = lose_the_last_copy_in_sync(cluster, "late-")
        aside = {p0.directory(1): cluster.path(1, p0.topic) for p0 in partitions}
        for directory, elsewhere in aside.items():
            if directory.exists():
                directory.rename(elsewhere)
            directory.write_text("in the way")
        for node in (1, 2):
            cluster.script("restart", node)
        cluster.freeze(1)
        for directory, elsewhere in aside.items():
            directory.unlink()
            if elsewhere.exists():
                elsewhere.rename(directory)
        os.kill(cluster.pids[1], signal.SIGCONT)
        log = cluster.path(1, "broker.log")
        until("they are opened", lambda: "that had failed to open" in log.read_text().rpartition("KAFKA_STORAGE_ERROR for them")[2])
        expect_to_wait_for_an_unclean_election(cluster, partitions)

    def test_what_lies_after_damage_is_not_lost_to_a_shorter_copy(self, cluster):
        p0 = Replicated(cluster, "beyond", (1, 2), [f"segment.ms={SEGMENT_MS}", "min.insync.replicas=2"])
        with_a_segment_each(p0, 1, "abcde")
        for node in (2, 1):
            cluster.script("stop", node)
        first = p0.segments(1)[0]
        os.truncate(first, 30)
        first.with_suffix(".index").unlink()
        # What a power loss may leave: the end is torn, and no checkpoint says that it was synced.
        (first := p0.segments(2)[0]).with_name("partition.checkpoint").unlink()
        os.truncate(first.with_name(f"{4:020}.log"), 30)
        for node in (2, 1):
            cluster.script("restart", node)
        expect_row(p0, "abcde", "abcde", "")

    def test_after_an_unclean_election_of_a_copy_without_its_first_segment_no_start_finds_damage(self, cluster):
        p0 = Replicated(cluster, "headless", (1, 2), [f"segment.ms={SEGMENT_MS}"])
        cluster.script("stop", 2)
        with_a_segment_each(p0, 1, "abc")
        cluster.script("stop", 1)
        p0.segments(1)[0].unlink()
        cluster.script("restart", 1)
        corelog(cluster, 3, "cluster", "elect", p0.topic, 0, "--unclean")
        cluster.script("restart", 2)
        until("the sound copy leads", lambda: p0.await_isr(1, 2) == 2)
        expect_row(p0, "bc", "bc", "")
        # It has told the controller by then where the log starts.
        time.sleep(2)
        cluster.script("restart", 2)
        cluster.expect_not_logged(2, "replica is damaged", f"topic={p0.topic} ")
