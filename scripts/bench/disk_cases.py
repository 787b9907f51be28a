"""The measurements of scripts/bench-disks. Each starts new brokers, and returns its figures by label."""

import contextlib
import fcntl
import json
import os
import pathlib
import shutil
import struct
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from typing import Any

from harness.local_cluster import LocalCluster, run, until
from harness.replicated import Replicated, batch, states
from harness.schema_wire import SchemaWire, error_codes

from .sizing_runs import BROKER_CONFIGS, perf

Figures = dict[str, float]

PARTITIONS = 16
LOAD = "1-topic-16-partitions-1kb --baseline-seconds 0s --read-duration 0s"
# A default Java producer sends batches of 16 KiB, in up to five requests of 1 MiB.
BATCHES = {"large": "--batch-bytes 512KiB", "Java": "--batch-bytes 16KiB --request-bytes 1MiB --in-flight 5 --linger-ms 5"}
MOVE_RATE = "replica.alter.log.dirs.io.max.bytes.per.second"
# EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH: every later operation on the file system fails with EIO.
SHUTDOWN_IOCTL, WITHOUT_FLUSH = 0x8004587D, 2
PROBE_INTERVAL_S = 0.005


class Cases:
    def __init__(self, binaries: pathlib.Path, data: pathlib.Path, volumes: Sequence[pathlib.Path], mb_per_s: int, seconds: int) -> None:
        self.binaries, self.data, self.volumes, self.mb_per_s, self.seconds = binaries, data, volumes, mb_per_s, seconds
        self.report = data / "report.json"

    def scale(self) -> Figures:
        """The maximum rate with a consumer, on one volume and on all."""
        figures, count = {}, len(self.volumes)
        for name, flags in BATCHES.items():
            rates = []
            for volumes in self.volumes[:1], self.volumes:
                with self.cluster(1, volumes) as cluster:
                    self.load(cluster, f"{flags} --rate max --audit watermark").wait()
                    rates.append(self.step()["acked_mb_per_s"])
            figures[f"{name} batches: one volume, MB/s"], figures[f"{name} batches: {count} volumes, MB/s"] = rates
            figures[f"{name} batches: ratio (goal: {0.9 * count:.1f})"] = rates[1] / rates[0]
            figures[f"{name} batches: size / measured (goal: 0.85 to 1.15)"] = self.predicted_mb_per_s(flags) / rates[1]
        return figures

    def predicted_mb_per_s(self, flags: str) -> float:
        count = len(self.volumes)
        size = f"size --brokers 1 --replication-factor 1 --racks 1 --partitions {PARTITIONS} --max-utilization 100% --retention 1min --json"
        size += f" --disk-space {count}x16GB --disk-rate {count}x{self.mb_per_s}MB/s {' '.join(flags.split()[:2])}"
        capacity = json.loads(perf(self.binaries / "corelog-perf", *size.split()))["capacity"]
        return float(capacity["at_full"]["ingest_bytes_per_s_max"] / 1e6)

    def move(self) -> Figures:
        """Producers use a third of each volume's rate, and a move gets another third. A probe writes to the moving partition."""
        rate = self.mb_per_s / 3
        load = f"--batch-bytes 16KiB --rate {rate * len(self.volumes):.1f}MB/s --audit watermark"
        with self.cluster(1, self.volumes) as cluster:
            moved = Replicated(cluster, "moved", replicas=(1,))
            fill = f"run {LOAD} --partitions 1 --topic moved --keep-topic --rate {2 * rate:.1f}MB/s --consumers 0 --audit watermark"
            fill += f" --warmup 0s --duration {0.4 * self.seconds:.1f}s"
            perf(self.binaries / "corelog-perf", *fill.split(), "-b", cluster.bootstrap, "--json", self.report)
            run(cluster.binary, "config", "alter", "--broker", 1, "--set", f"{MOVE_RATE}={rate * 1e6:.0f}", "-b", cluster.bootstrap)
            usual_pause_s = longest_pause_s(moved, self.load(cluster, load))
            usual_ms = self.step()["publish_latency"]["p99_ms"]

            target = next(volume / "1" for volume in self.volumes if not (volume / "1/moved-0").exists())
            running = self.load(cluster, load)
            time.sleep(self.warmup_s)
            with SchemaWire(cluster.clients[1]) as wire:
                request = {"Dirs": [{"Path": str(target), "Topics": [{"Name": "moved", "Partitions": [0]}]}]}
                if any(error_codes(wire.ask("AlterReplicaLogDirs", request))):
                    sys.exit("error: the broker refused the move")
            pause_s = longest_pause_s(moved, running)
            moving_ms = self.step()["publish_latency"]["p99_ms"]
            if not (target / "moved-0").exists():
                sys.exit("error: the move did not end during the run")
        return {
            "produce p99 without a move, ms": usual_ms,
            "produce p99 beside a move, ms": moving_ms,
            "p99 ratio (goal: 1.5)": moving_ms / usual_ms,
            "longest pause of that partition without a move, ms": 1000 * usual_pause_s,
            "longest pause of the moved partition, ms (goal: 500)": 1000 * pause_s,
        }

    def failure(self) -> Figures:
        """The last volume of broker 1 fails for good under acks=all, so this case runs last. The audit reads every record back."""
        failing = self.volumes[-1]
        # Only broker 1 has the volumes. The other brokers have as many directories on the plain disk.
        disks = [self.data / f"disk-{number}" for number in range(len(self.volumes))]
        for disk, volume in zip(disks, self.volumes, strict=True):
            disk.mkdir()
            (disk / "1").symlink_to(volume)
        with self.cluster(3, disks) as cluster:
            flags = f"--topic audited --keep-topic --replication-factor 3 --acks all --idempotence --rate {self.mb_per_s}MB/s --audit full"
            run(cluster.binary, "topic", "create", "audited", f"-p{PARTITIONS}", "-r3", "-b", cluster.bootstrap)
            running = self.load(cluster, flags)
            time.sleep(self.warmup_s + self.seconds / 3)
            on_failing = {int(path.name.split("-")[1]) for path in failing.glob("audited-*")}
            before = states(cluster.clients[2], "audited")
            shut_down(failing)
            running.wait()
            until("the failed replicas leave their ISRs", lambda: out_of_sync(cluster) == on_failing)
            after = states(cluster.clients[2], "audited")
            cluster.script("kill", 1)
        audit = json.loads(self.report.read_text())["audit"]
        changed = [index for index in range(PARTITIONS) if before[index][:2] != after[index][:2]]
        return {
            "replicas on the failed volume": len(on_failing),
            "leader changes on the other volumes (goal: 0)": len(set(changed) - on_failing),
            "records acknowledged": audit["records_acked"],
            "audits that failed (goal: 0)": float(audit["outcome"] != "passed"),
        }

    @property
    def warmup_s(self) -> float:
        return self.seconds / 3

    @contextlib.contextmanager
    def cluster(self, count: int, disks: Sequence[pathlib.Path]) -> Iterator[LocalCluster]:
        log_dirs = ",".join(f"{disk}/{{id}}" for disk in disks)
        with LocalCluster(self.binaries / "corelog", self.data / "cluster", count, [*BROKER_CONFIGS, f"log.dirs={log_dirs}"]) as cluster:
            cluster.await_whole()
            yield cluster
        for directory in [self.data / "cluster", *(disk / "1" for disk in disks)]:
            if not directory.is_symlink():
                shutil.rmtree(directory)

    def load(self, cluster: LocalCluster, flags: str) -> subprocess.Popen[bytes]:
        self.report.unlink(missing_ok=True)
        arguments = f"run {LOAD} {flags} --warmup {self.warmup_s:.1f}s --duration {self.seconds}s -b {cluster.bootstrap}".split()
        command = [str(self.binaries / "corelog-perf"), *arguments, "--json", str(self.report)]
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)

    def step(self) -> dict[str, Any]:
        step: dict[str, Any] = json.loads(self.report.read_text())["steps"][0]
        if errors := step["errors"] or step["consumer_errors"]:
            sys.exit(f"error: requests failed: {errors}")
        return step


def longest_pause_s(partition: Replicated, load: subprocess.Popen[bytes]) -> float:
    """The longest time between two acknowledgements while the load runs, for a client that retries at once."""
    longest_s, last = 0.0, time.monotonic()
    while load.poll() is None:
        if partition.produce(1, batch("probe"))[0] == 0:
            now = time.monotonic()
            longest_s, last = max(longest_s, now - last), now
        time.sleep(PROBE_INTERVAL_S)
    return max(longest_s, time.monotonic() - last)


def out_of_sync(cluster: LocalCluster) -> set[int]:
    return {index for index, state in enumerate(states(cluster.clients[2], "audited")) if state.isr != {1, 2, 3}}


def shut_down(volume: pathlib.Path) -> None:
    assert volume.is_mount(), "only a volume of this script may be shut down"
    descriptor = os.open(volume, os.O_RDONLY)
    try:
        fcntl.ioctl(descriptor, SHUTDOWN_IOCTL, struct.pack("I", WITHOUT_FLUSH))
    finally:
        os.close(descriptor)
