"""A quota slows its client down, and costs neither that client its locks nor other clients their connections."""

import pytest
from harness.command_line import CommandLine
from harness.local_cluster import until
from harness.schema_wire import SchemaWire
from testkit.share_wire import ACCEPT, FROM_EARLIEST, Queue, ShareMember, acquired, batch

LOCK_MS = 2000


def test_a_member_far_over_its_quota_can_acknowledge_and_gets_no_further_records(start_cluster):
    cluster = start_cluster(1, ["offsets.topic.num.partitions=1", f"group.share.min.record.lock.duration.ms={LOCK_MS}"])
    with SchemaWire(cluster.bootstrap) as wire:
        queue = Queue(wire, "jobs", configs=FROM_EARLIEST | {"share.record.lock.duration.ms": LOCK_MS})
        for _ in range(2):
            queue.append(1, value=bytes(100_000))
        CommandLine(cluster).run("quota set --client-id test --consumer-byte-rate 2000")
        with ShareMember(cluster.bootstrap, queue, "member").join() as member:
            response = until("a record is delivered", lambda: acquired(response := member.fetch()) and response)
            assert acquired(response) == {0: 1} and 0 < response["ThrottleTimeMs"] <= LOCK_MS / 10
            assert not member.acknowledge((0, 0, ACCEPT))
            assert not acquired(member.fetch())
            CommandLine(cluster).run("quota delete --client-id test")
            assert member.acquire() == {1: 1}


def create():
    topics = [{"Name": "t2", "NumPartitions": 100, "ReplicationFactor": 1}]
    return "CreateTopics", {"Topics": topics, "validateOnly": True}, 4


def produce():
    topic = {"Name": "t", "PartitionData": [{"Index": 0, "Records": batch(1, bytes(10_000))}]}
    return "Produce", {"TransactionalId": None, "Acks": 1, "TimeoutMs": 30_000, "TopicData": [topic]}, 9


@pytest.mark.parametrize(("quota", "request_of"), [("controller-mutation-rate 0.01", create), ("producer-byte-rate 10", produce)])
@pytest.mark.parametrize("has_unread_request", [False, True])
def test_a_muted_connection_ends_when_its_client_closes_it(start_cluster, quota, request_of, has_unread_request):
    cluster = start_cluster(1)
    CommandLine(cluster).create_topic("t", "-p 1")
    CommandLine(cluster).run(f"quota set --client-id test --{quota}")
    with SchemaWire(cluster.bootstrap) as wire:
        assert wire.ask(*request_of())["ThrottleTimeMs"] > 600_000
        # The connection may have begun its next read before it was muted.
        for _ in range(2 if has_unread_request else 0):
            wire.send(*request_of())
    until("the connection is no longer counted", lambda: cluster.of_shards(1, "connections") == 0)
