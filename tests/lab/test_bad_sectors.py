"""A sector that cannot be read costs only the batches in it, and never another partition. These tests need root or sudo."""

import contextlib
import errno
import json
import os
import re
import struct

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.commits import fetch_commit
from harness.command_line import CommandLine, kinds
from harness.local_cluster import run, until
from harness.replicated import Replicated, batch
from harness.schema_wire import SchemaWire
from sector_disk import SECTOR_BYTES, SectorDisk

TOPIC, RECORDS, VALUE_BYTES = "hurt", 1000, 3000
KAFKA_STORAGE_ERROR = 56
CONFIGS = [f"cores={min(os.sched_getaffinity(0))}", "log.journal.bytes=8388608", "log.dirs.hang.timeout.ms=60000"]


class Rig:
    """Broker 1 has its data on the faulty disk. The topic has two sealed segments and an active one."""

    def __init__(self, cluster, disk, topic_configs):
        self.cluster, self.disk, self.cli = cluster, disk, CommandLine(cluster)
        self.partition = Replicated(cluster, TOPIC, sorted(cluster.clients), ["segment.bytes=1048576", *topic_configs])
        self.other = Replicated(cluster, "other", [1])
        self.other.confirm(1, ["intact"])
        self.directory = self.partition.directory(1)
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "batch.num.messages": 1})
        for offset in range(RECORDS):
            producer.produce(TOPIC, value_at(offset), key=str(offset), partition=0)
        assert producer.flush(60) == 0

    def start(self):
        self.cluster.script("restart", 1)
        until("the other topic is served", lambda: self.other.shown(1) == ["intact"])

    def restart(self):
        self.cluster.script("stop", 1)
        self.start()

    def segment(self, index, suffix=".log"):
        return self.partition.segments(1)[index].with_suffix(suffix)

    def break_batches(self, segment, position):
        """Returns the offsets of the batches that have bytes in the sector."""
        start = position - position % SECTOR_BYTES
        found = batches_in(segment.read_bytes())
        lost = {offset for offset, _, at, stored in found if at < start + SECTOR_BYTES and start < at + len(stored)}
        assert lost
        self.disk.break_sectors(segment, position)
        return lost

    def move_away(self, segment):
        """The runbook's step for a segment with too many bad sectors."""
        saved = self.disk.path / "__set_aside"
        saved.mkdir(exist_ok=True)
        segment.rename(saved / segment.name)

    def consumer(self, group):
        return contextlib.closing(Consumer({"bootstrap.servers": self.cluster.bootstrap, "group.id": group}))

    def read(self, offset=0):
        """The offsets of the records that broker 1 serves from `offset` on, and the error code that ends the read."""
        offsets = set()
        with SchemaWire(self.cluster.clients[1]) as wire:
            while True:
                topic = {"Topic": TOPIC, "Partitions": [{"FetchOffset": offset, "PartitionMaxBytes": 1 << 20}]}
                fetched = wire.ask("Fetch", {"ReplicaId": -1, "Topics": [topic]}, 11)["Responses"][0]["Partitions"][0]
                found = list(batches_in(fetched["Records"] or b""))
                if not found:
                    return offsets, fetched["ErrorCode"]
                for first, offset, _, stored in found:
                    if first < RECORDS and len(stored) > VALUE_BYTES:
                        assert value_at(first) in stored and offset == first + 1
                        offsets.add(first)

    def expect_all_but(self, lost):
        until(f"all records but {lost} are served", lambda: self.read() == (set(range(RECORDS)) - lost, 0))
        self.cli.run("cluster health --wait")
        error, offset = self.partition.produce(self.partition.state(1).leader, batch("next"))
        assert error == 0 and offset >= RECORDS

    def health(self):
        return self.cli.json("cluster health", code=None)

    def unavailable(self, reason):
        return self.cluster.metric(1, f'unavailable_replicas{{reason="{reason}",role="leader"}}')


def value_at(offset):
    return f"{offset:010}".encode() * (VALUE_BYTES // 10)


def batches_in(stored):
    """The base offset, the next offset, the position and the bytes of each whole batch."""
    at = 0
    while at + 27 <= len(stored):
        offset, length, delta = struct.unpack_from(">qi11xi", stored, at)
        if length <= 0 or at + 12 + length > len(stored):
            return
        yield offset, offset + delta + 1, at, stored[at : at + 12 + length]
        at += 12 + length


def data_end(segment):
    *_, (_, _, at, stored) = batches_in(segment.read_bytes())
    return at + len(stored)


@pytest.fixture
def start_rig(start_cluster, folder):
    with contextlib.ExitStack() as stack:

        def start(brokers=1, configs=(), topic_configs=()):
            disk = stack.enter_context(contextlib.closing(SectorDisk(folder / "cluster/node-1/data")))
            cluster = start_cluster(brokers, [*CONFIGS, *configs], folder=folder / "cluster")
            stack.callback(cluster.script, "kill", 1)
            return Rig(cluster, disk, topic_configs)

        yield start


def test_a_bad_sector_of_an_only_replica_shows_in_health_and_a_restart_drops_only_its_batches(start_rig):
    rig = start_rig()
    rig.restart()
    lost = rig.break_batches(rig.segment(0), 500_000)
    assert rig.read() == (set(range(min(lost))), KAFKA_STORAGE_ERROR)
    report = rig.health()
    assert (report["verdict"], kinds(report)) == ("unavailable", {"damaged_records"})
    assert [(found["first_offset"], found["state"]) for found in report["problems"][0]["ranges"]] == [(min(lost), "lost")]
    assert report["problems"][0]["remedies"][0]["command"] == "systemctl restart corelog"
    assert json.loads(rig.cluster.page(1, "/api/overview"))["verdict"] == "unavailable"
    assert (rig.unavailable("damaged_records"), rig.cluster.metric(1, "unreadable_sectors_total")) == (1, 1)
    until("the damage is stored", (rig.directory / "damaged-segments").exists)
    rig.restart()
    rig.expect_all_but(lost)
    assert rig.unavailable("damaged_records") == 0
    assert len(list(rig.disk.path.glob("__set_aside/*/*.saved"))) == 1
    assert not (rig.directory / "damaged-segments").exists()


@pytest.mark.long
@pytest.mark.parametrize("place", ["old-first", "old-middle", "old-last", "active-first", "active-middle", "active-last"])
def test_a_start_that_reads_a_bad_sector_loses_only_its_batches(start_rig, place):
    rig = start_rig()
    rig.cluster.script("stop", 1)
    age, where = place.split("-")
    segment = rig.segment(1 if age == "old" else -1)
    lost = rig.break_batches(segment, {"first": 0, "middle": 500_000, "last": data_end(segment) - 1}[where])
    segment.with_suffix(".index").unlink()
    rig.start()
    rig.expect_all_but(lost)


@pytest.mark.long
def test_a_start_salvages_a_bad_sector_in_the_page_that_the_next_append_would_share(start_rig):
    rig = start_rig()
    rig.cluster.script("stop", 1)
    lost = rig.break_batches(rig.segment(-1), data_end(rig.segment(-1)) - 1)
    rig.start()
    rig.expect_all_but(lost)


@pytest.mark.long
def test_a_last_page_that_goes_bad_under_a_running_broker_fails_no_append(start_rig):
    rig = start_rig()
    rig.restart()
    rig.break_batches(rig.segment(-1), data_end(rig.segment(-1)) - 1)
    rig.partition.confirm(1, ["after"])
    rig.restart()
    rig.expect_all_but(set())


@pytest.mark.long
@pytest.mark.parametrize("stop", ["stop", "kill"])
def test_a_bad_sector_in_any_file_without_records_loses_nothing(start_rig, stop):
    rig = start_rig()
    rig.restart()
    data = rig.disk.path
    files = [*rig.directory.iterdir(), *data.iterdir(), *data.glob("__journal/*"), data / "__metadata/metadata.end"]
    files = [path for path in files if path.is_file() and path.suffix != ".log"]
    assert {".index", ".timeindex", ".producers", ".checkpoint", ".metadata", ".ring"} <= {path.suffix for path in files}
    for path in sorted(files):
        rig.cluster.script(stop, 1)
        if path.exists() and path.stat().st_size and path.name != ".deletion-reserve":
            rig.disk.break_sectors(path, 0, *[path.stat().st_size - 1] * (path.parent == rig.directory))
        print(path)
        rig.start()
        until("all records are served", lambda: rig.read() == (set(range(RECORDS)), 0))
    rig.expect_all_but(set())


@pytest.mark.long
@pytest.mark.parametrize("file", ["segment", "ack-buffer"])
def test_after_a_kill_a_bad_sector_among_the_newest_records_costs_at_most_its_batches(start_rig, file):
    # An only replica that syncs acks=all bypasses the ack buffer.
    rig = start_rig(topic_configs=["flush.only.replica=false"] * (file == "ack-buffer"))
    rig.cluster.script("kill", 1)
    if file == "segment":
        segment = [path for path in rig.partition.segments(1) if any(batches_in(path.read_bytes()))][-1]
        rig.break_batches(segment, data_end(segment) - 1)
    else:
        buffer = rig.disk.path / "__journal/0.acks"
        rig.disk.break_sectors(buffer, buffer.read_bytes().rindex(value_at(RECORDS - 5)[:100]))
    rig.start()
    offsets, error = rig.read()
    assert error == 0 and len(offsets) >= RECORDS - 2
    rig.expect_all_but(set(range(RECORDS)) - offsets)


@pytest.mark.long
@pytest.mark.parametrize("found_by", ["start", "scrubbing"])
@pytest.mark.parametrize("place", ["old", "last-page"])
def test_a_bad_sector_of_one_of_three_replicas_is_repaired(start_rig, found_by, place):
    rig = start_rig(3)
    rig.partition.await_isr(1, 2, 3)
    rig.cluster.script("stop", 1)
    segment = rig.segment(0 if place == "old" else -1)
    rig.break_batches(segment, 500_000 if place == "old" else data_end(segment) - 1)
    if found_by == "start":
        segment.with_suffix(".index").unlink()
    rig.start()
    until("the sector is found", lambda: rig.cluster.metric(1, "unreadable_sectors_total"))
    rig.expect_all_but(set())
    assert rig.cluster.of_shards(1, "log_directories_offline") == 0


@pytest.mark.long
@pytest.mark.parametrize("error", ["passes", "stays"])
def test_a_move_fails_at_a_bad_sector_and_succeeds_once_that_reads_or_is_salvaged(start_rig, folder, error):
    rig, target = start_rig(), folder / "second"
    rig.cluster.script("stop", 1)
    lost = rig.break_batches(rig.segment(0), 500_000)
    rig.disk.break_sectors(rig.segment(1, ".index"), 0)
    target.mkdir()
    properties = rig.cluster.path(1, "server.properties")
    properties.write_text(re.sub(r"(?m)^log\.dirs=.*$", rf"\g<0>,{target}", properties.read_text()))
    rig.start()
    move = f"partition move {TOPIC} 0 --to 1 --log-dirs {target} --yes"
    rig.cli.run(move, code=None)
    until("the damage is stored", (rig.directory / "damaged-segments").exists)
    assert kinds(rig.health()) == {"damaged_records"} and not (target / f"{TOPIC}-0").exists()
    if error == "passes":
        rig.disk.command("repair")
        lost = set()
    else:
        rig.restart()
        assert len(list(rig.disk.path.glob("__set_aside/*/*.saved"))) == 1
    rig.cli.run("cluster health --wait")
    rig.cli.run(move)
    until("the replica has moved", lambda: (target / f"{TOPIC}-0").exists() and not rig.directory.exists())
    rig.expect_all_but(lost)


@pytest.mark.long
@pytest.mark.parametrize("error", ["passes", "stays"])
def test_a_coordinator_waits_at_a_bad_sector_until_that_reads_or_is_salvaged(start_rig, error):
    rig = start_rig(configs=["offsets.topic.num.partitions=1"])
    for group, offsets in [("victim", [10]), ("filler", range(100)), ("victim", [900]), ("filler", range(100))]:
        with rig.consumer(group) as consumer:
            for offset in offsets:
                consumer.commit(offsets=[TopicPartition(TOPIC, 0, offset)], asynchronous=False)
    rig.restart()
    rig.cluster.script("stop", 1)
    segment = min(rig.disk.path.glob("__consumer_offsets-0/*.log"))
    rig.disk.break_sectors(segment, segment.read_bytes().rindex(b"victim"))
    rig.start()
    until("the damage is stored", segment.with_name("damaged-segments").exists)
    assert kinds(rig.health()) == {"damaged_records"}
    if error == "passes":
        rig.disk.command("repair")
    else:
        rig.restart()
    rig.cli.run("cluster health --wait")
    with rig.consumer("victim") as consumer:
        assert fetch_commit(consumer, TOPIC).offset == (900 if error == "passes" else 10)


@pytest.mark.long
def test_a_roll_writes_a_last_page_with_a_bad_sector_from_memory(start_rig):
    rig = start_rig()
    rig.restart()
    segment = rig.segment(-1)
    stored = segment.read_bytes()[: data_end(segment)]
    rig.break_batches(segment, len(stored) - 1)
    producer = Producer({"bootstrap.servers": rig.cluster.bootstrap})
    producer.produce(TOPIC, b"z" * 500_000, partition=0)
    assert producer.flush(30) == 0
    until("the segment is sealed", lambda: rig.cluster.of_shards(1, "segments_sealed_total"))
    rig.cluster.script("stop", 1)
    rig.disk.command("repair")
    assert segment.read_bytes() == stored
    rig.start()
    rig.expect_all_but(set())


@pytest.mark.long
def test_a_small_log_of_which_no_page_reads_stays_closed_until_the_disk_reads_it(start_rig):
    rig = start_rig()
    small, values = Replicated(rig.cluster, "small", [1]), [f"{number:03}" * 10 for number in range(300)]
    small.confirm(1, values)
    rig.cluster.script("stop", 1)
    [segment] = small.segments(1)
    rig.disk.break_sectors(segment, *range(0, data_end(segment), SECTOR_BYTES))
    rig.start()
    report = rig.health()
    assert (report["verdict"], kinds(report)) == ("unavailable", {"leader_unavailable"})
    [replica] = report["problems"][0]["replicas"]
    assert (replica["topic"], replica["reason"]) == ("small", "not_open") and "every page" in replica["detail"]
    rig.disk.command("repair")
    until("all records are served", lambda: small.shown(1) == values)


@pytest.mark.long
@pytest.mark.parametrize("index", [0, 1])
def test_an_only_replica_opens_with_too_many_bad_sectors_for_a_salvage_and_their_segment_can_be_moved_away(start_rig, index):
    rig = start_rig()
    rig.restart()
    segment = rig.segment(index)
    lost = set(range(int(segment.stem), int(rig.segment(index + 1).stem)))
    rig.disk.break_sectors(segment, *range(100_000, 500_000, SECTOR_BYTES))
    assert rig.read()[1] == KAFKA_STORAGE_ERROR
    until("the damage is stored", (rig.directory / "damaged-segments").exists)
    rig.restart()
    assert rig.partition.produce(1, batch("next")) == (0, RECORDS)
    until("health has the damage", lambda: kinds(rig.health()) == {"damaged_records"})
    rig.cluster.script("stop", 1)
    rig.move_away(segment)
    rig.start()
    rig.cli.run("cluster health --wait")
    assert rig.read(0 if index else max(lost) + 1) == (set(range(RECORDS)) - lost, 0)
    assert rig.partition.produce(1, batch("last")) == (0, RECORDS + 1)


@pytest.mark.long
@pytest.mark.parametrize("index", [0, 1])
def test_one_of_three_replicas_catches_up_after_a_segment_with_many_bad_sectors_is_moved_away(start_rig, index):
    rig = start_rig(3)
    rig.partition.await_isr(1, 2, 3)
    rig.cluster.script("stop", 1)
    segment = rig.segment(index)
    stored = segment.read_bytes()
    rig.disk.break_sectors(segment, *range(100_000, 500_000, SECTOR_BYTES))
    segment.with_suffix(".index").unlink()
    rig.start()
    until("the replica stays closed", lambda: "not_open" in json.dumps(rig.health()))
    rig.cluster.script("stop", 1)
    rig.move_away(segment)
    rig.start()
    rig.partition.await_isr(1, 2, 3)
    until("the replica has the records again", lambda: any(stored in path.read_bytes() for path in rig.partition.segments(1)))
    rig.expect_all_but(set())


@pytest.mark.long
def test_a_bad_sector_in_the_metadata_log_fails_the_start_and_changes_nothing(start_rig):
    rig = start_rig()
    rig.cluster.script("stop", 1)
    rig.disk.break_sectors(rig.disk.path / "__metadata/metadata.log", 0)
    with pytest.raises(AssertionError):
        rig.cluster.script("restart", 1)
    assert "Input/output error" in rig.cluster.path(1, "broker.log").read_text()
    rig.disk.command("repair")
    rig.start()
    rig.expect_all_but(set())


@pytest.mark.long
def test_compaction_reports_a_bad_sector_and_continues_after_the_salvage(start_rig):
    rig = start_rig(configs=["log.cleaner.backoff.ms=100"])
    rig.restart()
    lost = rig.break_batches(rig.segment(0), 500_000)
    rig.cli.run(f"config alter --topic {TOPIC} --set cleanup.policy=compact")
    until("health has the damage", lambda: kinds(rig.health()) == {"damaged_records"})
    until("the damage is stored", (rig.directory / "damaged-segments").exists)
    rig.restart()
    until("the log is compacted", lambda: rig.cluster.of_shards(1, "cleaner_runs_total"))
    assert rig.read() == (set(range(RECORDS)) - lost, 0)


@pytest.mark.long
def test_verify_and_dump_name_a_bad_sector_and_check_the_rest(start_rig, binary):
    rig = start_rig()
    rig.cluster.script("stop", 1)
    rig.break_batches(rig.segment(0), 500_000)
    rig.disk.break_sectors(rig.segment(1, ".index"), 0)
    report = json.loads(run(binary, "log", "verify", "--json", rig.disk.path, code=3))
    unreadable = [(found["path"], found["position"]) for found in report["problems"] if "cannot read" in found["problem"]]
    assert unreadable == [(str(rig.segment(0)), 499_712), (str(rig.segment(1, ".index")), 0)]
    assert report["partitions"] == 2
    assert f'"base_offset":{RECORDS - 1}' in run(binary, "log", "dump", "--json", rig.directory, code=3)


@pytest.mark.long
def test_a_segment_with_many_bad_sectors_closes_only_its_partition_until_the_disk_reads_it(start_rig):
    rig = start_rig()
    rig.cluster.script("stop", 1)
    rig.disk.break_sectors(rig.segment(0), *range(100_000, 500_000, SECTOR_BYTES))
    rig.segment(0, ".index").unlink()
    rig.start()
    report = rig.health()
    assert (report["verdict"], kinds(report)) == ("unavailable", {"leader_unavailable"})
    [replica] = report["problems"][0]["replicas"]
    assert (replica["topic"], replica["reason"]) == (TOPIC, "not_open") and "unreadable" in replica["detail"]
    rig.disk.command("repair")
    rig.expect_all_but(set())


@pytest.mark.long
def test_a_disk_that_reads_nothing_is_not_salvaged(start_rig):
    rig = start_rig()
    rig.cluster.script("stop", 1)
    rig.segment(0, ".index").unlink()
    with rig.segment(0).open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    rig.disk.command("fail", ["read"], errno.EIO)
    with pytest.raises(AssertionError):
        rig.cluster.script("restart", 1)
    assert "Input/output error" in rig.cluster.path(1, "broker.log").read_text()
    rig.disk.command("repair")
    rig.start()
    rig.expect_all_but(set())


@pytest.mark.long
@pytest.mark.parametrize("index", [1, -1])
def test_a_closed_only_replica_opens_after_its_unreadable_segment_is_moved_away(start_rig, index):
    rig = start_rig()
    rig.cluster.script("stop", 1)
    segment = rig.segment(index)
    lost = {offset for offset, *_ in batches_in(segment.read_bytes())}
    rig.disk.break_sectors(segment, *range(100_000, 500_000, SECTOR_BYTES))
    segment.with_suffix(".index").unlink()
    rig.start()
    assert kinds(rig.health()) == {"leader_unavailable"}
    rig.cluster.script("stop", 1)
    rig.move_away(segment)
    rig.start()
    rig.expect_all_but(lost)


@pytest.mark.long
def test_a_log_whose_only_segment_is_replaced_by_an_empty_file_assigns_no_offset_again(start_rig):
    rig = start_rig()
    small = Replicated(rig.cluster, "small", [1])
    small.confirm(1, "abc")
    rig.cluster.script("stop", 1)
    [segment] = small.segments(1)
    rig.move_away(segment)
    segment.touch()
    rig.start()
    rig.cli.run("cluster health --wait")
    assert small.produce(1, batch("next")) == (0, 3)


@pytest.mark.long
def test_an_unreadable_directory_closes_only_its_partition_until_the_disk_reads_it(start_rig):
    rig = start_rig()
    rig.cluster.script("stop", 1)
    rig.disk.break_directory(rig.directory)
    rig.start()
    [replica] = rig.health()["problems"][0]["replicas"]
    assert (replica["topic"], replica["reason"]) == (TOPIC, "not_open") and "unreadable" in replica["detail"]
    rig.other.confirm(1, ["written"])
    rig.disk.command("repair")
    rig.expect_all_but(set())


@pytest.mark.long
@pytest.mark.parametrize(("index", "suffix"), [(0, ".index"), (1, ".timeindex"), (-1, ".index")])
def test_an_index_that_can_be_neither_read_nor_rewritten_gets_a_new_file(start_rig, index, suffix):
    rig = start_rig()
    rig.cluster.script("stop", 1)
    path = rig.segment(index, suffix)
    rig.disk.break_sectors(path, 0, path.stat().st_size - 1)
    rig.disk.command("exhaust_spares")
    rig.start()
    assert rig.read() == (set(range(RECORDS)), 0)
    assert rig.cluster.of_shards(1, "log_directories_offline") == 0
