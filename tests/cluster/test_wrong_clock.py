"""One node's wrong clock deletes nothing early."""

import os
import time
from unittest import mock

import pytest
from harness.command_line import CommandLine, kinds
from harness.local_cluster import run, until
from harness.replicated import Replicated, elect_preferred
from harness.suite import CHECKOUT

DAY_S = 86_400
CONFIGS = ["log.retention.check.interval.ms=100"]
VALUES = [f"record-{number}" for number in range(100)]


def restart_with_clock(cluster, folder, node, days):
    library, offset = folder / "clock.so", folder / f"clock-{node}"
    run(
        "cc",
        "-shared",
        "-fPIC",
        "-o",
        library,
        CHECKOUT / "tests/adversity/wall_clock.c",
        "-ldl",
    )
    cluster.script("stop", node)
    offset.write_text(str(days * DAY_S))
    with mock.patch.dict(
        os.environ, LD_PRELOAD=str(library), CORELOG_TEST_CLOCK_FILE=str(offset)
    ):
        cluster.script("restart", node)
    cluster.await_whole()


def lead(cluster, partition, nodes):
    def leads():
        elect_preferred(cluster.clients[nodes[0]])
        return partition.await_isr(*nodes) == nodes[0]

    until("the preferred replica leads", leads)


def await_retention_check(cluster, node):
    """The node deletes a record that has expired by every clock."""
    probe = Replicated(
        cluster, f"probe-{time.monotonic_ns()}", (node,), ["retention.bytes=0"]
    )
    probe.confirm(probe.await_isr(node), ["expired"])
    corelog = CommandLine(cluster)
    until(
        "retention has run",
        lambda: not corelog.lines(f"consume {probe.topic} --until-end"),
    )


def wrong_clocks(corelog):
    problems = corelog.json("cluster health", code=None)["problems"]
    return [
        node
        for problem in problems
        if problem["kind"] == "wrong_clock"
        for node in problem["nodes"]
    ]


@pytest.mark.parametrize("count", [1, pytest.param(2, marks=pytest.mark.long), 3])
def test_a_leader_that_restarts_days_ahead_deletes_no_record_and_no_offset(
    start_cluster, folder, count
):
    configs = [
        *CONFIGS,
        "offsets.retention.check.interval.ms=100",
        "offsets.topic.num.partitions=3",
    ]
    cluster, nodes = start_cluster(count, configs), range(1, count + 1)
    corelog, partition = CommandLine(cluster), Replicated(cluster, "t", nodes)
    corelog.run("produce t", "\n".join([*VALUES, ""]))
    groups = ["a", "b", "c"]
    for group in groups:
        corelog.run(f"consume t --group {group} --until-end")
    restart_with_clock(cluster, folder, 1, 8)
    lead(cluster, partition, nodes)
    await_retention_check(cluster, 1)
    assert corelog.lines("consume t --until-end") == VALUES
    for group in groups:
        assert corelog.lines(f"consume t --group {group} --until-end") == []
    assert 1 in wrong_clocks(corelog)
    assert "the wall clock" in cluster.path(1, "broker.log").read_text()
    if count == 3:
        assert wrong_clocks(corelog) == [1]
    restart_with_clock(cluster, folder, 1, 0)
    until(
        "the warning ends", lambda: not kinds(corelog.json("cluster health", code=None))
    )


def test_a_single_broker_applies_retention_once_its_new_time_has_lasted(
    start_cluster, folder
):
    cluster = start_cluster(1, [*CONFIGS, "log.retention.clock.jump.hold.ms=2000"])
    corelog = CommandLine(cluster)
    corelog.create_topic("t", "--partitions 1")
    corelog.run("produce t", "old\n")
    restart_with_clock(cluster, folder, 1, 8)
    until("the record expires", lambda: not corelog.lines("consume t --until-end"))


def test_a_new_leader_that_is_days_behind_stamps_records_with_the_time_of_the_others(
    start_cluster, folder
):
    cluster = start_cluster(3, CONFIGS)
    corelog = CommandLine(cluster)
    partition = Replicated(
        cluster, "t", settings=["message.timestamp.type=LogAppendTime"]
    )
    cluster.script("stop", 1)
    # Without its last time, the node has only the others to go by.
    cluster.path(1, "data/__metadata/clock").unlink(missing_ok=True)
    restart_with_clock(cluster, folder, 1, -8)
    lead(cluster, partition, (1, 2, 3))
    corelog.run("produce t", "fresh\n")
    (timestamp_ms,) = corelog.lines("consume t --until-end --format %T")
    assert int(timestamp_ms) / 1000 > time.time() - DAY_S
    assert wrong_clocks(corelog) == [1]
