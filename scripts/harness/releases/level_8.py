"""State that releases since 27702d58 keep: a mirror topic that is still copying, a copied group, and the mirror's state topic.

The cluster is that of level_7.py. The mirror's source is a single broker in the cluster's folder, which the archives include.
The archives in tests/releases hold this state, so never change what is written here.
"""

import json
import pathlib
import subprocess

from confluent_kafka import KafkaError, Producer, TopicPartition

from harness.local_cluster import WAIT_S, LocalCluster, run, until

from .features import NODES, as_super_user, consume, produce
from .level_7 import begin_transaction, commit, committed_offset, end_offset, send

MIRRORED, STATE = TOPICS = ("mirrored", "__corelog_mirror")
GROUP = "mirrored-readers"
# In the cluster's folder.
SOURCE = "source"
SOURCE_CONFIGS = [
    "offsets.topic.num.partitions=1",
    "offsets.retention.minutes=2147483647",
    "transaction.state.log.num.partitions=1",
    "log.journal.bytes=16777216",
    "log.ack.buffer.bytes=262144",
]
# The source has an aborted record at offset 0 and its marker at offset 1. Each round adds one record.
FIRST_ROUND_OFFSET = 2
# src/base/model/mirror.rs: a stored batch with a leader epoch in this range is a copy.
COPY_EPOCHS = range(10_000_000, 20_000_000)


def start_source(binary: str, folder: pathlib.Path) -> LocalCluster:
    """`folder` is the cluster's. The source keeps the data that it finds there."""
    return LocalCluster(binary, folder / SOURCE, 1, SOURCE_CONFIGS)


def write(cluster: LocalCluster, source: LocalCluster) -> None:
    run(source.binary, "topic", "create", MIRRORED, "--set", "retention.ms=-1", "-b", source.bootstrap)
    aborting = begin_transaction(source, MIRRORED)
    send(aborting, MIRRORED, "aborted")
    aborting.abort_transaction(WAIT_S)
    until("the marker is written", lambda: end_offset(source, MIRRORED) == FIRST_ROUND_OFFSET)
    copy_round(cluster, source, cluster.binary, 0)


def expect_files(binary: str, folder: pathlib.Path) -> None:
    """Each node has the copied batches and the state topic. The nodes are not running. `folder` is the cluster's."""
    for node in NODES:
        assert any(folder.glob(f"node-{node}/*/{STATE}-0/*.log")), f"node {node} lacks {STATE}"
        (replica,) = folder.glob(f"node-{node}/*/{MIRRORED}-0")
        dump = subprocess.run([binary, "log", "dump", "--json", str(replica)], stdout=subprocess.PIPE, text=True, check=True).stdout
        epochs = [line["leader_epoch"] for line in map(json.loads, dump.splitlines()) if "base_offset" in line]
        assert [epoch in COPY_EPOCHS for epoch in epochs] == [True] * (FIRST_ROUND_OFFSET + 1), f"node {node} has no mirror topic: {dump}"


def check(cluster: LocalCluster, source: LocalCluster, binary: str, round_number: int = 1) -> None:
    """The topic refuses producers, and the mirror of `binary` continues where the last one stopped. Rounds count from 1."""
    assert produce(as_super_user(cluster), MIRRORED, "refused") == KafkaError.POLICY_VIOLATION
    assert committed_offset(cluster, GROUP, MIRRORED) == FIRST_ROUND_OFFSET + round_number
    status = subprocess.run([binary, "mirror", "status", "--json", "-b", cluster.bootstrap], stdout=subprocess.PIPE, check=False)
    assert [row["topic"] for row in json.loads(status.stdout)["partitions"]] == [MIRRORED], status.stdout
    copy_round(cluster, source, binary, round_number)


def copy_round(cluster: LocalCluster, source: LocalCluster, binary: str, round_number: int) -> None:
    """Adds a record and a commit to the source, and runs a mirror until both are copied."""
    end = FIRST_ROUND_OFFSET + round_number + 1
    assert produce(as_super_user(source), MIRRORED, f"round {round_number}") is None
    commit(source, GROUP, TopicPartition(MIRRORED, 0, end))
    command = [str(binary), "mirror", "run", "--source", source.bootstrap, "--topics", MIRRORED, "-b", cluster.bootstrap]
    with subprocess.Popen(command) as mirror:
        try:
            until("the commit is copied", lambda: mirror.poll() is not None or committed_offset(cluster, GROUP, MIRRORED) == end)
        finally:
            mirror.terminate()
    assert mirror.returncode == 0, f"the mirror exited with {mirror.returncode}"
    assert consume(cluster, MIRRORED, isolation="read_committed") == [f"round {number}" for number in range(round_number + 1)]
    assert end_offset(cluster, MIRRORED) == end


def promote(cluster: LocalCluster, source: LocalCluster, binary: str) -> None:
    """After the promotion, a producer continues at the source's end."""
    run(binary, "mirror", "promote", "--source", source.bootstrap, "--topics", MIRRORED, "-b", cluster.bootstrap)
    send(Producer(as_super_user(cluster) | {"enable.idempotence": True}), MIRRORED, "promoted")
    assert consume(cluster, MIRRORED) == [*consume(source, MIRRORED), "promoted"]
    assert end_offset(cluster, MIRRORED) == end_offset(source, MIRRORED) + 1
