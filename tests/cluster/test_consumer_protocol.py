"""The consumer group protocol (KIP-848) in a cluster: failover, ACLs, the command line and franz-go's own tests."""

import json
import os
import subprocess
import types

import pytest
from group_scenarios import of_clients
from group_scenarios.of_consumer_clients import await_state
from group_scenarios.of_consumer_rules import GROUP_ID_NOT_FOUND, SETTINGS
from group_scenarios.of_restart import check_no_step_back
from group_scenarios.scene import Scene, settled
from harness.local_cluster import run, until
from harness.schema_wire import SchemaWire
from harness.suite import CACHE
from testkit import acl_requests
from testkit.acl_requests import CLIENT_HOST, TOPIC_DENIED, Admin, acl
from testkit.consumer_wire import WireMember, converge, describe
from testkit.group_member import all_clients

SET_TIMEOUT = ["config", "alter", "--group", "g", "--set", "consumer.session.timeout.ms=50000"]


def await_coordinator(wire, group):
    until("there is a coordinator", lambda: wire.ask("FindCoordinator", {"Key": group}, 3)["ErrorCode"] == 0)
    until("the coordinator has loaded", lambda: describe(wire, group)["ErrorCode"] in (0, GROUP_ID_NOT_FOUND))


def test_group_configs_outlast_a_kill(start_cluster, binary):
    cluster = start_cluster(1, SETTINGS)
    run(binary, *SET_TIMEOUT, "-b", cluster.bootstrap)
    cluster.script("kill", 1)
    cluster.script("restart", 1)
    cluster.await_whole()
    described = json.loads(run(binary, "config", "describe", "--group", "g", "--json", "-b", cluster.bootstrap))
    own = {entry["name"]: entry["value"] for entry in described if entry["source"] == "DYNAMIC_GROUP_CONFIG"}
    assert own == {"consumer.session.timeout.ms": "50000"}


def test_a_client_sees_only_topics_that_it_may_describe(start_cluster):
    cluster = start_cluster(1, [*SETTINGS, *acl_requests.SETTINGS])
    with Admin(cluster.bootstrap) as admin, SchemaWire(cluster.bootstrap, CLIENT_HOST) as client:
        public, _ = admin.create("t-public"), admin.create("t-secret")
        admin.grant(acl("Group", "Read"), acl("Topic", "Describe", "t-public"))
        for topics in (["t-public", "t-secret"], ["t-absent"]):
            assert WireMember(client, "g", "named", topics).join()["ErrorCode"] == TOPIC_DENIED
        member = WireMember(client, "g", "regex", None, SubscribedTopicRegex="t-.*")
        member.join()
        converge([member], 1)
        assert member.assigned == {(public.topic_id, 0)}

        owner = WireMember(admin, "other", "m", ["t-secret"])
        owner.join()
        converge([owner], 1)
        hidden = describe(client, "other")
        assert (hidden["ErrorCode"], hidden["Members"]) == (TOPIC_DENIED, [])


@pytest.mark.long
def test_a_group_keeps_its_members_and_partitions_when_its_coordinator_is_killed(start_cluster, binary):
    cluster = start_cluster(3, [*SETTINGS, "group.consumer.session.timeout.ms=45000"])
    scene = Scene(types.SimpleNamespace(bootstrap=cluster.bootstrap), "failover")
    scene.protocol = "consumer"
    topic = scene.topic("t", 6, replication_factor=3)
    members = [scene.member(client, [topic]) for client in all_clients() if client.has_consumer_protocol]

    def find_coordinator(asked):
        """Points the scene's requests at the coordinator, and returns its id."""
        with SchemaWire(cluster.clients[asked]) as wire:
            node = wire.ask("FindCoordinator", {"Key": scene.name}, 3)["NodeId"]
        scene.broker.bootstrap = cluster.clients.get(node)
        return node in cluster.clients and node

    coordinator = until("there is a coordinator", lambda: find_coordinator(1))
    await_state(scene, members, [1, 1, 1])
    settled(members, topic.places())
    topic.send(120)
    topic.wait_until_handled(members)
    of_clients.check_commits(scene, topic, members)
    before = {member: (len(member.handled), list(member.committed)) for member in members}
    ownership = [of_clients.lines_of_ownership(member) for member in members]

    cluster.script("kill", coordinator)
    until("another broker coordinates", lambda: find_coordinator(coordinator % 3 + 1) not in (False, coordinator))
    await_state(scene, members, [1, 1, 1])
    topic.send(120)
    topic.wait_until_handled(members)
    assert [of_clients.lines_of_ownership(member) for member in members] == ownership
    members[0].leave()
    settled(members[1:], topic.places())
    check_no_step_back(members, before)
    of_clients.check_commits(scene, topic, members)


@pytest.mark.long
@pytest.mark.parametrize("name", ["TestGroupETL", "TestTxnEtl", "Test848RegexBrokerResolves"])
def test_franz_go_passes_its_own_test(name, start_cluster, optimized_binary, folder):
    program = CACHE / "bin/franz-go-tests"
    assert program.exists(), "run scripts/install-test-peers --transactions"
    settings = [*SETTINGS, "group.consumer.max.size=100", "group.consumer.session.timeout.ms=45000"]
    cluster = start_cluster(1, settings, binary=optimized_binary)
    environment = {**os.environ, "KGO_SEEDS": cluster.bootstrap, "KGO_TEST_RF": "1", "KGO_TEST_RECORDS": "5000"}
    selection = f"^{name}$" if "848" in name else f"^{name}$/.*/848"
    command = [program, "-test.v", f"-test.run={selection}", "-test.timeout=10m"]
    done = subprocess.run(command, env=environment, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]
    results = [line.split()[1] for line in done.stdout.splitlines() if line.strip().startswith("--- ") and "848" in line]
    assert results and set(results) == {"PASS:"}, done.stdout[-4000:]
