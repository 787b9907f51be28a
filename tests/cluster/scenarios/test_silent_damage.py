"""All brokers are killed, and one loses acknowledged records in a way that its recovery cannot notice. That broker starts first."""

import json
import pathlib
import shutil
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from harness.group_wire import blob, int32, int64
from harness.local_cluster import LocalCluster, run, until
from harness.replicated import NOT_ENOUGH_REPLICAS, OFFSET_NOT_AVAILABLE, Replicated, batch, crc32c
from testkit.cluster import has

from scenarios.disks import AS_ROOT, await_detached, shut_down
from scenarios.journal import FIRST_BLOCK_POSITION, RING_CONFIGS, SETTINGS, kill, ring

PAGE_BYTES = 4096
CONTROLLER = 4
UNHEALTHY = 3
DESCRIBE_TOPIC_PARTITIONS = 75
# Recovery notices damage to the newest block of an ack buffer, because its header names that block.
JOURNAL_ONLY = [*SETTINGS, *RING_CONFIGS["0.ring"]]


def varint(number: int) -> bytes:
    number, encoded = 2 * number, b""
    while number >= 0x80:
        number, encoded = number >> 7, encoded + bytes([number & 0x7F | 0x80])
    return encoded + bytes([number])


def batch_of_zeros(size_bytes: int) -> bytes:
    record = bytes([0, 0, 0, 1]) + varint(size_bytes) + bytes(size_bytes) + b"\0"
    covered = batch("")[21:61] + varint(len(record)) + record
    return int64(0) + blob(struct.pack(">ibI", -1, 2, crc32c(covered)) + covered)


def flip_bit(path: pathlib.Path, position: int) -> None:
    with open(path, "r+b") as file:
        file.seek(position)
        flipped = file.read(1)[0] ^ 1
        file.seek(position)
        file.write(bytes([flipped]))


def damage_newest_journal_block(cluster: LocalCluster, name: str = "0.ring") -> None:
    content = ring(cluster, 1, name).read_bytes()
    written = [at for at in range(FIRST_BLOCK_POSITION, len(content), PAGE_BYTES) if any(content[at : at + PAGE_BYTES])]
    # Recovery would correct a single bit.
    for position in (40, 41):
        flip_bit(ring(cluster, 1, name), written[-1] + position)


def start_damaged_broker_alone(cluster: LocalCluster, damage: Callable[[], object]) -> None:
    """The controller dies first, so that the kill changes no ISR."""
    cluster.freeze(CONTROLLER)
    kill(cluster, CONTROLLER, 1, 2, 3)
    damage()
    for node in (CONTROLLER, 1):
        cluster.script("restart", node)
    until("the other brokers are fenced", lambda: cluster.metric(1, "brokers") == 1)


def end_offset(p0: Replicated, node: int) -> int:
    return len(p0.batches(node))


def eligible_count(p0: Replicated) -> int:
    """Asks broker 1 with DescribeTopicPartitions. The partition has two replicas, of which one is in sync."""
    name = bytes([len(p0.topic) + 1]) + p0.topic.encode()
    answer = p0.ask(1, DESCRIBE_TOPIC_PARTITIONS, 0, b"\0\2" + name + b"\0" + int32(1) + b"\xff\0").content
    return answer.partition(b"\3" + int32(1) + int32(2) + b"\2" + int32(1))[2][0] - 1


def expect_all_records(p0: Replicated, nodes: tuple[int, ...], count: int) -> None:
    p0.await_isr(*nodes)
    assert until("the log end is known", lambda: [offset for error, offset in map(p0.latest, nodes) if error == 0]) == [count]
    assert [end_offset(p0, node) for node in nodes] == [count] * len(nodes)


def test_a_flipped_bit_in_a_last_batch_that_ends_in_zeros_truncates_no_other_replica(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        # The batch is too large for the journal.
        p0, zeros = Replicated(cluster, "t"), batch_of_zeros(300_000)
        p0.confirm(1, "ab")
        assert p0.produce(1, zeros) == (0, 2)
        start_damaged_broker_alone(cluster, lambda: flip_bit(p0.segments(1)[0], 2 * len(batch("a")) + 1000))
        cluster.script("restart", 2)
        expect_all_records(p0, (1, 2), 3)


def test_damage_to_the_newest_journal_block_truncates_no_other_replica(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, JOURNAL_ONLY, controllers=1) as cluster:
        p0 = Replicated(cluster, "t", settings=["min.insync.replicas=1"])
        p0.confirm(1, "abc")
        start_damaged_broker_alone(cluster, lambda: damage_newest_journal_block(cluster))
        until("the damaged replica leads", lambda: p0.state(1).leader == 1)
        assert p0.stored(1) == list("ab")
        for acks in (-1, 1):
            until("it refuses writes", lambda acks=acks: p0.produce(1, batch("x"), acks=acks)[0] == NOT_ENOUGH_REPLICAS)
        assert p0.latest(1)[0] == p0.end_of_epoch(1, 0)[0] == p0.delete_before(1, -1) == OFFSET_NOT_AVAILABLE
        assert p0.fetch(1, 2)[2] == p0.fetch(1, 3)[2] == []
        problem = json.loads(run(binary, "cluster", "health", "--json", "-b", cluster.clients[1], code=UNHEALTHY))["problems"][0]
        assert (problem["kind"], problem["partitions"][0]["awaited"]) == ("unverified_leader", [2, 3]), problem
        until("a metric shows the wait", lambda: cluster.of_shards(1, "unverified_partitions") == 1)
        cluster.script("restart", 3)
        expect_all_records(p0, (1, 3), 3)
        assert sum(cluster.of_shards(node, "unclean_leader_elections_total") for node in (1, 3)) == 0


def test_the_broker_that_was_killed_last_truncates_no_replica_that_has_left_the_isr(binary: str, folder: pathlib.Path) -> None:
    for name in RING_CONFIGS:
        damage_the_last_replica(binary, folder / name, name)


def damage_the_last_replica(binary: str, folder: pathlib.Path, name: str) -> None:
    with LocalCluster(binary, folder, 3, [*SETTINGS, *RING_CONFIGS[name]], controllers=1) as cluster:
        p0 = Replicated(cluster, "t", (1, 2))
        p0.confirm(1, "abc")
        kill(cluster, 2)
        p0.await_isr(1)
        until("broker 2 is no longer eligible", lambda: eligible_count(p0) == 0)
        kill(cluster, 1)
        damage_newest_journal_block(cluster, name)
        for node in (1, 2):
            cluster.script("restart", node)
        # If broker 1 notices its loss, neither replica is known to be complete, and the operator decides.
        log = cluster.path(2, "broker.log")
        until("the brokers have decided", lambda: p0.state(2).isr == {1, 2} or "run an unclean election" in log.read_text())
        if p0.state(2).leader == -1:
            run(binary, "cluster", "elect", "t", 0, "--unclean", "-b", cluster.clients[2])
        expect_all_records(p0, (1, 2), 3)


def test_the_wait_ends_by_timeout_or_command_and_the_lost_records_are_set_aside(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, JOURNAL_ONLY, controllers=1) as cluster:
        by_command, by_timeout = (Replicated(cluster, name, (1, 2)) for name in ("by-command", "by-timeout"))
        by_timeout.confirm(1, "a")
        by_command.confirm(1, ["a", "lost"])
        start_damaged_broker_alone(cluster, lambda: damage_newest_journal_block(cluster))
        run(binary, "cluster", "elect", by_command.topic, 0, "--unclean", "-b", cluster.clients[1])
        by_command.confirm(1, "b")
        assert by_timeout.produce(1, batch("x"))[0] == NOT_ENOUGH_REPLICAS
        run(binary, "config", "alter", "--broker", 1, "--set", "unclean.recovery.timeout.ms=100", "-b", cluster.clients[1])
        by_timeout.confirm(1, "b")
        assert cluster.of_shards(1, "unclean_leader_elections_total") == 2
        until("the election is logged", lambda: "leading after an unclean election" in cluster.path(1, "broker.log").read_text())
        has(cluster.path(1, "broker.log").read_text(), "partition is read-only", "leading after an unclean election")
        cluster.script("restart", 2)
        for p0 in (by_command, by_timeout):
            p0.await_isr(1, 2)
            assert p0.stored(2) == list("ab")
        (saved,) = cluster.path(2, "data/__set_aside").glob("*/*")
        assert saved.parent.name == "by-command-0" and b"lost" in saved.read_bytes()


@contextmanager
def mounted(image: pathlib.Path, place: pathlib.Path) -> Iterator[None]:
    run(*AS_ROOT, "mount", "-o", "loop,commit=600", image, place)
    try:
        run(*AS_ROOT, "chmod", "777", place)
        yield
    finally:
        run(*AS_ROOT, "umount", "--lazy", place)


def test_a_volume_that_fails_without_a_reboot_truncates_no_other_replica(binary: str, folder: pathlib.Path) -> None:
    image, volume = folder / "volume.img", folder / "volume"
    volume.mkdir()
    with open(image, "wb") as file:
        file.truncate(1 << 30)
    run("mkfs.ext4", "-q", "-F", image)
    # Any sync on the volume would save the newest records too.
    rare = ["log.flush.interval.ms", "log.dirs.hang.timeout.ms", "replica.high.watermark.checkpoint.interval.ms"]
    settings = [*SETTINGS, "log.flush.ahead.bytes=1073741824", *(f"{name}=600000" for name in rare)]
    with LocalCluster(binary, folder / "cluster", 3, settings, controllers=1) as cluster:
        data = cluster.path(1, "data")
        with mounted(image, volume):
            cluster.script("stop", 1)
            shutil.move(data, volume / "data")
            data.symlink_to(volume / "data")
            run("sync", "--file-system", volume)
            cluster.script("restart", 1)
            cluster.await_whole()
            p0, large = Replicated(cluster, "t"), batch_of_zeros(300_000)
            p0.confirm(1, "ab")
            for offset in range(2, 21):
                assert p0.produce(1, large) == (0, offset)
            cluster.freeze(1)
            cluster.freeze(CONTROLLER)
            shut_down(volume)
            kill(cluster, CONTROLLER, 1, 2, 3)
        await_detached(image, volume)
        with mounted(image, volume):
            assert end_offset(p0, 1) < 21, "the volume has lost nothing"
            for node in (CONTROLLER, 1):
                cluster.script("restart", node)
            until("the other brokers are fenced", lambda: cluster.metric(1, "brokers") == 1)
            cluster.script("restart", 2)
            expect_all_records(p0, (1, 2), 21)
            kill(cluster, 1)
