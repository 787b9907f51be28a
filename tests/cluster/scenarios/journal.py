"""The configs and files of the journal, and what a broker serves after a kill."""

import hashlib
import os
import pathlib
import signal

from harness.local_cluster import LocalCluster, until
from harness.replicated import Replicated

CORES = [str(core) for core in sorted(os.sched_getaffinity(0))[:2]]
# A busy machine must not move a leader that a check counts on.
SETTINGS = ["broker.session.timeout.ms=4000", "auto.leader.rebalance.enable=false", f"log.journal.bytes={1 << 20}", f"cores={CORES[0]}"]
FIRST_BLOCK_POSITION = 8192
# The files that can hold the only copy of a small batch, and the configs with which they do.
RING_CONFIGS = {"0.ring": ["log.ack.buffer.bytes=0"], "0.acks": ["log.flush.only.replica=false"]}


def ring(cluster: LocalCluster, node: int, name: str = "0.ring") -> pathlib.Path:
    return cluster.path(node, f"data/__journal/{name}")


def kill(cluster: LocalCluster, *nodes: int) -> None:
    """All signals go out at once, well before the 10 s after which an idle partition may be written to its segment."""
    for node in nodes:
        os.kill(cluster.pids[node], signal.SIGKILL)
    for node in nodes:
        cluster.script("kill", node)


def expect_served(p0: Replicated, node: int, values: str) -> None:
    until(f"broker {node} serves {values} in {p0.topic}", lambda: p0.shown(node) == list(values))


def checksums(folder: pathlib.Path) -> dict[pathlib.Path, bytes]:
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in folder.rglob("*") if path.is_file()}
