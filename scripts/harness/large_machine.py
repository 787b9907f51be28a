"""Runs brokers that see more CPUs than this machine has (tests/support/many_cpus.c), and makes all their shards work.

The shards share the real CPUs, so counts are meaningful and timings are not.
"""

from __future__ import annotations

import pathlib
import shlex
import subprocess
from collections.abc import Sequence

import confluent_kafka

from .certificates import Authority
from .local_cluster import LocalCluster, run, until
from .memory_limit import write_launcher
from .replicated import states
from .suite import CHECKOUT

# Hundreds of threads on a few CPUs would miss the default deadlines, and their default journals would take gigabytes.
CONFIGS = ["broker.session.timeout.ms=20000", "controller.quorum.election.timeout.ms=3000", "log.journal.bytes=1048576"]
TIMEOUT_S = 60


def build_library(folder: pathlib.Path) -> pathlib.Path:
    """Returns the library to preload. CORELOG_TEST_CPUS then sets the number of CPUs."""
    folder.mkdir(parents=True, exist_ok=True)
    library = folder / "many_cpus.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", library, CHECKOUT / "tests/support/many_cpus.c", "-ldl"], check=True)
    return library


def launcher(binary: str | pathlib.Path, folder: pathlib.Path, cpu_counts: Sequence[int]) -> pathlib.Path:
    """Writes a program that runs `binary`. Node N of scripts/cluster sees the Nth count of CPUs, and any other command the first."""
    library = build_library(folder)
    cases = "".join(f"*/node-{node}/*) count={count} ;; " for node, count in enumerate(cpu_counts, 1))
    choice = f'case "$*" in {cases}*) count={cpu_counts[0]} ;; esac'
    start = f"LD_PRELOAD={shlex.quote(str(library))} CORELOG_TEST_CPUS=$count exec {shlex.quote(str(binary))}"
    return write_launcher(folder / "corelog", f"{choice}\n{start}")


def cpu_count_for(shard_count: int) -> int:
    """With four or more CPUs, the controller takes one."""
    return shard_count if shard_count < 4 else shard_count + 1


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
