"""Apache Kafka's kafka-reassign-partitions moves replicas."""

import json
import pathlib

import pytest
from harness.local_cluster import LocalCluster, until
from harness.replicated import Replicated, states
from testkit.cluster import has, tool

from .group_offsets import await_coordinator, commit, committed

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

SETTINGS = ["offsets.topic.num.partitions=1", "auto.leader.rebalance.enable=false", "broker.session.timeout.ms=20000"]
VALUES = [f"value-{number}" for number in range(20)]


def reassign(cluster: LocalCluster, *arguments: object, code: int = 0) -> str:
    return str(tool(cluster, 1, "org.apache.kafka.tools.reassign.ReassignPartitionsCommand", *arguments, code=code))


def plan_file(folder: pathlib.Path, targets: dict[str, list[int]]) -> list[object]:
    partitions = [{"topic": topic, "partition": 0, "replicas": replicas} for topic, replicas in targets.items()]
    path = folder / "plan.json"
    path.write_text(json.dumps({"version": 1, "partitions": partitions}))
    return ["--reassignment-json-file", path]


def await_replicas(cluster: LocalCluster, topic: str, replicas: list[int]) -> None:
    def has_moved() -> bool:
        state = states(cluster.clients[1], topic)[0]
        return bool(state.replicas == replicas and state.isr == set(replicas) and state.leader in replicas)

    until(f"{topic} is on {replicas}", has_moved)


def test_kafkas_tool_generates_executes_lists_cancels_and_verifies(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        cluster.await_whole()
        moved, waiting = Replicated(cluster, "moved", replicas=[1]), Replicated(cluster, "waiting", replicas=[1, 2])
        moved.confirm(1, VALUES)
        assert moved.delete_before(1, 5) == 0
        commit(cluster, await_coordinator(cluster), "g", "moved", 7)

        topics = folder / "topics.json"
        topics.write_text(json.dumps({"version": 1, "topics": [{"topic": "moved"}]}))
        generated = reassign(cluster, "--generate", "--topics-to-move-json-file", topics, "--broker-list", "2")
        assert json.loads(generated.split("Proposed partition reassignment configuration")[1])["partitions"][0]["replicas"] == [2]

        # Broker 3 cannot create its replica of `waiting`, so that reassignment stays in progress.
        waiting.directory(3).write_text("in the way")
        plan = plan_file(folder, {"moved": [2], "waiting": [3, 2]})
        has(reassign(cluster, "--execute", *plan), "Successfully started partition reassignments")
        await_replicas(cluster, "moved", [2])
        until("the moved records are served", lambda: moved.fetch(2, 5)[2] == VALUES[5:])
        until("the old replica is deleted", lambda: not list(moved.directory(1).parent.glob("moved-0*")))

        listed = reassign(cluster, "--list")
        has(listed, r"waiting-0: replicas: 3,2,1\. adding: 3\. removing: 1\.")
        assert "moved-0" not in listed, listed
        until("the metrics show it", lambda: cluster.of_shards(1, "reassigning_partitions") == cluster.of_shards(1, "adding_replicas") == 1)
        waiting.confirm(1, VALUES)
        has(reassign(cluster, "--cancel", *plan), "Successfully cancelled partition reassignment for: waiting-0")
        await_replicas(cluster, "waiting", [1, 2])

        cluster.script("stop", 3)
        until("broker 3 is fenced", lambda: cluster.metric(1, "brokers") == 2)
        reassign(cluster, "--execute", *plan_file(folder, {"__consumer_offsets": [2]}))
        await_replicas(cluster, "__consumer_offsets", [2])
        assert committed(cluster, [2], "g", "moved") == 7
        cluster.script("restart", 3)
        assert not cluster.path(3, "data/__consumer_offsets-0").exists()
        cluster.await_whole()

        plan = plan_file(folder, {"moved": [3, 2, 1]})
        has(reassign(cluster, "--execute", "--disallow-replication-factor-change", *plan, code=1), "would change from 1 to 3")
        reassign(cluster, "--execute", *plan)
        await_replicas(cluster, "moved", [3, 2, 1])
        has(reassign(cluster, "--verify", *plan), "Reassignment of partition moved-0 is completed")
        assert moved.stored(1)[-15:] == moved.stored(3)[-15:] == VALUES[5:]
        assert states(cluster.clients[1], "__consumer_offsets")[0].replicas == [2]
