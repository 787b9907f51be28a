"""Transactions through a power loss of a single broker with default configs."""

import collections
import contextlib

from confluent_kafka import Producer
from harness.command_line import CommandLine
from harness.local_cluster import WAIT_S, LocalCluster

from .disks import Disk, shut_down

PARTITION_COUNT = 4
SETTINGS = ["transaction.state.log.num.partitions=1", "log.journal.bytes=4194304"]


def lose_power(cluster, disk):
    shut_down(disk.path)
    cluster.script("kill", 1)
    disk.mount_again()
    cluster.script("restart", 1)


def start_producer(cluster):
    """Also aborts the transaction that the previous producer left open."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0, "transactional.id": "writer", "linger.ms": 0})
    producer.init_transactions(WAIT_S)
    producer.list_topics("t", WAIT_S)
    return producer


def write(producer, value):
    producer.begin_transaction()
    for partition in range(PARTITION_COUNT):
        # The last batch is large enough to bypass the journal.
        padding = b"x" * 300_000 * (partition == PARTITION_COUNT - 1)
        producer.produce("t", value, partition=partition, headers={"padding": padding})
    assert producer.flush(WAIT_S) == 0


def test_a_power_loss_keeps_each_acknowledged_commit_whole_and_leaves_nothing_open(binary, folder):
    with contextlib.ExitStack() as ends:
        disk = Disk(folder, 1, ends)
        (disk.path / "data").mkdir()
        (folder / "node-1").mkdir()
        (folder / "node-1/data").symlink_to(disk.path / "data")
        cluster = ends.enter_context(LocalCluster(binary, folder, 1, SETTINGS))
        corelog, committed = CommandLine(cluster), []
        corelog.create_topic("t", f"--partitions {PARTITION_COUNT}")
        for leaves_open in (False, True, False):
            producer = start_producer(cluster)
            for _ in range(3):
                committed.append(f"committed-{len(committed)}")
                write(producer, committed[-1])
                producer.commit_transaction(WAIT_S)
            if leaves_open:
                write(producer, "open")
            lose_power(cluster, disk)
        start_producer(cluster)
        visible = collections.Counter(corelog.lines("consume t -e --isolation read_committed"))
        assert visible == dict.fromkeys(committed, PARTITION_COUNT)
        assert corelog.json("transaction list --hanging") == []
