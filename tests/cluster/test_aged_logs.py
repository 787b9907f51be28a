"""Starts, truncations and repairs cost in proportion to what changed, not to what a log stores. The tests count, and measure no time."""

import contextlib
import json

import pytest
from confluent_kafka import Consumer, TopicPartition
from harness import aged_log
from harness.aged_log import CHECKPOINT, RECORDS_PER_SEGMENT, SEGMENT_BYTES, SEGMENT_TABLE, AgedLog, flip_bit, segment_file, value_at
from harness.aged_topic import CONFIGS, SCRUB_RATE, TOPIC, AgedTopic
from harness.command_line import CommandLine
from harness.local_cluster import run
from harness.produce_probe import producing
from harness.replicated import NOT_LEADER_OR_FOLLOWER
from testkit.directory_watch import DirectoryWatch

WAIT_S = 180
# Only a log of more than 256 segments is scanned in the background.
SEGMENTS = 300
HISTORY = {offset: value_at(offset) for offset in range(SEGMENTS * RECORDS_PER_SEGMENT)}
# Base offsets. Recovery may open the newest sealed segment, which starts at TAIL.
MIDDLE, TAIL = SEGMENTS // 2 * RECORDS_PER_SEGMENT, (SEGMENTS - 1) * RECORDS_PER_SEGMENT
LOST = MIDDLE + 1
BACKGROUND_RECOVERY = "recovering a log in the background"


def start_aged(start_cluster, brokers=3, scrub_rate=0):
    cluster = start_cluster(brokers, [*CONFIGS, f"{SCRUB_RATE}=0"], controllers=int(brokers > 1))
    topic = AgedTopic(cluster, AgedLog(SEGMENTS), WAIT_S)
    topic.fill()
    topic.set_scrub_rate(scrub_rate)
    topic.start()
    topic.wait("each replica has a segment table", lambda: all((path / SEGMENT_TABLE).exists() for path in topic.directories.values()))
    return topic


def old_segments(watch):
    """The base offsets of the opened segments and indexes, in the order of their opening."""
    return [offset for offset in map(aged_log.base_offset_of, watch.opened) if offset is not None and offset < TAIL]


def consumed_history(topic):
    configs = {"bootstrap.servers": topic.cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False}
    values = {}

    def consume():
        for message in consumer.consume(len(HISTORY), 0.1):
            assert not message.error(), message.error()
            values[message.offset()] = message.value().decode()
        return len(HISTORY) - 1 in values

    with contextlib.closing(Consumer(configs | {"check.crcs": True, "auto.offset.reset": "error"})) as consumer:
        consumer.assign([TopicPartition(TOPIC, 0, 0)])
        topic.wait("a consumer reaches the end of the history", consume)
    return {offset: value for offset, value in values.items() if offset in HISTORY}


def expect_whole_replica(topic, node):
    values = []

    def fetch_rest():
        while len(values) < len(HISTORY) and (more := topic.fetch(node, len(values), 1 << 20)[1]):
            values.extend(more)
        return len(values) >= len(HISTORY)

    topic.wait(f"broker {node} serves the history", fetch_rest)
    assert values[: len(HISTORY)] == list(HISTORY.values())


def read_until_found(topic, node, offset):
    def read():
        assert topic.fetch(node, offset)[1] in ([], [value_at(offset)])
        return topic.total("damaged_copies_total", node)

    topic.wait(f"broker {node} finds its damage", read)


def lose_record_everywhere(topic):
    for directory in topic.directories.values():
        flip_bit(directory, LOST)
    for node in reversed(topic.nodes):
        read_until_found(topic, node, LOST)


def damage_in_health(topic):
    problems = CommandLine(topic.cluster).json("cluster health", code=None).get("problems", [])
    return [problem for problem in problems if problem["kind"] == "damaged_records"]


def test_a_generated_log_verifies_until_a_bit_is_flipped(start_cluster, binary):
    topic = AgedTopic(start_cluster(1, CONFIGS), AgedLog(SEGMENTS), WAIT_S)
    topic.fill()
    run(binary, "log", "verify", topic.directories[1])
    bit = flip_bit(topic.directories[1], LOST)
    assert not bit.is_repaired()
    assert segment_file(MIDDLE) in run(binary, "log", "verify", topic.directories[1], code=3)


@pytest.mark.parametrize("after", [pytest.param("stop", marks=pytest.mark.long), "kill", "damaged-checkpoint"])
def test_a_start_opens_no_old_segment(start_cluster, after):
    topic = start_aged(start_cluster, brokers=1)
    topic.partition.confirm(1, ["newest"])
    newest = topic.partition.latest(1)[1] - 1
    topic.cluster.script("kill" if after == "kill" else "stop", 1)
    if after == "damaged-checkpoint":
        aged_log.damage_checkpoint(topic.directories[1])
    with DirectoryWatch(topic.directories[1]) as watch:
        topic.start()
    assert consumed_history(topic) == HISTORY
    assert topic.fetch(1, newest) == (0, ["newest"])
    assert watch.opened and watch.was_listed
    assert len(old_segments(watch)) == 0


@pytest.mark.long
def test_a_truncation_opens_no_old_segment_and_does_not_list_the_directory(start_cluster):
    topic = start_aged(start_cluster)
    truncations = topic.total("log_truncations_total", 3)
    topic.diverge()
    with DirectoryWatch(topic.directories[3]) as watch:
        topic.fail_over()
        topic.wait("broker 3 has truncated", lambda: topic.total("log_truncations_total", 3) > truncations)
    expect_whole_replica(topic, 3)
    assert (len(old_segments(watch)), watch.was_listed) == (0, False)


@pytest.mark.long
def test_a_removed_middle_segment_is_noticed_without_a_read_and_repaired(start_cluster):
    topic = start_aged(start_cluster)
    topic.cluster.script("stop", 3)
    for suffix in aged_log.SUFFIXES:
        (topic.directories[3] / segment_file(MIDDLE, suffix)).unlink()
    topic.start(3)
    topic.wait("the loss is noticed", lambda: topic.total("damaged_copies_total", 3))
    topic.wait("the segment is repaired", lambda: topic.total("repaired_segments_total", 3) and not topic.total("damaged_segments"))
    expect_whole_replica(topic, 3)
    assert topic.total("log_truncations_total", 3) == 0
    assert topic.total("repair_fetched_bytes_total", 3) <= 2 * SEGMENT_BYTES


@pytest.mark.parametrize(
    "distance", [10 * RECORDS_PER_SEGMENT + 1, pytest.param(1, marks=pytest.mark.long)], ids=["three-segments", "one-segment"]
)
def test_a_bad_bit_on_each_replica_is_repaired_in_place_while_no_produce_fails(start_cluster, distance):
    topic = start_aged(start_cluster)
    offsets = {node: MIDDLE + node * distance for node in topic.nodes}
    before = {name: topic.total(name) for name in ("isr_shrinks_total", "log_truncations_total")}
    with producing(topic.partition, interval_s=0.05) as produces:
        bits = [flip_bit(topic.directories[node], offset) for node, offset in offsets.items()]
        # The consumer is the first to meet the leader's damage, and has to wait for the repair.
        assert consumed_history(topic) == HISTORY
        for node, offset in offsets.items():
            read_until_found(topic, node, offset)
        topic.wait("every bit is repaired", lambda: all(bit.is_repaired() for bit in bits) and not topic.total("damaged_segments"))
        topic.wait("every repair is counted", lambda: all(topic.total("repaired_segments_total", node) for node in topic.nodes))
    assert produces.errors == []
    assert topic.is_in_sync()
    assert {name: topic.total(name) for name in before} == before
    for node in topic.nodes:
        assert 0 < topic.total("repair_fetched_bytes_total", node) <= 2 * SEGMENT_BYTES
        expect_whole_replica(topic, node)


@pytest.mark.long
def test_a_later_scrubbing_pass_finds_a_bit_that_flips_in_a_running_broker(start_cluster):
    topic = start_aged(start_cluster, scrub_rate=1 << 30)
    topic.wait("the history is scrubbed", lambda: topic.total("scrubbed_bytes_total", 3) >= SEGMENTS * SEGMENT_BYTES)
    topic.wait("a pass has ended", lambda: topic.total("scrub_passes_total", 3))
    assert topic.total("damaged_copies_total") == 0
    bit = flip_bit(topic.directories[3], MIDDLE)
    topic.wait("the bit is found and repaired", lambda: topic.total("damaged_copies_total", 3) and bit.is_repaired())


@pytest.mark.long
def test_scrubbing_resumes_after_a_restart(start_cluster):
    def stored_position():
        return [path.read_bytes() for path in topic.cluster.path(3, "data").rglob("scrub-position")]

    # At this rate a pass takes five minutes, so the restart interrupts the first pass.
    topic = start_aged(start_cluster, scrub_rate=SEGMENT_BYTES)
    topic.wait("some segments are scrubbed", lambda: topic.total("scrubbed_bytes_total", 3) >= 3 * SEGMENT_BYTES)
    earlier = stored_position()
    topic.wait("a later position is stored", lambda: stored_position() not in ([], [b""], earlier))
    topic.cluster.script("stop", 3)
    with DirectoryWatch(topic.directories[3]) as watch:
        topic.start(3)
        topic.wait("scrubbing continues", lambda: old_segments(watch.poll()))
    assert old_segments(watch)[0] > 0


def test_damage_outlasts_a_restart(start_cluster):
    topic = start_aged(start_cluster)
    lose_record_everywhere(topic)
    topic.wait("the damage is stored", lambda: all((path / "damaged-segments").exists() for path in topic.directories.values()))
    # All at once, because a running replica that asks for the record would make the others find their damage again.
    topic.cluster.script("stop")
    topic.start()
    topic.wait("each replica knows its damage", lambda: all(topic.total("damaged_segments", node) == 1 for node in topic.nodes))
    topic.wait("health names the damage", lambda: damage_in_health(topic))


def test_a_record_that_all_replicas_lost_is_named_and_not_skipped_until_unclean_elections_are_enabled(start_cluster):
    topic = start_aged(start_cluster)
    lose_record_everywhere(topic)
    topic.wait("health names the topic", lambda: f'"{TOPIC}"' in json.dumps(damage_in_health(topic)))
    topic.partition.confirm(topic.partition.await_isr(*topic.nodes), ["still writable"])
    for node in topic.nodes:
        assert topic.fetch(node, LOST, 1 << 20) == (NOT_LEADER_OR_FOLLOWER, [])
        assert topic.fetch(node, LOST - 1, 1 << 20)[1] in ([], [value_at(LOST - 1)])
    topic.set_config("unclean.leader.election.enable", "true")
    topic.wait("the record is given up", lambda: not topic.total("damaged_segments") and not damage_in_health(topic))
    assert consumed_history(topic) == {offset: value for offset, value in HISTORY.items() if offset != LOST}


@pytest.mark.parametrize("brokers", [1, pytest.param(3, marks=pytest.mark.long)])
def test_a_log_that_needs_a_full_scan_opens_in_the_background_and_is_whole(start_cluster, brokers):
    topic = start_aged(start_cluster, brokers)
    node = topic.nodes[-1]
    topic.cluster.script("stop", node)
    broker_log = topic.cluster.path(node, "broker.log")
    earlier = broker_log.read_text().count(BACKGROUND_RECOVERY)
    for name in (CHECKPOINT, SEGMENT_TABLE):
        (topic.directories[node] / name).unlink()
    topic.start(node)
    topic.wait("the partition is open", lambda: topic.total("partitions_not_open", node) == 0)
    expect_whole_replica(topic, node)
    assert topic.total("log_truncations_total", node) == topic.total("damaged_copies_total", node) == 0
    topic.wait("the recovery is logged", lambda: broker_log.read_text().count(BACKGROUND_RECOVERY) > earlier)
