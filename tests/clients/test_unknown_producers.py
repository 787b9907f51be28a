"""Idempotent producers that a partition does not know: new ones, forgotten ones, and too many of them."""

import os
import signal

import pytest
from confluent_kafka import Producer
from harness.group_wire import Wire
from harness.local_cluster import WAIT_S, until
from harness.replicated import NOT_ENOUGH_REPLICAS, Replicated, batch
from test_recreated_topic import read, start_producer

OUT_OF_ORDER_SEQUENCE_NUMBER = 45
# For a client's request to reach the broker.
SENT_S = 0.5


class TestRefusedFirstBatch:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster):
        return start_cluster(3, ["broker.session.timeout.ms=30000"], controllers=1)

    def test_no_later_batch_is_stored_before_it(self, cluster):
        topic = Replicated(cluster, "raw", (1, 2), ["min.insync.replicas=2"])
        topic.confirm(1, "x")
        producer = topic.producer_id(1)
        cluster.script("stop", 2)
        topic.await_isr(1)
        assert topic.produce(1, batch("a", producer, 0))[0] == NOT_ENOUGH_REPLICAS
        cluster.script("restart", 2)
        topic.await_isr(1, 2)
        assert [topic.produce(1, batch("b", producer, 1))[0] for _ in range(3)] == [OUT_OF_ORDER_SEQUENCE_NUMBER] * 3
        cluster.script("restart", 1)
        leader = topic.await_isr(1, 2)
        assert topic.produce(leader, batch("b", producer, 1))[0] != 0
        assert [topic.produce(leader, batch(value, producer, sequence)) for sequence, value in enumerate("ab")] == [(0, 1), (0, 2)]

    def test_librdkafka_confirms_only_stored_records(self, cluster):
        """The refusal waits behind the response for a topic with a frozen follower, so the client sends its second batch."""
        topic, slow = Replicated(cluster, "stock", (1, 2), ["min.insync.replicas=2"]), Replicated(cluster, "slow", (1, 3))
        topic.confirm(1, "x")
        cluster.script("stop", 2)
        topic.await_isr(1)
        errors, producer = [], Producer({"bootstrap.servers": cluster.clients[1], "enable.idempotence": True})

        def send(name, value):
            producer.produce(name, value, partition=0, on_delivery=lambda error, _: errors.append(error))
            producer.poll(SENT_S)

        producer.list_topics("stock", WAIT_S)
        send(slow.topic, "connected")
        assert producer.flush(WAIT_S) == 0
        cluster.freeze(3)
        try:
            send(slow.topic, "waits")
            send(topic.topic, "a")
            cluster.script("restart", 2)
            topic.await_isr(1, 2)
            send(topic.topic, "b")
        finally:
            os.kill(cluster.pids[3], signal.SIGCONT)
        assert producer.flush(WAIT_S) == 0 and not any(errors)
        assert topic.shown(1) == list("xab")


class TestForgottenProducer:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster):
        return start_cluster(1, ["producer.id.expiration.ms=1000", "log.retention.check.interval.ms=200"])

    @pytest.mark.parametrize("client", ["librdkafka", "sarama", "franz-go", pytest.param("java", marks=pytest.mark.long)])
    def test_it_continues_in_order_without_loss_or_duplicates(self, cluster, folder, client):
        topic, probe = Replicated(cluster, client, (1,)), Replicated(cluster, f"{client}-probe", (1,))
        keys = [str(number) for number in range(23)]
        producer = start_producer(client, folder, cluster.bootstrap, client)
        producer.send([f"{key} v" for key in keys[:3]])
        read(cluster.bootstrap, client, 3)
        later = probe.producer_id(1)
        assert probe.produce(1, batch("a", later, 0)) == (0, 0)
        until("even a later producer has expired", lambda: probe.produce(1, batch("b", later, 9))[0] != OUT_OF_ORDER_SEQUENCE_NUMBER)
        producer.send([f"{key} v" for key in keys[3:]])
        producer.finish()
        assert read(cluster.bootstrap, client, len(keys)) == keys and topic.latest(1) == (0, len(keys))


@pytest.mark.long
def test_a_flood_of_producers_makes_no_replica_store_a_retry_twice(start_cluster):
    cluster = start_cluster(3)
    topic, original = Replicated(cluster, "t"), batch("a", 1, 0)
    until("the first batch is stored", lambda: topic.produce(1, original) == (0, 0))
    codes = set()
    with Wire(cluster.clients[1]) as wire:
        for first in range(2, 55_000, 500):
            for producer in range(first, first + 500):
                wire.send(*topic.produce_request(batch("f", producer, 0)))
            codes |= {Replicated.produced(wire.receive())[0] for _ in range(500)}
    assert topic.produce(1, original) == (0, 0)
    assert codes == {0, NOT_ENOUGH_REPLICAS}

    def expect_original():
        error, offset = topic.produce(topic.await_isr(1, 2, 3), original)
        assert error or offset == 0
        return not error

    for how in ("kill", "stop"):
        for node in cluster.clients:
            cluster.script(how, node)
            cluster.script("restart", node)
            assert topic.produce(topic.await_isr(1, 2, 3), batch("n", 100_000, 0))[0] != 0
            until("the retry is acknowledged", expect_original)
