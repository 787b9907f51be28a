"""The runs of scripts/bench-sizing. Each starts new brokers, and leaves a report.json in a folder of its own."""

import argparse
import contextlib
import os
import pathlib
import shutil
import subprocess
import sys

from harness.local_cluster import LocalCluster, run

from . import client_cases, client_run, cpu_quota, results
from .client_programs import Programs
from .clusters import Cluster
from .sizing_cases import REPLICATION_FACTOR, Bottleneck, Case

# A small cache and a small journal fill during the warm-up, so the measurement sees the steady state.
BROKER_CONFIGS = ["log.tail.cache.bytes=67108864", "log.journal.bytes=33554432"]
SATURATION_FLAGS = "max-rate-1-topic-100-partitions-1kb --acks all --audit watermark --keep-topic"
ONE_BROKER_FLAGS = "--replication-factor 1 --read-duration 1s --recent-bytes 4MB"
BASELINE_FLAGS = {Bottleneck.VOLUME: "--baseline-bytes 16MiB", Bottleneck.CPU_QUOTA: "--baseline-seconds 0s --baseline-write 500ms"}
# Writes more than its cache and its journal to each of five brokers.
FILL_FLAGS = "--rate 150MB/s --warmup 0s --duration 2s --baseline-seconds 0s --read-duration 0s"
CLUSTER_FLAGS = f"--replication-factor {REPLICATION_FACTOR} --baseline-seconds 0s --read-duration 0s"
JVM_WARMUP_S_MIN = 10


def perf(binary: pathlib.Path, *arguments: str | pathlib.Path) -> str:
    done = subprocess.run([binary, *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode != 0:
        sys.exit(f"error: corelog-perf {arguments[0]} exited with code {done.returncode}\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


class Runs:
    def __init__(self, options: argparse.Namespace, data: pathlib.Path) -> None:
        """Broker N uses the throttled volume in `data`/N."""
        self.options, self.data, self.binary = options, data, options.binary.resolve()
        self.programs = Programs(data / "files", self.binary.parent)

    def saturate(self, case: Case, broker_count: int, report: pathlib.Path) -> None:
        # One shard for each broker. The shard is not pinned to that core.
        configs = [*BROKER_CONFIGS, f"cores={min(os.sched_getaffinity(0))}"]
        with contextlib.ExitStack() as undo:
            undo.callback(self.remove_data)
            if case.bottleneck is Bottleneck.VOLUME:
                configs.append(f"log.dirs={self.data}/{{id}}/volume/data")
            racks = case.racks if 1 < case.racks <= broker_count else 0
            cluster = undo.enter_context(LocalCluster(self.binary, self.data / "cluster", broker_count, configs, racks=racks))
            cluster.await_whole()
            if case.is_java and broker_count > 1:
                self.load_with_java(cluster, case, report)
                return
            if case.bottleneck is Bottleneck.CPU_QUOTA:
                self.fill_memory(cluster)
                undo.enter_context(cpu_quota.limited(cluster.pids.values(), self.options.cpu))
            flags = f"{SATURATION_FLAGS} --partitions {case.partitions} {case.load_flags} "
            flags += f"{ONE_BROKER_FLAGS} {BASELINE_FLAGS[case.bottleneck]}" if broker_count == 1 else CLUSTER_FLAGS
            arguments = flags.split() + [flag.format(brokers=broker_count, files=self.programs.folder) for flag in case.run_flags.split()]
            if case.loses_broker and broker_count > 1:
                arguments += ["--topic", self.lose_broker(cluster, case)]
            self.load(cluster, arguments, report)

    def run_at(self, rates: str, report: pathlib.Path) -> None:
        """One broker without any throttle. Retention bounds the disk space at the maximum rate."""
        with contextlib.ExitStack() as undo:
            undo.callback(self.remove_data)
            cluster = undo.enter_context(LocalCluster(self.binary, self.data / "cluster", 1, BROKER_CONFIGS))
            cluster.await_whole()
            flags = f"1-topic-16-partitions-1kb --audit watermark {ONE_BROKER_FLAGS} {BASELINE_FLAGS[Bottleneck.CPU_QUOTA]} --rate {rates}"
            flags += " --topic-config retention.bytes=500000000 --topic-config segment.bytes=100000000"
            self.load(cluster, flags.split(), report)

    def fill_memory(self, cluster: LocalCluster) -> None:
        """A new broker first touches its memory. Under a small quota, that takes a third of its CPU for longer than a warm-up."""
        flags = f"{SATURATION_FLAGS} {FILL_FLAGS} --partitions 15 --replication-factor {min(cluster.count, REPLICATION_FACTOR)}"
        perf(self.options.perf, "run", *flags.split(), "--bootstrap", cluster.bootstrap, "--json", self.data / "fill.json")

    def load(self, cluster: LocalCluster, flags: list[str], report: pathlib.Path) -> None:
        report.parent.mkdir()
        times = [f"--warmup={self.options.warmup}s", f"--duration={self.options.duration}s"]
        perf(self.options.perf, "run", *flags, *times, "--bootstrap", cluster.bootstrap, "--json", report)

    def load_with_java(self, cluster: LocalCluster, case: Case, report: pathlib.Path) -> None:
        warmup_s = max(JVM_WARMUP_S_MIN, self.options.warmup)
        clients = client_cases.Case(case.name, "java", (), case.partitions, warmup_s=warmup_s, duration_s=self.options.duration)
        java = client_run.Run(self.programs, Cluster("corelog", cluster.bootstrap, list(cluster.pids.values())), self.data)
        java.corelog("topic", "create", f"-p{case.partitions}", f"-r{REPLICATION_FACTOR}")
        metrics = java.load(clients, "max")
        report.parent.mkdir()
        results.write_json(report, {"java": {"acked_mb_per_s": metrics["throughput"], "consumed_mb_per_s": metrics["consumed"]}})

    def lose_broker(self, cluster: LocalCluster, case: Case) -> str:
        """Returns a topic whose replicas the controller has moved off a killed broker."""
        topic, lost = "repaired", cluster.count
        run(self.binary, "topic", "create", topic, f"-p{case.partitions}", f"-r{REPLICATION_FACTOR}", "-b", cluster.bootstrap)
        cluster.script("kill", lost)
        del cluster.clients[lost]
        # Until the broker is fenced, the commands would try to reach it.
        cluster.await_whole()
        for action in ("drain", "unregister"):
            run(self.binary, "cluster", action, lost, "--yes", "-b", cluster.bootstrap)
        return topic

    def remove_data(self) -> None:
        for directory in [*self.data.glob("cluster"), *self.data.glob("*/volume/data")]:
            shutil.rmtree(directory)
