"""Files that are changed, on the cluster of `tables`."""

import time

from harness.local_cluster import until
from harness.replicated import Replicated, batch, elect_preferred
from tables import expect_consumed, expect_row, with_abc


def damage(p0, node, offset):
    """Its value becomes an X. The broker is stopped."""
    with open(p0.segments(node)[0], "r+b") as file:
        file.seek((offset + 1) * len(batch("a")) - 2)
        file.write(b"X")


def await_damage(cluster, node):
    until(f"broker {node} finds its damage", lambda: cluster.of_shards(node, "damaged_copies_total") > 0)


def a_damaged_copy_is_filled_again_and_costs_the_others_nothing(cluster, _relay):
    p0 = with_abc(cluster, "damaged")
    cluster.script("stop", 1)
    damage(p0, 1, 1)
    expect_row(p0, "aXc", "abc", "abc")
    cluster.script("restart", 1)
    expect_row(p0, "abc", "abc", "abc")
    until("it leads again", lambda: elect_preferred(cluster.clients[2]) or p0.state(1).leader == 1)
    expect_consumed(p0, 1, "abc")


def where_all_copies_are_damaged_none_drops_anything_and_one_sound_copy_mends_all(cluster, _relay):
    p0 = with_abc(cluster, "all-damaged", ["unclean.leader.election.enable=true"])
    for node in (1, 2, 3):
        cluster.script("stop", node)
        damage(p0, node, node - 1)
    for node in (3, 2, 1):
        cluster.script("restart", node)
        await_damage(cluster, node)
    # A copy that is going to drop something has done so by then.
    time.sleep(2)
    expect_row(p0, "Xbc", "aXc", "abX")
    until("the damage of broker 1 is deleted", lambda: any(p0.delete_before(node, 1) == 0 for node in (1, 2, 3)))
    until("the others have its records", lambda: all(p0.stored(node)[-2:] == list("bc") for node in (1, 2, 3)))
    p0.confirm(p0.await_isr(1, 2, 3), "d")


def followers_get_past_damage_of_the_last_copy_once_it_is_deleted_or_given_up(cluster, _relay):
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
    assert deleted.delete_before(1, 2) == 0
    assert deleted.await_isr(1, 2, 3) == 1
    expect_row(deleted, "aXc", "c", "c")


CHECKS = [
    a_damaged_copy_is_filled_again_and_costs_the_others_nothing,
    where_all_copies_are_damaged_none_drops_anything_and_one_sound_copy_mends_all,
    followers_get_past_damage_of_the_last_copy_once_it_is_deleted_or_given_up,
]
