"""Runs brokers that see more CPUs than this machine has (tests/support/many_cpus.c), and makes all their shards work.

The shards share the real CPUs, so counts are meaningful and timings are not.
"""

import pathlib

import confluent_kafka

from .certificates import Authority
from .local_cluster import LocalCluster, run, until
from .many_cpus import build_library as build_library
from .many_cpus import cpu_count_for as cpu_count_for
from .many_cpus import launcher as launcher
from .replicated import states

# Hundreds of threads on a few CPUs would miss the default deadlines, and their default journals would take gigabytes.
CONFIGS = ["broker.session.timeout.ms=20000", "controller.quorum.election.timeout.ms=3000", "log.journal.bytes=1048576"]
TIMEOUT_S = 60


def peer_tls(folder: pathlib.Path) -> list[str]:
    """Configs for TLS between nodes, with one RSA certificate for all."""
    node = Authority(folder).issue("node", key_type="rsa")
    return ["security.inter.broker.protocol=SSL", f"ssl.keystore.location={node.keystore}", f"ssl.truststore.location={node.authority}"]


def create_topic(cluster: LocalCluster, topic: str, partition_count: int) -> None:
    """With up to three replicas, all of which must acknowledge a record."""
    replicas = min(3, cluster.count)
    layout = ["-p", partition_count, "-r", replicas, "--set", f"min.insync.replicas={replicas}"]
    run(cluster.binary, "topic", "create", topic, *layout, "-b", cluster.bootstrap, "--timeout", f"{TIMEOUT_S}s")


def write_everywhere(cluster: LocalCluster, topic: str, partition_count: int, transactional_id: str | None = None) -> None:
    """Writes one record with acks=all to every partition, in one transaction if there is an id."""
    configs = {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "message.timeout.ms": TIMEOUT_S * 1000}
    producer = confluent_kafka.Producer(configs | ({"transactional.id": transactional_id} if transactional_id else {}))
    producer.list_topics(topic, TIMEOUT_S)
    if transactional_id:
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
    errors: list[object] = []
    for partition in range(partition_count):
        producer.produce(topic, b"record", partition=partition, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    # A KafkaError cannot be compared with None, as `errors.count` would do.
    acknowledged = sum(error is None for error in errors)
    reasons = {str(error) for error in errors if error is not None}
    assert acknowledged == partition_count, f"{acknowledged} of {partition_count} partitions acknowledged their record: {reasons}"
    if transactional_id:
        producer.commit_transaction(TIMEOUT_S)


def await_in_sync(cluster: LocalCluster, topic: str) -> None:
    until("every replica is in sync", lambda: all(state.isr == set(state.replicas) for state in states(cluster.clients[1], topic)))
