"""Runs corelog-perf as a steady load, while the bed does the counting."""

import contextlib
import json
import subprocess
import time
from collections.abc import Iterator
from typing import Any

from harness.failure import LabError

from .cluster import WAIT_S, Cluster, await_true

TOPIC = "load"
# The load outlasts the window by this much, which covers the syncs at both of its ends.
MARGIN_S = 3


@contextlib.contextmanager
def running(cluster: Cluster, flags: str) -> Iterator[dict[str, Any]]:
    """Enters after the warm-up. On exit it waits for the load, and fills the dictionary with the step of its report."""
    setup, report, log = cluster.setup, cluster.folder / "perf.json", cluster.folder / "perf.log"
    cluster.create_topic(TOPIC, setup.partitions)
    line = f"run 1-topic-16-partitions-1kb -b {cluster.bootstrap} --topic {TOPIC} --partitions {setup.partitions} {flags}"
    line += f" --message-size {setup.record_bytes} --replication-factor {setup.replicas} --warmup {setup.warmup_s}s"
    line += f" --duration {setup.seconds + MARGIN_S}s --baseline-seconds 0s --read-duration 0s --audit watermark"
    step: dict[str, Any] = {}
    with log.open("w") as output, subprocess.Popen([setup.perf, *line.split(), "--json", report], stdout=output, stderr=output) as load:
        try:
            await_true("the load starts", lambda: load.poll() is not None or cluster.record_count(TOPIC, setup.partitions) > 0)
            if load.poll() is None:
                time.sleep(setup.warmup_s)
                yield step
            if load.wait(WAIT_S + setup.seconds) != 0:
                raise LabError(f"corelog-perf exited with {load.returncode}:\n{log.read_text()}")
        finally:
            load.kill()
    step |= json.loads(report.read_text())["steps"][0]
    if errors := step["errors"] or step["consumer_errors"]:
        raise LabError(f"requests failed: {errors}")
