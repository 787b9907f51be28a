"""An empty replica never replaces a log that had records, unless an operator has given those records up by name."""

import shutil

import pytest
from confluent_kafka import KafkaException
from harness.command_line import CHECK_FAILED, CommandLine
from harness.local_cluster import WAIT_S, run, until
from harness.replicated import Replicated
from harness.schema_wire import SchemaWire
from test_home_directory import configure
from test_power_loss import CONFIGS, begin_transfer, commit, committed, elect_unclean, restart

PARTITIONS = 4


class Brokers:
    """Each broker has the given directories, and topics with records in all of them."""

    def __init__(self, start_cluster, folder, count, names="ab", configs=()):
        self.folder, self.nodes, self.topics = folder, range(1, count + 1), []
        self.cluster = start_cluster(count, [f"log.dirs={self.log_dirs('{id}', names)}", *configs])
        self.corelog = CommandLine(self.cluster)

    def path(self, node, name):
        return self.folder / f"disk-{node}-{name}"

    def log_dirs(self, node, names):
        return ",".join(str(self.path(node, name)) for name in names)

    def create(self, topic, replication_factor):
        self.corelog.create_topic(topic, f"--partitions {PARTITIONS} --replication-factor {replication_factor}")
        for partition in range(PARTITIONS):
            self.corelog.run(f"produce {topic} --partition {partition}", f"record-{partition}\n")
        self.topics.append(topic)

    def produce_when_open(self, topic, partition, value):
        line = f"produce {topic} --partition {partition}"
        until("the partition accepts a record", lambda: self.corelog.run(line, f"{value}\n", code=None).returncode == 0)

    def stop(self, how="stop", nodes=None):
        for node in nodes or self.nodes:
            self.cluster.script(how, node)

    def start(self, names=None, nodes=None):
        for node in nodes or self.nodes:
            if names:
                properties = self.cluster.path(node, "server.properties")
                lines = [line for line in properties.read_text().splitlines() if not line.startswith("log.dirs=")]
                properties.write_text("\n".join([*lines, f"log.dirs={self.log_dirs(node, names)}", ""]))
            self.cluster.script("restart", node)
        self.cluster.await_whole()

    def offline(self):
        problems = self.corelog.json("cluster health", code=None)["problems"]
        return {(row["topic"], row["partition"]) for it in problems if it["kind"] == "offline" for row in it["partitions"]}

    def health(self):
        return self.corelog.run("cluster health", code=CHECK_FAILED).stdout

    def await_health(self, text):
        """A broker reports its directories shortly after its partitions."""
        until(f"health says: {text}", lambda: text in self.health())

    def partitions_in(self, node, name, topic):
        return {int(path.name.rsplit("-", 1)[1]) for path in self.path(node, name).glob(f"{topic}-?")}

    def records(self, topic):
        return sorted(self.corelog.lines(f"consume {topic} --until-end"))

    def expect_whole(self):
        self.corelog.run("cluster health --wait")
        for topic in self.topics:
            assert self.records(topic) == [f"record-{partition}" for partition in range(PARTITIONS)]


@pytest.mark.long
@pytest.mark.parametrize("how", ["stop", "kill"])
def test_a_directory_that_all_brokers_omit_keeps_its_partitions_offline_until_it_returns(start_cluster, folder, how):
    brokers = Brokers(start_cluster, folder, 3)
    brokers.create("three", 3)
    brokers.create("one", 1)
    in_b = {("three", index) for index in set.intersection(*(brokers.partitions_in(node, "b", "three") for node in brokers.nodes))}
    in_b |= {("one", index) for node in brokers.nodes for index in brokers.partitions_in(node, "b", "one")}
    assert {topic for topic, _ in in_b} == {"one", "three"}
    for _ in range(2):
        brokers.stop(how)
        brokers.start("a")
        until("the partitions in the directory are offline", lambda: in_b <= brokers.offline())
        for node in brokers.nodes:
            brokers.await_health(f"add {brokers.path(node, 'b')} to log.dirs of node {node}")
    brokers.stop(how)
    brokers.start("ab")
    brokers.expect_whole()
    assert not [path for topic, index in in_b for path in folder.glob(f"disk-*/{topic}-{index}.*-stray")]


@pytest.mark.long
def test_the_replicas_of_a_removed_directory_catch_up_and_its_old_copies_are_deleted_if_it_returns(start_cluster, folder):
    brokers = Brokers(start_cluster, folder, 3, configs=["log.segment.delete.delay.ms=100"])
    brokers.create("t", 3)
    for names in "a", "ab":
        brokers.stop(nodes=[1])
        brokers.start(names, nodes=[1])
        brokers.expect_whole()
        assert len(brokers.partitions_in(1, "a", "t")) == PARTITIONS and len(brokers.corelog.json("cluster disks 1")) == len(names)
    until("the old copies are deleted", lambda: not list(brokers.path(1, "b").glob("t-*")))


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 3])
def test_an_unclean_election_gives_up_only_the_named_partition_of_a_removed_directory(start_cluster, folder, count):
    brokers = Brokers(start_cluster, folder, count)
    brokers.create("t", count)
    given_up, kept = set.intersection(*(brokers.partitions_in(node, "b", "t") for node in brokers.nodes))
    brokers.stop()
    brokers.start("a")
    until("both partitions are offline", lambda: brokers.offline() == {("t", given_up), ("t", kept)})
    brokers.corelog.run(f"cluster elect t {given_up} --unclean")
    brokers.produce_when_open("t", given_up, "new")
    assert brokers.offline() == {("t", kept)}
    brokers.stop()
    brokers.start("ab")
    brokers.corelog.run("cluster health --wait")
    assert brokers.records("t") == ["new", *(f"record-{index}" for index in range(PARTITIONS) if index != given_up)]


@pytest.mark.parametrize(("count", "how"), [(1, "kill"), pytest.param(3, "stop", marks=pytest.mark.long)])
def test_a_partition_directory_that_is_moved_away_everywhere_is_not_created_again(start_cluster, folder, count, how):
    brokers = Brokers(start_cluster, folder, count, "a")
    brokers.create("t", count)
    brokers.stop(how)
    for node in brokers.nodes:
        (brokers.path(node, "a") / "t-0").rename(folder / f"saved-{node}")
        shutil.rmtree(brokers.path(node, "a") / "t-1")
    brokers.start()
    until("the partitions are offline", lambda: brokers.offline() == {("t", 0), ("t", 1)})
    brokers.await_health(f"{brokers.path(1, 'a')} of node 1 lacks the logs")
    brokers.corelog.run("cluster elect t 1 --unclean")
    brokers.produce_when_open("t", 1, "record-1")
    brokers.stop()
    for node in brokers.nodes:
        (folder / f"saved-{node}").rename(brokers.path(node, "a") / "t-0")
    brokers.start()
    brokers.expect_whole()


@pytest.mark.long
def test_an_only_replica_waits_while_its_broker_runs_on_another_data_directory(start_cluster, folder):
    brokers = Brokers(start_cluster, folder, 3, "a")
    brokers.create("one", 1)
    brokers.create("three", 3)
    own = {("one", index) for index in brokers.partitions_in(3, "a", "one")}
    for _ in range(2):
        brokers.stop(nodes=[3])
        brokers.start("x", nodes=[3])
        until("the other replicas exist again", lambda: len(brokers.partitions_in(3, "x", "three")) == PARTITIONS)
        assert brokers.offline() == own and not brokers.partitions_in(3, "x", "one")
    brokers.create("newer", 1)
    newer = {("newer", index) for index in brokers.partitions_in(3, "x", "newer")}
    brokers.stop(nodes=[3])
    brokers.start("a", nodes=[3])
    until("only the logs in the other directory are missing", lambda: brokers.offline() == newer)
    brokers.corelog.run(f"topic delete {brokers.topics.pop()}")
    brokers.expect_whole()


@pytest.mark.parametrize("lost", ["b", pytest.param("a", marks=pytest.mark.long)])
def test_a_marker_under_a_mount_point_does_not_replace_the_disk_when_its_mount_is_missing_later(start_cluster, folder, lost):
    brokers = Brokers(start_cluster, folder, 1)
    brokers.create("t", 1)
    path, disk, hidden = brokers.path(1, lost), folder / "unmounted", folder / "under-the-mount"
    hidden.mkdir()
    run(brokers.cluster.binary, "log", "replace-dir", hidden)
    brokers.stop()
    brokers.start()
    brokers.stop()
    path.rename(disk)
    hidden.rename(path)
    if lost == "a":
        assert "mount the disk" in run(brokers.cluster.binary, "broker", "--config", brokers.cluster.path(1, "server.properties"), code=1)
    else:
        brokers.start()
        assert len(brokers.offline()) == PARTITIONS // 2
        brokers.await_health(f"{path} of node 1 is offline")
        brokers.stop()
    assert [entry.name for entry in path.iterdir()] == ["directory.replaced"]
    path.rename(hidden)
    disk.rename(path)
    brokers.start()
    brokers.expect_whole()


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 3])
def test_a_partition_whose_segments_are_moved_away_everywhere_stays_offline_until_they_return(start_cluster, folder, count):
    brokers = Brokers(start_cluster, folder, count, "a")
    brokers.create("t", count)
    brokers.stop()
    segments = {segment: folder / f"saved-{number}" for number, segment in enumerate(folder.glob("disk-*/t-0/*.log"))}
    for segment, saved in segments.items():
        segment.rename(saved)
    brokers.start()
    until("the partition is offline", lambda: brokers.offline() == {("t", 0)})
    brokers.stop()
    for segment, saved in segments.items():
        saved.rename(segment)
    brokers.start()
    brokers.expect_whole()


@pytest.mark.long
@pytest.mark.parametrize("how", ["omitted", "replaced"])
def test_a_log_that_was_given_up_on_all_brokers_fails_its_open_transaction_and_rewinds_its_groups(start_cluster, folder, how):
    brokers = Brokers(start_cluster, folder, 3, configs=CONFIGS)
    cluster = brokers.cluster
    debit, _, topic = (Replicated(cluster, name) for name in ("debit", "credit", "t"))
    topic.confirm(1, "abcde")
    commit(cluster, "plain", 5)
    producer = begin_transfer(cluster)
    for node in brokers.nodes:
        for name, topics in {"a": ["__consumer_offsets", "__transaction_state", "credit"], "b": ["debit", "t"]}.items():
            moved = {"Path": str(brokers.path(node, name)), "Topics": [{"Name": it, "Partitions": [0]} for it in topics]}
            with SchemaWire(cluster.clients[node]) as wire:
                wire.ask("AlterReplicaLogDirs", {"Dirs": [moved]})
            for it in topics:
                until("the replica has moved", (brokers.path(node, name) / f"{it}-0").exists)
    brokers.stop()
    for node in brokers.nodes if how == "replaced" else ():
        shutil.rmtree(brokers.path(node, "b"))
        brokers.path(node, "b").mkdir()
        run(cluster.binary, "log", "replace-dir", brokers.path(node, "b"))
    brokers.start("a" if how == "omitted" else "ab")
    for lost in (debit, topic):
        until("no dead broker leads", lambda lost=lost: lost.state(1).leader == -1 or lost.latest(lost.state(1).leader)[0] == 0)
        elect_unclean(lost)
    first = debit.await_isr(1, 2, 3)
    topic.confirm(topic.await_isr(1, 2, 3), "0123456")
    brokers.stop(nodes=[first])
    restart(cluster, first)
    assert committed(cluster, "plain") == 0
    with pytest.raises(KafkaException, match="UNKNOWN_PRODUCER_ID"):
        producer.commit_transaction(WAIT_S)


@pytest.mark.long
def test_the_metadata_log_returns_after_a_start_that_also_omitted_the_first_directory(start_cluster, folder):
    brokers = Brokers(start_cluster, folder, 1, configs=[f"metadata.log.dir={folder}/home"])
    brokers.create("one", 1)
    for home, names in [("typo", "b"), ("home", "ab")]:
        brokers.stop()
        configure(brokers.cluster, metadata_log_dir=folder / home)
        brokers.start(names)
    brokers.expect_whole()
