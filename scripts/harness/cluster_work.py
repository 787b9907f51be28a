"""Counts the work that the brokers of a local cluster do for a load, less what they do while idle."""

import collections
import concurrent.futures
import contextlib
import ctypes
import os
import pathlib
import platform
import re
import resource
import shutil
import struct
import sys
import time
from collections.abc import Callable, Iterable, Iterator

from .local_cluster import LocalCluster, run

Counts = dict[str, float]

# Each count is the sum of the series that its pattern matches.
SERIES = {
    "produce_requests": r'requests_total{\S*api="Produce"',
    "fetch_requests": r'requests_total{\S*api="Fetch"',
    "produced_bytes": "topic_bytes_in_total",
    "records": "topic_records_in_total",
    "batches": "batches_appended_total",
    "disk_writes": "disk_write_seconds_count",
    "syncs": "fdatasync_seconds_count",
}
# Makes memory resident until the cache is full, which is no cost of the load.
START_UP_THREAD = "page-toucher"
PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
TYPE_TRACEPOINT, ATTRIBUTES_BYTES, INHERIT, CLOSE_ON_EXEC = 2, 64, 1 << 1, 1 << 3
SYSTEM_CALL_TRACEPOINT = pathlib.Path("/sys/kernel/tracing/events/raw_syscalls/sys_enter/id")


def threads(pids: Iterable[int]) -> list[pathlib.Path]:
    return [thread for pid in pids for thread in pathlib.Path(f"/proc/{pid}/task").iterdir()]


def cpu_ms(pid: int) -> float:
    """Leaves out START_UP_THREAD. The clock is that of clock_getcpuclockid, because /proc/PID/stat counts only whole ticks."""
    start_up_ns = 0
    for thread in threads([pid]):
        with contextlib.suppress(OSError):
            if (thread / "comm").read_text().strip() == START_UP_THREAD:
                start_up_ns += int((thread / "schedstat").read_text().split()[0])
    return (time.clock_gettime_ns(~pid << 3 | 2) - start_up_ns) / 1e6


def metric_counts(cluster: LocalCluster) -> Counts:
    with concurrent.futures.ThreadPoolExecutor(cluster.count) as scrapers:
        pages = "".join(scrapers.map(lambda node: cluster.page(node, "/metrics?shards=total"), cluster.clients))
    return {name: sum(map(float, re.findall(rf"^corelog_{series}\S* (\S+)$", pages, re.M))) for name, series in SERIES.items()}


def peer_packet_count(cluster: LocalCluster) -> int:
    """The TCP segments with data, in both directions of every connection to a peer listener."""
    listeners = " or ".join(f"sport = :{cluster.base_port + 3 * index + 1}" for index in range(cluster.count))
    return sum(map(int, re.findall(r"\bdata_segs_(?:in|out):(\d+)", run("ss", "-tinH", "state", "established", f"( {listeners} )"))))


@contextlib.contextmanager
def system_call_counters(cluster: LocalCluster) -> Iterator[list[int]]:
    """Yields a file descriptor for each thread, or none without root and tracefs. Unlike strace, they hardly slow a thread."""
    with contextlib.ExitStack() as opened:
        counters = []
        if os.geteuid() == 0 and SYSTEM_CALL_TRACEPOINT.exists():
            resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
            attributes = struct.pack("=IIQ24xQ16x", TYPE_TRACEPOINT, ATTRIBUTES_BYTES, int(SYSTEM_CALL_TRACEPOINT.read_text()), INHERIT)
            call, number = ctypes.CDLL(None).syscall, PERF_EVENT_OPEN[platform.machine()]
            for thread in threads(cluster.pids.values()):
                if (counter := call(number, attributes, int(thread.name), -1, -1, ctypes.c_ulong(CLOSE_ON_EXEC))) >= 0:
                    opened.callback(os.close, counter)
                    counters.append(counter)
        yield counters


class Meter:
    """A wake-up is a voluntary context switch of any thread. Packets need the program ss."""

    def __init__(self, cluster: LocalCluster, system_calls: Iterable[int] = ()) -> None:
        self.cluster, self.system_calls = cluster, list(system_calls)
        # Keeps the counts of threads that have ended.
        self.sleep_counts: dict[pathlib.Path, int] = {}
        self.idle_per_s: Counts = collections.defaultdict(float)

    def measure_idle(self, seconds: float) -> None:
        counts = self._kernel_counts_during(lambda: time.sleep(seconds))
        self.idle_per_s |= {name: count / counts["seconds"] for name, count in counts.items() if name != "seconds"}

    def measure(self, load: Callable[[], object]) -> Counts:
        """The brokers' work for the metrics stays outside the counts."""
        before = metric_counts(self.cluster)
        counts = self._kernel_counts_during(load)
        metrics = {name: count - before[name] for name, count in metric_counts(self.cluster).items()}
        return metrics | {name: count - self.idle_per_s[name] * counts["seconds"] for name, count in counts.items()}

    def measure_running(self, seconds: float) -> Counts:
        """For a load that continues while the metrics are read, so that they cover a longer time than the other counts."""
        began, ended = time.monotonic(), []

        def wait() -> None:
            time.sleep(seconds)
            ended.append(time.monotonic())

        counts = self.measure(wait)
        return counts | {name: counts[name] * counts["seconds"] / (ended[0] - began) for name in SERIES}

    def _kernel_counts_during(self, load: Callable[[], object]) -> Counts:
        before = self._kernel_counts()
        load()
        return {name: count - before[name] for name, count in self._kernel_counts().items()}

    def _kernel_counts(self) -> Counts:
        pids = self.cluster.pids.values()
        for thread in threads(pids):
            with contextlib.suppress(OSError):
                self.sleep_counts[thread] = int((thread / "status").read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0])
        counts: Counts = {"seconds": time.monotonic(), "wake_ups": sum(self.sleep_counts.values()), "cpu_ms": sum(map(cpu_ms, pids))}
        if self.system_calls:
            counts["system_calls"] = sum(int.from_bytes(os.read(counter, 8), sys.byteorder) for counter in self.system_calls)
        if self.cluster.count > 1 and shutil.which("ss"):
            counts["peer_packets"] = peer_packet_count(self.cluster)
        return counts
