"""A reboot that loses nothing fails no commit whose batches are known to be there. Needs root or sudo.

A new mount stands for the reboot, as in test_reboot.py.
"""

import contextlib
import time

import pytest
import release_data
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.local_cluster import WAIT_S, until
from harness.replicated import Replicated
from harness.suite import CACHE
from testkit.line_program import LineProgram
from volumes import freeze_while_deferring, restart

CONFIGS = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]


def start(start_cluster, volume, brokers):
    cluster = start_cluster(brokers, [*CONFIGS, f"log.dirs={volume.path}/data-{{id}}"])
    return cluster, Replicated(cluster, "t", tuple(cluster.clients))


def reboot(volume, cluster, topic):
    volume.remount(cluster, *cluster.clients)
    restart(cluster, *cluster.clients)
    topic.await_isr(*cluster.clients)


class Writer:
    def __init__(self, cluster, name):
        self.name, self.count = name.encode(), 0
        self.producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": name, "transaction.timeout.ms": 600_000})
        self.producer.init_transactions(WAIT_S)
        self.producer.begin_transaction()

    def write(self):
        self.producer.produce("t", 20_000 * b".", self.name)
        assert self.producer.flush(WAIT_S) == 0
        self.count += 1

    def commit(self):
        self.producer.commit_transaction(WAIT_S)
        self.producer.begin_transaction()


def marks(volume):
    return list(volume.path.glob("*/t-0/deferring-*.loss"))


@pytest.mark.parametrize("brokers", [1, 3])
def test_a_transaction_commits_if_it_has_rested_is_its_producers_first_or_continues(volume, start_cluster, brokers):
    cluster, topic = start(start_cluster, volume, brokers)
    writers = rested, first, busy = [Writer(cluster, name) for name in ("rested", "first", "busy")]
    for writer in (rested, busy):
        writer.write()
        writer.commit()

    def write_others():
        first.write()
        busy.write()

    if brokers == 1:
        for _ in range(10):
            rested.write()
            write_others()
        assert not marks(volume), "an only replica syncs each batch"
    else:
        until("two producers defer on each replica", lambda: rested.write() or write_others() or len(marks(volume)) == 2 * brokers)
        until("only the busy producer defers", lambda: write_others() or len(marks(volume)) == brokers)
        freeze_while_deferring(volume, cluster, ["t"], write_others)
    reboot(volume, cluster, topic)
    busy.write()
    for writer in writers:
        writer.commit()
    expected = sorted(writer.name for writer in writers for _ in range(writer.count))
    until("all records are visible", lambda: sorted(record.key for record in release_data.consume(cluster.bootstrap, "t", 0)) == expected)


@pytest.mark.long
@pytest.mark.parametrize(("brokers", "naming"), [(1, "INCREMENTING"), (3, "INCREMENTING"), (3, "POOLING")])
def test_flink_writes_each_record_once_through_reboots(volume, start_cluster, folder, brokers, naming):
    assert (CACHE / "flink/classes").exists(), "run scripts/install-test-peers --transactions"
    cluster, topic = start(start_cluster, volume, brokers)
    count = 3000
    java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    job = LineProgram(folder, *java, "-cp", f"{CACHE}/flink/classes:{CACHE}/flink/libs/*", "Numbers", cluster.bootstrap, "t", count, naming)
    config = {"bootstrap.servers": cluster.bootstrap, "group.id": "watcher", "isolation.level": "read_uncommitted", "log_level": 0}
    with contextlib.closing(Consumer(config)) as watcher:
        watcher.assign([TopicPartition("t", 0, 0)])
        for number in (500, 1200, 1900, 2600):
            while not ((record := watcher.poll(WAIT_S)) and not record.error() and int(record.value()) >= number):
                assert record, f"the job has stopped before record {number}"
            volume.remount(cluster, *cluster.clients)
            # A checkpoint becomes due meanwhile.
            time.sleep(3)
            restart(cluster, *cluster.clients)
    assert job.printed(1) == ["FINISHED"]
    topic.await_isr(*cluster.clients)
    assert [int(record.value) for record in release_data.consume(cluster.bootstrap, "t", 0)] == list(range(count))
