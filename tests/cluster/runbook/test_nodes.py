"""The remedies for lost, crashed and damaged nodes."""

import shutil

import pytest
from harness.broker import Corelog, free_ports
from harness.command_line import CommandLine
from harness.local_cluster import until
from harness.tiered_topic import store_outage

from .audited import audited, await_healthy, await_problem, broker_configs, restart_with

pytestmark = pytest.mark.long

CONTROLLER = 3


def replace_disk(cluster, node, topics):
    shutil.rmtree(cluster.path(node, "data"))
    for topic in topics:
        topic.write(12)
    cluster.script("restart", node)


@pytest.mark.sequence
class TestThreeVoters:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster, folder):
        return start_cluster(3, broker_configs(folder), racks=3)

    def test_lost_disk_an_empty_disk_loses_nothing_even_during_a_store_outage(self, cluster, folder):
        with audited(cluster) as topics:
            with store_outage(folder / "store"):
                cluster.script("kill", 1)
                replace_disk(cluster, 1, topics)
                topics[0].lead_from(1)
            topics[1].lead_from(1)

    def test_disk_errors_an_empty_disk_replaces_damaged_metadata(self, cluster):
        with audited(cluster) as topics:
            cluster.script("stop", 2)
            for path in filter(lambda path: path.is_file(), cluster.path(2, "data/__metadata").iterdir()):
                with path.open("r+b") as file:
                    file.write(b"damage" * 10)
            with pytest.raises(AssertionError, match="node 2 exited"):
                cluster.script("restart", 2)
            replace_disk(cluster, 2, topics)
            for topic in topics:
                topic.lead_from(2)

    def test_slow_broker_a_restart_of_a_stuck_broker_with_a_larger_journal_loses_nothing(self, cluster):
        with audited(cluster, (1,)):
            cluster.freeze(1)
            cluster.script("kill", 1)
            restart_with(cluster, 1, "log.journal.bytes=8388608")

    def test_lost_rack_a_lower_min_insync_replicas_loses_nothing(self, cluster):
        with audited(cluster, configs={"min.insync.replicas": 3}) as topics:
            cluster.script("kill", 3)
            await_problem(cluster, "brokers_down")
            for topic in topics:
                topic.set("min.insync.replicas=2")
                topic.write(12)
            cluster.script("restart", 3)
            for topic in topics:
                topic.set("min.insync.replicas=3")
                topic.lead_from(3)

    def test_lost_quorum_starting_the_voters_loses_nothing(self, cluster):
        with audited(cluster):
            for node in (2, 3):
                cluster.script("kill", node)
            await_problem(cluster, "no_controller")
            for node in (2, 3):
                cluster.script("restart", node)

    def test_hot_key_a_move_loses_nothing(self, cluster):
        with audited(cluster, (1, 2)) as topics:
            CommandLine(cluster).run("config alter --broker 1 --set hot.keys.visible=true")
            for topic in topics:
                topic.corelog.run(f"topic hot {topic.name}")
                topic.corelog.run(f"partition move {topic.name} 0 --to 3,2 --yes")

    def test_lost_disk_adding_a_broker_and_removing_the_lost_one_loses_nothing(self, cluster, folder):
        (voters,) = (line for line in cluster.path(1, "server.properties").read_text().splitlines() if "quorum.voters" in line)
        own = ["node.id=4", "broker.rack=rack-3", "cores.pinned=false", f"peer.listener=127.0.0.1:{free_ports(1)[0]}", voters]
        added, corelog = Corelog(cluster.binary, folder, [*broker_configs(folder), *own]), CommandLine(cluster)
        with audited(cluster) as topics:
            added.start()
            corelog.run("cluster rebalance --yes")
            cluster.script("kill", 3)
            del cluster.clients[3]
            cluster.clients[4] = added.bootstrap
            await_problem(cluster, "brokers_down")
            for command in ("drain 3 --yes", "unregister 3 --yes", "voter add 4"):
                corelog.run(f"cluster {command}")
            for topic in topics:
                topic.lead_from(4)
        added.stop()


@pytest.mark.sequence
class TestTwoReplicas:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster, folder):
        return start_cluster(2, [*broker_configs(folder), "min.insync.replicas=1"], controllers=1)

    @pytest.mark.parametrize("remedy", ["skip the damage", "delete the records"])
    def test_disk_errors_a_damaged_only_eligible_replica_loses_what_the_runbook_says(self, cluster, remedy):
        with audited(cluster, (1, 2)) as topics:
            cluster.script("stop", 2)
            for topic in topics:
                topic.hold_uploads()
                topic.write(30)
            cluster.script("stop", 1)
            for topic in topics:
                topic.damage(1, 33)
            for node in (1, 2):
                cluster.script("restart", node)
            for topic in topics:
                topic.resume_uploads()
                if remedy == "skip the damage":
                    topic.set("unclean.leader.election.enable=true")
                    topic.forget([33])
                else:
                    (row,) = topic.corelog.json(f"topic delete-records {topic.name} --before-offset 34 --yes")
                    assert [deletion["extent"] for deletion in row.get("remote_deletions", [])] == ["all"] * topic.is_tiered
                    topic.forget(range(34))
                topic.lead_from(2)
                topic.set("unclean.leader.election.enable=false")

    def test_power_cut_an_unclean_election_loses_only_what_the_missing_broker_alone_had(self, cluster):
        with audited(cluster, (1, 2)) as topics:
            cluster.script("stop", 2)
            for topic in topics:
                topic.write(20)
                topic.await_archived()
            cluster.script("kill", 1)
            cluster.script("restart", 2)
            for topic in topics:
                until("it is offline", lambda topic=topic: topic.partition.state(2).leader == -1)
                topic.corelog.run(f"cluster elect {topic.name} 0 --unclean")
                topic.forget(range(40 if topic.is_tiered else 25, 45))
                topic.write(1)
                topic.expect_all()
            cluster.script("restart", 1)
            for topic in topics:
                topic.lead_from(1)

    @pytest.mark.parametrize("remedy", ["start a broker", "elect", "lower the timeout"])
    def test_all_brokers_crashed_no_remedy_loses_records_of_an_intact_disk(self, cluster, remedy):
        with audited(cluster, (1, 2)) as topics:
            for node in (CONTROLLER, 1, 2):
                cluster.script("kill", node)
            for node in (CONTROLLER, 1):
                cluster.script("restart", node)
            await_problem(cluster, "unverified_leader")
            if remedy == "start a broker":
                cluster.script("restart", 2)
            elif remedy == "elect":
                for topic in topics:
                    topic.corelog.run(f"cluster elect {topic.name} 0 --unclean")
            else:
                CommandLine(cluster).run("config alter --broker 1 --set unclean.recovery.timeout.ms=1000")
            for topic in topics:
                topic.write(12)
            cluster.script("restart", 2)
            await_healthy(cluster)
            # A clean stop keeps the next test's crash from counting as a crash loop.
            cluster.script("restart", 1)
