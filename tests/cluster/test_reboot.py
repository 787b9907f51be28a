"""After a reboot no group repeats intact records, and each client recovers from a refused commit. Needs root or sudo.

A new mount stands for the reboot: it changes the id of the page cache, as a new boot id does.
"""

import contextlib
import os
import socket
import time

import pytest
import release_data
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from harness.commits import fetch_commit
from harness import group_wire
from harness.local_cluster import WAIT_S, run, until
from harness.replicated import Replicated, elect_preferred
from harness.schema_wire import SchemaWire, error_codes
from harness.suite import CACHE, CHECKOUT
from testkit.line_program import GO_CLIENTS, LineProgram
from testkit.share_wire import ACCEPT, Queue, ShareMember, deliveries
from volumes import NEVER_SYNCED, SYNCED_S, freeze_while_deferring, restart

CONFIGS = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0"]
ALWAYS_DEFERS = "transaction.flush.defer.bytes.per.second=1"
DAY_S = 86_400


def values(cluster, topic):
    return [record.value.decode() for record in release_data.consume(cluster.bootstrap, topic, 0)]


def reboot_first(volume, cluster, topic, loses_writes=False):
    """Node 1 then leads `topic` again."""
    volume.remount(cluster, 1, loses_writes=loses_writes)
    restart(cluster, 1)
    topic.await_isr(*cluster.clients)
    until("node 1 leads", lambda: elect_preferred(cluster.clients[1]) or all(topic.state(node).leader == 1 for node in cluster.clients))


@pytest.mark.parametrize("brokers", [1, pytest.param(3, marks=pytest.mark.long)])
def test_sarama_copies_each_record_once_although_it_commits_leader_epoch_0(volume, start_cluster, folder, brokers):
    cluster = start_cluster(brokers, [*CONFIGS, f"log.dirs={folder}/volume-{{id}}/data"])
    topic, _copy = (Replicated(cluster, name, tuple(cluster.clients)) for name in ("t", "t-copy"))
    written = []

    def copy_more():
        new = [f"v{len(written) + number}" for number in range(3)]
        topic.confirm(1, new)
        copier = LineProgram(folder, GO_CLIENTS, "sarama", "copy", cluster.bootstrap, "t", "copier")
        assert [line.split()[-1] for line in copier.printed(len(new))] == new
        copier.kill()
        written.extend(new)

    copy_more()
    reboot_first(volume, cluster, topic)
    copy_more()
    copy_more()
    until("each record has one copy", lambda: values(cluster, "t-copy") == written)


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["consumer", "classic"])
def test_a_member_that_commits_an_outdated_leader_epoch_reads_each_record_once(volume, start_cluster, protocol):
    cluster = start_cluster(1, [*CONFIGS, f"log.dirs={volume.path}/data"])
    topic = Replicated(cluster, "t", (1,))
    config = {"group.id": "members", "group.protocol": protocol, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    for value in "abcd":
        topic.confirm(1, value)
        with contextlib.closing(Consumer({"bootstrap.servers": cluster.bootstrap, **config})) as member:
            member.subscribe(["t"])
            record = member.poll(WAIT_S)
            assert record.value().decode() == value
            member.commit(offsets=[TopicPartition("t", 0, record.offset() + 1, leader_epoch=0)], asynchronous=False)
        if value in "ac":
            reboot_first(volume, cluster, topic)


@pytest.mark.long
def test_a_share_group_gets_each_record_once_through_reboots(volume, start_cluster):
    cluster = start_cluster(1, [*CONFIGS, f"log.dirs={volume.path}/data"])
    with SchemaWire(cluster.bootstrap) as wire:
        queue = Queue(wire, "jobs")
    for first in (0, 5, 10):
        with SchemaWire(cluster.bootstrap) as queue.wire, ShareMember(cluster.bootstrap, queue, f"member-{first}") as member:
            queue.append(5)
            until("the coordinator has loaded", lambda first=first: first == 0 or not queue.describe()["ErrorCode"])
            assert member.join().acquire() == deliveries(range(first, first + 5))
            assert not member.acknowledge((first, first + 4, ACCEPT))
        volume.remount(cluster, 1)
        restart(cluster, 1)


# One group for each way to commit an offset, with the leader epoch in its commits.
GROUPS = {f"{way}{epoch}": (way, epoch) for way in ("plain", "transactional") for epoch in (-1, 0, 1)} | {"expiring": ("expiring", -1)}


def consumer_of(cluster, group):
    return contextlib.closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group}))


def commit_in_all_groups(cluster, offset):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "offsets"})
    producer.init_transactions(WAIT_S)
    for group, (way, epoch) in GROUPS.items():
        offsets = [TopicPartition("t", 0, offset, leader_epoch=epoch)]
        with consumer_of(cluster, group) as consumer:
            # Waits until the coordinator has loaded.
            fetch_commit(consumer, "t")
            if way == "plain":
                consumer.commit(offsets=offsets, asynchronous=False)
            elif way == "transactional":
                producer.begin_transaction()
                producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), WAIT_S)
                producer.commit_transaction(WAIT_S)
            else:
                topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": offset}]}]
                with SchemaWire(cluster.bootstrap) as wire:
                    response = wire.ask("OffsetCommit", {"GroupId": group, "RetentionTimeMs": 30_000 * DAY_S, "Topics": topics}, 2)
                assert not error_codes(response)


def expect_in_all_groups(cluster, offset):
    found = {}
    for group in GROUPS:
        with consumer_of(cluster, group) as consumer:
            found[group] = fetch_commit(consumer, "t").offset
    assert found == dict.fromkeys(GROUPS, offset)


class WrongClock:
    """Sets the wall clock of the brokers that start afterwards."""

    def __init__(self, folder, binary):
        library, self.file, self.launcher = folder / "wall_clock.so", folder / "clock", folder / "wrong-clock"
        run("cc", "-shared", "-fPIC", "-o", library, CHECKOUT / "tests/adversity/wall_clock.c", "-ldl")
        self.launcher.write_text(f'#!/bin/sh\nLD_PRELOAD={library} CORELOG_TEST_CLOCK_FILE={self.file} exec {binary} "$@"\n')
        self.launcher.chmod(0o755)

    def set(self, ahead_s):
        self.file.with_suffix(".new").write_text(str(ahead_s))
        os.replace(self.file.with_suffix(".new"), self.file)


@pytest.mark.long
@pytest.mark.parametrize("step_s", [0, -DAY_S, DAY_S])
def test_only_the_order_of_a_commit_and_a_loss_decides_whether_a_group_is_rewound(volume, start_cluster, folder, binary, step_s):
    clock = WrongClock(folder, binary)
    configs = [*CONFIGS, f"log.dirs={volume.path}/data", f"log.message.timestamp.after.max.ms={9000 * DAY_S}"]
    cluster = start_cluster(1, configs, binary=str(clock.launcher))
    topic = Replicated(cluster, "t", (1,), NEVER_SYNCED)
    for reboot_count in (1, 2):
        reboot_first(volume, cluster, topic)
        clock.set(reboot_count * step_s)
        topic.confirm(1, "abc")
        commit_in_all_groups(cluster, 3 * reboot_count)
        expect_in_all_groups(cluster, 3 * reboot_count)
    reboot_first(volume, cluster, topic)
    expect_in_all_groups(cluster, 6)

    topic.confirm(1, "def")
    commit_in_all_groups(cluster, 9)
    time.sleep(SYNCED_S)
    clock.set(3 * step_s)
    reboot_first(volume, cluster, topic, loses_writes=True)
    topic.confirm(1, "0123456789")
    first_new = topic.shown(1).index("0")
    assert first_new < 9, "the reboot has lost records"
    expect_in_all_groups(cluster, first_new)
    commit_in_all_groups(cluster, 9)
    expect_in_all_groups(cluster, 9)


def java(peer, folder, *arguments):
    assert (CACHE / peer / "classes").exists(), "run scripts/install-test-peers --transactions"
    options = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    return LineProgram(folder, "java", *options, "-cp", f"{CACHE / peer}/classes:{CACHE / peer}/libs/*", *arguments)


class Program:
    """A client that speaks like tests/clients/franz-go/transfer."""

    def __init__(self, program):
        self.program, self.step_count = program, 0

    def step(self, line):
        self.program.send([line])
        self.step_count += 1
        return self.program.printed(self.step_count)[-1]


class Librdkafka:
    def __init__(self, bootstrap, name):
        self.producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name, "transaction.timeout.ms": 600_000})
        self.producer.init_transactions(WAIT_S)
        self.producer.begin_transaction()

    def step(self, line):
        errors = []
        if line == "commit":
            try:
                self.producer.commit_transaction(WAIT_S)
            except KafkaException as failure:
                errors.append(failure)
        else:
            self.producer.produce(line, line, on_delivery=lambda error, _: error and errors.append(error))
            assert self.producer.flush(WAIT_S) == 0
        if errors:
            self.producer.abort_transaction(WAIT_S)
        if errors or line == "commit":
            self.producer.begin_transaction()
        return "aborted" if errors else "ok"


def start_producers(cluster, folder):
    """By name, which is also the transactional id and the topic."""
    producers = {"librdkafka": Librdkafka(cluster.bootstrap, "librdkafka")}
    producers["franz-go"] = Program(LineProgram(folder, CACHE / "bin/franz-go-transfer", cluster.bootstrap, "franz-go"))
    for version in ("2.8.0", "4.0.0"):
        name = f"sarama-{version}"
        producers[name] = Program(LineProgram(folder, GO_CLIENTS, "sarama", "transfer", cluster.bootstrap, name, version))
    for name, peer in {"java-4.4": "streams", "java-3.9": "streams-3.9"}.items():
        producers[name] = Program(java(peer, folder, "Transfer", cluster.bootstrap, name))
    return producers


def reboot(volume, cluster, _topics):
    volume.remount(cluster, *cluster.clients)


def lose_power(volume, cluster, _topics):
    volume.drop_out(cluster, *cluster.clients)


def damage_last_batches(volume, cluster, topics):
    cluster.script("stop", 1)
    for topic in topics:
        with next(volume.path.glob(f"data/{topic}-0/*.log")).open("r+b") as segment:
            segment.seek(segment.read(1 << 20).rindex(topic.encode()))
            segment.write(b"?")
        for path in volume.path.glob(f"data/{topic}-0/*.producers"):
            path.unlink()


@pytest.mark.long
@pytest.mark.parametrize(
    ("fault", "configs", "next_step"),
    [
        (reboot, [], "commit"),
        (reboot, ["transaction.version=0"], "commit"),
        (reboot, ["transaction.flush.enable=false"], "commit"),
        (lose_power, [], "send"),
        (lose_power, ["transaction.version=0"], "send"),
        (damage_last_batches, [], "commit"),
        (damage_last_batches, [], "send"),
    ],
    ids=lambda value: "-".join(value) if isinstance(value, list) else None,
)
def test_each_producer_aborts_a_transaction_that_may_be_incomplete_and_commits_its_next(
    volume, start_cluster, folder, fault, configs, next_step
):
    cluster = start_cluster(1, [*CONFIGS, ALWAYS_DEFERS, f"log.dirs={volume.path}/data", *configs])
    producers = start_producers(cluster, folder)
    if next_step == "send":
        # In the classic flow, Java repeats a batch that continues lost ones until it times out.
        del producers["java-3.9"]
        if "transaction.version=0" in configs:
            del producers["java-4.4"]
    for name, producer in producers.items():
        Replicated(cluster, name, (1,), NEVER_SYNCED)
        assert [producer.step(name), producer.step("commit")] == ["ok", "ok"], name

    def write():
        for name, producer in producers.items():
            assert producer.step(name) == "ok", name

    if fault is damage_last_batches or "transaction.flush.enable=false" in configs:
        write()
        write()
    else:
        freeze_while_deferring(volume, cluster, list(producers), write)
    fault(volume, cluster, producers)
    restart(cluster, 1)
    for name, producer in producers.items():
        assert producer.step(name if next_step == "send" else "commit") == "aborted", name
        assert [producer.step(name), producer.step("commit")] == ["ok", "ok"], name
        until(f"{name} has two committed records", lambda name=name: values(cluster, name) == [name, name])


@pytest.mark.long
@pytest.mark.parametrize("peer", ["streams", "streams-3.9"])
@pytest.mark.parametrize(("brokers", "fault", "second_topic"), [(1, reboot, "credit"), (3, reboot, "credit"), (1, lose_power, "debit")])
def test_kafka_streams_repeats_a_refused_transaction(volume, start_cluster, folder, peer, brokers, fault, second_topic):
    """With "debit" as the second topic, the refusal meets a Produce request."""
    # Without syncs, the transaction stays at risk for as long as the application pauses.
    cluster = start_cluster(brokers, [*CONFIGS, "transaction.flush.enable=false", f"log.dirs={volume.path}/data-{{id}}"])
    nodes = tuple(cluster.clients)
    orders = Replicated(cluster, "orders", nodes, ["flush.messages=1"])
    for name in ("debit", "credit"):
        Replicated(cluster, name, nodes, NEVER_SYNCED)
    application = java(peer, folder, "PausingCopy", cluster.bootstrap, folder / "state", second_topic)

    def await_copies(*expected):
        def has_copies():
            application.printed(0)
            return sorted(values(cluster, "debit") + values(cluster, "credit")) == sorted(2 * expected)

        until(f"{expected} are copied once", has_copies)

    orders.confirm(1, ["first"])
    await_copies("first")
    if fault is lose_power:
        # The stop syncs the first transaction.
        cluster.script("stop", 1)
        restart(cluster, 1)
    reader = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "reader", "isolation.level": "read_uncommitted"})
    reader.assign([TopicPartition("debit", 0, 0)])
    orders.confirm(1, ["pause"])
    until("the transaction is open", lambda: (record := reader.poll(1)) and record.value() == b"pause")
    reader.close()
    fault(volume, cluster, ["debit"])
    restart(cluster, *nodes)
    application.send(["continue"])
    orders.confirm(orders.await_isr(*nodes), ["last"])
    await_copies("first", "pause", "last")
    if fault is reboot:
        assert any("instead of committing" in cluster.path(node, "broker.log").read_text() for node in nodes)


def commit_request(group, offset, epoch, generation=-1, member=""):
    partitions = [{"PartitionIndex": 0, "CommittedOffset": offset, "CommittedLeaderEpoch": epoch}]
    topics = [{"Name": "t", "Partitions": partitions}]
    return {"GroupId": group, "GenerationIdOrMemberEpoch": generation, "MemberId": member, "Topics": topics}


def fetched_offset(cluster, group):
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group, "log_level": 0})
    with contextlib.closing(consumer):
        return fetch_commit(consumer, "t").offset


def test_a_leave_does_not_overtake_the_commit_before_it(start_cluster):
    cluster = start_cluster(1, CONFIGS)
    topic = Replicated(cluster, "t", (1,))
    topic.confirm(1, "abc")
    fetched_offset(cluster, "g")
    cluster.script("stop", 1)
    restart(cluster, 1)
    fetched_offset(cluster, "other")
    with group_wire.Wire(cluster.bootstrap) as member_wire, SchemaWire(cluster.bootstrap) as wire:
        joined = group_wire.join(member_wire, "g")
        group_wire.sync(member_wire, "g", joined)
        # Both requests leave in one packet.
        wire.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        wire.send("OffsetCommit", commit_request("g", 3, 0, joined.generation, joined.member), 7)
        wire.send("LeaveGroup", {"GroupId": "g", "MemberId": joined.member}, 1)
        wire.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
        assert not error_codes(wire.receive("OffsetCommit", 7)) and not error_codes(wire.receive("LeaveGroup", 1))
    assert fetched_offset(cluster, "g") == 3


@pytest.mark.long
def test_a_late_commit_is_rewound_to_its_loss_although_another_reboot_has_followed(volume, start_cluster):
    cluster = start_cluster(1, [*CONFIGS, f"log.dirs={volume.path}/data"])
    topic = Replicated(cluster, "t", (1,), NEVER_SYNCED)
    topic.confirm(1, "abc")
    fetched_offset(cluster, "g")
    reboot_first(volume, cluster, topic)
    epoch = topic.state(1).epoch
    topic.confirm(1, "defghij")
    time.sleep(SYNCED_S)
    reboot_first(volume, cluster, topic, loses_writes=True)
    topic.confirm(1, "XY")
    reboot_first(volume, cluster, topic)
    assert topic.shown(1) == list("abcXY")
    fetched_offset(cluster, "g")
    with SchemaWire(cluster.bootstrap) as wire:
        assert not error_codes(wire.ask("OffsetCommit", commit_request("g", 10, epoch), 7))
    assert fetched_offset(cluster, "g") == 3
