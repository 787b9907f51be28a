"""The commands, metrics and console pages for brokers with several log directories."""

import json
import shutil
import signal
import subprocess

import pytest
from harness.command_line import CHECK_FAILED, REFUSED, USAGE, CommandLine
from harness.local_cluster import WAIT_S, run, until

THROTTLE = "replica.alter.log.dirs.io.max.bytes.per.second"
# The disk of the test machine may be nearly full.
ROOMY = "--max-disk-usage 100"
VALUE = "x" * 999


class Disks:
    """A cluster whose brokers each have the directories `a`, which holds the metadata, `b` and `c`."""

    def __init__(self, start_cluster, folder, brokers=1, configs=()):
        self.folder = folder
        self.cluster = start_cluster(brokers, [f"log.dirs={self.log_dirs('{id}')}", *configs])
        self.corelog = CommandLine(self.cluster)

    def path(self, name, node=1):
        return self.folder / f"disk-{node}-{name}"

    def log_dirs(self, node=1):
        return ",".join(str(self.path(name, node)) for name in "abc")

    def fill(self, partitions, flags=""):
        """Creates the topic `t`, with 200 kB in each partition."""
        self.corelog.create_topic("t", f"--partitions {partitions} {flags}")
        for partition in range(partitions):
            self.corelog.run(f"produce t --partition {partition}", f"{VALUE}\n" * 200)

    def listed(self, node=1):
        return {row["path"][-1]: row for row in self.corelog.json(f"cluster disks {node}")}

    def counts(self, node=1):
        return [len(row["replicas"]) for row in self.listed(node).values()]

    def states(self):
        return [row["state"] for row in self.listed().values()]

    def is_throttled(self):
        rows = self.corelog.lines("config describe --broker 1")
        return any(THROTTLE in row and "9223372036854775807" not in row for row in rows)

    def expect_records(self, partitions):
        assert self.corelog.lines("consume t --until-end") == [VALUE] * 200 * partitions

    def metric(self, name, directory):
        return self.cluster.metric(1, f'log_dir_{name}{{log_dir="{self.path(directory)}"}}')


@pytest.mark.long
def test_a_drained_directory_gets_no_replicas_until_a_rebalance_fills_it_again(start_cluster, folder):
    disks = Disks(start_cluster, folder)
    corelog, drain = disks.corelog, f"cluster drain 1 --log-dir {disks.path('c')} {ROOMY}"
    disks.fill(6)
    assert disks.counts() == [2, 2, 2]
    assert corelog.json(f"cluster rebalance {ROOMY}")["log_dir_moves"] == []
    corelog.fails("cluster drain 1 --log-dir /elsewhere", REFUSED, "has no log directory /elsewhere")
    corelog.fails(f"cluster drain 1 --log-dir {disks.log_dirs()}", REFUSED, "no other log directory")
    corelog.fails(f"cluster drain 1 --log-dir {disks.path('c')} --max-disk-usage 1 --yes", REFUSED, "has space for")
    assert "nothing was changed" in corelog.run(drain).stdout
    assert (disks.counts(), disks.states()) == ([2, 2, 2], ["online"] * 3)

    assert corelog.json(f"{drain} --throttle 10MB --yes")["status"] == "completed"
    assert (disks.counts(), disks.states()) == ([3, 3, 0], ["online", "online", "cordoned"])
    assert not disks.is_throttled()
    until("the metrics show the drain", lambda: (disks.metric("cordoned", "c"), disks.metric("replicas", "a")) == (1, 3))
    assert corelog.json(f"cluster rebalance {ROOMY}")["log_dir_moves"] == []

    corelog.run("cluster undrain 1 --yes")
    assert corelog.json(f"cluster rebalance --only brokers {ROOMY}").keys().isdisjoint(["log_dir_moves"])
    plan = corelog.json(f"cluster rebalance {ROOMY}")
    assert len(plan["log_dir_moves"]) == 2
    (folder / "plan.json").write_text(json.dumps(plan))
    assert "2 moves completed" in corelog.run(f"partition move --file {folder / 'plan.json'} {ROOMY} --yes").stdout
    assert disks.counts() == [2, 2, 2]
    disks.expect_records(6)


@pytest.mark.long
def test_the_cordon_of_removed_directories_spares_the_last_one_and_can_be_lifted(start_cluster, folder):
    disks = Disks(start_cluster, folder)
    disks.fill(3)
    disks.corelog.run(f"cluster drain 1 --log-dir {disks.path('b')},{disks.path('c')} {ROOMY} --yes")
    disks.cluster.script("stop", 1)
    properties = disks.cluster.path(1, "server.properties")
    properties.write_text(properties.read_text().replace(disks.log_dirs(), str(disks.path("a"))))
    disks.cluster.script("restart", 1)
    assert [row["state"] for row in disks.listed().values()] == ["online"]
    disks.expect_records(3)
    assert "remove the cordon" in disks.corelog.run("cluster undrain 1 --yes").stdout
    assert "remove the cordon" not in disks.corelog.run("cluster undrain 1 --yes").stdout


@pytest.mark.long
def test_a_directory_is_not_reported_drained_while_a_replica_cannot_be_opened(start_cluster, folder):
    disks = Disks(start_cluster, folder)
    disks.fill(3)
    disks.cluster.script("stop", 1)
    (replica,) = disks.path("c").glob("t-*")
    replica.rename(folder / "saved")
    replica.write_text("not a directory")
    disks.cluster.script("restart", 1)
    disks.corelog.fails(f"cluster drain 1 --log-dir {disks.path('c')} {ROOMY} --yes", REFUSED, f"has not opened {replica.name}")


@pytest.mark.long
def test_slow_moves_between_directories_can_be_listed_cancelled_interrupted_and_awaited(start_cluster, folder):
    disks = Disks(start_cluster, folder)
    corelog = disks.corelog
    disks.corelog.create_topic("t", "--partitions 1")
    corelog.run("produce t", f"{VALUE}\n" * 12_000)
    (source,) = (name for name, row in disks.listed().items() if row["replicas"])
    drain = f"cluster drain 1 --log-dir {disks.path(source)} --throttle 100kB {ROOMY} --yes"

    def expect_undone():
        assert corelog.json("partition moves") == [] and not disks.is_throttled()
        assert disks.listed()[source]["replicas"]

    for undo in ("partition cancel", f"cluster undrain 1 --log-dir {disks.path(source)} --yes"):
        assert corelog.json(f"{drain} --no-wait")["status"] == "started"
        (move,) = corelog.json("partition moves")
        assert move["previous_log_dir"] == str(disks.path(source)) and disks.is_throttled()
        corelog.fails("cluster rebalance", REFUSED, "another operation is moving 1 replica")
        corelog.run(undo)
        expect_undone()
    assert disks.states() == ["online"] * 3

    with corelog.start(drain) as process:
        until("the move starts", lambda: corelog.json("partition moves"))
        process.send_signal(signal.SIGINT)
        assert process.wait(WAIT_S) == REFUSED and "1 move cancelled" in process.stderr.read()
    expect_undone()

    corelog.run(f"{drain} --no-wait")
    with corelog.start("partition moves --wait") as process:
        assert "PARTITION" in process.stdout.readline()
        disks.cluster.script("kill", 1)
        disks.cluster.script("restart", 1)
        corelog.run(f"config alter --broker 1 --set {THROTTLE}=100000000")
        assert process.wait(WAIT_S) == 0, process.stderr.read()
    assert not disks.listed()[source]["replicas"] and not disks.is_throttled()


@pytest.mark.long
def test_an_unmounted_disk_is_reported_and_left_alone_until_it_is_declared_replaced(start_cluster, folder, binary):
    disks = Disks(start_cluster, folder)
    cluster, lost = disks.cluster, disks.path("b")
    disks.fill(3)
    cluster.script("stop", 1)
    assert json.loads(run(binary, "log", "verify", "--json", *map(disks.path, "abc")))["records"] == 600
    assert "a broker has used it" in run(binary, "log", "replace-dir", lost, code=REFUSED)
    shutil.rmtree(lost)
    assert "in 2 partitions" in run(binary, "log", "verify", disks.log_dirs(), code=CHECK_FAILED)
    assert "mount the new disk" in run(binary, "log", "replace-dir", lost, code=REFUSED)
    lost.mkdir()
    untouched = lost.stat().st_mtime_ns
    flags = [f"--data={disks.path(name)}" for name in "abc"]
    report = json.loads(subprocess.run([binary, "preflight", "--json", *flags], capture_output=True, check=True).stdout)
    (offline,) = (check for check in report["checks"] if check["check"] == "offline directory")
    assert str(lost) in offline["found"] and len(report["log_dirs"]) == 3

    cluster.script("restart", 1)
    assert disks.states() == ["online", "offline", "online"] and lost.stat().st_mtime_ns == untouched
    until("the metrics name the disk", lambda: (disks.metric("offline", "a"), disks.metric("offline", "b")) == (0, 1))
    assert "1 disk offline" in cluster.page(1, "/brokers") and "mount its disk" in cluster.page(1, "/node")
    disks.corelog.fails(f"cluster drain 1 --log-dir {lost}", REFUSED, "corelog log replace-dir")
    disks.corelog.run(f"cluster drain 1 --log-dir {disks.path('c')} {ROOMY} --yes")
    assert disks.counts() == [2, 0, 0]

    assert "loses its local records" in run(binary, "log", "replace-dir", lost)
    cluster.script("restart", 1)
    until("the lost replica exists again", lambda: disks.counts() == [2, 1, 0])
    assert not (lost / "directory.replaced").exists()


@pytest.mark.long
def test_moves_between_brokers_are_followed_by_moves_between_directories(start_cluster, folder):
    disks = Disks(start_cluster, folder, 2, ["auto.leader.rebalance.enable=false"])
    corelog = disks.corelog
    disks.fill(6, "--replication-factor 1")
    corelog.fails("partition move t 0 --to 1,2 --log-dirs any", USAGE, "for each replica")
    for partition in range(6):
        corelog.run(f"partition move t {partition} --to 1 --log-dirs {disks.path('b')} {ROOMY} --yes")
    until("broker 1 has all replicas in b", lambda: (disks.counts(1), disks.counts(2)) == ([0, 6, 0], [0, 0, 0]))
    done = corelog.json(f"cluster rebalance {ROOMY} --yes")
    assert done["status"] == "completed" and len(done["partitions"]) == 3
    until("all disks are even", lambda: disks.counts(1) == disks.counts(2) == [1, 1, 1])
    disks.expect_records(6)
    nodes = json.loads(disks.cluster.page(1, "/api/brokers"))["nodes"]["rows"]
    assert [len(node["broker"]["log_dirs"]) for node in nodes] == [3, 3]


@pytest.mark.long
def test_a_cordon_in_the_properties_file_drains_no_broker_and_undrain_lifts_it(start_cluster, folder):
    disks = Disks(start_cluster, folder, configs=[f"cordoned.log.dirs={folder}/disk-1-b"])
    assert disks.states() == ["online", "cordoned", "online"]
    assert "is draining" not in disks.corelog.run("cluster rebalance").stdout
    disks.corelog.run("cluster undrain 1 --yes")
    assert disks.states() == ["online"] * 3
