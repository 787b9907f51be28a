"""Moves between log directories under load and kills, and disks that go missing, on real brokers."""

import os
import random
import shutil
import signal
import threading
import time

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from harness.group_wire import Wire
from harness.live_files import copy_if_present
from harness.local_cluster import WAIT_S, run, until
from harness.replicated import Replicated, batch
from harness.schema_wire import SchemaWire, error_codes

DISKS = ("a", "b", "c")
VALUES = [f"value-{number}" for number in range(20)]
KAFKA_STORAGE_ERROR = 56


def start(start_cluster, folder, count):
    return start_cluster(count, ["log.dirs=" + ",".join(f"{folder}/{disk}{{id}}" for disk in DISKS)])


def disks_with(folder, node, pattern):
    return [disk for disk in DISKS for _ in (folder / f"{disk}{node}").glob(pattern)]


def request_move(cluster, folder, node, topic, disk):
    request = {"Dirs": [{"Path": f"{folder}/{disk}{node}", "Topics": [{"Name": topic, "Partitions": [0]}]}]}
    with SchemaWire(cluster.clients[node]) as wire:
        assert not any(error_codes(wire.ask("AlterReplicaLogDirs", request)))


def is_ready(cluster, node):
    try:
        return bool(cluster.page(node, "/readyz"))
    except OSError:
        return False


def test_a_replica_that_is_moved_by_hand_after_a_kill_loses_no_journaled_record(start_cluster, folder):
    cluster = start(start_cluster, folder, 1)
    topic = Replicated(cluster, "orders", replicas=(1,))
    topic.confirm(1, VALUES)
    cluster.script("kill", 1)
    former, moved = folder / "a1/orders-0", folder / "b1/orders-0"
    assert disks_with(folder, 1, "orders-0") == ["a"]
    former.rename(moved)
    cluster.script("restart", 1, "--no-wait")
    until("the start is refused", lambda: "has its newest records" in cluster.path(1, "broker.log").read_text())
    moved.rename(former)
    cluster.script("restart", 1)
    cluster.script("stop", 1)
    former.rename(moved)
    cluster.script("restart", 1)
    until("the records are served", lambda: topic.shown(1) == VALUES)


def test_the_source_of_a_move_is_kept_if_the_moved_replica_is_salvaged(start_cluster, folder):
    cluster, segment = start(start_cluster, folder, 1), f"{0:020}.log"
    topic = Replicated(cluster, "orders", replicas=(1,))
    topic.confirm(1, VALUES)
    cluster.script("stop", 1)
    shutil.copytree(folder / "a1/orders-0", folder / "source")
    cluster.script("restart", 1)
    request_move(cluster, folder, 1, "orders", "b")
    until("the replica has moved", lambda: disks_with(folder, 1, "orders-0*") == ["b"])
    cluster.script("stop", 1)
    shutil.copytree(folder / "source", folder / "a1/orders-0")
    (folder / "b1/orders-0" / segment).write_bytes(b"damaged")
    cluster.script("restart", 1)
    until("the source is renamed", lambda: disks_with(folder, 1, "orders-0") == ["b"])
    kept = [path.read_bytes() for path in folder.glob(f"a1/orders-0.*-stray/{segment}")]
    assert kept == [(folder / "source" / segment).read_bytes()]


def test_an_only_replica_is_offline_while_its_disk_is_missing_and_whole_when_it_returns(start_cluster, folder):
    cluster = start(start_cluster, folder, 1)
    topic = Replicated(cluster, "orders", replicas=(1,))
    topic.confirm(1, VALUES)
    request_move(cluster, folder, 1, "orders", "b")
    until("the replica has moved", lambda: disks_with(folder, 1, "orders-0*") == ["b"])
    topic.confirm(1, ["after"])
    cluster.script("kill", 1)
    (folder / "b1").rename(folder / "unmounted")
    cluster.script("restart", 1)
    Replicated(cluster, "other", replicas=(1,), partitions=3).confirm(1, ["served"])
    assert topic.fetch(1)[0] == KAFKA_STORAGE_ERROR
    assert not (folder / "b1").exists() and not disks_with(folder, 1, "orders-0*")
    cluster.script("kill", 1)
    (folder / "unmounted").rename(folder / "b1")
    cluster.script("restart", 1)
    until("the records are served", lambda: topic.shown(1) == [*VALUES, "after"])


@pytest.mark.long
def test_a_broker_whose_home_is_replaced_keeps_its_other_logs_and_names_the_lost_ones(start_cluster, folder):
    cluster = start(start_cluster, folder, 3)
    topics = {disk: Replicated(cluster, f"on-{disk}", replicas=(1,)) for disk in "ab"}
    for disk, topic in topics.items():
        topic.confirm(1, VALUES)
        request_move(cluster, folder, 1, f"on-{disk}", disk)
        until("the replica is in place", lambda disk=disk: disks_with(folder, 1, f"on-{disk}-0*") == [disk])
    cluster.script("kill", 1)
    shutil.rmtree(folder / "a1")
    (folder / "a1").mkdir()
    run(cluster.binary, "log", "replace-dir", folder / "a1")
    cluster.script("restart", 1)
    until("the other log is served", lambda: topics["b"].shown(1) == VALUES)
    (line,) = (line for line in cluster.path(1, "broker.log").read_text().splitlines() if "have lost their local records" in line)
    assert "on-a-0" in line and "on-b-0" not in line


@pytest.mark.long
def test_a_leader_whose_disk_returns_from_a_snapshot_catches_up_instead_of_leading(start_cluster, folder):
    cluster = start(start_cluster, folder, 3)
    topic = Replicated(cluster, "orders")
    request_move(cluster, folder, 1, "orders", "b")
    until("the replica has moved", lambda: disks_with(folder, 1, "orders-0*") == ["b"])
    topic.confirm(topic.await_isr(1, 2, 3), VALUES[:10])
    ignored = shutil.ignore_patterns("*.tmp", "__journal", "journal.manifest")
    shutil.copytree(folder / "b1", folder / "snapshot", ignore=ignored, copy_function=copy_if_present)
    topic.confirm(1, VALUES[10:])
    for node in 3, 2, 1:
        cluster.script("stop", node)
    shutil.rmtree(folder / "b1")
    (folder / "snapshot").rename(folder / "b1")
    for node in 1, 2, 3:
        cluster.script("restart", node, "--no-wait")
    until("node 1 has noticed", lambda: "older than this broker left it" in cluster.path(1, "broker.log").read_text())
    until("all nodes are ready", lambda: all(is_ready(cluster, node) for node in (1, 2, 3)))
    leader = topic.await_isr(1, 2, 3)
    until("all records are served", lambda: topic.shown(leader) == VALUES)


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 3])
def test_committed_transactions_survive_moves_and_kills_exactly_once(start_cluster, folder, count):
    cluster, rng = start(start_cluster, folder, count), random.Random(count)
    run(cluster.binary, "topic", "create", "orders", "-p1", f"-r{count}", "--set", "segment.bytes=1048576", "-b", cluster.bootstrap)
    committed, failures, stop = [], [], threading.Event()

    def produce():
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "mover", "reconnect.backoff.max.ms": 200})
        producer.init_transactions(60)
        for number in range(10**9):
            producer.begin_transaction()
            keys = [f"{number}-{index}".encode() for index in range(20)]
            for key in keys:
                producer.produce("orders", bytes(4000), key)
            producer.flush(60)
            if number % 4 == 0:
                producer.abort_transaction(60)
            else:
                producer.commit_transaction(60)
                committed.extend(keys)
            if stop.wait(0.02):
                return

    def guarded():
        try:
            produce()
        except Exception as error:
            failures.append(error)

    thread = threading.Thread(target=guarded)
    thread.start()
    try:
        until("records are committed", lambda: len(committed) > 500 or failures)
        for round_number in range(8):
            node = rng.randint(1, count)
            target = rng.choice([disk for disk in DISKS if disk not in disks_with(folder, node, "orders-0")])
            request_move(cluster, folder, node, "orders", target)
            if round_number % 2:
                time.sleep(rng.uniform(0, 0.4))
                cluster.script("kill", node)
                cluster.script("restart", node)
            until("the move ends", lambda node=node, target=target: disks_with(folder, node, "orders-0") == [target])
    finally:
        stop.set()
        thread.join()
    assert not failures

    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "audit", "isolation.level": "read_committed"})
    consumer.assign([TopicPartition("orders", 0, OFFSET_BEGINNING)])
    read = []

    def has_read_all():
        read.extend(message.key() for message in consumer.consume(10_000, 0.2) if not message.error())
        return len(read) >= len(committed)

    until("all committed records are read", has_read_all)
    consumer.close()
    assert read == committed


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.long)])
def test_moves_fail_no_request_of_a_producer_without_retries(start_cluster, folder, count):
    cluster = start(start_cluster, folder, count)
    run(cluster.binary, "topic", "create", "orders", "-p1", f"-r{count}", "-b", cluster.bootstrap)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "retries": 0, "linger.ms": 0})
    errors, offsets = [], []

    def on_delivery(error, message):
        errors.append(error) if error else offsets.append(message.offset())

    def produce_until(what, condition):
        deadline = time.monotonic() + WAIT_S
        while not condition():
            assert time.monotonic() < deadline, what
            producer.produce("orders", bytes(1000), on_delivery=on_delivery)
            producer.poll(0.002)

    produce_until("a record is acknowledged", lambda: offsets)
    errors.clear()
    for node in list(range(1, count + 1)) * (4 // count + 1):
        target = next(disk for disk in DISKS if disk not in disks_with(folder, node, "orders-0"))
        request_move(cluster, folder, node, "orders", target)
        produce_until("the move ends", lambda node=node, target=target: disks_with(folder, node, "orders-0*") == [target])
    assert producer.flush(WAIT_S) == 0
    assert not errors
    assert offsets == list(range(len(offsets)))


@pytest.mark.long
def test_a_move_waits_for_a_paused_follower_instead_of_failing_acks(start_cluster, folder):
    cluster = start(start_cluster, folder, 3)
    controller = cluster.await_whole()
    leader, follower = (node for node in cluster.clients if node != controller)
    topic = Replicated(cluster, "orders", replicas=(leader, follower, controller))
    topic.confirm(leader, ["before"])
    target = next(disk for disk in DISKS if disk not in disks_with(folder, leader, "orders-0"))
    with Wire(cluster.clients[leader]) as wire:
        cluster.freeze(follower)
        try:
            wire.send(*topic.produce_request(batch("pending")))
            request_move(cluster, folder, leader, "orders", target)
            time.sleep(5)
        finally:
            os.kill(cluster.pids[follower], signal.SIGCONT)
        assert topic.produced(wire.receive()) == (0, 1)
    until("the move ends", lambda: disks_with(folder, leader, "orders-0*") == [target])
