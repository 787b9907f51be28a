"""Throttled moves beside producers."""

import contextlib
import json
import threading
import time

import pytest
from confluent_kafka import Producer
from harness.command_line import CommandLine
from harness.local_cluster import until
from harness.replicated import Replicated, states

LEADERS = {"a": 1, "b": 2}
PARTITION_COUNT = 3
PARTITIONS = [(topic, index) for topic in LEADERS for index in range(PARTITION_COUNT)]
# Each partition receives 80 kB/s.
VALUE, INTERVAL_S = bytes(8_000), 0.1


@contextlib.contextmanager
def producing(cluster):
    producer, stopped = Producer({"bootstrap.servers": cluster.bootstrap, "batch.num.messages": 1}), threading.Event()

    def write():
        for topic, index in PARTITIONS:
            producer.produce(topic, VALUE, partition=index)
        producer.poll(0)

    def keep_writing():
        due = time.monotonic()
        while not stopped.wait(max(0, due - time.monotonic())):
            write()
            due += INTERVAL_S

    for _ in range(20):
        write()
    until("the backlog is written", lambda: producer.flush(1) == 0)
    thread = threading.Thread(target=keep_writing)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()


@pytest.mark.long
def test_moves_end_under_a_throttle_below_the_sum_of_their_ingest(start_cluster, folder):
    # Retention keeps the logs small, however slow the machine is.
    cluster = start_cluster(3, ["log.retention.check.interval.ms=1000"])
    corelog, plan = CommandLine(cluster), folder / "plan.json"
    for topic, leader in LEADERS.items():
        Replicated(cluster, topic, (leader,), ["segment.ms=2000", "retention.ms=6000"], PARTITION_COUNT)
    moves = [{"topic": topic, "partition": index, "replicas": [LEADERS[topic], 3]} for topic, index in PARTITIONS]
    plan.write_text(json.dumps({"version": 1, "partitions": moves}))

    def have_ended():
        return all(3 in state.isr for topic in LEADERS for state in states(cluster.clients[3], topic))

    with producing(cluster):
        corelog.run(f"partition move --file {plan} --throttle 250kB --max-disk-usage 100 --no-wait --yes")
        until("the new replicas are in sync", have_ended)
        corelog.run("partition moves --wait")

        slow = "partition move a 0 --to 1,2 --throttle 1kB --max-disk-usage 100"
        until("the plan warns", lambda: "the move of a-0 cannot end" in corelog.run(slow, code=None).stdout)
