"""The rigs of scripts/bench-verdicts. Each starts new brokers, limits one resource, and runs corelog-perf."""

import contextlib
import json
import os
import pathlib
import subprocess
import sys
import threading
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from harness import volume
from harness.apache_kafka import ApacheKafka
from harness.broker import Corelog, free_ports
from harness.failure import run
from harness.local_cluster import LocalCluster

from . import fetch

RIGS = ("link", "burst", "consumers", "replication", "volume", "quota", "core")
PRODUCTS = ("corelog", "kafka")
LIMIT_MB_PER_S = 8
TOLERANCE = 0.1
WARMUP_S = 4
RUN_S_MAX = 3600
# The default page cache of a large machine would hide a slow volume from Kafka for minutes.
PAGE_CACHE_BYTES = 16 * 2**20


class Check(NamedTuple):
    rig: str
    product: str
    limit_mb_per_s: float
    acked_mb_per_s: float
    sustainable_mb_per_s: float
    limited_by: str
    is_named: bool
    why: str

    def share(self) -> float:
        return self.sustainable_mb_per_s / self.limit_mb_per_s

    def passes(self) -> bool:
        return self.is_named and abs(self.share() - 1) <= TOLERANCE

    def row(self) -> list[str]:
        rates = (self.limit_mb_per_s, self.acked_mb_per_s, self.sustainable_mb_per_s, self.share())
        return [self.rig, self.product, *(f"{rate:.2f}" for rate in rates), self.limited_by, "ok" if self.passes() else "MISSED"]


class Rigs:
    def __init__(self, binaries: pathlib.Path, product: str, data: pathlib.Path, seconds: int, searches: bool) -> None:
        self.binaries, self.product, self.data, self.seconds, self.searches = binaries, product, data, seconds, searches
        self.undo = contextlib.ExitStack()

    def check(self, rig: str) -> Check:
        run("ip", "link", "set", "lo", "up", "mtu", 9000)
        with self.undo:
            limit_mb_per_s, name, report = getattr(self, rig)()
        if not report["steps"]:
            return Check(rig, self.product, limit_mb_per_s, 0, 0, "", False, report["search"]["reason"])
        step, kind = report["steps"][0], report["limit"]["kind"]
        trials = report["search"]["tries"] if "search" in report else [step]
        reasons = {reason["kind"]: reason["text"] for trial in trials for reason in trial["sustainability"]["reasons"]}
        sustainable = step["sustainability"]["sustainable_mb_per_s"] or 0
        why = "; ".join([*reasons.values(), report["limit"]["evidence"]])
        return Check(rig, self.product, limit_mb_per_s, step["acked_mb_per_s"], sustainable, kind, name in {kind, *reasons}, why)

    def link(self) -> tuple[float, str, Any]:
        broker = self._broker(self.data)
        self._throttle([("dport", broker.port)])
        return LIMIT_MB_PER_S, "network", self._run(broker.bootstrap, "max")

    def burst(self) -> tuple[float, str, Any]:
        broker = self._broker(self.data)
        self._throttle([("dport", broker.port)])
        self.searches = False
        slow_down = threading.Timer(WARMUP_S + self.seconds / 2, set_rate, ["change", LIMIT_MB_PER_S / 4])
        slow_down.start()
        self.undo.callback(slow_down.cancel)
        return LIMIT_MB_PER_S / 4, "rate_dropped", self._run(broker.bootstrap, "max")

    def consumers(self) -> tuple[float, str, Any]:
        broker = self._broker(self.data)
        self._throttle([("sport", broker.port)])
        return LIMIT_MB_PER_S, "consumers_behind", self._run(broker.bootstrap, f"{2 * LIMIT_MB_PER_S}MB/s")

    def replication(self) -> tuple[float, str, Any]:
        bootstrap, peer_ports = self._cluster()
        self._throttle((side, port) for port in peer_ports for side in ("sport", "dport"))
        flags = ("--replication-factor", "3", "--acks", "1")
        return LIMIT_MB_PER_S / 2, "replication_behind", self._run(bootstrap, f"{0.75 * LIMIT_MB_PER_S}MB/s", *flags)

    def volume(self) -> tuple[float, str, Any]:
        mb_per_s = 4 * LIMIT_MB_PER_S
        mounted = self.undo.enter_context(volume.throttled(self.data, mb_per_s))
        if self.product == "kafka":
            self._limit_page_cache(mounted.stat().st_dev)
        return mb_per_s, "disk", self._run(self._broker(mounted).bootstrap, "max")

    def quota(self) -> tuple[float, str, Any]:
        broker = self._broker(self.data)
        quota = ("--client-defaults", "--producer-byte-rate", LIMIT_MB_PER_S * 10**6)
        run(self.binaries / "corelog", "quota", "set", *quota, "-b", broker.bootstrap, "--timeout", "60s")
        return LIMIT_MB_PER_S, "quota", self._run(broker.bootstrap, "max")

    def core(self) -> tuple[float, str, Any]:
        cores = os.sched_getaffinity(0)
        self.undo.callback(os.sched_setaffinity, 0, cores)
        os.sched_setaffinity(0, {max(cores)})
        broker = self._broker(self.data)
        os.sched_setaffinity(0, cores - {max(cores)})
        small_requests = ("--batch-bytes", "1KB", "--message-size", "100", "--producers", "2", "--in-flight", "16")
        report = self._run(broker.bootstrap, "max", *small_requests)
        cost_s_per_gb = [step["cpu"]["broker_cpu_s_per_gb"] for step in report["steps"]] or [float("inf")]
        return max(1e3 / cost_s_per_gb[0], 1e-9), "broker_cpu", report

    def _broker(self, folder: pathlib.Path) -> Any:
        is_kafka = self.product == "kafka"
        broker: Any = ApacheKafka(fetch.kafka_libs(), folder) if is_kafka else Corelog(self.binaries / "corelog", folder)
        self.undo.callback(broker.kill9)
        broker.start()
        return broker

    def _cluster(self) -> tuple[str, Sequence[int]]:
        """Starts three brokers. Returns a bootstrap address, and the ports that replication uses."""
        if self.product == "corelog":
            cluster = self.undo.enter_context(LocalCluster(self.binaries / "corelog", self.data, 3))
            return cluster.bootstrap, range(cluster.base_port + 1, cluster.base_port + 9, 3)
        ports, brokers = free_ports(9), []
        pairs, peer_ports = [(ports[node], ports[3 + node]) for node in range(3)], ports[6:]
        for node, ((client, controller), peer) in enumerate(zip(pairs, peer_ports, strict=True), 1):
            (self.data / str(node)).mkdir()
            settings = [
                f"listeners=PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller},PEER://127.0.0.1:{peer}",
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PEER:PLAINTEXT",
                "inter.broker.listener.name=PEER",
            ]
            brokers.append(ApacheKafka(fetch.kafka_libs(), self.data / str(node), settings, node, pairs))
            self.undo.callback(brokers[-1].kill9)
            brokers[-1].spawn()
        for broker in brokers:
            broker.wait_until_ready()
        return brokers[0].bootstrap, peer_ports

    def _limit_page_cache(self, device: int) -> None:
        page_cache = pathlib.Path(f"/sys/class/bdi/{os.major(device)}:{os.minor(device)}")
        for name, value in (("strict_limit", 1), ("max_bytes", PAGE_CACHE_BYTES)):
            (page_cache / name).write_text(str(value))
        self.undo.callback((page_cache / "strict_limit").write_text, "0")
        self.undo.callback((page_cache / "max_ratio").write_text, "100")

    def _throttle(self, ports: Iterable[tuple[str, int]]) -> None:
        """Limits all packets with these source or destination ports together."""
        run("tc", "qdisc", "add", "dev", "lo", "root", "handle", "1:", "htb")
        self.undo.callback(run, "tc", "qdisc", "delete", "dev", "lo", "root")
        set_rate("add", LIMIT_MB_PER_S)
        match = ("tc", "filter", "add", "dev", "lo", "parent", "1:", "protocol", "ip", "prio", 1, "u32", "match")
        # Packets of less than 128 bytes pass, or the TCP acks of the other direction would wait in the same queue.
        run(*match, "u16", 0, "0xff80", "at", 2, "flowid", "1:0")
        for side, port in ports:
            run(*match, "ip", side, port, "0xffff", "flowid", "1:1")

    def _run(self, bootstrap: str, rate: str, *flags: str) -> Any:
        report = self.data / "report.json"
        times = ("--warmup", f"{WARMUP_S}s", "--duration", f"{self.seconds}s", "--baseline-seconds", "0s", "--read-duration", "0s")
        load = ("--rate", "search:2MB/s" if self.searches else rate, "--partitions", "6", "--consumers", "1", "--audit", "off")
        batches = () if "--batch-bytes" in flags else ("--batch-bytes", "256KB")
        command = [self.binaries / "corelog-perf", "run", "-b", bootstrap, *times, *load, *batches, *flags, "--json", report]
        done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=RUN_S_MAX, check=False)
        if done.returncode != 0:
            sys.exit(f"corelog-perf exited with {done.returncode}: {done.stdout}{done.stderr}")
        return json.loads(report.read_text())


def set_rate(action: str, mb_per_s: float) -> None:
    limit = ("htb", "rate", f"{mb_per_s}mbps", "burst", "128kb", "quantum", 60000)
    run("tc", "class", action, "dev", "lo", "parent", "1:", "classid", "1:1", *limit)
