"""Counts what a broker does for each produce request of a steady load. The counts include the broker's background work."""

import contextlib
import dataclasses
import pathlib
import re
import shlex
import signal
import struct
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence

from .broker import Corelog
from .local_cluster import OPENER, run, until

SINGLE_RECORDS = "1-topic-16-partitions-1kb --rate 200msg/s --linger-ms 0 --batch-bytes 2KiB"
# The load ends when it is no longer needed, and at the latest after this time.
LOAD_FLAGS = "--duration 10m --warmup 0s --read-duration 0s --audit watermark --baseline-seconds 0s"
WARM_UP_REQUESTS = 300
COUNTERS = struct.Struct("=QQ")

Counts = dict[str, float]


def metric_sum(broker: Corelog, pattern: str) -> float:
    with OPENER.open(f"http://127.0.0.1:{broker.admin_port}/metrics", timeout=60) as page:
        return sum(map(float, re.findall(rf"^corelog_{pattern}\S* (\S+)$", page.read().decode(), re.M)))


def produce_count(broker: Corelog) -> float:
    return metric_sum(broker, r'requests_total\S*api="Produce"')


def pid_of(broker: Corelog) -> int:
    assert broker.process
    return int(broker.process.pid)


def wake_up_count(pid: int) -> int:
    count = 0
    for path in pathlib.Path(f"/proc/{pid}/task").glob("*/status"):
        with contextlib.suppress(OSError):
            count += int(re.findall(r"^voluntary_ctxt_switches:\s*(\d+)", path.read_text(), re.M)[0])
    return count


def call_counter(folder: pathlib.Path) -> tuple[pathlib.Path, pathlib.Path, Callable[[], Counts]]:
    """Returns the library to preload, its CALL_COUNTER_FILE, and a function that reads the counts."""
    library, file = folder / "call_counter.so", folder / "counters"
    run("cc", "-O2", "-fno-builtin", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("call_counter.c"), "-ldl")
    file.write_bytes(bytes(COUNTERS.size))
    return library, file, lambda: dict(zip(("allocations", "copied_bytes"), COUNTERS.unpack(file.read_bytes()), strict=True))


def callgrind(folder: pathlib.Path) -> list[str]:
    return ["valgrind", "--tool=callgrind", "--fair-sched=yes", f"--callgrind-out-file={folder}/callgrind"]


def instruction_count(pid: int, folder: pathlib.Path) -> int:
    """So far, of a process that runs under `callgrind(folder)`. Each call writes the profile since the last one to a new file."""
    run("vgdb", f"--pid={pid}", "dump")
    return sum(int(re.findall(r"^summary: (\d+)", path.read_text(), re.M)[0]) for path in folder.glob("callgrind.*"))


@dataclasses.dataclass(frozen=True)
class RequestCounts:
    broker: pathlib.Path
    perf: pathlib.Path
    # The workload and flags of `corelog-perf run`.
    load: str
    seconds: float
    settings: Sequence[str] = ()

    @contextlib.contextmanager
    def _loaded(self, folder: pathlib.Path, prefix: Sequence[object], settings: Sequence[str] = ()) -> Iterator[Corelog]:
        launcher = folder / "launch"
        launcher.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, [*prefix, self.broker]))} "$@"\n')
        launcher.chmod(0o755)
        broker = Corelog(launcher, folder, [*self.settings, *settings])
        command = [str(self.perf), "run", *self.load.split(), *LOAD_FLAGS.split(), "-b", broker.bootstrap]
        try:
            broker.start()
            with subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
                try:
                    until("the load has started", lambda: produce_count(broker) >= WARM_UP_REQUESTS)
                    yield broker
                    assert load.poll() is None, f"the load has ended early: {shlex.join(command)}"
                finally:
                    load.kill()
        finally:
            broker.kill9()

    def _per_request(self, broker: Corelog, sample: Callable[[], Counts]) -> Counts:
        """The cost of reading the metrics stays outside the samples."""
        first_count, before = produce_count(broker), sample()
        time.sleep(self.seconds)
        after, count = sample(), produce_count(broker) - first_count
        return {name: (after[name] - before[name]) / count for name in after}

    def calls(self, folder: pathlib.Path) -> Counts:
        library, file, calls = call_counter(folder)
        with self._loaded(folder, ["env", f"LD_PRELOAD={library}", f"CALL_COUNTER_FILE={file}"]) as broker:
            first_count, first_bytes = produce_count(broker), metric_sum(broker, "checksummed_bytes_total")
            counts = self._per_request(broker, lambda: calls() | {"wake_ups": wake_up_count(pid_of(broker))})
            # Earlier builds lack the metric.
            if checksummed_bytes := metric_sum(broker, "checksummed_bytes_total") - first_bytes:
                counts["checksummed_bytes"] = checksummed_bytes / (produce_count(broker) - first_count)
            return counts

    def system_calls(self, folder: pathlib.Path) -> Counts:
        trace = folder / "trace"

        def sample() -> Counts:
            return {"system_calls": len(re.findall(rb"^\d+ +\w+\(", trace.read_bytes(), re.M))}

        with self._loaded(folder, []) as broker:
            tracer = subprocess.Popen(["strace", "-fqq", "-e", "raw=all", "-o", str(trace), "-p", str(pid_of(broker))])
            try:
                until("strace has attached", lambda: trace.exists() and trace.stat().st_size)
                return self._per_request(broker, sample)
            finally:
                tracer.send_signal(signal.SIGINT)
                tracer.wait()

    def instructions(self, folder: pathlib.Path) -> Counts:
        """Leaves the profile in `folder`/callgrind.2. Valgrind does not follow io_uring, so the broker uses epoll."""
        with self._loaded(folder, callgrind(folder), ["io.backend=epoll"]) as broker:
            return self._per_request(broker, lambda: {"instructions": instruction_count(pid_of(broker), folder)})
