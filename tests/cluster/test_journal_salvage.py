"""A partition with one replica after kill -9: lost sectors of the journal, and what the broker logs as an error."""

import concurrent.futures
import os
import socket
import time

import pytest
import release_data
from harness import releases
from harness.group_wire import PRODUCE, Wire, array, blob, int16, int32, string
from harness.local_cluster import until
from harness.replicated import Replicated, batch

SETTINGS = [f"log.journal.bytes={4 << 20}", f"cores={min(os.sched_getaffinity(0))}"]
# With these configs, the file has the only copy of a small batch.
RING_CONFIGS = {"0.ring": ["log.ack.buffer.bytes=0"], "0.acks": ["log.flush.interval.ms=600000", "log.flush.only.replica=false"]}
# The header reports a block within two seconds.
HEADER_DELAY_S = 4
# A batch has a multiple of 8 bytes, so no sector ends inside a base offset. If only its leading zeros were lost, the batch would be intact.
BATCH_COUNT, VALUE_BYTES = 60, 44
BATCH_BYTES = len(batch("." * VALUE_BYTES))
# The first page ends after a whole batch header of 61 bytes, which tells damage from an interrupted write.
assert BATCH_BYTES % 8 == 0 and 4096 % BATCH_BYTES >= 61
# A record ends with the count of its headers.
VALUE_AT = BATCH_BYTES - VALUE_BYTES - 1


def values_of(topic):
    return [f"{topic.topic}-{offset}".ljust(VALUE_BYTES, ".") for offset in range(BATCH_COUNT)]


def write_at_once(cluster, topics):
    """The requests arrive together, so an entry holds many batches."""
    requests = [topic.produce_request(batch(value)) for topic in topics for value in values_of(topic)]
    until("the partitions are open", lambda: all(topic.latest(1) == (0, 0) for topic in topics))
    with Wire(cluster.clients[1]) as wire:
        wire.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        for request in requests:
            wire.send(*request)
        wire.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
        assert [Replicated.produced(wire.receive())[0] for _ in requests] == [0] * len(requests)


def destroy_sector(cluster, topics, victim, filling, name="0.ring"):
    """Overwrites the sector with the head of the victim's first entry. Returns the values whose batches are intact."""
    path = cluster.path(1, f"data/__journal/{name}")
    whole = path.read_bytes()
    starts = {value: whole.index(value.encode()) - VALUE_AT for topic in topics for value in values_of(topic)}
    start = (starts[values_of(victim)[0]] - 30) // len(filling) * len(filling)
    damaged = whole[:start] + filling + whole[start + len(filling) :]
    path.write_bytes(damaged)
    # A later entry may repeat the batches in the last sector of the lost one.
    return {value for value, at in starts.items() if whole[at : at + BATCH_BYTES] in damaged}


def read(cluster, topic):
    return {record.offset: record.value.decode() for record in release_data.consume(cluster.bootstrap, topic.topic, 0)}


@pytest.mark.parametrize("file", RING_CONFIGS)
@pytest.mark.parametrize(
    ("victim", "filling"),
    [
        pytest.param(0, bytes(512), id="first sector"),
        pytest.param(1, bytes(512), id="between entries", marks=pytest.mark.long),
        pytest.param(0, b"\xa5" * 4096, id="first page", marks=pytest.mark.long),
        pytest.param(1, b"\xa5" * 4096, id="page between entries", marks=pytest.mark.long),
    ],
)
def test_a_lost_sector_costs_only_its_own_batches_and_no_offset_is_assigned_again(start_cluster, victim, filling, file):
    cluster = start_cluster(1, [*SETTINGS, *RING_CONFIGS[file]])
    *topics, later, idle = (Replicated(cluster, name, (1,)) for name in ("one", "two", "later", "idle"))
    write_at_once(cluster, topics)
    later.confirm(1, "a")
    cluster.script("kill", 1)
    intact = destroy_sector(cluster, topics, topics[victim], filling, file)
    cluster.script("restart", 1)
    for topic in (*topics, idle):
        topic.confirm(1, ["new"])
    for topic in topics:
        kept = {offset: value for offset, value in enumerate(values_of(topic)) if value in intact}
        assert read(cluster, topic) == kept | {BATCH_COUNT: "new"}
    assert read(cluster, idle) == {0: "new"}
    log = cluster.path(1, "broker.log").read_text()
    assert "the journal has lost records" in log
    # On a busy machine the lost entry may be so short that the next one repeats all of it.
    assert ("records are lost to damage" in log) == (len(intact) < len(topics) * BATCH_COUNT)


@pytest.mark.long
def test_the_newest_block_of_many_partitions_loses_no_offset_once_the_header_reports_it(start_cluster):
    """The summary of such a block does not fit into the ring's header."""
    cluster, indexes = start_cluster(1, [*SETTINGS, *RING_CONFIGS["0.ring"]]), range(400)
    topic, ring = Replicated(cluster, "wide", (1,), partitions=len(indexes)), cluster.path(1, "data/__journal/0.ring")

    def produce_to_all(value):
        """The error code and the offset of each partition."""
        batches = array([string(topic.topic) + array([int32(index) + blob(batch(value)) for index in indexes])])
        answer = topic.ask(1, PRODUCE, 7, string(None) + int16(-1) + int32(30_000) + batches)
        answer.int32(), answer.string()
        return set(answer.array(lambda: answer.take(">ihqqq")[1:3]))

    # The first batches may wait for their segment files, and then share no block.
    assert [produce_to_all(value) for value in ("first", "second")] == [{(0, 0)}, {(0, 1)}]
    time.sleep(HEADER_DELAY_S)
    cluster.script("kill", 1)
    whole = ring.read_bytes()
    start = whole.rindex(b"second") // 4096 * 4096
    ring.write_bytes(whole[:start] + bytes(4096) + whole[start + 4096 :])
    cluster.script("restart", 1)
    until("the broker leads", lambda: topic.latest(1) == (0, 2))
    assert produce_to_all("third") == {(0, 2)}


# The first run compiles the release.
@pytest.mark.long
@pytest.mark.alone
@pytest.mark.timeout(3600)
def test_a_journal_of_9d6cf59b_keeps_the_intact_batches_that_a_later_entry_continues(start_cluster, binary):
    cluster = start_cluster(1, SETTINGS, binary=str(releases.build("9d6cf59b")))
    one, two, idle = (Replicated(cluster, name, (1,)) for name in ("one", "two", "idle"))
    write_at_once(cluster, [one, two])
    one.confirm(1, ["later"])
    cluster.script("kill", 1)
    intact = destroy_sector(cluster, [one, two], one, bytes(512))
    cluster.script("restart", 1, "--binary", binary)
    for topic, later in ((one, {BATCH_COUNT: "later"}), (two, {})):
        assert read(cluster, topic) == {offset: value for offset, value in enumerate(values_of(topic)) if value in intact} | later
    # The lost sector may have held a whole entry of this partition.
    idle.confirm(1, ["new"])
    assert min(read(cluster, idle)) > 0


@pytest.mark.long
def test_a_torn_write_before_the_first_checkpoint_is_no_error_but_damage_is(start_cluster):
    cluster = start_cluster(1, ["log.journal.bytes=0"])
    short, zeroed, damaged = topics = [Replicated(cluster, name, (1,)) for name in ("short", "zeroed", "damaged")]
    write_at_once(cluster, topics)
    cluster.script("kill", 1)
    for topic, rest in ((short, b""), (zeroed, bytes(8192)), (damaged, b"\xa5" * 8192)):
        assert not (topic.directory(1) / "partition.checkpoint").exists()
        (segment,) = topic.segments(1)
        segment.write_bytes(segment.read_bytes()[:4096] + rest)
    cluster.script("restart", 1)
    for topic in topics:
        topic.confirm(1, ["new"])
    errors = [line for line in cluster.path(1, "broker.log").read_text().splitlines() if "ERROR" in line]
    assert errors and all("damaged-0" in line for line in errors), errors


@pytest.mark.long
def test_nodes_that_start_together_log_no_refused_peer(start_cluster):
    cluster = start_cluster(3)
    topic = Replicated(cluster, "orders", partitions=30)
    for _ in range(3):
        for node in cluster.clients:
            cluster.script("kill", node)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: cluster.script("restart", node), list(cluster.clients)))
        topic.await_isr(1, 2, 3)
    for node in cluster.clients:
        cluster.expect_not_logged(node, "refused a peer")
