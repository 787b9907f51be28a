"""What a case of scripts/bench-cores runs on: new brokers with a chosen number of shards, and corelog-perf."""

import contextlib
import dataclasses
import pathlib
import shutil
import subprocess
from collections.abc import Iterator, Sequence

from harness import large_machine
from harness.cluster_work import metric_counts
from harness.local_cluster import LocalCluster, until

TOPIC = "cores"
CACHE_BYTES = 256 << 20
# Hundreds of threads on a few CPUs would miss the default deadlines. The default cache would depend on the machine.
CONFIGS = ["broker.session.timeout.ms=20000", "controller.quorum.election.timeout.ms=3000", f"log.tail.cache.bytes={CACHE_BYTES}"]
PERF_FLAGS = f"--topic {TOPIC} --read-duration 0s --audit watermark --baseline-seconds 0s"


@dataclasses.dataclass(frozen=True)
class Bed:
    binary: pathlib.Path
    perf: pathlib.Path
    folder: pathlib.Path
    shard_count: int
    broker_count: int
    # The time for which a load is measured.
    seconds: float
    configs: Sequence[str]

    @property
    def report(self) -> pathlib.Path:
        """Of the last run of corelog-perf."""
        return self.folder / "report.json"

    def launcher(self, shard_count: int) -> pathlib.Path:
        """Each call overwrites the same file, so brokers get the new count at their next start."""
        return large_machine.launcher(self.binary, self.folder, [large_machine.cpu_count_for(shard_count)])

    @contextlib.contextmanager
    def cluster(self, *configs: str) -> Iterator[LocalCluster]:
        launcher, folder = self.launcher(self.shard_count), self.folder / "cluster"
        try:
            with LocalCluster(launcher, folder, self.broker_count, [*CONFIGS, *configs, *self.configs]) as cluster:
                cluster.await_whole()
                running = cluster.metric(1, "shards")
                assert running == self.shard_count, f"memory or file descriptors suffice for {running:g} of {self.shard_count} shards"
                yield cluster
        finally:
            shutil.rmtree(folder, ignore_errors=True)

    def perf_command(self, cluster: LocalCluster, flags: str) -> list[str]:
        self.report.unlink(missing_ok=True)
        return [str(self.perf), "run", *flags.split(), *PERF_FLAGS.split(), "--json", str(self.report), "-b", cluster.bootstrap]

    @contextlib.contextmanager
    def load(self, cluster: LocalCluster, flags: str) -> Iterator[None]:
        """Runs corelog-perf on TOPIC. The block begins when records arrive, and the load ends with the block."""
        command, log = self.perf_command(cluster, f"{flags} --warmup 0s --duration 1h"), self.folder / "perf.log"
        batch_count = metric_counts(cluster)["batches"]
        with log.open("w") as output, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as perf:
            try:
                until("the load has started", lambda: perf.poll() is not None or metric_counts(cluster)["batches"] > batch_count + 20)
                if perf.poll() is None:
                    yield
                assert perf.poll() is None, f"corelog-perf has exited: {log.read_text()[-2000:]}"
            finally:
                perf.kill()
