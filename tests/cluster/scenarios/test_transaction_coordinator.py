"""The transaction coordinator's answers, with requests that no client sends in this order."""

import struct
import time

import pytest
from harness.group_wire import FIND_COORDINATOR, NONE, PRODUCE, Reader, array, blob, int16, int32, int64, string
from harness.local_cluster import LocalCluster, run, until
from harness.replicated import INIT_PRODUCER_ID, LIST_OFFSETS, Replicated, crc32c, states
from harness.schema_wire import SchemaWire, error_codes

ADD_PARTITIONS_TO_TXN, END_TXN, DESCRIBE_TRANSACTIONS, LIST_TRANSACTIONS = 24, 26, 65, 66
UNKNOWN_TOPIC_OR_PARTITION, POLICY_VIOLATION, INVALID_PRODUCER_EPOCH, INVALID_TXN_STATE = 3, 44, 47, 48
INVALID_TRANSACTION_TIMEOUT, OPERATION_NOT_ATTEMPTED, PRODUCER_FENCED, INVALID_REGULAR_EXPRESSION = 50, 55, 90, 128
COORDINATOR_NOT_AVAILABLE = 15
RETRIABLE = {14, COORDINATOR_NOT_AVAILABLE, 16, 51}
NO_TAGS = b"\0"

SETTINGS = ["transaction.state.log.num.partitions=1", "auto.leader.rebalance.enable=false"]


def compact(content):
    """A string or bytes of a flexible version, shorter than 127 bytes."""
    content = content.encode() if isinstance(content, str) else content
    return b"\0" if content is None else bytes([len(content) + 1]) + content


def compact_array(items):
    return bytes([len(items) + 1]) + b"".join(items)


def read_compact(answer):
    return answer.bytes_(answer.take(">B") - 1).decode()


class Producer:
    """Writes to the first partition of `topic`. With `is_v2` it uses the request versions of transaction.version 2."""

    def __init__(self, topic, coordinator, name, is_v2=False):
        self.topic, self.coordinator, self.name, self.is_v2 = topic, coordinator, name, is_v2
        self.id, self.epoch = -1, -1

    def ask_flexible(self, key, version, body):
        """The answer after its throttle time."""
        answer = self.topic.ask(self.coordinator, key, version, NO_TAGS + body + NO_TAGS)
        answer.take(">Bi")
        return answer

    def identity(self):
        return int64(self.id) + int16(self.epoch)

    def init(self, timeout_ms=60_000, version=4):
        body = compact(self.name) + int32(timeout_ms) + self.identity()

        def final_answer():
            answer = self.ask_flexible(INIT_PRODUCER_ID, version, body).take(">hqh")
            return answer[0] not in RETRIABLE and answer

        error, *granted = until("the coordinator answers", final_answer)
        if error == NONE:
            self.id, self.epoch = granted
        return error

    def add(self, *partitions, version=2):
        topics = array([string(self.topic.topic) + array(map(int32, partitions))])
        answer = self.topic.ask(self.coordinator, ADD_PARTITIONS_TO_TXN, version, string(self.name) + self.identity() + topics)
        answer.take(">ii"), answer.string()
        return answer.array(lambda: answer.take(">ih")[1])

    def produce(self, leader):
        """The first record of the producer's epoch."""
        record, now_ms = bytes([0, 0, 0, 1, 2]) + b"v\0", int(time.time() * 1000)
        covered = struct.pack(">hiqqqhiiB", 0x10, 0, now_ms, now_ms, self.id, self.epoch, 0, 1, 2 * len(record)) + record
        batch = int64(0) + blob(struct.pack(">ibI", -1, 2, crc32c(covered)) + covered)
        topics = compact_array([compact(self.topic.topic) + compact_array([int32(0) + compact(batch) + NO_TAGS]) + NO_TAGS])
        body = NO_TAGS + compact(self.name) + int16(-1) + int32(30_000) + topics + NO_TAGS
        answer = self.topic.ask(leader, PRODUCE, 12 if self.is_v2 else 11, body)
        answer.take(">BB"), read_compact(answer)
        return answer.take(">Bih")[2]

    def begin(self, leader):
        assert self.is_v2 or self.add(0) == [NONE]
        assert self.produce(leader) == NONE

    def commit(self):
        answer = self.ask_flexible(END_TXN, 5 if self.is_v2 else 4, compact(self.name) + self.identity() + b"\1")
        error = answer.int16()
        if error == NONE and self.is_v2:
            self.id, self.epoch = answer.take(">qh")
        return error

    def state(self):
        answer = self.ask_flexible(DESCRIBE_TRANSACTIONS, 0, compact_array([compact(self.name)]))
        answer.take(">Bh"), read_compact(answer)
        return read_compact(answer)

    def listed(self, state_names=(), producer_ids=(), duration_ms=-1, pattern=None):
        """The error, the unknown states and the ids."""
        filters = compact_array([compact(name) for name in state_names]) + compact_array([int64(id_) for id_ in producer_ids])
        answer = self.ask_flexible(LIST_TRANSACTIONS, 2, filters + int64(duration_ms) + compact(pattern))
        error = answer.int16()
        unknown = [read_compact(answer) for _ in range(answer.take(">B") - 1)]
        rows = [(read_compact(answer), answer.int64(), read_compact(answer), answer.take(">B")) for _ in range(answer.take(">B") - 1)]
        return error, unknown, sorted(row[0] for row in rows)


def await_coordinator(topic, replica_count):
    def in_sync():
        topic.ask(1, FIND_COORDINATOR, 1, string("any") + b"\1")
        return [state for state in states(topic.cluster.clients[1], "__transaction_state") if len(state.isr) == replica_count]

    return until("the coordinator's replicas are in sync", in_sync)[0].leader


def last_stable_offset(topic, leader):
    answer = topic.ask(leader, LIST_OFFSETS, 5, int32(-1) + b"\1" + topic.only(int32(-1) + int64(-1)))
    answer.take(">ii"), answer.string()
    return answer.take(">iihqq")[4]


def marker_types(topic, leader):
    """0 for each abort and 1 for each commit."""
    answer = topic.ask(leader, *topic.fetch_request())
    answer.take(">ihii"), answer.string(), answer.take(">iihqqqi")
    log, types = Reader(answer.blob()), []
    while log.position < len(log.content):
        _offset, batch = log.int64(), log.blob()
        if batch[10] & 0x20:
            types.append(batch[57])
    return types


def test_an_acknowledged_commit_gets_its_markers_after_the_coordinator_is_killed(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        coordinator = await_coordinator(Replicated(cluster, "first"), 3)
        leader = coordinator % 3 + 1
        follower = leader % 3 + 1
        topic = Replicated(cluster, "t", [leader, follower], ["min.insync.replicas=2"])
        producers = [Producer(topic, coordinator, "classic"), Producer(topic, coordinator, "v2", is_v2=True)]
        for producer in producers:
            assert producer.init() == NONE
            producer.begin(leader)

        # The ISR is too small, so this coordinator cannot write the markers.
        cluster.script("stop", follower)
        topic.await_isr(leader)
        until("the coordinator knows the ISR", lambda: topic.state(coordinator).isr == {leader})
        assert [(producer.commit(), producer.state()) for producer in producers] == [(NONE, "PrepareCommit")] * 2
        cluster.script("kill", coordinator)
        cluster.script("restart", follower)
        until("both transactions end", lambda: last_stable_offset(topic, leader) >= 4)
        assert set(marker_types(topic, leader)) == {1}


def test_a_single_broker_fences_times_out_limits_and_lists(binary, folder):
    settings = [*SETTINGS, "transaction.abort.timed.out.transaction.cleanup.interval.ms=50", "transaction.max.partitions=1"]
    with LocalCluster(binary, folder, 1, settings) as cluster:
        topic = Replicated(cluster, "t", replicas=[1], partitions=2)
        await_coordinator(topic, 1)
        fenced, successor, slow = (Producer(topic, 1, name) for name in ("shared", "shared", "slow"))
        assert fenced.init(timeout_ms=900_001) == INVALID_TRANSACTION_TIMEOUT
        assert (fenced.init(), fenced.commit()) == (NONE, INVALID_TXN_STATE)
        assert fenced.add(0, 2) == [OPERATION_NOT_ATTEMPTED, UNKNOWN_TOPIC_OR_PARTITION]
        assert fenced.add(0, 1) == [POLICY_VIOLATION] * 2
        fenced.begin(1)

        assert successor.init() == NONE
        successor.begin(1)
        assert [fenced.init(version=version) for version in (3, 4)] == [INVALID_PRODUCER_EPOCH, PRODUCER_FENCED]
        assert fenced.add(0, version=1) + fenced.add(0) == [INVALID_PRODUCER_EPOCH, PRODUCER_FENCED]
        assert (fenced.commit(), successor.state()) == (PRODUCER_FENCED, "Ongoing")

        assert (slow.init(timeout_ms=1), slow.add(0)) == (NONE, [NONE])
        until("the transaction times out", lambda: slow.state() == "CompleteAbort")
        assert slow.commit() == PRODUCER_FENCED
        assert [cluster.of_shards(1, f"transaction_{name}_total") for name in ("aborts", "timeouts", "limit_refusals")] == [2, 1, 1]

        assert slow.listed() == (NONE, [], ["shared", "slow"])
        assert slow.listed(state_names=["Ongoing", "Other"]) == (NONE, ["Other"], ["shared"])
        assert slow.listed(producer_ids=[slow.id]) == slow.listed(pattern="sl.*|s") == (NONE, [], ["slow"])
        assert slow.listed(duration_ms=3_600_000) == (NONE, [], [])
        assert slow.listed(pattern="a)(b")[0] == INVALID_REGULAR_EXPRESSION
        large_pattern = "(?:s*){100}low"
        assert slow.listed(pattern=large_pattern) == (NONE, [], ["slow"])
        with SchemaWire(cluster.clients[1]) as wire:
            assert not error_codes(wire.ask("InitProducerId", {"TransactionalId": "s" * 32_767, "TransactionTimeoutMs": 1}))
        assert slow.listed(pattern=large_pattern)[0] == INVALID_REGULAR_EXPRESSION
        assert slow.listed(pattern="sl.*") == (NONE, [], ["slow"])

        with SchemaWire(cluster.clients[1]) as wire:
            marker = {"ProducerId": slow.id, "Topics": [{"Name": "__transaction_state", "PartitionIndexes": [0]}]}
            assert not error_codes(wire.ask("WriteTxnMarkers", {"Markers": [marker]}, 1))
        cluster.script("kill", 1)
        cluster.script("restart", 1)
        until("the open transaction commits after the restart", lambda: successor.commit() == NONE)
        until("the commit is written", lambda: marker_types(topic, 1) == [0, 0, 1])
        assert cluster.of_shards(1, "transaction_records_skipped_total") == 0


def test_a_forced_abort_with_too_high_a_coordinator_epoch_does_not_block_the_producer(binary, folder):
    with LocalCluster(binary, folder, 1, SETTINGS) as cluster, SchemaWire(cluster.clients[1]) as wire:
        topic = Replicated(cluster, "t", replicas=[1])
        producer = Producer(topic, await_coordinator(topic, 1), "p")
        assert producer.init() == NONE
        producer.begin(1)
        topics = [{"Name": "t", "PartitionIndexes": [0]}]
        # The coordinator executes the first abort. The second finds no transaction, so the partition gets the operator's marker.
        for stable_offset in (2, 3):
            marker = {"ProducerId": producer.id, "ProducerEpoch": producer.epoch, "CoordinatorEpoch": 1000}
            assert not error_codes(wire.ask("WriteTxnMarkers", {"Markers": [{**marker, "Topics": topics}]}, 1))
            assert last_stable_offset(topic, 1) == stable_offset
            assert producer.init() == NONE
        producer.begin(1)
        assert producer.commit() == NONE
        until("the commit is written", lambda: marker_types(topic, 1) == [0, 0, 1])
        until("the abort is counted", lambda: cluster.of_shards(1, "aborted_index_bytes") > 0)


@pytest.mark.long
def test_a_producer_that_starts_below_the_minimum_isr_uses_up_no_epoch(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS) as cluster:
        cluster.await_whole()
        with SchemaWire(cluster.clients[1]) as wire:
            find = {"KeyType": 1, "CoordinatorKeys": ["orders"]}
            until("there is a coordinator", lambda: not error_codes(wire.ask("FindCoordinator", find)))
            coordinator = wire.ask("FindCoordinator", find)["Coordinators"][0]["NodeId"]
        follower = coordinator % 3 + 1
        to = ["-b", cluster.clients[coordinator]]
        with SchemaWire(cluster.clients[coordinator]) as wire:
            request = {"TransactionalId": "orders", "TransactionTimeoutMs": 60_000}

            def granted():
                response = wire.ask("InitProducerId", request, 4)
                return not response["ErrorCode"] and response

            run(binary, "config", "alter", "--topic", "__transaction_state", "--set", "min.insync.replicas=3", *to)
            first = until("the producer gets an epoch", granted)
            cluster.script("stop", follower)
            until("the follower has left the ISR", lambda: cluster.of_shards(coordinator, "under_min_isr_partitions") == 1)
            assert [wire.ask("InitProducerId", request, 4)["ErrorCode"] for _ in range(5)] == [COORDINATOR_NOT_AVAILABLE] * 5
            cluster.script("restart", follower)
            assert until("the producer gets an epoch", granted)["ProducerEpoch"] == first["ProducerEpoch"] + 1
