"""Fills a source's topics, and copies them with `corelog mirror` or MirrorMaker 2."""

import contextlib
import json
import os
import pathlib
import socket
import struct
import subprocess
import time
from collections.abc import Iterator, Sequence

from harness.procfs import cpu_seconds

from . import CACHE, CHECKOUT, fetch

WAIT_S = 900
RECORD_BYTES = 1000
FILL_MB_PER_S, FILL_S_MAX = 100, 10
WARM_UP_SHARE = 0.1
MIRROR_MAKER_JVM = ["-Xms256M", "-Xmx2G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"]
MIRROR_MAKER_TOPICS = ["checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "config.storage", "offset.storage", "status.storage"]


def peak_rss_bytes(pid: int) -> int:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) * 1024


def record_count(address: str, topic: str, partition_count: int) -> int:
    """The sum of the end offsets, from ListOffsets version 1. Starting a tool for each poll would take CPU from the copy."""
    request = struct.pack(f">hhihiih{len(topic)}si", 2, 1, 0, 0, -1, 1, len(topic), topic.encode(), partition_count)
    request += b"".join(struct.pack(">iq", partition, -1) for partition in range(partition_count))
    host, _, port = address.rpartition(":")
    with socket.create_connection((host, int(port)), WAIT_S) as connection, connection.makefile("rb") as responses:
        connection.sendall(struct.pack(">i", len(request)) + request)
        response = responses.read(int.from_bytes(responses.read(4), "big"))
    partition = struct.Struct(">ihqq")
    return sum(offset for _, error, _, offset in partition.iter_unpack(response[-partition.size * partition_count :]) if not error)


def mirror_maker_libs() -> pathlib.Path:
    libs = pathlib.Path(CACHE, "mirror-maker/libs")
    if not any(libs.glob("connect-mirror-*.jar")):
        print("fetching MirrorMaker with Maven ...", flush=True)
        pom = CHECKOUT / "tests/clients/mirror-maker/pom.xml"
        fetch.run(["mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={libs}"])
    return libs


class MirrorLoad:
    def __init__(self, binary: pathlib.Path, folder: pathlib.Path, source: str, target: str) -> None:
        self.binary, self.folder, self.source, self.target = binary, folder, source, target
        self.log = folder / "copy.log"

    def corelog(self, address: str, line: str) -> str:
        return subprocess.check_output([str(self.binary), *line.split(), "--timeout", f"{WAIT_S}s", "-b", address], text=True)

    def fill(self, topic: str, partition_count: int, mb: float) -> None:
        """Writes at least nine tenths of `mb`, which counts the bytes before compression."""
        print(f"writing {mb:.0f} MB to {partition_count} partitions ...", flush=True)
        self.corelog(self.source, f"topic create {topic} --partitions {partition_count}")
        while (missing_mb := mb - record_count(self.source, topic, partition_count) * RECORD_BYTES / 1e6) > mb / 10:
            seconds = max(2, min(FILL_S_MAX, round(missing_mb / FILL_MB_PER_S)))
            records_per_s = max(100, round(min(FILL_MB_PER_S, missing_mb / seconds) * 1e6 / RECORD_BYTES))
            flags = f"--topic {topic} --partitions {partition_count} --message-size {RECORD_BYTES} --compression lz4 --batch-bytes 16KiB"
            flags += f" --linger-ms 100 --consumers 0 --warmup 0s --duration {seconds}s --rate {records_per_s}msg/s"
            fetch.run([f"{self.binary}-perf", "run", "-b", self.source, *flags.split()], cwd=self.folder)
        os.sync()

    @contextlib.contextmanager
    def _running(self, command: Sequence[str]) -> Iterator[subprocess.Popen[bytes]]:
        with self.log.open("w") as log, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
            try:
                yield process
            finally:
                process.kill()

    def mirror(self, topic: str) -> contextlib.AbstractContextManager[subprocess.Popen[bytes]]:
        return self._running([str(self.binary), "mirror", "run", "--source", self.source, "--topics", topic, "-b", self.target])

    def mirror_maker(self, topic: str, alias: str) -> contextlib.AbstractContextManager[subprocess.Popen[bytes]]:
        """A new `alias` for the source makes MirrorMaker start from the beginning."""
        configs = [
            f"clusters={alias},new",
            f"{alias}.bootstrap.servers={self.source}",
            f"new.bootstrap.servers={self.target}",
            f"{alias}->new.enabled=true",
            f"topics={topic}",
            f"tasks.max={len(os.sched_getaffinity(0))}",
            "new.producer.compression.type=lz4",
            "plugin.discovery=service_load",
            "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "offset-syncs.topic.location=target",
            *(f"{name}.enabled=false" for name in ("emit.heartbeats", "emit.checkpoints", "sync.topic.acls")),
            "replication.factor=1",
            *(f"{name}.replication.factor=1" for name in MIRROR_MAKER_TOPICS),
        ]
        path = self.folder / "mm2.properties"
        path.write_text("\n".join(configs))
        main = "org.apache.kafka.connect.mirror.MirrorMaker"
        return self._running(["java", *MIRROR_MAKER_JVM, "-cp", f"{mirror_maker_libs()}/*", main, str(path)])

    def await_copy(self, process: subprocess.Popen[bytes], topic: str, partition_count: int, share: float = 1) -> float:
        """Waits until the target has at least `share` of the records, and returns the share that it has."""
        total, deadline = record_count(self.source, topic, partition_count), time.monotonic() + WAIT_S
        while (copied := record_count(self.target, topic, partition_count)) < share * total:
            if process.poll() is not None or time.monotonic() > deadline:
                raise SystemExit(f"only {copied} of {total} records were copied:\n{self.log.read_text()[-4000:]}")
            time.sleep(max(0.02, partition_count / 5000))
        return copied / total

    def measure_copy(self, process: subprocess.Popen[bytes], topic: str, partition_count: int) -> tuple[float, float]:
        """MB/s, and CPU seconds per GB."""
        share = 1 - self.await_copy(process, topic, partition_count, WARM_UP_SHARE)
        began, cpu_before = time.monotonic(), cpu_seconds(process.pid)
        self.await_copy(process, topic, partition_count)
        seconds, cpu_s = time.monotonic() - began, cpu_seconds(process.pid) - cpu_before
        if share <= 0:
            raise SystemExit("the backlog was copied between two polls; raise --mb")
        sizes = {row["name"]: row["size_bytes"] for row in json.loads(self.corelog(self.source, "topic list --json"))}
        mb = share * sizes[topic] / 1e6
        return mb / seconds, cpu_s / mb * 1000
