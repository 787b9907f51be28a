"""State that releases since 27702d58 keep: the segment table of a long log, and the loss marks that a power loss and damage leave.

The cluster is that of level_6.py. `write` restarts a node, so call it before the `write` of the lower levels.
The archives in tests/releases hold this state, so never change what is written here.
"""

import contextlib
import pathlib

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from ..commits import fetch_commit
from harness.local_cluster import WAIT_S, LocalCluster, until
from harness.replicated import states
from harness.schema_wire import SchemaWire

from .boot_id import under_new_boot_id
from .features import NODES, as_super_user, await_all, consume, produce
from .level_6 import write_batches

LONG, SHORTENED, DAMAGED, UNSYNCED, DEFERRING, CREDITS = TOPICS = ("long", "shortened", "damaged", "unsynced", "deferring", "credits")
SEGMENT_TABLE = "segment-table.tmp"
# Each of these records fills a segment. Offset 1 has an aborted record before them, and offset 2 its marker.
LONG_VALUES = [str(number).ljust(600_000, ".") for number in range(20)]
LONG_FIRST_OFFSET = 3
# Later than the marker, which has the time at which it was written.
LONG_FIRST_TIMESTAMP_MS = 4_000_000_000_000
# It has the only replica of each topic that loses records.
LOSING_NODE = 3
MARK_KINDS = {SHORTENED: {"tail"}, DAMAGED: {"damage"}, UNSYNCED: {"tail", "unsynced"}}
# From 0a0d097a on, damage also gets these marks.
ORDERING_KINDS = {"ordered", "tail", "unsynced"}
SURVIVING_VALUES, LATER_VALUES = ["a", "b", "c"], ["f", "g", "h", "i"]
# The first two groups have committed two lost records. The third has committed the same offset after the loss.
GROUP_WITHOUT_EPOCH, GROUP_WITH_EPOCH, GROUP_AFTER_LOSS = "before-loss", "before-loss-with-epoch", "after-loss"
LOST_END = len(SURVIVING_VALUES) + 2
# A batch of this size bypasses the journal, and exceeds transaction.flush.defer.bytes.per.second.
LARGE_BYTES = 300_000
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR and CONCURRENT_TRANSACTIONS
RETRIABLE_ERRORS = {14, 15, 16, 51}


def write(cluster: LocalCluster, binary: str, defers: bool = True) -> None:
    """`binary` is the release itself, not a launcher that sets a boot id.

    `defers` says that it defers the syncs of an only replica, as releases up to 0a0d097a do. Otherwise UNSYNCED loses nothing.
    """
    kept = {"retention.ms": "-1"}
    # With this flush.ms, a small batch stays in the ack buffer.
    unsynced = {"flush.ms": "3600000"}
    alone = {SHORTENED: unsynced, UNSYNCED: unsynced, DEFERRING: unsynced, DAMAGED: {"flush.messages": "1"}}
    topics = [NewTopic(name, 1, replica_assignment=[[LOSING_NODE]], config=kept | config) for name, config in alone.items()]
    topics += [NewTopic(LONG, 1, len(NODES), config=kept | {"segment.bytes": "1048576", "message.timestamp.after.max.ms": str(1 << 60)})]
    topics += [NewTopic(CREDITS, 1, replica_assignment=[[1]], config=kept)]
    admin = AdminClient(as_super_user(cluster))
    await_all(admin.create_topics(topics))
    until("all brokers know the topics", lambda: all(states(address, name) for address in cluster.clients.values() for name in TOPICS))
    write_losses(cluster, binary, defers)
    write_long_log(cluster)
    expect_files(cluster.folder, defers)


def expect_files(folder: pathlib.Path, defers: bool = True) -> None:
    """Each replica of the long log has a table, and each topic that has lost records has its mark. `folder` is the cluster's."""
    assert nodes_with_table(folder) == set(NODES), f"only the nodes {nodes_with_table(folder)} have a segment table"
    for topic, kinds in (MARK_KINDS if defers else MARK_KINDS | {UNSYNCED: {"tail"}}).items():
        found = mark_kinds(folder, topic)
        assert found == kinds | (ORDERING_KINDS if "ordered" in found else set()), f"{topic} has the loss marks {found}"


def nodes_with_table(folder: pathlib.Path) -> set[int]:
    return {node for node in NODES if any(folder.glob(f"node-{node}/*/{LONG}-0/{SEGMENT_TABLE}"))}


def mark_kinds(folder: pathlib.Path, topic: str) -> set[str]:
    return {mark.name.partition("-")[0] for mark in folder.glob(f"node-{LOSING_NODE}/*/{topic}-0/*.loss")}


def send(producer: Producer, topic: str, value: str, timestamp_ms: int = 0) -> None:
    errors = []
    producer.produce(topic, value.encode(), partition=0, timestamp=timestamp_ms, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(WAIT_S) == 0 and errors == [None], f"{topic} does not acknowledge: {errors}"


def begin_transaction(cluster: LocalCluster, topic: str) -> Producer:
    """The topic's name is the transactional id. Aborts the open transaction of that id, if there is one."""
    producer = Producer(as_super_user(cluster) | {"transactional.id": topic, "transaction.timeout.ms": 900_000})
    producer.init_transactions(WAIT_S)
    producer.list_topics(timeout=WAIT_S)
    producer.begin_transaction()
    return producer


def write_long_log(cluster: LocalCluster) -> None:
    plain = Producer(as_super_user(cluster) | {"enable.idempotence": True})
    send(plain, LONG, "first", LONG_FIRST_TIMESTAMP_MS - 1)
    aborting = begin_transaction(cluster, LONG)
    send(aborting, LONG, "aborted", LONG_FIRST_TIMESTAMP_MS - 1)
    aborting.abort_transaction(WAIT_S)
    until("the marker is written", lambda: end_offset(cluster, LONG) == LONG_FIRST_OFFSET)
    for number, value in enumerate(LONG_VALUES):
        send(plain, LONG, value, LONG_FIRST_TIMESTAMP_MS + number)
    until("each replica has a segment table", lambda: nodes_with_table(cluster.folder) == set(NODES))


def end_offset(cluster: LocalCluster, topic: str) -> int:
    consumer = Consumer(as_super_user(cluster) | {"group.id": "unused", "isolation.level": "read_uncommitted"})
    _, end = consumer.get_watermark_offsets(TopicPartition(topic, 0), WAIT_S)
    consumer.close()
    return end


def check_long_log(cluster: LocalCluster, round_number: int = 1) -> None:
    """The table has the segments' offsets and timestamps, and the aborted transaction. Rounds count from 1."""
    assert produce(as_super_user(cluster) | {"enable.idempotence": True}, LONG, "new") is None
    values = consume(cluster, LONG, isolation="read_committed")
    assert values == ["first", *LONG_VALUES, *["new"] * round_number], f"{LONG} has {[value[:8] for value in values]}"
    consumer = Consumer(as_super_user(cluster) | {"group.id": "unused"})
    for number in range(len(LONG_VALUES)):
        (found,) = consumer.offsets_for_times([TopicPartition(LONG, 0, LONG_FIRST_TIMESTAMP_MS + number)], WAIT_S)
        assert found.offset == LONG_FIRST_OFFSET + number, f"the timestamp of record {number} leads to offset {found.offset}"
    consumer.close()
    until("each replica has a segment table", lambda: nodes_with_table(cluster.folder) == set(NODES))


def begin_deferred_transaction(cluster: LocalCluster, topic: str) -> None:
    """For the next 10 s, the topic's replica has the mark `deferring`."""
    producer = begin_transaction(cluster, topic)
    send(producer, CREDITS, f"the credit for {topic}")
    send(producer, topic, "large".ljust(LARGE_BYTES, "."))
    until(f"{topic} defers its syncs", lambda: "deferring" in mark_kinds(cluster.folder, topic))
    send(producer, topic, "large".ljust(LARGE_BYTES, "."))


def write_losses(cluster: LocalCluster, binary: str, defers: bool) -> None:
    """Leaves two open transactions that have each lost a batch, and two groups that have committed lost records.

    The records that the power loss takes are never sent. That leaves the same files, whenever the broker writes.
    """
    damaged = begin_transaction(cluster, DAMAGED)
    send(damaged, CREDITS, f"the credit for {DAMAGED}")
    for value in ("the victim", "intact"):
        send(damaged, DAMAGED, value.ljust(LARGE_BYTES, "."))
    write_batches(cluster, SHORTENED, 1, SURVIVING_VALUES)
    commit(cluster, GROUP_WITHOUT_EPOCH, TopicPartition(SHORTENED, 0, LOST_END))
    commit(cluster, GROUP_WITH_EPOCH, TopicPartition(SHORTENED, 0, LOST_END, leader_epoch=0))
    if defers:
        begin_deferred_transaction(cluster, UNSYNCED)
    cluster.script("kill", LOSING_NODE)
    (segment,) = cluster.path(LOSING_NODE, "").glob(f"*/{DAMAGED}-0/*.log")
    with segment.open("r+b") as file:
        file.seek(file.read(LARGE_BYTES).index(b"the victim"))
        file.write(b"garbage")
    cluster.script("restart", LOSING_NODE, "--binary", under_new_boot_id(binary, cluster.folder))
    write_batches(cluster, SHORTENED, 1, LATER_VALUES)
    commit(cluster, GROUP_AFTER_LOSS, TopicPartition(SHORTENED, 0, LOST_END))
    # After this clean stop, only the marks show the losses.
    cluster.script("restart", LOSING_NODE)
    cluster.await_whole()
    check_groups(cluster)


def commit(cluster: LocalCluster, group: str, offset: TopicPartition) -> None:
    # A fetch of offsets waits for the coordinator, and a commit does not.
    committed_offset(cluster, group, offset.topic)
    consumer = Consumer(as_super_user(cluster) | {"group.id": group})
    consumer.commit(offsets=[offset], asynchronous=False)
    consumer.close()


def committed_offset(cluster: LocalCluster, group: str, topic: str) -> int:
    with contextlib.closing(Consumer(as_super_user(cluster) | {"group.id": group})) as consumer:
        return int(fetch_commit(consumer, topic).offset)


def check_groups(cluster: LocalCluster) -> None:
    """A group that has committed lost records continues with the first later record. The other group is not rewound."""
    assert consume(cluster, SHORTENED) == SURVIVING_VALUES + LATER_VALUES, f"{SHORTENED} has other records"
    expected = {GROUP_WITHOUT_EPOCH: len(SURVIVING_VALUES), GROUP_WITH_EPOCH: len(SURVIVING_VALUES), GROUP_AFTER_LOSS: LOST_END}
    for group, offset in expected.items():
        committed = committed_offset(cluster, group, SHORTENED)
        assert committed == offset, f"{group} continues at {committed} instead of {offset}"


def try_commit(cluster: LocalCluster, transactional_id: str) -> int:
    """Sends the EndTxn of the producer that has opened the transaction, and returns the error code."""

    def outcome() -> list[int]:
        for address in cluster.clients.values():
            with SchemaWire(address) as wire:
                (state,) = wire.ask("DescribeTransactions", {"TransactionalIds": [transactional_id]})["TransactionStates"]
                if state["ErrorCode"] in RETRIABLE_ERRORS:
                    continue
                assert state["ErrorCode"] == 0, f"the transaction {transactional_id} is gone: {state}"
                producer = {name: state[name] for name in ("TransactionalId", "ProducerId", "ProducerEpoch")}
                if (error := wire.ask("EndTxn", producer | {"Committed": True}, 3)["ErrorCode"]) not in RETRIABLE_ERRORS:
                    return [error]
        return []

    return int(until(f"the coordinator of {transactional_id} decides", outcome)[0])


def check_transactions(cluster: LocalCluster, was_deferring: bool = False, defers: bool = True) -> None:
    """No transaction that may have lost a batch commits, and the next transaction of each producer does.

    `was_deferring` says that the machine has rebooted while DEFERRING had its mark and an open transaction. `defers` is as for `write`.
    """
    topics = [DAMAGED, *([UNSYNCED] if defers else []), *([DEFERRING] if was_deferring else [])]
    for topic in topics:
        assert try_commit(cluster, topic) != 0, f"the transaction {topic} has committed without all its batches"
    for topic in topics:
        producer = begin_transaction(cluster, topic)
        send(producer, CREDITS, f"a new credit for {topic}")
        producer.commit_transaction(WAIT_S)
    expected = [f"a new credit for {topic}" for topic in topics]
    until(f"read_committed gives {expected}", lambda: consume(cluster, CREDITS, isolation="read_committed") == expected)
    for topic in topics:
        assert consume(cluster, topic, isolation="read_committed") == [], f"{topic} shows records of an aborted transaction"
