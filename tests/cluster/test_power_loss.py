"""Volumes that drop out and are mounted again without a reboot, and what the coordinators do about lost records. Needs root or sudo."""

import os
import signal
import time

import pytest
import release_data
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from harness.commits import fetch_commit
from harness.command_line import CommandLine
from harness.local_cluster import WAIT_S, run, until
from harness.replicated import Replicated, batch, elect_preferred, states
from harness.schema_wire import SchemaWire, error_codes
from harness.suite import CACHE
from testkit.share_wire import ACCEPT, Queue, ShareMember, deliveries
from volumes import NEVER_SYNCED, SYNCED_S, freeze_while_deferring, restart

CONFIGS = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]
UNKNOWN_PRODUCER_ID, UNSTABLE_OFFSET_COMMIT = 59, 88


def expect_no_damage(cluster, volume):
    lines = cluster.path(1, "broker.log").read_text().splitlines()
    assert not [line for line in lines if "ERROR" in line or "damage" in line]
    assert not any(volume.path.glob("**/__set_aside"))


def read_committed(cluster, topic):
    return [record.value for record in release_data.consume(cluster.bootstrap, topic, 0)]


def group_of(cluster, name):
    return Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": name, "enable.auto.commit": False})


def commit(cluster, group, offset, epoch=-1):
    consumer = group_of(cluster, group)
    consumer.commit(offsets=[TopicPartition("t", 0, offset, leader_epoch=epoch)], asynchronous=False)
    consumer.close()


def committed(cluster, group):
    consumer = group_of(cluster, group)
    found = fetch_commit(consumer, "t")
    consumer.close()
    return found.offset


def begin_transfer(cluster):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "transfer", "transaction.timeout.ms": 600_000})
    producer.init_transactions(WAIT_S)
    producer.begin_transaction()
    for topic in ("debit", "credit"):
        producer.produce(topic, f"the {topic}".encode())
    assert producer.flush(WAIT_S) == 0
    return producer


@pytest.mark.parametrize(
    ("brokers", "log_dirs"),
    [
        pytest.param(1, "volume-1/data", id="one directory"),
        pytest.param(1, "home,volume-1/data", id="second directory", marks=pytest.mark.long),
        pytest.param(3, "volume-{id}/data", id="coordinator on another broker", marks=pytest.mark.long),
    ],
)
def test_after_a_remount_no_group_skips_a_new_record_and_a_transaction_commits_whole(volume, start_cluster, folder, brokers, log_dirs):
    cluster = start_cluster(brokers, [*CONFIGS, f"log.dirs={','.join(str(folder / name) for name in log_dirs.split(','))}"])
    topic = Replicated(cluster, "t", (1,), NEVER_SYNCED)
    for name in ("debit", "credit"):
        Replicated(cluster, name, (1,))
    if not (volume.path / "data/t-0").exists():
        with SchemaWire(cluster.bootstrap) as wire:
            wire.ask("AlterReplicaLogDirs", {"Dirs": [{"Path": str(volume.path / "data"), "Topics": [{"Name": "t", "Partitions": [0]}]}]})
        until("the replica has moved", (volume.path / "data/t-0").exists)
    topic.confirm(1, "abcde")
    plain, end = group_of(cluster, "plain"), [TopicPartition("t", 0, 5)]
    plain.commit(offsets=end, asynchronous=False)
    plain.close()
    producer, transactional = begin_transfer(cluster), group_of(cluster, "transactional")
    producer.send_offsets_to_transaction(end, transactional.consumer_group_metadata(), WAIT_S)
    transactional.close()
    time.sleep(SYNCED_S)
    volume.drop_out(cluster, 1)
    run(cluster.binary, "log", "verify", volume.path / "data")
    restart(cluster, 1)

    producer.commit_transaction(WAIT_S)
    topic.confirm(1, "0123456")
    first_new = topic.shown(1).index("0")
    assert first_new < 5, "the remount has lost records"
    for _ in range(2):
        assert [committed(cluster, group) for group in ("plain", "transactional")] == [first_new] * 2
        cluster.script("kill", 1)
        restart(cluster, 1)
    for name in ("debit", "credit"):
        until(f"the {name} is visible", lambda name=name: read_committed(cluster, name) == [f"the {name}".encode()])
    expect_no_damage(cluster, volume)


def begin_large_transfer(volume, cluster, producer):
    """Returns the number of debits. The last ones are not synced, and the broker is frozen."""
    producer.begin_transaction()
    producer.produce("credit", b"the credit")
    debits = []

    def debit():
        producer.produce("debit", 50_000 * b"d", on_delivery=lambda error, _: debits.append(error))
        assert producer.flush(WAIT_S) == 0

    freeze_while_deferring(volume, cluster, ["debit"], debit)
    assert not any(debits)
    return len(debits)


def commit_one_debit(producer):
    producer.begin_transaction()
    producer.produce("debit", b"the debit")
    producer.commit_transaction(WAIT_S)


class TestDeferredSyncs:
    def test_a_large_transaction_outlasts_a_kill_and_is_whole_or_aborted_after_a_remount(self, volume, start_cluster):
        cluster = start_cluster(1, [*CONFIGS, f"log.dirs={volume.path}/data"])
        for name in ("debit", "credit"):
            Replicated(cluster, name, (1,), NEVER_SYNCED)
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "large", "transaction.timeout.ms": 600_000})
        producer.init_transactions(WAIT_S)
        # The syncs of a producer's first transaction are never deferred.
        commit_one_debit(producer)
        debit_count = 1 + begin_large_transfer(volume, cluster, producer)
        cluster.script("kill", 1)
        restart(cluster, 1)
        producer.commit_transaction(WAIT_S)
        debit_count += begin_large_transfer(volume, cluster, producer)
        os.kill(cluster.pids[1], signal.SIGCONT)
        producer.commit_transaction(WAIT_S)
        volume.drop_out(cluster, 1)
        restart(cluster, 1)

        begin_large_transfer(volume, cluster, producer)
        volume.drop_out(cluster, 1)
        restart(cluster, 1)
        # The response to this first attempt does not reach the producer.
        with SchemaWire(cluster.bootstrap) as wire:

            def first_attempt():
                (state,) = wire.ask("DescribeTransactions", {"TransactionalIds": ["large"]})["TransactionStates"]
                end = {name: state[name] for name in ("TransactionalId", "ProducerId", "ProducerEpoch")}
                return wire.ask("EndTxn", {**end, "Committed": True}, 3)["ErrorCode"]

            until("the commit is refused", lambda: first_attempt() == UNKNOWN_PRODUCER_ID)
        with pytest.raises(KafkaException) as failure:
            producer.commit_transaction(WAIT_S)
        assert failure.value.args[0].txn_requires_abort()
        producer.abort_transaction(WAIT_S)
        assert [len(read_committed(cluster, name)) for name in ("debit", "credit")] == [debit_count, 2]

        # The producer has taken a new epoch, so the lost batches leave no gap in its sequences.
        commit_one_debit(producer)
        until("the next transaction is visible", lambda: len(read_committed(cluster, "debit")) == debit_count + 1)
        expect_no_damage(cluster, volume)


@pytest.mark.long
def test_a_share_group_gets_the_new_records_after_a_remount(volume, start_cluster):
    cluster = start_cluster(1, [*CONFIGS, f"log.dirs={volume.path}/data"])
    with SchemaWire(cluster.bootstrap) as wire, ShareMember(cluster.bootstrap, queue := Queue(wire, "jobs"), "before") as member:
        run(cluster.binary, "config", "alter", "--topic", "jobs", *(f"--set={config}" for config in NEVER_SYNCED), "-b", cluster.bootstrap)
        queue.append(5)
        assert member.join().acquire() == deliveries(range(5))
        assert not member.acknowledge((0, 4, ACCEPT))
        time.sleep(SYNCED_S)
        volume.drop_out(cluster, 1)
    restart(cluster, 1)
    with SchemaWire(cluster.bootstrap) as queue.wire, ShareMember(cluster.bootstrap, queue, "after") as member:
        queue.append(7)
        until("the coordinator has loaded", lambda: not queue.describe()["ErrorCode"])
        assert member.join().acquire() == deliveries(range(7))


@pytest.mark.long
def test_zeros_in_synced_records_after_the_last_checkpoint_are_damage(volume, start_cluster):
    cluster = start_cluster(1, [*CONFIGS, f"log.dirs={volume.path}/data", "log.ack.buffer.bytes=0"])
    # Batches of this size bypass the journal only if their acks need no sync.
    Replicated(cluster, "t", (1,), ["flush.only.replica=false"])
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for _ in range(5):
        producer.produce("t", b"x" * 100_000)
        assert producer.flush(WAIT_S) == 0
    until("the synced end is stored", lambda: list(volume.path.glob("data/__journal/*.synced")))
    time.sleep(SYNCED_S)
    volume.drop_out(cluster, 1)
    with next(volume.path.glob("data/t-0/*.log")).open("r+b") as segment:
        segment.seek(36 * 4096)
        segment.write(bytes(4096))
    run(cluster.binary, "log", "verify", volume.path / "data", code=3)
    restart(cluster, 1)
    assert [record.offset for record in release_data.consume(cluster.bootstrap, "t", 0)] == [0, 2, 3, 4]
    assert "records are lost to damage" in cluster.path(1, "broker.log").read_text()


@pytest.mark.long
def test_a_replica_whose_second_volume_was_remounted_is_not_eligible(volume, start_cluster, folder):
    configs = [*CONFIGS, f"log.dirs={folder}/volume-{{id}}/data", f"metadata.log.dir={folder}/metadata-{{id}}"]
    cluster = start_cluster(2, configs, controllers=1)
    topic = Replicated(cluster, "t", (1, 2), NEVER_SYNCED)
    topic.confirm(1, "abc")
    cluster.freeze(3)
    for node in (3, 2):
        os.kill(cluster.pids[node], signal.SIGKILL)
    volume.drop_out(cluster, 1)
    restart(cluster, 3, 1)
    until("nobody leads", lambda: topic.state(1).leader == -1)
    restart(cluster, 2)
    assert topic.shown(topic.await_isr(1, 2)) == list("abc")
    assert not any(volume.path.glob("**/__set_aside"))


def expect_refusal(producer):
    """The second code says that the coordinator has lost the producer too."""
    with pytest.raises(KafkaException, match="UNKNOWN_PRODUCER_ID|INVALID_PRODUCER_ID_MAPPING") as failure:
        producer.commit_transaction(WAIT_S)
    assert failure.value.args[0].txn_requires_abort()


def overwrite_debit(data):
    for path in [*data.glob("debit-0/*.log"), *data.glob("__journal/*")]:
        with path.open("r+b") as file:
            if (position := file.read(1 << 20).find(b"the debit")) >= 0:
                file.seek(position)
                file.write(b"garbage")


def remove_journal(data):
    for path in data.glob("__journal/*"):
        path.unlink()


@pytest.mark.parametrize(
    ("brokers", "damage"),
    [
        pytest.param(1, overwrite_debit),
        pytest.param(1, remove_journal, marks=pytest.mark.long),
        pytest.param(3, overwrite_debit, marks=pytest.mark.long),
    ],
)
def test_a_transaction_that_has_lost_a_batch_does_not_commit_and_the_next_one_does(start_cluster, brokers, damage):
    cluster = start_cluster(brokers, CONFIGS)
    Replicated(cluster, "debit", (brokers,))
    Replicated(cluster, "credit", (1,))
    producer = begin_transfer(cluster)
    time.sleep(SYNCED_S)
    cluster.script("kill", brokers)
    damage(cluster.path(brokers, "data"))
    # The second start no longer finds any damage.
    for _ in range(2):
        cluster.script("kill", brokers)
        restart(cluster, brokers)
    if damage is remove_journal:
        run(cluster.binary, "cluster", "elect", "--unclean", "--all", "-b", cluster.bootstrap)
    expect_refusal(producer)
    producer = begin_transfer(cluster)
    # The earlier loss does not count against this transaction.
    cluster.script("stop", brokers)
    restart(cluster, brokers)
    producer.commit_transaction(WAIT_S)
    expect_one_transfer(cluster)


@pytest.mark.parametrize("damage", [overwrite_debit, pytest.param(remove_journal, marks=pytest.mark.long)])
def test_a_transaction_that_has_lost_a_batch_on_every_replica_does_not_commit(start_cluster, damage):
    cluster = start_cluster(3, CONFIGS)
    Replicated(cluster, "debit", (2, 3), ["min.insync.replicas=2"])
    Replicated(cluster, "credit", (1,))
    producer = begin_transfer(cluster)
    time.sleep(SYNCED_S)
    for node in (2, 3):
        cluster.freeze(node)
    for node in (2, 3):
        cluster.script("kill", node)
        damage(cluster.path(node, "data"))
    restart(cluster, 2, 3)
    # Neither replica leads until the loss is accepted.
    run(cluster.binary, "cluster", "elect", "--unclean", "--all", "-b", cluster.bootstrap)
    expect_refusal(producer)
    assert read_committed(cluster, "credit") == []


@pytest.mark.long
def test_a_transaction_commits_if_its_leader_has_copied_the_batch_that_it_had_lost(start_cluster):
    cluster = start_cluster(3, CONFIGS)
    debit = Replicated(cluster, "debit", (3, 2))
    Replicated(cluster, "credit", (1,))
    producer = begin_transfer(cluster)
    time.sleep(SYNCED_S)
    cluster.script("kill", 3)
    overwrite_debit(cluster.path(3, "data"))
    restart(cluster, 3)
    debit.await_isr(2, 3)
    until("the mark is removed", lambda: not any(cluster.path(3, "data").glob("*/damage-*.loss")))
    await_preferred_leader(debit, 3)
    producer.commit_transaction(WAIT_S)
    expect_one_transfer(cluster)


@pytest.mark.long
def test_a_follower_that_has_copied_a_damaged_log_fails_the_commit_as_leader(start_cluster):
    cluster = start_cluster(3, [*CONFIGS, "transaction.state.log.min.isr=1"], controllers=1)
    debit = Replicated(cluster, "debit", (2, 3), ["min.insync.replicas=1"])
    Replicated(cluster, "credit", (1,))
    Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "first"}).init_transactions(WAIT_S)
    reassign(cluster, "__transaction_state", 1)
    cluster.script("stop", 2)
    debit.await_isr(3)
    producer = begin_transfer(cluster)
    time.sleep(SYNCED_S)
    cluster.script("kill", 3)
    overwrite_debit(cluster.path(3, "data"))
    restart(cluster, 3)
    elect_unclean(debit, 3)
    restart(cluster, 2)
    debit.await_isr(2, 3)
    await_preferred_leader(debit, 2)
    expect_refusal(producer)


@pytest.mark.long
def test_a_damaged_log_that_moves_beside_a_silent_leader_fails_the_commit(start_cluster):
    cluster = start_cluster(3, [*CONFIGS, "broker.session.timeout.ms=10000"], controllers=1)
    Replicated(cluster, "other", (2,), partitions=8)
    cluster.script("stop", 2)
    restart(cluster, 2)
    debit = Replicated(cluster, "debit", (1,))
    Replicated(cluster, "credit", (3,))
    producer = begin_transfer(cluster)
    reassign(cluster, "__transaction_state", 3)
    time.sleep(SYNCED_S)
    cluster.script("kill", 1)
    overwrite_debit(cluster.path(1, "data"))
    restart(cluster, 1)
    debit.await_isr(1)
    cluster.freeze(2)
    start_reassignment(cluster, "other", 3, range(8))
    reassign(cluster, "debit", 3)
    os.kill(cluster.pids[2], signal.SIGCONT)
    expect_refusal(producer)


@pytest.mark.long
def test_no_group_skips_a_new_record_after_all_replicas_were_truncated(start_cluster):
    cluster = start_cluster(3, CONFIGS)
    topic = Replicated(cluster, "t")
    topic.confirm(1, "abcde")
    commit(cluster, "plain", 5)
    for node in (1, 2, 3):
        cluster.script("stop", node)
    for node in (1, 2, 3):
        os.truncate(topic.segments(node)[0], 2 * len(batch("a")))
    restart(cluster, 1, 2, 3)
    elect_unclean(topic)
    topic.confirm(topic.await_isr(1, 2, 3), "0123456")
    assert committed(cluster, "plain") == 2


def elect_unclean(topic, running_node=1):
    def has_leader():
        CommandLine(topic.cluster).run(f"cluster elect {topic.topic} 0 --unclean", code=None)
        return topic.state(running_node).leader != -1

    until("the partition has a leader", has_leader)


def await_preferred_leader(topic, node):
    until(f"node {node} leads", lambda: elect_preferred(topic.cluster.clients[1]) or topic.state(1).leader == node)


def start_reassignment(cluster, topic, node, partitions=(0,)):
    moved = [{"Name": topic, "Partitions": [{"PartitionIndex": index, "Replicas": [node]} for index in partitions]}]
    with SchemaWire(cluster.clients[node]) as wire:
        assert not error_codes(wire.ask("AlterPartitionReassignments", {"TimeoutMs": 30_000, "Topics": moved}, 0))


def reassign(cluster, topic, node):
    start_reassignment(cluster, topic, node)
    until("the partition has moved", lambda: states(cluster.clients[node], topic)[0].replicas == [node])


def expect_one_transfer(cluster):
    for name in ("debit", "credit"):
        until(f"one {name} is visible", lambda name=name: read_committed(cluster, name) == [f"the {name}".encode()])


@pytest.mark.long
@pytest.mark.parametrize("debit_leader", [1, 2])
def test_a_forced_abort_in_one_partition_fails_the_commit(start_cluster, debit_leader):
    cluster = start_cluster(2, CONFIGS, controllers=1)
    Replicated(cluster, "debit", (debit_leader,))
    Replicated(cluster, "credit", (1,))
    producer = begin_transfer(cluster)
    with SchemaWire(cluster.clients[debit_leader]) as wire:
        topics = [{"Name": "debit", "PartitionIndexes": [0]}]
        (active,) = wire.ask("DescribeProducers", {"Topics": topics}, 0)["Topics"][0]["Partitions"][0]["ActiveProducers"]
        marker = {"ProducerId": active["ProducerId"], "ProducerEpoch": active["ProducerEpoch"], "Topics": topics}
        assert not error_codes(wire.ask("WriteTxnMarkers", {"Markers": [marker]}, 1))
    with pytest.raises(KafkaException, match="FENCED"):
        producer.commit_transaction(WAIT_S)
    begin_transfer(cluster).commit_transaction(WAIT_S)
    expect_one_transfer(cluster)


@pytest.mark.long
def test_a_late_commit_of_lost_records_is_rewound_also_after_a_reassignment(volume, start_cluster, folder):
    cluster = start_cluster(3, [*CONFIGS, f"log.dirs={folder}/volume-{{id}}/data"])
    topic = Replicated(cluster, "t", (1,), NEVER_SYNCED)
    topic.confirm(1, "abcde")
    time.sleep(SYNCED_S)
    volume.drop_out(cluster, 1)
    restart(cluster, 1)
    topic.await_isr(1)
    commit(cluster, "late", 5, epoch=0)
    topic.confirm(1, "0123456")
    first_new = topic.shown(1).index("0")
    assert first_new < 5, "the remount has lost records"
    reassign(cluster, "t", 3)
    until("all know the new leader", lambda: all(topic.state(node).leader == 3 for node in (1, 2, 3)))
    assert committed(cluster, "late") == first_new
    for node in (1, 2, 3):
        cluster.script("stop", node)
    restart(cluster, 1, 2, 3)
    topic.await_isr(3)
    assert committed(cluster, "late") == first_new


@pytest.mark.long
def test_a_java_consumer_skips_no_new_record_after_a_late_commit_that_the_log_has_already_passed(volume, start_cluster):
    """The broker cannot tell this commit from one of sarama that follows the new records. The consumer checks its leader epoch."""
    cluster = start_cluster(1, [*CONFIGS, f"log.dirs={volume.path}/data"])
    topic = Replicated(cluster, "t", (1,), NEVER_SYNCED)
    topic.confirm(1, "abcde")
    time.sleep(SYNCED_S)
    volume.drop_out(cluster, 1)
    restart(cluster, 1)
    topic.confirm(1, "0123456")
    assert topic.shown(1).index("0") < 5, "the remount has lost records"
    commit(cluster, "late", 5, epoch=0)
    java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{CACHE}/kafka/libs/*", "org.apache.kafka.tools.consumer.ConsoleConsumer"]
    printed = run(*java, "--bootstrap-server", cluster.bootstrap, "--topic", "t", "--group", "late", "--max-messages", 1)
    assert "0" in printed.splitlines()


@pytest.mark.long
@pytest.mark.parametrize("epoch", [-1, 0])
def test_a_consumer_that_starts_while_its_partition_has_no_leader_skips_no_new_record(volume, start_cluster, folder, epoch):
    cluster = start_cluster(3, [*CONFIGS, f"log.dirs={folder}/volume-{{id}}/data"])
    topic = Replicated(cluster, "t", (1,), NEVER_SYNCED)
    topic.confirm(1, "abcde")
    commit(cluster, "early", 5, epoch)
    time.sleep(SYNCED_S)
    volume.drop_out(cluster, 1)
    until("nobody leads", lambda: all(topic.state(node).leader == -1 for node in (2, 3)))
    consumer, values = group_of(cluster, "early"), []
    consumer.assign([TopicPartition("t", 0)])
    assert consumer.poll(5) is None
    # The consumer must find the log already grown beyond its offset.
    consumer.pause(consumer.assignment())
    restart(cluster, 1)
    topic.confirm(1, "0123456")
    assert topic.shown(1).index("0") < 5, "the remount has lost records"
    consumer.resume(consumer.assignment())

    def has_last():
        if (record := consumer.poll(1)) and not record.error():
            values.append(record.value().decode())
        return "6" in values

    until("the consumer has the last record", has_last)
    consumer.commit(asynchronous=False)
    consumer.close()
    assert values == list("0123456")


@pytest.mark.long
def test_a_silent_leader_makes_only_the_offsets_of_its_own_partitions_unstable(start_cluster):
    cluster = start_cluster(3, [*CONFIGS, "broker.session.timeout.ms=15000"], controllers=1)
    for name in ("t", "u"):
        Replicated(cluster, name, (1,))
    consumer = group_of(cluster, "plain")
    consumer.commit(offsets=[TopicPartition(name, 0, 0) for name in ("t", "u")], asynchronous=False)
    consumer.close()
    for name, node in [("__consumer_offsets", 3), ("t", 3), ("u", 2)]:
        reassign(cluster, name, node)
    with SchemaWire(cluster.clients[3]) as wire:

        def errors(*names):
            asked = {"GroupId": "plain", "Topics": [{"Name": name, "PartitionIndexes": [0]} for name in names], "RequireStable": True}
            response = wire.ask("OffsetFetch", asked, 7)
            return [response["ErrorCode"], *(topic["Partitions"][0]["ErrorCode"] for topic in response["Topics"])]

        until("the coordinator has loaded", lambda: errors() == [0])
        cluster.freeze(2)
        assert errors("t", "u") == [0, 0, UNSTABLE_OFFSET_COMMIT]
        os.kill(cluster.pids[2], signal.SIGCONT)
