"""The CLI, the console and the metrics report the same lag, and none of them shows an unknown lag as a number."""

import json
import time

import pytest
from confluent_kafka import Producer
from harness import group_wire
from harness.command_line import CommandLine
from harness.local_cluster import until
from harness.replicated import Replicated, states
from harness.schema_wire import SchemaWire
from test_consumer_protocol import await_coordinator
from testkit.consumer_wire import WireMember, converge

SETTINGS = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1", "auto.leader.rebalance.enable=false"]
AGE_S = 7200


def fill(cluster, topic, partitions):
    """Each partition gets ten old records."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for partition in partitions:
        for _ in range(10):
            producer.produce(topic, b"x", partition=partition, timestamp=int(time.time() - AGE_S) * 1000)
    assert producer.flush(60) == 0


def expect_lag(cluster, node, group, expected):
    """`expected` has the lag in records and in whole hours by topic. The group reads no other topics."""
    cli = CommandLine(cluster)
    records, hours = zip(*expected.values(), strict=True)
    total = (None, None) if None in records else (sum(records), max(hours))

    def of_row(row):
        return row.get("lag"), row.get("lag_seconds") and row["lag_seconds"] // 3600

    def of_metrics(topic):
        values = [cluster.metric(node, f'consumer_group_lag_{unit}{{group="{group}",topic="{topic}"}}') for unit in ("records", "seconds")]
        return of_row(dict(zip(("lag", "lag_seconds"), values, strict=True)))

    assert of_row(cli.json(f"group describe {group}")[0]) == total
    assert [of_row(row) for row in cli.json("group list") if row["group"] == group] == [total]
    until("the metrics have the lag", lambda: {topic: of_metrics(topic) for topic in expected} == expected)
    until("the group's page has the lag", lambda: of_row(json.loads(cluster.page(node, f"/api/group?id={group}"))) == total)
    until(
        "the list has the lag",
        lambda: [of_row(row) for row in json.loads(cluster.page(node, f"/api/groups?q={group}"))["groups"]["rows"]] == [total],
    )


def test_partitions_without_a_commit_count_from_the_start_of_their_log(start_cluster):
    cluster = start_cluster(1, SETTINGS)
    cli = CommandLine(cluster)
    cli.create_topic("t", "-p 6")
    fill(cluster, "t", range(6))
    cli.run("topic delete-records t:5 --before-offset 4 --yes")
    with SchemaWire(cluster.bootstrap) as wire, group_wire.Wire(cluster.bootstrap) as classic:
        await_coordinator(wire, "any")
        member = WireMember(wire, "new", "member", ["t"])
        member.join()
        converge([member], 6)
        joined = group_wire.join(classic, "classic", session_ms=120_000, metadata=group_wire.subscription("t"))
        assert group_wire.sync(classic, "classic", joined, [(joined.member, group_wire.assignment("t", *range(6)))])[0] == 0
        assert set(group_wire.commit(classic, "partly", {"t": [(0, 10, -1, "")]}).values()) == {0}
        for group, lag in [("new", 56), ("classic", 56), ("partly", 46)]:
            expect_lag(cluster, 1, group, {"t": (lag, 2)})
    assert cli.lines("group describe partly")[-1].split()[:5] == ["t", "5", "-", "10", "6"]
    assert cluster.metric(1, 'topic_bytes_out_total{topic="t"}') == 0, "measuring the lag counts as consumption"


@pytest.mark.long
def test_an_offline_partition_makes_the_lag_unknown_everywhere(start_cluster):
    cluster = start_cluster(3, SETTINGS)
    with SchemaWire(cluster.clients[1]) as wire:
        until("there is a coordinator", lambda: not wire.ask("FindCoordinator", {"Key": "g"}, 2)["ErrorCode"])
    coordinator = states(cluster.clients[1], "__consumer_offsets")[0].leader
    other = coordinator % 3 + 1
    for topic, node in [("near", coordinator), ("far", other)]:
        Replicated(cluster, topic, replicas=(node,))
        fill(cluster, topic, [0])
        CommandLine(cluster).run(f"group reset-offsets g --topic {topic} --to-offset 3 --yes")
    expect_lag(cluster, coordinator, "g", {"near": (7, 2), "far": (7, 2)})
    cluster.script("stop", other)
    expect_lag(cluster, coordinator, "g", {"near": (7, 2), "far": (None, None)})
    assert CommandLine(cluster).lines("group describe g")[0].endswith("lag unknown")
