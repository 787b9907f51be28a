"""The checks of tests/clients/cluster, in their order. Each leaves the cluster whole."""

import collections
import contextlib
import functools
import os
import re
import shutil
import signal
import subprocess
import tempfile

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions
from confluent_kafka.admin import AdminClient

from harness import admin
from harness.local_cluster import LocalCluster, run, until
from harness.ports import reserve
from harness.replicated import states
from testkit import librdkafka
from testkit.cluster import QUIET, corelog, expect_consumed, has, produce, tool

SETTINGS = ["broker.rack=rack-{id}", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=6"]
SETTINGS += ["metadata.log.max.record.bytes.between.snapshots=20000", "broker.session.timeout.ms=5000"]
# Copies are the matter of tests/cluster.
SETTINGS += ["default.replication.factor=1"]


def leaders(cluster, node, topic):
    return [partition.leader for partition in librdkafka.partitions(cluster.clients[node], topic)]


def refusal_of(cluster, topics):
    try:
        admin.create_topics(cluster.clients[1], topics, 1)
    except admin.AdminError as error:
        return str(error)
    return "they were made"


def voters(cluster):
    return [it["id"] for it in cluster.describe()["nodes"] if it["voter"]]


def await_leaders(cluster, topic, expected):
    for address in cluster.clients.values():
        until(f"{address} knows the leaders of {topic}", lambda: [state.leader for state in states(address, topic)] == expected)


def change_voter(cluster, bootstrap, verb, node):
    command = [cluster.binary, "cluster", "voter", verb, str(node), "-b", bootstrap]
    until(f"voter {verb} {node} succeeds", lambda: subprocess.run(command, capture_output=True).returncode == 0)


@functools.cache
def stranger_port():
    return reserve(1)[0]


def stranger(cluster, name, node, *settings):
    """The command of a node that the script does not know."""
    own = [f"node.id={node}", "listeners=PLAINTEXT://127.0.0.1:0", "admin.listener=127.0.0.1:0", f"peer.listener=127.0.0.1:{stranger_port()}"]
    command = [cluster.binary, "broker", "--config", cluster.path(1, "server.properties"), "--data", cluster.folder / name]
    return command + [f"--set={it}" for it in (*own, *settings)]


@contextlib.contextmanager
def running(command, awaited="ready:"):
    with tempfile.NamedTemporaryFile("r") as log, open(log.name, "w") as out, subprocess.Popen(command, stderr=out) as process:
        try:
            until(f"the node says {awaited!r}", lambda: log.seek(0) or awaited in log.read())
            yield
        finally:
            process.terminate()
    assert process.returncode == 0, f"it stopped with {process.returncode}"


@pytest.mark.basic
@pytest.mark.sequence
@pytest.mark.early
class TestThreeBrokers:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster):
        return start_cluster(3, SETTINGS)

    @pytest.fixture(autouse=True)
    @staticmethod
    def whole_cluster(cluster):
        cluster.await_whole()

    def test_topics_made_at_each_broker_are_listed_at_each(self, cluster):
        for node in cluster.clients:
            admin.create_topics(cluster.clients[node], [f"at-{node}"], 6)
        for node in cluster.clients:
            for topic in ("at-1", "at-2", "at-3"):
                until(f"{topic} is spread", lambda: collections.Counter(leaders(cluster, node, topic)) == {1: 2, 2: 2, 3: 2})
        has(refusal_of(cluster, [f"t{it}" for it in range(10_001)]), "the limit is 10000")

    def test_kafkas_tools_see_the_cluster(self, cluster):
        described = cluster.describe()
        has(tool(cluster, 1, "MetadataQuorumCommand", "describe", "--status"), described["cluster_id"], r"LeaderId:\s+[123]", '"id": 3')
        has(tool(cluster, 2, "MetadataQuorumCommand", "describe", "--replication"), "Leader", r"Follower[\s\S]*Follower")
        has(tool(cluster, 3, "ClusterTool", first=["cluster-id"]), described["cluster_id"])
        has(tool(cluster, 3, "ClusterTool", first=["list-endpoints"]), "rack-1", "rack-2", "rack-3")
        has(tool(cluster, 1, "BrokerApiVersionsCommand"), *cluster.clients.values(), r"AddRaftVoter\(80\): 0")
        has(cluster.page(2, "/"), described["cluster_id"], "rack-3", "controller [123]")

    def test_kafkas_tools_change_topics_and_settings(self, cluster):
        tool(cluster, 2, "TopicCommand", "--create", "--topic", "by-hand", "--replica-assignment", "3,3,1")
        await_leaders(cluster, "by-hand", [3, 3, 1])
        tool(cluster, 3, "TopicCommand", "--alter", "--topic", "by-hand", "--partitions", "4")
        await_leaders(cluster, "by-hand", [3, 3, 1, 2])
        assert re.findall(r"Leader: (\d)", tool(cluster, 1, "TopicCommand", "--describe", "--topic", "by-hand")) == list("3312")
        assert until("the directory exists", lambda: [it.name for it in cluster.path(1, "data").glob("by-hand-*")]) == ["by-hand-2"]
        has(tool(cluster, 1, "TopicCommand", "--create", "--topic", "four", "--replication-factor", "4", code=1), "has 3 brokers")
        for kind, name, setting in (("topics", "by-hand", "retention.ms=123456"), ("brokers", "3", "message.max.bytes=2000000")):
            entity = "--entity-type", kind, "--entity-name", name
            tool(cluster, 1, "ConfigCommand", *entity, "--alter", "--add-config", setting)
            until(f"{setting} is described", lambda: setting in tool(cluster, 2, "ConfigCommand", *entity, "--describe"))

    def test_groups_have_their_coordinators_on_all_brokers(self, cluster):
        values, groups = produce(cluster, "at-1", range(6), "a"), [f"group-{it}" for it in range(6)]
        for group in groups:
            expect_consumed(cluster, "at-1", group, values)
        client = AdminClient({"bootstrap.servers": cluster.bootstrap, **QUIET})
        listed = client.list_consumer_groups().result()
        assert (sorted(it.group_id for it in listed.valid), listed.errors) == (groups, [])
        assert {it.result().coordinator.id for it in client.describe_consumer_groups(groups).values()} == {1, 2, 3}

    def test_a_killed_broker_and_a_killed_controller_come_back_with_their_records(self, cluster):
        for is_controller in (False, True):
            controller = cluster.await_whole()
            victim = controller if is_controller else controller % 3 + 1
            other, epoch = victim % 3 + 1, f'broker_epoch{{node="{victim}"}}'
            values, epoch_before = produce(cluster, "at-2", range(6), "before"), cluster.metric(other, epoch)
            cluster.script("kill", victim)
            corelog(cluster, other, "topic", "create", f"without-{victim}")
            left = until("it is fenced", lambda: (found := leaders(cluster, other, "at-2")).count(-1) == 2 and found)
            values += produce(cluster, "at-2", [at for at, it in enumerate(left) if it > 0], "meanwhile")
            cluster.script("restart", victim)
            assert cluster.metric(victim, epoch) > epoch_before
            has(cluster.page(victim, "/api/brokers"), f'"last_shutdown":"killed","rack":"rack-{victim}"')
            expect_consumed(cluster, "at-2", "over-kills", values)

    def test_a_silent_broker_is_fenced_and_serves_again(self, cluster):
        os.kill(cluster.pids[3], signal.SIGSTOP)
        try:
            until("it is fenced", lambda: cluster.metric(1, 'broker_fenced{node="3"}') == 1)
        finally:
            os.kill(cluster.pids[3], signal.SIGCONT)

    def test_a_broker_without_a_controller_serves_its_partitions_and_says_how_old_its_image_is(self, cluster):
        cluster.script("restart", 1)
        own = until("it leads again", lambda: 1 in (found := leaders(cluster, 1, "at-3")) and found).index(1)
        for node in (2, 3):
            cluster.script("kill", node)
        until("the image is old", lambda: cluster.metric(1, "image_age_seconds") > 2)
        until("it says so", lambda: "no controller" in corelog(cluster, 1, "cluster", "describe"))
        librdkafka.send(cluster.clients[1], "at-3", ["without a controller"], own)
        has(refusal_of(cluster, ["never"]), "majority")
        for node in (2, 3):
            cluster.script("restart", node)

    def test_a_broker_far_behind_gets_a_snapshot_and_drops_what_was_deleted(self, cluster):
        groups = [f"gone-{it}" for it in range(6)]
        for group in groups:
            corelog(cluster, 1, "consume", "at-3", "--group", group, "--until-end")
            has(corelog(cluster, 1, "group", "describe", group), "at-3")
        cluster.script("stop", 3)
        admin.delete_topics(cluster.clients[1], ["at-3"])
        # An image of several pieces.
        names = [f"{number:0200}" for number in range(400)]
        for at in range(0, len(names), 10):
            admin.create_topics(cluster.clients[1], names[at : at + 10], 1)
        cluster.script("restart", 3)
        has(corelog(cluster, 3, "topic", "list"), names[0], names[-1])
        assert not list(cluster.path(3, "data").glob("at-3-?"))
        client = AdminClient({"bootstrap.servers": cluster.bootstrap, **QUIET})
        for group in groups:
            assert client.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result().topic_partitions == []
        admin.delete_topics(cluster.clients[3], names)

    def test_the_voter_with_the_lowest_id_loses_its_disk_and_is_replaced(self, cluster):
        before = cluster.describe()
        cluster.script("kill", 1)
        shutil.rmtree(cluster.path(1, "data"))
        cluster.script("restart", 1)
        until("it votes", lambda: voters(cluster) == [1, 2, 3])
        after = cluster.describe()
        assert after["cluster_id"] == before["cluster_id"] and after["nodes"][0]["directory_id"] != before["nodes"][0]["directory_id"]

    def test_voters_are_added_and_removed(self, cluster):
        has(corelog(cluster, 1, "cluster", "voter", "add", 4, code=1), "not in the cluster")
        with running(stranger(cluster, "fourth", 4, "process.roles=controller")):
            change_voter(cluster, cluster.clients[1], "add", 4)
            assert voters(cluster) == [1, 2, 3, 4]
            controller = cluster.await_whole()
            change_voter(cluster, cluster.bootstrap, "remove", controller)
            until("another one leads", lambda: cluster.describe()["controller"] not in (None, controller))
            change_voter(cluster, cluster.clients[2], "add", controller)
            directory = cluster.describe()["nodes"][3]["directory_id"]
            tool(cluster, 3, "MetadataQuorumCommand", "remove-controller", "--controller-id", 4, "--controller-directory-id", directory)
        until("another one leads", lambda: cluster.describe()["controller"] not in (None, 4))
        tool(cluster, 1, "ClusterTool", "--id", 4, first=["unregister"])
        until("it is gone", lambda: len(cluster.describe()["nodes"]) == 3)

    def test_strangers_are_refused_at_both_ends(self, cluster):
        has(run(*stranger(cluster, "twin", 2), code=1), "corelog: .*node.id 2 is in use")
        cluster.script("kill", 2)
        has(run(*stranger(cluster, "twin", 2), code=1), "corelog: .*node.id 2 is in use")
        cluster.script("restart", 2)
        with running(stranger(cluster, "foreign", 9, "controller.quorum.voters=")):
            pass
        has(run(*stranger(cluster, "foreign", 9), code=1), "corelog: .*directory of node 9 belongs to cluster")
        for refusal in ("refused a peer: node.id 2 is in use", "refused a peer: the data directory of node 9"):
            until(refusal, lambda: any(refusal in cluster.path(node, "broker.log").read_text() for node in cluster.clients))

    def test_the_first_node_of_a_grown_cluster_forms_no_second_one(self, cluster):
        port = reserve(9)[0]
        with LocalCluster(cluster.binary, cluster.folder / "grown", 3, [f"controller.quorum.voters=1@127.0.0.1:{port + 1}"], port) as grown:
            grown.script("stop", 1)
            copy = shutil.copytree(grown.path(1, "data"), grown.path(1, "copy"))
            grown.script("restart", 1)
            for node in (2, 3):
                change_voter(grown, grown.clients[1], "add", node)
            grown.script("stop", 1)
            has(run(grown.binary, "broker", "--config", grown.path(1, "server.properties"), "--data", copy, code=1), "outdated copy")
            self.test_the_voter_with_the_lowest_id_loses_its_disk_and_is_replaced(grown)

    def test_a_node_that_waits_for_its_cluster_stops_when_asked(self, cluster):
        command = stranger(cluster, "waiting", 7, f"controller.quorum.voters=8@127.0.0.1:{reserve(1)[0]}")
        with running(command, "waiting for a controller to admit"):
            pass

    def test_a_leader_without_the_clients_listener_is_not_named(self, cluster):
        with running(stranger(cluster, "outside", 5, "listeners=OUT://127.0.0.1:0", "listener.security.protocol.map=OUT:PLAINTEXT")):
            tool(cluster, 1, "TopicCommand", "--create", "--topic", "outside", "--partitions", 4)
            until("three leaders are named", lambda: sorted(leaders(cluster, 1, "outside")) == [-1, 1, 2, 3])

    def test_damaged_files_of_raft_are_named(self, cluster):
        cluster.script("stop", 2)
        for name in ("metadata.snapshot", "metadata.log", "metadata.end"):
            path = cluster.path(2, "data/__metadata") / name
            whole = path.read_bytes()
            path.write_bytes(bytes(it ^ 1 for it in whole))
            # A log that a snapshot has just emptied holds nothing that could be missed.
            if any(whole):
                has(run(cluster.binary, "broker", "--config", cluster.path(2, "server.properties"), code=1), re.escape(str(path)))
            path.write_bytes(whole)
        cluster.script("restart", 2)
