"""No election moves the log start offset or the compacted end back."""

import shutil
import subprocess

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from harness.local_cluster import WAIT_S, until
from harness.replicated import Replicated, batch
from test_lowered_bounds import OFFSET_OUT_OF_RANGE
from test_power_loss import elect_unclean
from test_short_leaders import BROKERS, UNCLEAN, await_log_line, set_aside


def next_offset(topic: Replicated, node: int, value: str = "new") -> int:
    replies = []
    until(f"{value} is acknowledged", lambda: replies.append(topic.produce(node, batch(value))) or replies[-1][0] == 0)
    return replies[-1][1]


def numbered(first: int, end: int) -> list[str]:
    return [f"<record {number}>" for number in range(first, end)]


def leave_broker_1_behind(start_cluster, *configs: str) -> Replicated:
    """Broker 1 has the offsets below 10, and broker 2 those below 60. Only broker 2 runs."""
    topic = Replicated(start_cluster(2, controllers=1), "t", BROKERS, ["min.insync.replicas=1", *configs])
    topic.confirm(1, numbered(0, 10))
    topic.cluster.script("stop", 1)
    topic.await_isr(2)
    topic.confirm(2, numbered(10, 60))
    return topic


def remove_segments_below(topic: Replicated, node: int, offset: int, keeps_table: bool) -> None:
    """With its segment table, the broker knows which segments are missing, and first tries to repair them in place."""
    for segment in topic.segments(node):
        if int(segment.stem) < offset:
            segment.unlink()
    if not keeps_table:
        (topic.directory(node) / "segment-table.tmp").unlink()


def test_an_unclean_leader_whose_log_ends_below_the_log_start_continues_there(start_cluster):
    topic = leave_broker_1_behind(start_cluster, UNCLEAN)
    assert topic.delete_before(2, 50) == 0
    topic.cluster.script("stop", 2)
    topic.cluster.script("restart", 1)
    assert next_offset(topic, 1) == 50
    assert topic.fetch(1, 9)[0] == OFFSET_OUT_OF_RANGE
    topic.cluster.script("restart", 2)
    topic.await_isr(*BROKERS)
    assert topic.fetch(1, 50)[2] == topic.stored(2)[-1:] == ["new"]
    assert [value for value in numbered(50, 60) if value.encode() not in set_aside(topic, 2)] == []
    assert not set_aside(topic, 1)


@pytest.mark.parametrize(
    ("new_count", "keeps_table"),
    [(0, False), pytest.param(70, False, marks=pytest.mark.long), pytest.param(0, True, marks=pytest.mark.long)],
    ids=["shorter", "different", "with table"],
)
def test_a_replica_without_its_first_segment_sets_aside_what_the_unclean_leader_lacks(start_cluster, new_count, keeps_table):
    topic = leave_broker_1_behind(start_cluster, UNCLEAN, "segment.ms=1")
    topic.cluster.script("stop", 2)
    remove_segments_below(topic, 2, 16, keeps_table)
    topic.cluster.script("restart", 1)
    await_log_line(topic, "leading after an unclean election")
    topic.confirm(1, ["other"] * new_count)
    topic.cluster.script("restart", 2)
    topic.await_isr(*BROKERS)
    saved = set_aside(topic, 2)
    assert [value for value in numbered(16, 60) if value.encode() not in saved] == []
    until("broker 2 has the leader's log", lambda: topic.stored(2) == numbered(0, 10) + ["other"] * new_count)


def test_a_follower_sets_aside_the_first_records_that_a_manually_elected_leader_has_lost(start_cluster):
    topic = leave_broker_1_behind(start_cluster, "segment.ms=1")
    topic.cluster.script("stop", 2)
    remove_segments_below(topic, 2, 20, keeps_table=False)
    topic.cluster.script("restart", 2)
    elect_unclean(topic, 2)
    topic.cluster.script("restart", 1)
    topic.await_isr(*BROKERS)
    assert [value for value in numbered(0, 10) if value.encode() not in set_aside(topic, 1)] == []


def test_an_only_replica_whose_log_is_given_up_continues_after_its_deleted_records(start_cluster):
    topic = Replicated(start_cluster(1, controllers=1), "t", (1,))
    topic.confirm(1, "abcde")
    assert topic.delete_before(1, 3) == 0
    topic.cluster.script("stop", 1)
    shutil.rmtree(topic.directory(1))
    topic.cluster.script("restart", 1)
    elect_unclean(topic)
    assert next_offset(topic, 1) == 3


def read_committed(topic: Replicated) -> list[str]:
    config = {"bootstrap.servers": topic.cluster.clients[1], "group.id": "unused", "enable.partition.eof": True, "log_level": 0}
    consumer = Consumer(config | {"isolation.level": "read_committed", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic.topic, 0, OFFSET_BEGINNING)])
    values = []
    while not (message := consumer.poll(WAIT_S)).error():
        values.append(message.value().decode())
    consumer.close()
    assert message.error().code() == KafkaError._PARTITION_EOF
    return values


def test_a_leader_below_the_compacted_end_keeps_its_records_aborts_its_open_transaction_and_skips_forward(start_cluster):
    configs = ["log.cleaner.backoff.ms=100", "transaction.state.log.num.partitions=1", "transaction.state.log.min.isr=1"]
    cluster = start_cluster(2, configs, controllers=1)
    compacted = ["cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0"]
    compacted += ["min.insync.replicas=1", UNCLEAN]
    topic, snapshot = Replicated(cluster, "t", BROKERS, compacted), cluster.folder / "snapshot"
    client = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
    plain, transactional = Producer(client), Producer(client | {"transactional.id": "t"})

    def write(producer, key, value):
        producer.produce("t", value, key, partition=0)
        assert producer.flush(WAIT_S) == 0

    write(plain, "kept", "kept")
    transactional.init_transactions(WAIT_S)
    transactional.begin_transaction()
    write(transactional, "aborted", "aborted")
    cluster.script("stop", 1)
    shutil.copytree(topic.directory(1), snapshot)
    cluster.script("restart", 1)
    topic.await_isr(*BROKERS)
    transactional.abort_transaction(WAIT_S)
    write(plain, "deleted", "deleted")
    write(plain, "deleted", None)

    def has_lost_tombstone():
        write(plain, "other", "other")
        keys = [record.get("key") or {} for stored in topic.batches(1) for record in stored["records"]]
        return all(key.get("text") != "deleted" for key in keys)

    until("all replicas have compacted past the tombstone", has_lost_tombstone)
    for node in BROKERS:
        cluster.script("stop", node)
    shutil.rmtree(topic.directory(1))
    snapshot.rename(topic.directory(1))
    cluster.script("restart", 1)
    topic.await_isr(1)
    offsets = []
    plain.produce("t", "new", "new", partition=0, on_delivery=lambda error, message: offsets.append(error or message.offset()))
    assert plain.flush(WAIT_S) == 0
    assert offsets[0] >= 5, "the offsets up to the tombstone's are not assigned again"
    assert read_committed(topic) == ["kept", "new"]
    cluster.script("kill", 1)
    for node in BROKERS:
        cluster.script("restart", node)
    topic.await_isr(*BROKERS)
    assert read_committed(topic) == ["kept", "new"]


def test_an_emptied_follower_with_an_epoch_that_the_leader_lacks_rejoins(start_cluster):
    cluster = start_cluster(2, controllers=1)
    topic = Replicated(cluster, "t", BROKERS, ["min.insync.replicas=1", UNCLEAN])
    topic.confirm(1, "ab")
    cluster.script("stop", 2)
    topic.await_isr(1)
    topic.confirm(1, "cdefgh")
    cluster.script("stop", 1)
    cluster.script("restart", 2)
    topic.confirm(2, "X")
    assert topic.delete_before(2, 3) == 0
    cluster.script("stop", 2)
    cluster.script("restart", 1)
    topic.confirm(1, "Y")
    cluster.script("restart", 2)
    topic.await_isr(*BROKERS)
    assert topic.stored(2)[-1] == "Y"


@pytest.mark.long
def test_a_mirror_whose_log_is_given_up_copies_the_batch_around_its_log_start_again(start_cluster, binary):
    source, target = start_cluster(1), start_cluster(1)
    original, copy = Replicated(source, "t", (1,)), Replicated.__new__(Replicated)
    copy.cluster, copy.topic = target, "t"
    producer = Producer({"bootstrap.servers": source.bootstrap, "linger.ms": 5000, "batch.num.messages": 10, "log_level": 0})
    producer.list_topics("t", WAIT_S)
    for value in numbered(0, 10):
        producer.produce("t", value, partition=0)
    assert producer.flush(WAIT_S) == 0 and len(original.batches(1)) == 1
    mirror = subprocess.Popen([binary, "mirror", "run", "--source", source.bootstrap, "-b", target.bootstrap, "--replication-factor", "1"])
    try:
        until("the batch is copied", lambda: copy.latest(1) == (0, 10))
        assert original.delete_before(1, 5) == 0
        until("the deletion is copied", lambda: copy.fetch(1, 0)[0] == OFFSET_OUT_OF_RANGE)
        target.script("stop", 1)
        shutil.rmtree(copy.directory(1))
        target.script("restart", 1)
        elect_unclean(copy)
        original.confirm(1, "x")
        until("the mirror has caught up", lambda: copy.latest(1) == (0, 11))
    finally:
        mirror.terminate()
        mirror.wait()


def test_a_truncation_sets_a_whole_segment_aside_without_copying_it(start_cluster):
    topic = leave_broker_1_behind(start_cluster, UNCLEAN, "segment.ms=1")
    topic.cluster.script("stop", 2)
    (first_lacking,) = (segment for segment in topic.segments(2) if int(segment.stem) == 10)
    inode = first_lacking.stat().st_ino
    topic.cluster.script("restart", 1)
    topic.confirm(1, ["new"])
    topic.cluster.script("restart", 2)
    topic.await_isr(*BROKERS)
    (saved,) = topic.cluster.path(2, "data/__set_aside/t-0").glob(f"{first_lacking.name}*")
    assert saved.stat().st_ino == inode and b"<record 10>" in saved.read_bytes() and b"new" not in saved.read_bytes()
    assert topic.stored(2) == [*numbered(0, 10), "new"]
