"""A broker works at the documented maxima. tests/README.md lists the maxima that other tests reach."""

import contextlib
import re
import resource
import struct
import time

import pytest
from harness import large_machine
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.broker import Corelog
from harness.group_wire import Wire, array, blob, int32, int64, string
from harness.local_cluster import run, until
from harness.ports import reserve
from harness.replicated import batch, crc32c
from harness.schema_wire import SchemaWire, error_codes, values_of
from harness.suite import CHECKOUT

MIB = 1 << 20
PRODUCE, OFFSET_FETCH, API_VERSIONS = 0, 9, 18
MESSAGE_TOO_LARGE, POLICY_VIOLATION, GROUP_MAX_SIZE_REACHED, INVALID_REGULAR_EXPRESSION = 10, 44, 81, 128
# The partition or the coordinator is not ready yet.
RETRIABLE = {3, 5, 6, 14, 15, 16, 51}
GROUP_KEY, TRANSACTION_KEY = 0, 1
BAD_CONFIG = 2
SMALL_FILES = ["log.journal.bytes=1048576", "log.ack.buffer.bytes=262144"]
ONE_COORDINATOR = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]


def settled(wire, api, request, version=None):
    """The first response without a retriable error."""
    return until(f"{api} is answered", lambda: not error_codes(response := wire.ask(api, request, version)) & RETRIABLE and response)


def ask_all(wire, api, requests, version):
    """Pipelines the requests, in rounds that fit into the socket buffers."""
    responses = []
    for start in range(0, len(requests), 200):
        pipelined = requests[start : start + 200]
        for request in pipelined:
            wire.send(api, request, version)
        responses += [wire.receive(api, version) for _ in pipelined]
    return responses


def coordinator(cluster, key_type):
    wire = SchemaWire(cluster.bootstrap)
    settled(wire, "FindCoordinator", {"Key": "any", "KeyType": key_type}, 2)
    return wire


def produce_request(topic, records):
    return {"Acks": -1, "TimeoutMs": 60_000, "TopicData": [{"Name": topic, "PartitionData": [{"Index": 0, "Records": records}]}]}


def first_values(cluster, topic, partition_count=1):
    """Reads as many records as the topic has partitions."""
    configs = {"group.id": "reader", "enable.auto.commit": False, "receive.message.max.bytes": 101 * MIB}
    with contextlib.closing(Consumer(configs | {"bootstrap.servers": cluster.bootstrap})) as consumer:
        consumer.assign([TopicPartition(topic, partition, 0) for partition in range(partition_count)])
        return [message.error() or message.value() for message in consumer.consume(partition_count, large_machine.TIMEOUT_S)]


def expect_records_to_survive_a_kill(cluster, topic, partition_count):
    large_machine.create_topic(cluster, topic, partition_count)
    large_machine.write_everywhere(cluster, topic, partition_count)
    cluster.script("kill", 1)
    cluster.script("restart", 1)
    assert first_values(cluster, topic, partition_count) == [b"record"] * partition_count


def raise_open_file_limit():
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))


def log_dirs(folder, count):
    return "log.dirs=" + ",".join(f"{folder}/disk{index}" for index in range(count))


@pytest.mark.parametrize("count", [24, pytest.param(128, marks=pytest.mark.long)])
def test_each_of_many_log_directories_keeps_its_records(start_cluster, binary, folder, count):
    run(binary, "preflight", "--set", log_dirs(folder, count))
    cluster = start_cluster(1, [log_dirs(folder, count), *SMALL_FILES])
    expect_records_to_survive_a_kill(cluster, "spread", count)
    assert len({replica.parent for replica in folder.glob("disk*/spread-*")}) == count


def test_129_log_directories_are_refused(binary, folder):
    assert "more than 128" in run(binary, "preflight", "--set", log_dirs(folder, 129), code=BAD_CONFIG)


def test_a_config_file_may_have_4_mib(binary, folder):
    for size, code in (4 * MIB, 0), (4 * MIB + 1, BAD_CONFIG):
        (folder / "config").write_text("#" * size)
        run(binary, "preflight", "--data", folder / "data", "--config", folder / "config", code=code)


def test_a_topic_with_the_longest_name_is_recovered_and_deleted(start_cluster):
    cluster, topic = start_cluster(1), "x" * 249
    expect_records_to_survive_a_kill(cluster, topic, 11)
    run(cluster.binary, "topic", "delete", topic, "-b", cluster.bootstrap)
    until("its directories are gone", lambda: not list(cluster.path(1, "data").glob("xxx*x-?")))


def test_a_broker_works_with_each_config_at_the_top_of_its_range(start_cluster):
    broker_table = (CHECKOUT / "docs/config-reference.md").read_text().split("\n## Topic")[0]
    maxima = dict(re.findall(r"^\| `(\S+)` .*Valid values: \S+ to (\d+)\.", broker_table, re.M))
    assert len(maxima) > 20
    cluster = start_cluster(1, [f"{name}={value}" for name, value in maxima.items()])
    for codec in "gzip", "lz4", "zstd":
        configs = ["--set", f"compression.type={codec}", "--set", "compression.gzip.level=9"]
        run(cluster.binary, "topic", "create", codec, "-p", 1, "-r", 1, *configs, "-b", cluster.bootstrap)
        large_machine.write_everywhere(cluster, codec, 1)
        assert first_values(cluster, codec) == [b"record"]


class TestRequests:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster):
        return start_cluster(1, ONE_COORDINATOR)

    def test_a_batch_may_have_exactly_max_message_bytes(self, cluster):
        limit = f"max.message.bytes={len(batch('fits'))}"
        run(cluster.binary, "topic", "create", "exact", "--set", limit, "-b", cluster.bootstrap)
        with SchemaWire(cluster.bootstrap) as wire:
            for value, errors in ("fits", set()), ("fits!", {MESSAGE_TOO_LARGE}):
                assert error_codes(settled(wire, "Produce", produce_request("exact", batch(value)), 7)) == errors

    def test_a_request_may_have_100_mib(self, cluster):
        # Size, API key, version, correlation id, and a null client id.
        head = struct.pack(">ihhih", 100 * MIB, PRODUCE, 7, 1, -1)
        head += string(None) + struct.pack(">hi", 1, 60_000) + array([string("absent") + array([int32(0)])])
        with SchemaWire(cluster.bootstrap) as wire:
            wire.socket.sendall(head + blob(bytes(100 * MIB - len(head))))
            assert values_of(wire.receive("Produce", 7), "Name") == ["absent"]
            wire.socket.sendall(int32(100 * MIB + 1))
            assert wire.file.read(1) == b""

    def test_a_request_may_have_500000_numbers(self, cluster):
        def request(count):
            return OFFSET_FETCH, 5, string("group") + array([string("absent") + array(map(int32, range(count)))])

        with Wire(cluster.bootstrap, 60) as wire:
            wire.ask(*request(500_000))
            wire.send(*request(500_001))
            assert wire.is_closed()

    def test_an_admin_request_may_name_10000_topics(self, cluster):
        with SchemaWire(cluster.bootstrap) as wire:
            for count, errors in (10_000, set()), (10_001, {POLICY_VIOLATION}):
                topics = [{"Name": f"t{index}", "NumPartitions": 1, "ReplicationFactor": 1} for index in range(count)]
                assert error_codes(wire.ask("CreateTopics", {"Topics": topics, "timeoutMs": 60_000, "validateOnly": True}, 4)) == errors

    def test_more_than_1024_requests_in_flight_are_all_answered(self, cluster):
        large_machine.create_topic(cluster, "idle", 1)
        poll = {"MaxWaitMs": 1000, "MinBytes": 1, "Topics": [{"Topic": "idle", "Partitions": [{"PartitionMaxBytes": MIB}]}]}
        with SchemaWire(cluster.bootstrap) as wire:
            wire.send("Fetch", poll, 11)
            for _ in range(1100):
                wire.send("ApiVersions", {}, 0)
            wire.receive("Fetch", 11)
            assert not error_codes([wire.receive("ApiVersions", 0) for _ in range(1100)])

    @pytest.mark.long
    def test_a_broker_keeps_1000_fetch_sessions(self, cluster):
        large_machine.create_topic(cluster, "sessions", 1)
        fetch = {"SessionEpoch": 0, "Topics": [{"Topic": "sessions", "Partitions": [{"PartitionMaxBytes": MIB}]}]}
        raise_open_file_limit()
        with contextlib.ExitStack() as connections:
            wires = (connections.enter_context(SchemaWire(cluster.bootstrap)) for _ in range(1001))
            ids = [wire.ask("Fetch", fetch, 11)["SessionId"] for wire in wires]
        assert len(set(ids) - {0}) == 1000

    def test_a_transaction_may_last_15_minutes(self, cluster):
        with coordinator(cluster, TRANSACTION_KEY) as wire:
            for timeout_ms in 900_000, 900_001:
                response = settled(wire, "InitProducerId", {"TransactionalId": "slow", "TransactionTimeoutMs": timeout_ms}, 1)
                assert bool(response["ErrorCode"]) == (timeout_ms > 900_000)


@pytest.mark.long
def test_a_record_that_nearly_fills_a_request_is_replicated_and_recovered(start_cluster, optimized_binary):
    cluster = start_cluster(2, [f"message.max.bytes={100 * MIB}", *large_machine.CONFIGS], binary=optimized_binary)
    large_machine.create_topic(cluster, "large", 1)
    value, errors = bytes(100 * MIB - 1024), []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "message.max.bytes": 100 * MIB})
    producer.produce("large", value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(large_machine.TIMEOUT_S)
    assert errors == [None]
    cluster.script("kill", 1)
    cluster.script("restart", 1)
    assert [len(found) for found in first_values(cluster, "large")] == [len(value)]


def expect_last_join_refused(cluster, api, subscriptions, error):
    fields = (
        {"GroupId": "full", "RebalanceTimeoutMs": 600_000, "TopicPartitions": []} if api.startswith("Consumer") else {"GroupId": "full"}
    )
    first, *others, last = (fields | {"MemberId": f"m{index}"} | subscription for index, subscription in enumerate(subscriptions))
    large_machine.create_topic(cluster, "t", 1)
    with coordinator(cluster, GROUP_KEY) as wire:
        assert not error_codes([settled(wire, api, first, 1), *ask_all(wire, api, others, 1)])
        assert wire.ask(api, last, 1)["ErrorCode"] == error


LONG_SESSIONS = [f"group.{kind}.{name}.timeout.ms=1200000" for kind in ("consumer", "share") for name in ("session", "max.session")]


@pytest.mark.long
@pytest.mark.parametrize(("api", "count"), [("ConsumerGroupHeartbeat", 10_000), ("ShareGroupHeartbeat", 1000)])
def test_a_group_accepts_its_maximum_of_members(start_cluster, optimized_binary, api, count):
    cluster = start_cluster(1, [*ONE_COORDINATOR, *LONG_SESSIONS, "group.share.max.size=1000"], binary=optimized_binary)
    expect_last_join_refused(cluster, api, [{"SubscribedTopicNames": ["t"]}] * (count + 1), GROUP_MAX_SIZE_REACHED)


@pytest.mark.long
def test_a_group_accepts_1000_regexes(start_cluster, optimized_binary):
    cluster = start_cluster(1, [*ONE_COORDINATOR, *LONG_SESSIONS], binary=optimized_binary)
    regexes = [{"SubscribedTopicRegex": f"t|{index}"} for index in range(1001)]
    expect_last_join_refused(cluster, "ConsumerGroupHeartbeat", regexes, INVALID_REGULAR_EXPRESSION)


def transactional_batch(producer):
    """The first batch of a new producer, with one empty record."""
    is_transactional, now_ms, record = 0x10, int(time.time() * 1000), bytes([12, 0, 0, 0, 1, 0, 0])
    covered = (
        struct.pack(">hiqqqhii", is_transactional, 0, now_ms, now_ms, producer["ProducerId"], producer["ProducerEpoch"], 0, 1) + record
    )
    return int64(0) + blob(struct.pack(">ibI", -1, 2, crc32c(covered)) + covered)


@pytest.mark.long
def test_5000_transactions_may_be_open_in_a_partition_and_10000_in_a_coordinator(start_cluster, optimized_binary):
    cluster = start_cluster(1, ONE_COORDINATOR, binary=optimized_binary)
    large_machine.create_topic(cluster, "t", 1)
    ids = [{"TransactionalId": f"id{index}"} for index in range(10_001)]
    with coordinator(cluster, TRANSACTION_KEY) as wire:
        inits = [name | {"TransactionTimeoutMs": 900_000} for name in ids]
        producers = [
            init | (settled(wire, "InitProducerId", init, 1) if response["ErrorCode"] else response)
            for init, response in zip(inits, ask_all(wire, "InitProducerId", inits, 1), strict=True)
        ]
        partition = {"V3AndBelowTopics": [{"Name": "t", "Partitions": [0]}]}
        keys = "TransactionalId", "ProducerId", "ProducerEpoch"
        begins = [partition | {f"V3AndBelow{key}": producer[key] for key in keys} for producer in producers]
        writes = [name | produce_request("t", transactional_batch(producer)) for name, producer in zip(ids[:5001], producers, strict=False)]
        for api, version, (*accepted, refused) in ("AddPartitionsToTxn", 3, begins), ("Produce", 7, writes):
            assert not error_codes(ask_all(wire, api, accepted, version))
            assert error_codes(wire.ask(api, refused, version)) == {POLICY_VIOLATION}


@pytest.mark.long
@pytest.mark.alone
def test_a_transaction_may_write_to_10000_partitions(start_cluster, optimized_binary):
    cluster = start_cluster(1, ONE_COORDINATOR, binary=optimized_binary)
    large_machine.create_topic(cluster, "wide", 10_000)
    large_machine.write_everywhere(cluster, "wide", 10_000, "one")
    until("the markers are written", lambda: cluster.of_shards(1, "transaction_commits_total"))


@pytest.mark.long
def test_a_broker_serves_as_many_connections_as_its_budget_names(optimized_binary, folder):
    """That is `max.connections`, if the hard limit on open files is at least 26,000."""
    raise_open_file_limit()
    broker = Corelog(optimized_binary, folder)
    count = int(re.search(r"(\d+) for connections", run(broker.binary, "preflight", "--data", broker.data_dir))[1])
    broker.start()
    with contextlib.ExitStack() as connections:
        for _ in range(count):
            assert connections.enter_context(Wire(broker.bootstrap)).ask(API_VERSIONS, 0, b"").int16() == 0
        assert connections.enter_context(Wire(broker.bootstrap)).is_closed()
    broker.stop()


@pytest.mark.long
@pytest.mark.alone
def test_64_nodes_hold_64_replicas_and_a_further_node_cannot_join(start_cluster, optimized_binary, folder):
    cluster = start_cluster(
        64, [*large_machine.CONFIGS, "log.tail.cache.bytes=16777216", "default.replication.factor=64"], binary=optimized_binary
    )
    run(cluster.binary, "topic", "create", "everywhere", "--set", "min.insync.replicas=64", "-b", cluster.bootstrap)
    large_machine.write_everywhere(cluster, "everywhere", 1)
    assert len(list(cluster.folder.glob("node-*/data/everywhere-0"))) == 64
    joining = [
        "node.id=65",
        f"peer.listener=127.0.0.1:{reserve(1)[0]}",
        f"controller.quorum.bootstrap.servers=127.0.0.1:{cluster.base_port + 1}",
    ]
    further = Corelog(optimized_binary, folder, joining)
    further.spawn()
    until("the node logs the limit", lambda: "64 nodes" in further.log_path.read_text())
    assert not further.is_ready()
