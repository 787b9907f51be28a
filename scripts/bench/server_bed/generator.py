"""Runs corelog-perf as a steady load, while the bed does the counting."""

import contextlib
import json
import subprocess
import time
from collections.abc import Generator, Iterator
from typing import Any

from harness.failure import LabError

from ..client_run import Metrics
from ..client_warm_up import ROUND_S, WarmUp
from .cluster import WAIT_S, Cluster, Meter, await_true

TOPIC = "load"
# The load outlasts the window by this much, which covers the syncs at both of its ends.
MARGIN_S = 3


class Load:
    """Runs on one new topic, which keeps the records of earlier runs."""

    def __init__(self, cluster: Cluster, flags: str, topic: str = TOPIC, partitions: int | None = None) -> None:
        self._cluster, self._flags, self._topic, self._partitions = cluster, flags, topic, partitions or cluster.setup.partitions
        self._report, self._log = cluster.folder / f"{topic}.json", cluster.folder / f"{topic}.log"
        cluster.create_topic(topic, self._partitions)

    def _record_count(self) -> int:
        return self._cluster.record_count(self._topic, self._partitions)

    def _failure(self, process: subprocess.Popen[bytes]) -> LabError:
        return LabError(f"corelog-perf exited with {process.returncode}:\n{self._log.read_text()}")

    @contextlib.contextmanager
    def _started(self, seconds: float) -> Iterator[subprocess.Popen[bytes]]:
        setup, earlier_count = self._cluster.setup, self._record_count()
        line = f"run 1-topic-16-partitions-1kb -b {self._cluster.bootstrap} --topic {self._topic} --partitions {self._partitions}"
        line += f" {self._flags} --message-size {setup.record_bytes} --replication-factor {setup.replicas} --warmup {setup.warmup_s}s"
        line += f" --duration {seconds + MARGIN_S}s --baseline-seconds 0s --read-duration 0s --audit watermark"
        command = [str(setup.perf), *line.split(), "--json", str(self._report)]
        with self._log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
            try:
                await_true("the load starts", lambda: process.poll() is not None or self._record_count() > earlier_count)
                if process.poll() is not None:
                    raise self._failure(process)
                yield process
            finally:
                # After SIGTERM, its consumers leave their group and its transactions end.
                process.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(WAIT_S)
                process.kill()

    def warm_up(self, min_s: float, max_s: float) -> WarmUp:
        """Runs until the brokers' throughput and CPU cost are steady."""

        def rounds() -> Generator[Metrics]:
            with self._started(max_s) as process:
                count = self._record_count()
                while process.poll() is None:
                    meter = Meter(self._cluster)
                    time.sleep(ROUND_S)
                    earlier_count, count = count, self._record_count()
                    usage = meter.read()
                    yield {"throughput": (count - earlier_count) / usage.seconds, "broker-cpu": usage.cpu_s / max(1, count - earlier_count)}
                if process.returncode != 0:
                    raise self._failure(process)

        warm_up = WarmUp()
        warm_up.run(rounds, min_s, max_s)
        return warm_up

    @contextlib.contextmanager
    def running(self) -> Iterator[dict[str, Any]]:
        """Enters after the setup's warm-up time. On exit it waits for the load, and fills the dictionary with the step of its report."""
        setup = self._cluster.setup
        step: dict[str, Any] = {}
        self._report.unlink(missing_ok=True)
        # Otherwise the window's first sync would write what earlier runs have left in the page cache.
        self._cluster.sync()
        with self._started(setup.seconds) as process:
            time.sleep(setup.warmup_s)
            yield step
            if process.wait(WAIT_S + setup.seconds) != 0:
                raise self._failure(process)
        step |= json.loads(self._report.read_text())["steps"][0]
        if errors := step["errors"] or step["consumer_errors"]:
            raise LabError(f"requests failed: {errors}")
