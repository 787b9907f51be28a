"""Transactions on real brokers: isolation, transactional offsets through a failover, and the operator's commands."""

import json
import re

from confluent_kafka import KafkaException
from harness.command_line import CHECK_FAILED, REFUSED, CommandLine
from harness.group_wire import NONE, Wire, array, int16, int32, int64, string
from harness.local_cluster import LocalCluster, until
from harness.replicated import states
from harness.schema_wire import SchemaWire, error_codes

from .group_offsets import await_coordinator, committed
from .transactions import (
    INVALID_PRODUCER_EPOCH,
    INVALID_TXN_STATE,
    SETTINGS,
    UNSTABLE_OFFSET_COMMIT,
    Writer,
    await_values,
    make_hanging,
    stable_offset,
)

TXN_OFFSET_COMMIT = 28
POLICY_VIOLATION, TRANSACTION_ABORTABLE = 44, 120


def commit_unannounced(cluster, node, described, epoch):
    """The error code of a TxnOffsetCommit that no AddOffsetsToTxn precedes."""
    topics = array([string("t") + array([int32(0) + int64(99) + string(None)])])
    request = string(described["transactional_id"]) + string("g") + int64(described["producer_id"]) + int16(epoch) + topics
    with Wire(cluster.clients[node]) as wire:
        return int.from_bytes(wire.ask(TXN_OFFSET_COMMIT, 0, request).content[-2:])


def open_age_seconds(cluster, node):
    return max(map(float, re.findall(r"^corelog_oldest_open_transaction_age_seconds\S* (\S+)$", cluster.page(node, "/metrics"), re.M)))


def test_records_and_offsets_follow_their_transaction_through_a_failover(binary, folder):
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        corelog, coordinator = CommandLine(cluster), await_coordinator(cluster)
        corelog.create_topic("t", "--partitions 1 --replication-factor 3")
        writer = Writer(cluster, "writer")
        writer.begin("committed", 1)
        writer.commit()
        writer.begin("aborted", 2)
        writer.abort()
        until("the aborted offset is dropped", lambda: stable_offset(cluster, coordinator) == (NONE, 1))
        until("the abort is complete", lambda: corelog.json("transaction list --state completeabort"))
        (idle,) = corelog.json("transaction describe writer")
        assert commit_unannounced(cluster, coordinator, idle, idle["producer_epoch"]) == INVALID_TXN_STATE

        writer.begin("open", 3)
        assert corelog.lines("consume t -e") == ["committed", "aborted", "open"]
        assert corelog.lines("consume t -e --isolation read_committed") == ["committed"]
        assert stable_offset(cluster, coordinator) == (UNSTABLE_OFFSET_COMMIT, -1)
        (listed,) = corelog.json("transaction list --older-than 0s")
        assert (listed["state"], [name["topic"] for name in listed["partitions"]]) == ("Ongoing", ["__consumer_offsets", "t"])
        assert corelog.json("transaction list --older-than 1h") == corelog.json("transaction list --hanging") == []
        corelog.fails("transaction abort --topic t:0 --start-offset 4 --yes", REFUSED, "does not hang")
        corelog.fails("transaction describe nobody", REFUSED, "TRANSACTIONAL_ID_NOT_FOUND")
        for address in cluster.clients.values():
            with SchemaWire(address) as wire:
                answer = wire.ask("DescribeProducers", {"Topics": [{"Name": "t", "PartitionIndexes": [0]}]})
            assert [it["CurrentTxnStartOffset"] for it in answer["Topics"][0]["Partitions"][0]["ActiveProducers"]] == [4], answer

        cluster.script("kill", coordinator)
        others = [node for node in cluster.clients if node != coordinator]
        assert committed(cluster, others, "g", "t") == 1
        cluster.script("restart", coordinator)
        coordinator = states(cluster.clients[others[0]], "__consumer_offsets")[0].leader
        assert stable_offset(cluster, coordinator) == (UNSTABLE_OFFSET_COMMIT, -1)
        writer.commit()
        until("the offset is committed", lambda: stable_offset(cluster, coordinator) == (NONE, 3))
        await_values(corelog, ["committed", "open"])

        writer.begin("stuck", 4)
        assert not corelog.json("transaction abort writer")["applied"]
        assert "writer: Ongoing, open for" in corelog.run("transaction describe writer").stdout
        corelog.run("transaction abort writer --yes")
        assert stable_offset(cluster, coordinator) == (NONE, 3)
        assert corelog.lines("consume t -e --isolation read_committed") == ["committed", "open"]
        assert commit_unannounced(cluster, coordinator, idle, idle["producer_epoch"]) == INVALID_PRODUCER_EPOCH
        corelog.fails("transaction abort writer --yes", REFUSED, "only an Ongoing transaction")
        try:
            writer.commit()
        except KafkaException as refused:
            assert refused.args[0].fatal(), refused
        else:
            raise AssertionError("a fenced producer committed")


def test_a_hanging_transaction_is_found_and_aborted(binary, folder):
    with LocalCluster(binary, folder, 1, SETTINGS) as cluster:
        make_hanging(cluster)
        corelog = CommandLine(cluster)
        assert corelog.lines("consume t -e --isolation read_committed") == []
        until("the metric shows it", lambda: open_age_seconds(cluster, 1) > 0)
        assert json.loads(cluster.page(1, "/api/node"))["oldest_open_transaction_seconds"] > 0
        (hanging,) = corelog.json("transaction list --hanging", code=CHECK_FAILED)
        assert (hanging["topic"], hanging["partition"], hanging["start_offset"]) == ("t", 0, 0)

        corelog.fails("transaction abort --topic t:0 --start-offset 1 --yes", REFUSED, "no open transaction")
        assert "dry run" in corelog.run("transaction abort --topic t:0 --start-offset 0").stderr
        corelog.run("transaction abort --topic t:0 --start-offset 0 --yes")
        await_values(corelog, ["after"])
        assert corelog.json("transaction list --hanging --topic t") == []
        until("the metric is 0 again", lambda: open_age_seconds(cluster, 1) == 0)


def test_a_producer_that_meets_a_limit_aborts_and_continues(binary, folder):
    with LocalCluster(binary, folder, 1, [*SETTINGS, "transaction.max.open.per.coordinator=1"]) as cluster:
        corelog = CommandLine(cluster)
        corelog.create_topic("t", "--partitions 1")
        first, second = Writer(cluster, "first"), Writer(cluster, "second")
        first.begin("first", 1)
        try:
            second.begin("refused")
            second.commit()
            raise AssertionError("a second transaction was opened")
        except KafkaException as error:
            assert error.args[0].txn_requires_abort(), error
        second.abort()

        (idle,) = corelog.json("transaction describe second")
        request = {"TransactionalId": "second", "ProducerId": idle["producer_id"], "ProducerEpoch": idle["producer_epoch"], "GroupId": "g"}
        with SchemaWire(cluster.clients[1]) as wire:
            codes = [code for version in (3, 4) for code in error_codes(wire.ask("AddOffsetsToTxn", request, version))]
        assert codes == [POLICY_VIOLATION, TRANSACTION_ABORTABLE]

        first.commit()
        until("the commit is complete", lambda: corelog.json("transaction list --state completecommit"))
        second.begin("second")
        second.commit()
        await_values(corelog, ["first", "second"])
