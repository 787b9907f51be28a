"""Reads from followers (KIP-392), with librdkafka's client.rack and with Kafka's replica verification tool."""

import pathlib
import subprocess

from confluent_kafka import Consumer, TopicPartition
from harness.local_cluster import LocalCluster, until
from harness.replicated import Replicated
from harness.suite import CACHE
from testkit.cluster import QUIET, produce

SETTINGS = [
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
    # A busy machine must not move the leader.
    "broker.session.timeout.ms=4000",
    "auto.leader.rebalance.enable=false",
]
LEADER, LOCAL_FOLLOWER = 1, 3
VERIFICATION_TOOL = "org.apache.kafka.tools.ReplicaVerificationTool"
CONSUMER = {"group.id": "g", "enable.auto.commit": False, "client.rack": "rack-3", **QUIET}


def served_bytes(cluster: LocalCluster, node: int) -> float:
    return float(cluster.of_shards(node, "tail_read_bytes_total") + cluster.of_shards(node, "cache_block_read_bytes_total"))


def expect_next(consumer: Consumer, values: list[bytes]) -> None:
    read: list[bytes] = []

    def has_all() -> bool:
        read.extend(message.value() for message in consumer.consume(1000, 0.1) if not message.error())
        return len(read) >= len(values)

    until("all records are read", has_all)
    assert read == values, read


def expect_no_lag(cluster: LocalCluster, topic: str) -> None:
    """The tool reports until it is stopped. A report with a lag may precede the followers' first heartbeat."""
    command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{CACHE}/kafka/libs/*", VERIFICATION_TOOL]
    command += ["--broker-list", cluster.bootstrap, "--topics-include", topic, "--time", "-2", "--report-interval-ms", "200"]
    output = cluster.folder / "verification.log"
    with output.open("w") as log, subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT) as tool:
        try:
            until("the tool reports no lag", lambda: "max lag is 0 " in output.read_text() or tool.poll() is not None)
        finally:
            tool.kill()
    said = output.read_text()
    assert "max lag is 0 " in said and "doesn't match" not in said, said


def test_a_consumer_reads_from_the_follower_in_its_rack_until_that_follower_dies(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, SETTINGS, racks=3) as cluster:
        cluster.await_whole()
        # A topic of its own: the tool's last fetches still wait on all brokers, and would be served the consumer's records.
        Replicated(cluster, "verified")
        produce(cluster, "verified", [0], "first")
        expect_no_lag(cluster, "verified")

        Replicated(cluster, "t")
        first = produce(cluster, "t", [0], "first")

        before = {node: served_bytes(cluster, node) for node in cluster.clients}
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap, **CONSUMER})
        try:
            consumer.assign([TopicPartition("t", 0, 0)])
            expect_next(consumer, first)
            expect_next(consumer, produce(cluster, "t", [0], "second"))
            assert [node for node in before if served_bytes(cluster, node) > before[node]] == [LOCAL_FOLLOWER]

            cluster.script("kill", LOCAL_FOLLOWER)
            expect_next(consumer, produce(cluster, "t", [0], "third"))
            assert served_bytes(cluster, LEADER) > before[LEADER]
        finally:
            consumer.close()
