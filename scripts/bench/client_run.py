"""One run of a client case on a new topic. The log end offsets count the produced records, so all clients are measured alike."""

import contextlib
import json
import os
import pathlib
import subprocess
import time
import uuid
from collections.abc import Callable, Generator, Iterator, Sequence
from typing import NamedTuple

from harness import procfs

from .client_cases import RECORD_BYTES, Case
from .client_programs import CONSUMED, PRODUCE_ERROR, Programs
from .clusters import Cluster

WAIT_S_MAX = 120
POLL_INTERVAL_S = 0.25
LOG_TAIL_CHARACTERS = 2000
# A sync does not reach records in a broker's own memory. Corelog's default flush.ms is 1 s.
FLUSH_WAIT_S = 1.5
SECTOR_BYTES, SECTORS_WRITTEN_FIELD = 512, 6

Metrics = dict[str, float]


class RunError(Exception):
    """A client or a command failed, so the run has no result."""


class Client(NamedTuple):
    process: subprocess.Popen[bytes]
    log: pathlib.Path

    def output(self) -> str:
        """Raises RunError if the client has exited."""
        code, text = self.process.poll(), self.log.read_text(errors="replace")
        if code is not None:
            raise RunError(f"the {self.log.stem} exited with code {code}: {text[-LOG_TAIL_CHARACTERS:]}")
        return text

    def consumed_records(self) -> int:
        return max(map(int, CONSUMED.findall(self.output())), default=0)

    def check_deliveries(self) -> None:
        if error := PRODUCE_ERROR.search(self.output()):
            raise RunError(f"the producer could not deliver records: {error[0]}")


class Load(NamedTuple):
    producer: Client
    consumer: Client | None
    # The topic's records and the device's writes before the producer started.
    probe_count: int
    device_bytes: int | None


@contextlib.contextmanager
def running(command: Sequence[object], log: pathlib.Path) -> Iterator[Client]:
    with log.open("wb") as file:
        process = subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=file, stderr=file)
    try:
        yield Client(process, log)
    finally:
        process.kill()
        process.wait()


def polling(what: str) -> Iterator[None]:
    deadline = time.monotonic() + WAIT_S_MAX
    while time.monotonic() < deadline:
        yield
        time.sleep(POLL_INTERVAL_S)
    raise RunError(f"waited {WAIT_S_MAX} s for {what}")


def device_written_bytes(folder: pathlib.Path) -> int | None:
    """After a sync. None: the file system has no block device of its own, like overlayfs and Btrfs."""
    subprocess.run(["sync", "--file-system", folder], check=True)
    device = folder.stat().st_dev
    statistics = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(statistics.read_text().split()[SECTORS_WRITTEN_FIELD]) * SECTOR_BYTES if statistics.exists() else None


class Run:
    def __init__(self, programs: Programs, cluster: Cluster, data: pathlib.Path, counters: Callable[[], Metrics] = dict) -> None:
        """The result also has the growth per second of each of `counters`."""
        self.programs, self.cluster, self.data, self.counters = programs, cluster, data, counters
        self.topic = f"clients-{uuid.uuid4().hex[:8]}"

    def measure(self, case: Case, rate: str) -> Metrics:
        with self.created_topic(case):
            return self.load(case, rate)

    def load(self, case: Case, rate: str) -> Metrics:
        with self.loading(case, rate) as load:
            metrics = self.window(case.duration_s, load.producer, load.consumer)
        if not metrics["throughput"]:
            raise RunError("no record was produced during the measurement")
        time.sleep(FLUSH_WAIT_S)
        device_bytes = device_written_bytes(self.data)
        if load.device_bytes is not None and device_bytes is not None:
            replicated_bytes = (self.record_count() - load.probe_count) * RECORD_BYTES * len(self.cluster.pids)
            metrics["write-factor"] = (device_bytes - load.device_bytes) / replicated_bytes
        return metrics

    def rounds(self, case: Case, rate: str, round_s: float) -> Generator[Metrics]:
        """Divides one run into rounds, so it needs no more disk space than `measure`."""
        with self.created_topic(case), self.loading(case, rate) as load:
            for _ in range(max(1, int(case.duration_s / round_s))):
                yield self.window(round_s, load.producer, load.consumer)

    @contextlib.contextmanager
    def created_topic(self, case: Case) -> Iterator[None]:
        configs = [*case.topic_configs, *(case.corelog_topic_configs if self.cluster.name != "kafka" else ())]
        self.corelog("topic", "create", f"-p{case.partitions}", f"-r{len(self.cluster.pids)}", *(f"--set={config}" for config in configs))
        try:
            yield
        finally:
            self.corelog("topic", "delete")

    @contextlib.contextmanager
    def loading(self, case: Case, rate: str) -> Iterator[Load]:
        commands = self.programs.commands(case, rate, self.cluster.bootstrap, self.topic)
        with contextlib.ExitStack() as clients:
            consumer = None
            if commands.consumer:
                consumer = clients.enter_context(running(commands.consumer, self.programs.folder / "consumer.log"))
                for _ in polling("the consumer to join its group"):
                    if consumer.consumed_records():
                        break
                    self.corelog("produce", stdin="probe\n")
            probe_count, device_before = self.record_count(), device_written_bytes(self.data)
            producer = clients.enter_context(running(commands.producer, self.programs.folder / "producer.log"))
            for _ in polling("the producer's first record"):
                producer.check_deliveries()
                if self.record_count() > probe_count:
                    break
            time.sleep(case.warmup_s)
            yield Load(producer, consumer, probe_count, device_before)

    def window(self, duration_s: float, producer: Client, consumer: Client | None) -> Metrics:
        def sample() -> Metrics:
            producer.check_deliveries()
            return {
                "throughput": self.record_count() * RECORD_BYTES / 1e6,
                "time": time.monotonic(),
                **({"consumed": consumer.consumed_records() * RECORD_BYTES / 1e6} if consumer else {}),
                "broker-cpu": sum(map(procfs.cpu_seconds, self.cluster.pids)),
                "client-cpu": sum(procfs.cpu_seconds(client.process.pid) for client in (producer, consumer) if client),
                **self.counters(),
            }

        before = sample()
        time.sleep(duration_s)
        growth = {name: value - before[name] for name, value in sample().items()}
        elapsed_s, payload_gb = growth.pop("time"), growth["throughput"] / 1000
        if payload_gb <= 0:
            return dict.fromkeys(growth, 0.0)
        return {name: value / (payload_gb if name.endswith("-cpu") else elapsed_s) for name, value in growth.items()}

    def record_count(self) -> int:
        for _ in polling("a leader of every partition"):
            ends = [partition["end_offset"] for partition in json.loads(self.corelog("topic", "describe", "--json"))[0]["partitions"]]
            if None not in ends:
                break
        return int(sum(ends))

    def corelog(self, *arguments: str, stdin: str = "") -> str:
        command = [f"{self.programs.binaries}/corelog", *arguments, self.topic, "-b", self.cluster.bootstrap, f"--timeout={WAIT_S_MAX}s"]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True)
        if done.returncode != 0:
            raise RunError(f"corelog {' '.join(arguments)} failed: {done.stderr.strip()}")
        return done.stdout
