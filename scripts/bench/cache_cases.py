"""The cases of scripts/bench-cache. Each call of a case measures one round on one broker."""

import dataclasses
import os
import pathlib
import signal
import sys
import time

from harness import admin, procfs
from harness.broker import Corelog

from .cache_load import RECORD_BYTES, Broker, Load, Report, Results, metric

MIB = 2**20
BATCH_BYTES = {1: "1MB", 16: "64KiB", 100: "16KiB"}
TITLES = {1: "1 partition", 100: "100 partitions"}
STORE_MB_PER_S = 400
REPLAY_CONSUMERS = 10
FAN_OUT_MB_PER_S = 40
# The fill case continues until it has written this many times the cache's size.
FILL_CACHE_SIZES = 1.5
FILL_AFTER_S_MIN = 4
RUN_S_MAX = 600


def producing(partitions: int) -> str:
    return f"--partitions {partitions} --batch-bytes {BATCH_BYTES[partitions]} --audit watermark"


def producing_only(partitions: int) -> str:
    return f"{producing(partitions)} --consumers 0 --read-duration 0s"


def replaying(partitions: int, consumers: int = 1) -> str:
    start = "spread" if consumers > 1 else "earliest"
    return f"--producers 0 --topic stored-{partitions} --replay-consumers {consumers} --replay-from {start}"


def read_rows(read: Report) -> dict[str, float]:
    if read.get("failure"):
        sys.exit(f"error: the read failed: {read['failure']}")
    cpu = read["cpu"]
    return {
        "MB/s": read["mb_per_s"],
        "broker CPU-s/GB": cpu["broker_cpu_s_per_gb"],
        "disk bytes per byte read": cpu["broker"]["disk_read_bytes"] / 1e9 / cpu["payload_gb"],
    }


@dataclasses.dataclass
class Cases:
    load: Load
    results: Results
    topic_bytes: float
    seconds: float
    replay_nice: int

    def window(self, scale: float = 1) -> str:
        return f"--warmup {self.seconds * scale / 4}s --duration {self.seconds * scale}s"

    def store(self, broker: Broker, partitions: int, size_bytes: float) -> None:
        """Appends about `size_bytes` to the topic that the replay consumers read. A slow broker needs several runs."""
        left_bytes = size_bytes
        while left_bytes > 0.02 * size_bytes:
            pace = f"--rate {STORE_MB_PER_S}MB/s --linger-ms 50 --warmup 0s --duration {max(left_bytes / 1e6 / STORE_MB_PER_S, 0.05):.3f}s"
            report = self.load.run(broker, f"{producing_only(partitions)} --topic stored-{partitions} {pace}")
            left_bytes -= report["audit"]["records_acked"] * RECORD_BYTES

    def warm_up(self, broker: Broker, seconds: float) -> None:
        """Small fetches call a JVM's fetch path often enough to get it compiled. Large fetches would take minutes."""
        self.load.run(broker, f"{replaying(100)} --fetch-bytes 64KiB --warmup 0s --duration {seconds}s")

    def reads(self, broker: Broker) -> None:
        for partitions in (100, 1):
            # Some machines reclaim idle page cache within a minute, which would make Kafka read from disk.
            self.load.run(broker, f"{replaying(partitions)} --replay-once --duration {RUN_S_MAX}s")
            read = self.load.run(broker, f"{replaying(partitions)} {self.window()}")["reads"][0]
            self.results.add(f"read {TITLES[partitions]} from the start", broker, read_rows(read))
        flags = f"{producing(100)} --consumers 0 --rate 100MB/s --warmup 0s --duration 1s --read-duration {self.seconds}s"
        read = next(read for read in self.load.run(broker, flags)["reads"] if read["kind"] == "recent")
        self.results.add("read the newest 64 MB of 100 partitions", broker, read_rows(read))

    def cold(self, broker: Broker) -> None:
        if isinstance(broker, Corelog):
            broker.stop()
            broker.start()
            for partitions in TITLES:
                admin.await_leaders(broker.bootstrap, [f"stored-{partitions}"], partitions)
        procfs.drop_cached_pages(broker.data_dir)
        disk, loopback = self.load.baselines_mb_per_s(broker, self.seconds / 20)
        for partitions in TITLES:
            read = self.load.run(broker, f"{replaying(partitions)} --replay-once --duration {RUN_S_MAX}s")["reads"][0]
            rows = read_rows(read) | {"loopback baseline, MB/s": loopback, "disk baseline, MB/s": disk}
            rows["fraction of the disk baseline"] = read["mb_per_s"] / disk
            self.results.add(f"cold read of {TITLES[partitions]}", broker, rows)

    def replay(self, broker: Broker) -> None:
        """The producers write to a temporary topic, so that every round replays the same records."""
        maximum = self.load.run(broker, f"{producing_only(100)} --rate max {self.window()}")["steps"][0]["acked_mb_per_s"]
        paced = f"{producing_only(100)} --rate {maximum / 2:.1f}MB/s {self.window(1.5)}"
        os.sync()
        alone = self.load.run(broker, paced)["steps"][0]
        os.sync()
        consumers = self.load.start_run(broker, f"{replaying(100, REPLAY_CONSUMERS)} --warmup 0s --duration {RUN_S_MAX}s", self.replay_nice)
        beside = self.load.run(broker, paced)["steps"][0]
        consumers.process.send_signal(signal.SIGINT)
        replayed = read_rows(consumers.report(interrupted=True)["reads"][0])
        p99_alone, p99_beside = (step["publish_latency"]["p99_ms"] for step in (alone, beside))
        rows = {
            "offered, MB/s": maximum / 2,
            "acknowledged with replay, MB/s": beside["acked_mb_per_s"],
            "p99 without replay, ms": p99_alone,
            "p99 with replay, ms": p99_beside,
            "p99 with / without": p99_beside / p99_alone,
            "generator lag p99 with replay, ms": beside["generator"]["lag"]["p99_ms"],
            "replay, MB/s": replayed["MB/s"],
            "disk bytes per byte replayed": replayed["disk bytes per byte read"],
        }
        self.results.add(f"producers beside {REPLAY_CONSUMERS} replay consumers", broker, rows)

    def tail(self, broker: Broker, consumers: int, mb_per_s: float) -> Report:
        subscribed = f"--subscriptions {consumers} --consumers 1" if consumers else "--consumers 0"
        flags = f"{producing(16)} {subscribed} --rate {mb_per_s}MB/s --read-duration 0s {self.window()}"
        step: Report = self.load.run(broker, flags)["steps"][0]
        return step

    def fan_out(self, broker: Broker) -> None:
        producing_cpu_s = self.tail(broker, 0, FAN_OUT_MB_PER_S)["cpu"]["broker"]["cpu_s"]
        for consumers in (1, 4, 16):
            step = self.tail(broker, consumers, FAN_OUT_MB_PER_S)
            delivered_gb = step["consumed_mb_per_s"] * step["seconds"] / 1e3
            cpu_s = step["cpu"]["broker"]["cpu_s"]
            rows = {"delivered, MB/s": step["consumed_mb_per_s"], "broker CPU-s/GB delivered": cpu_s / delivered_gb}
            rows["the same without producing"] = (cpu_s - producing_cpu_s) / delivered_gb
            self.results.add(f"fan-out of {FAN_OUT_MB_PER_S} MB/s to {consumers}", broker, rows)

    def fill(self, broker: Corelog, partitions: int) -> None:
        """Needs a new broker. The cache counts as full once the acknowledged payload reaches its size."""
        cache_bytes = metric(broker, "memory_budget_bytes", 'part="(?:tail_)?cache"')
        producer = self.load.start_run(broker, f"{producing_only(partitions)} --rate max --warmup 0s --duration {RUN_S_MAX}s")
        full_at = None
        while producer.process.poll() is None and broker.is_running():
            received_bytes = metric(broker, "request_bytes_total")
            if full_at is None and received_bytes >= cache_bytes:
                full_at = time.monotonic()
            if full_at and received_bytes >= FILL_CACHE_SIZES * cache_bytes and time.monotonic() > full_at + FILL_AFTER_S_MIN:
                producer.process.send_signal(signal.SIGINT)
                break
            time.sleep(0.5)
        # The interrupt cuts the last second short.
        rates = [second["acked_mb_per_s"] for second in producer.report(interrupted=True)["steps"][0]["timeline"][:-1]]
        filling_s = next((count for count in range(1, len(rates)) if sum(rates[:count]) * 1e6 >= cache_bytes), None)
        if filling_s is None:
            sys.exit("error: the load ended before the cache was full")
        filling, full = sum(rates[:filling_s]) / filling_s, sum(rates[filling_s:]) / (len(rates) - filling_s)
        rows = {
            "cache, MiB": cache_bytes / MIB,
            "time until full, s": filling_s,
            "until full, MB/s": filling,
            "afterwards, MB/s": full,
            "until full / afterwards": filling / full,
        }
        self.results.add(f"produce to {TITLES[partitions]} from a cold start", broker, rows)

    def memory(self, broker: Corelog) -> None:
        """Needs a new broker."""
        rows = {"budget, MiB": metric(broker, "memory_budget_bytes") / MIB}
        rows["budget without its margin, MiB"] = rows["budget, MiB"] - metric(broker, "memory_budget_bytes", 'part="margin"') / MIB

        def note_peak(load: str) -> None:
            rows[f"{load}, MiB"] = take_peak_rss_bytes(broker) / MIB

        def replay(consumers: int) -> None:
            self.load.run(broker, f"{replaying(100, consumers)} --warmup 0s --duration {max(self.seconds, 5)}s")

        for stored, added in ((0.1, 0.1), (1, 0.9)):
            self.store(broker, 100, added * self.topic_bytes)
            replay(REPLAY_CONSUMERS)
            note_peak(f"{stored * self.topic_bytes / 1e9:.2g} GB, {REPLAY_CONSUMERS} replay consumers")
        replay(10 * REPLAY_CONSUMERS)
        note_peak(f"{self.topic_bytes / 1e9:.2g} GB, {10 * REPLAY_CONSUMERS} replay consumers")
        for consumers in (16, 160):
            self.tail(broker, consumers, FAN_OUT_MB_PER_S / 10)
            note_peak(f"{consumers} tailing consumers")
        self.results.add("peak RSS as the load grows tenfold", broker, rows)


def take_peak_rss_bytes(broker: Corelog) -> int:
    """The highest RSS since the last call, or since the broker started."""
    assert broker.process
    process = pathlib.Path(f"/proc/{broker.process.pid}")
    peak_kib = int((process / "status").read_text().split("VmHWM:")[1].split()[0])
    (process / "clear_refs").write_text("5")
    return peak_kib * 1024
