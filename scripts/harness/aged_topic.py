"""A partition with an aged log on every broker of a local cluster, and the steps that its tests and its benchmark share."""

import contextlib
import functools
import os
import pathlib
import signal
import struct
import time
from collections.abc import Callable, Mapping
from typing import Any

from .aged_log import INDEX_INTERVAL, AgedLog
from .client import Mismatch
from .group_wire import blob, int64
from .local_cluster import LocalCluster
from .replicated import Replicated, batch, crc32c, elect_preferred, values_in
from .schema_wire import SchemaWire, error_codes, varint

TOPIC = "aged"
SCRUB_RATE = "replica.scrub.bytes.per.second"
CONFIGS = [
    # With one shard, all partitions share the connection between two brokers.
    f"cores={min(os.sched_getaffinity(0))}",
    # A frozen or slow broker stays in the ISR. The controller still fences a killed broker at once.
    "broker.session.timeout.ms=60000",
    "replica.lag.time.max.ms=3600000",
    "auto.leader.rebalance.enable=false",
    "log.journal.bytes=33554432",
]
FILLER_BATCH_BYTES, FILLER_BATCHES = 64 << 10, 256
TOPIC_RESOURCE = 2


def wait(what: str, holds: Callable[[], object], timeout_s: float, interval_s: float = 0.05) -> None:
    """A broker that does not answer yet counts as a condition that does not hold."""
    deadline = time.monotonic() + timeout_s
    while True:
        with contextlib.suppress(OSError, Mismatch):
            if holds():
                return
        if time.monotonic() > deadline:
            raise TimeoutError(f"not within {timeout_s} s: {what}")
        time.sleep(interval_s)


@functools.cache
def filler_batch() -> bytes:
    record, now_ms = bytes([0, 0, 0, 1]) + varint(2 * FILLER_BATCH_BYTES) + bytes(FILLER_BATCH_BYTES + 1), int(time.time() * 1000)
    covered = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, -1, -1, -1, 1) + varint(2 * len(record)) + record
    return bytes(int64(0) + blob(struct.pack(">ibI", -1, 2, crc32c(covered)) + covered))


class AgedTopic:
    """Broker 1 is the preferred leader. The cluster needs `CONFIGS`, and a controller-only node if it has several brokers."""

    def __init__(self, cluster: LocalCluster, log: AgedLog, timeout_s: float) -> None:
        """The partition is empty until `fill`."""
        self.cluster, self.log, self.timeout_s = cluster, log, timeout_s
        self.nodes: list[int] = sorted(cluster.clients)
        self.partition = Replicated(cluster, TOPIC, self.nodes, [INDEX_INTERVAL])
        self.directories: dict[int, pathlib.Path] = {node: self.partition.directory(node) for node in self.nodes}

    def wait(self, what: str, holds: Callable[[], object]) -> None:
        wait(what, holds, self.timeout_s)

    def fill(self, reuse: pathlib.Path | None = None) -> None:
        """Leaves the cluster stopped. Broker 1 gets the segments in `reuse`."""
        self.wait("the replicas exist", lambda: all((path / "partition.metadata").exists() for path in self.directories.values()))
        self.cluster.script("stop")
        for node, directory in self.directories.items():
            self.log.fill(directory, reuse if node == 1 else None)

    def start(self, *nodes: int) -> None:
        """Starts these nodes, or else all. Returns when broker 1 leads and every replica is in sync."""
        for node in nodes or sorted(self.cluster.pids, reverse=True):
            self.cluster.script("restart", node, "--no-wait")
        self.wait("the brokers are ready", lambda: all(self.cluster.page(node, "/readyz") for node in self.nodes))
        self.wait("all replicas are in sync", self.is_in_sync)
        self.elect(1)
        self.wait("the leader accepts a record", lambda: self.partition.produce(1, batch("started"))[0] == 0)

    def is_in_sync(self) -> bool:
        return all(self.partition.state(node).isr == set(self.nodes) for node in self.nodes)

    def elect(self, preferred: int) -> None:
        def try_election() -> bool:
            elect_preferred(self.cluster.clients[preferred])
            return all(self.partition.state(node).leader == preferred for node in self.nodes)

        self.wait(f"broker {preferred} leads", try_election)

    def set_scrub_rate(self, bytes_per_s: int | None) -> None:
        """For the next start of each broker. None selects the default."""
        for node in self.nodes:
            path = self.cluster.path(node, "server.properties")
            lines = [line for line in path.read_text().splitlines() if not line.startswith(SCRUB_RATE)]
            path.write_text("\n".join([*lines, "" if bytes_per_s is None else f"{SCRUB_RATE}={bytes_per_s}\n"]))

    def ask(self, api: str, body: Mapping[str, object], node: int = 1) -> Any:
        """The request must succeed."""
        with SchemaWire(self.cluster.clients[node]) as wire:
            wire.socket.settimeout(self.timeout_s)
            response = wire.ask(api, body)
        assert not error_codes(response), f"{api} failed: {response}"
        return response

    def set_config(self, name: str, value: str) -> None:
        resource = {"ResourceType": TOPIC_RESOURCE, "ResourceName": TOPIC, "Configs": [{"Name": name, "Value": value}]}
        self.ask("IncrementalAlterConfigs", {"Resources": [resource]})

    def fetch(self, node: int, offset: int, bytes_max: int = 1) -> tuple[int, list[str]]:
        """The error code and the values from this replica, which may be a follower. By default, one batch."""
        topic = {"Topic": TOPIC, "Partitions": [{"FetchOffset": offset, "PartitionMaxBytes": bytes_max}]}
        with SchemaWire(self.cluster.clients[node]) as wire:
            fetched = wire.ask("Fetch", {"ReplicaId": -1, "Topics": [topic]}, 11)["Responses"][0]["Partitions"][0]
        return fetched["ErrorCode"], values_in(fetched["Records"] or b"")

    def total(self, metric: str, *nodes: int) -> float:
        """The sum over the shards of these brokers, or else of all."""
        return float(sum(self.cluster.of_shards(node, metric) for node in nodes or self.nodes))

    @functools.cached_property
    def _filler(self) -> Replicated:
        return Replicated(self.cluster, "filler", (1, 2))

    def diverge(self) -> None:
        """Gives broker 3 a record that broker 2 lacks, and leaves broker 2 frozen for `fail_over`.

        A frozen broker would find the record in its socket later, so another topic first fills that connection.
        """
        self._filler.await_isr(1, 2)
        self.wait("broker 1 leads the filler", lambda: elect_preferred(self.cluster.clients[1]) or self._filler.state(1).leader == 1)
        for partition in (self._filler, self.partition):
            partition.confirm(1, ["committed"])
        self.cluster.freeze(2)
        try:
            for _ in range(FILLER_BATCHES):
                error, _ = self._filler.produce(1, filler_batch(), acks=1)
                assert error == 0, error
            error, offset = self.partition.produce(1, batch("uncommitted"), acks=1)
            assert error == 0, error
            self.wait("broker 3 has the record", lambda: self._log_end(3) > offset)
        except BaseException:
            os.kill(self.cluster.pids[2], signal.SIGCONT)
            raise

    def fail_over(self) -> None:
        """Kills broker 1, and returns when broker 2 acknowledges with acks=all. For that, broker 3 has to truncate."""
        os.kill(self.cluster.pids[1], signal.SIGKILL)
        os.kill(self.cluster.pids[2], signal.SIGCONT)
        record = batch("failed over")
        wait("broker 2 acknowledges a record", lambda: self.partition.produce(2, record)[0] == 0, self.timeout_s, interval_s=0.002)

    def _log_end(self, node: int) -> int:
        response = self.ask("ListOffsets", {"ReplicaId": -2, "Topics": [{"Name": TOPIC, "Partitions": [{"Timestamp": -1}]}]}, node)
        return int(response["Topics"][0]["Partitions"][0]["Offset"])
