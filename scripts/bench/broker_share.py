"""Gives one broker the real disk and its share of the reference estimate. Two peers with short logs in memory stand for the other five."""

import contextlib
import dataclasses
import json
import os
import pathlib
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from typing import Any

from harness import cache_size, procfs, scratch
from harness.local_cluster import LocalCluster, run
from harness.loop_mount import LoopMount
from harness.replicated import Replicated

from . import results

SHARE_MB_PER_S = 500
SECONDS = 60
PROBE_SECONDS, WARM_UP_SECONDS = 10, 3
PARTITIONS = 4
SEGMENT_BYTES = 64 << 20
PEER_VOLUME_BYTES = 4 << 30
CACHE_BYTES = 256 << 20
DISK_BYTES = 8e9
# A resource counts as the limit from this use on. After a miss, the long run offers this share of what the probe reached.
SATURATED = 0.9
SETTINGS = ["auto.leader.rebalance.enable=false", "log.retention.check.interval.ms=250", "log.segment.delete.delay.ms=0"]
REAL = (
    "Broker 1 has the disk to itself. It leads a third of the load, with two followers and a consumer, and follows the rest. "
    "All records have 1 KiB, come in large batches and use acks=all. Brokers 2 and 3 are real brokers."
)
NOT_REAL = (
    "The peers keep their logs on ext4 in memory, do not replicate to each other and have no consumers. All brokers and the load "
    f"generators share this machine's cores, and use loopback. Retention keeps about {2 * SEGMENT_BYTES >> 20} MiB of each partition, "
    "also on broker 1. The audit compares offsets and does not read the records back."
)


@dataclasses.dataclass(frozen=True)
class Topic:
    name: str
    replicas: tuple[int, ...]
    subscriptions: int


SHARE = (Topic("led", (1, 2, 3), 1), Topic("followed-2", (2, 1), 0), Topic("followed-3", (3, 1), 0))
UNREPLICATED = (Topic("unreplicated", (1,), 0),)


@dataclasses.dataclass(frozen=True)
class Measured:
    offered_mb_per_s: float | None
    seconds: int
    acked_mb_per_s: dict[str, float]
    consumed_mb_per_s: float
    publish_p99_ms: float | None
    machine_busy: float
    broker_cores: dict[int, float]
    problems: list[str]
    # From the verdicts of the runs: why the offered rate cannot last, and the lowest rate of a topic that can.
    unsustainable: list[str]
    lasting_mb_per_s: float

    @property
    def total_mb_per_s(self) -> float:
        return sum(self.acked_mb_per_s.values())

    @property
    def share_mb_per_s(self) -> float:
        """The slowest part counts for all three, so that following cannot make up for leading."""
        return len(SHARE) * min(self.lasting_mb_per_s, self.consumed_mb_per_s, *self.acked_mb_per_s.values())


@contextlib.contextmanager
def memory_volume(path: pathlib.Path) -> Iterator[None]:
    """Plain tmpfs would allocate and zero a page for each one written, which nearly doubles the CPU time."""
    memory = path.with_suffix(".memory")
    with contextlib.ExitStack() as undo:
        memory.mkdir()
        path.mkdir()
        run("mount", "-t", "tmpfs", "-o", f"size={PEER_VOLUME_BYTES + (1 << 20)}", "tmpfs", memory)
        undo.callback(run, "umount", "--lazy", memory)
        run("dd", "if=/dev/zero", f"of={memory}/image", "bs=1M", f"count={PEER_VOLUME_BYTES >> 20}")
        run("mkfs.ext4", "-q", "-m", 0, "-E", "nodiscard", memory / "image")
        undo.callback(LoopMount.create(memory / "image", path).remove)
        yield


def measure(cluster: LocalCluster, topics: Sequence[Topic], mb_per_s: float | None, seconds: int, out: pathlib.Path) -> Measured:
    print(f"{out.name}: {f'{mb_per_s:.0f} MB/s' if mb_per_s else 'the maximum rate'} for {seconds} s", file=sys.stderr, flush=True)
    out.mkdir()
    rate = f"{1e6 * mb_per_s / len(topics):.0f}B/s" if mb_per_s else "max"
    flags = f"--rate {rate} --duration {seconds}s --warmup {WARM_UP_SECONDS}s --partitions {PARTITIONS} --acks all --linger-ms 10"
    flags += f" --read-duration 0s --audit watermark --baseline-seconds 0s -b {cluster.bootstrap}"
    began, cpu_before = time.monotonic(), {node: procfs.cpu_seconds(pid) for node, pid in cluster.pids.items()}
    loads = []
    for topic in topics:
        own = f"--topic {topic.name} --replication-factor {len(topic.replicas)} --subscriptions {topic.subscriptions}"
        command = [f"{cluster.binary}-perf", "run", *flags.split(), *own.split(), "--json", str(out / f"{topic.name}.json")]
        with (out / f"{topic.name}.txt").open("w") as text:
            loads.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=text, stderr=text))
    steps, problems = [], []
    for topic, load in zip(topics, loads, strict=True):
        load.wait()
        path = out / f"{topic.name}.json"
        report = json.loads(path.read_text()) if path.exists() else {}
        assert report.get("complete"), f"the load did not finish: see {path.with_suffix('.txt')}"
        steps.append(report["steps"][0])
        if report["audit"]["outcome"] != "passed":
            problems.append(f"{out.name}: the audit of {topic.name} is {report['audit']['outcome']}")
    took_s = time.monotonic() - began
    verdicts = {topic.name: step["sustainability"] for topic, step in zip(topics, steps, strict=True)}
    return Measured(
        offered_mb_per_s=mb_per_s,
        seconds=seconds,
        acked_mb_per_s={topic.name: step["acked_mb_per_s"] for topic, step in zip(topics, steps, strict=True)},
        consumed_mb_per_s=steps[0].get("consumed_mb_per_s") or 0,
        publish_p99_ms=(steps[0].get("publish_latency") or {}).get("p99_ms"),
        machine_busy=steps[0]["cpu"]["machine"]["busy"],
        broker_cores={node: (procfs.cpu_seconds(pid) - cpu_before[node]) / took_s for node, pid in cluster.pids.items()},
        problems=problems,
        unsustainable=[f"{name}: {reason['text']}" for name, verdict in verdicts.items() for reason in verdict["reasons"]],
        lasting_mb_per_s=min(step["sustainability"]["sustainable_mb_per_s"] or step["acked_mb_per_s"] for step in steps),
    )


def limit_of(overloaded: Measured, unreplicated: Measured) -> str:
    use = f"the {os.cpu_count()} cores were {overloaded.machine_busy:.0%} busy, and broker 1 used {overloaded.broker_cores[1]:.2f}"
    if overloaded.total_mb_per_s >= SATURATED * unreplicated.total_mb_per_s:
        return f"Not replication: the broker reaches no more on this disk without it. Meanwhile {use}."
    if overloaded.machine_busy >= SATURATED:
        return f"The shared cores: {use}."
    return f"No single resource: the disk has taken more without replication, {use}."


def summarize(target: float, probe: Measured, steady: Measured, unreplicated: Measured) -> dict[str, str]:
    reached = steady.share_mb_per_s
    is_met = steady.offered_mb_per_s == target and not steady.unsustainable
    why = f" Not sustainable: {'; '.join(steady.unsustainable)}." if steady.unsustainable else ""
    parts = ", ".join(f"{name} {rate:.0f}" for name, rate in steady.acked_mb_per_s.items())
    answer = "Unknown, because an audit has failed" if steady.problems else "Yes" if is_met else "Not on this machine"
    return {
        "Question": f"Does one broker carry a share of {target:.0f} MB/s, with replication factor 3?",
        "Answer": f"{answer}: {reached:.0f} MB/s for {steady.seconds} s, which is {reached / target:.2f} of the share.",
        "Parts": f"In MB/s: offered {steady.offered_mb_per_s:.0f}; {parts}; consumed {steady.consumed_mb_per_s:.0f}.{why}",
        "Probe": f"Offered the whole share for {probe.seconds} s, the broker took {probe.total_mb_per_s:.0f} MB/s.",
        "Without replication": f"{unreplicated.total_mb_per_s:.0f} MB/s from one producer, on the same disk and without a consumer. "
        f"The result is {reached / unreplicated.total_mb_per_s:.2f} of that.",
        "Limit": "The offered rate." if is_met else limit_of(steady if steady.offered_mb_per_s == target else probe, unreplicated),
        "Real": REAL,
        "Not real": NOT_REAL,
    }


def write_report(out: pathlib.Path, target: float, runs: dict[str, Measured]) -> None:
    lines = summarize(target, **runs)
    if failures := [problem for measured in runs.values() for problem in measured.problems]:
        lines["FAILED"] = "; ".join(failures)
    report: dict[str, Any] = {"summary": lines, "share_mb_per_s": runs["steady"].share_mb_per_s, "failures": failures}
    results.write_json(out / "report.json", report | {"runs": {name: dataclasses.asdict(measured) for name, measured in runs.items()}})


def render(binary: pathlib.Path, out: pathlib.Path) -> bool:
    """Writes the text and the page, and prints the text. Call it once report.json has its provenance."""
    return subprocess.run([f"{binary}-perf", "render-one-broker", out], stdin=subprocess.DEVNULL, check=False).returncode == 0


def reproduce(binary: pathlib.Path, data: pathlib.Path, out: pathlib.Path, target: float, seconds: int, base_port: int) -> bool:
    """Writes report.json, and returns whether all audits have passed. `target` is in MB/s."""
    cores = sorted(os.sched_getaffinity(0))
    # The load generators get as many cores as a broker. More shards than partitions would only fill the peers' memory with journals.
    shard_cores = cores[: min(PARTITIONS, max(1, len(cores) // 4))]
    settings = [*SETTINGS, f"log.dirs={data}/disk-{{id}}/data", f"cores={','.join(map(str, shard_cores))}"]
    with contextlib.ExitStack() as undo:
        print("preparing the peers' volumes in memory", file=sys.stderr, flush=True)
        for peer in (2, 3):
            undo.enter_context(memory_volume(data / f"disk-{peer}"))
        undo.callback(scratch.stop_processes, data)
        cluster = LocalCluster(binary, data / "cluster", 3, cache_size.shared(3, settings, CACHE_BYTES), base_port)
        cluster.await_whole()
        for topic in (*SHARE, *UNREPLICATED):
            # With a smaller ISR, records could be acknowledged without broker 1.
            configs = [f"segment.bytes={SEGMENT_BYTES}", f"retention.bytes={SEGMENT_BYTES}", f"min.insync.replicas={len(topic.replicas)}"]
            Replicated(cluster, topic.name, topic.replicas, configs, PARTITIONS)
        short_s = min(seconds, PROBE_SECONDS)
        probe = measure(cluster, SHARE, target, short_s, out / "probe")
        offered = target if probe.total_mb_per_s >= SATURATED * target else max(1, SATURATED * probe.total_mb_per_s)
        runs = {"probe": probe, "steady": measure(cluster, SHARE, offered, seconds, out / "steady")}
        runs["unreplicated"] = measure(cluster, UNREPLICATED, None, max(short_s, seconds // 3), out / "unreplicated")
    write_report(out, target, runs)
    return not any(measured.problems for measured in runs.values())
