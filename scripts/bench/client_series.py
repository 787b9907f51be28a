"""Runs the client cases of scripts/versus-kafka on both sides, in alternating runs."""

from __future__ import annotations

import dataclasses
import math
import pathlib
import subprocess
from collections.abc import Sequence

from harness import io_backend

from . import client_report, results
from .client_cases import Case
from .client_programs import Programs
from .client_report import Comparison
from .client_run import Metrics, Run, RunError
from .clusters import Cluster


@dataclasses.dataclass(frozen=True)
class Series:
    programs: Programs
    clusters: Sequence[Cluster]
    data: pathlib.Path
    switch: pathlib.Path
    run_count: int
    # Limits the unmeasured load on each side before each case. 0 skips every warm-up.
    warm_max_s: float
    # Extra warm-up of Kafka before the first case.
    jit_s: float

    def run(self, cases: Sequence[Case], notes: Sequence[str], folder: pathlib.Path) -> int:
        """Returns the exit code. The report is also written after Ctrl-C."""
        comparisons: list[Comparison] = []
        provenance, is_complete = results.provenance(), False
        backends = {cluster.name: backend for cluster in self.clusters if (backend := io_backend.of(cluster.pids))}
        if len(set(backends.values())) > 1:
            notes = [*notes, *(f"I/O backend of {side}: {backend}." for side, backend in backends.items())]
        try:
            for case in cases:
                for rate in case.rates:
                    comparison = Comparison(case, rate, {cluster.name: [] for cluster in self.clusters})
                    comparisons.append(comparison)
                    if self.warm_max_s and rate == case.rates[0]:
                        self.warm_up(comparison, self.jit_s if case == cases[0] else 0)
                    self.alternate(comparison)
                    print(comparison.text(), flush=True)
            is_complete = True
        finally:
            client_report.write(folder, comparisons, notes, provenance, is_complete)
            print(f"\nReport of the stock clients: {folder / 'clients.txt'}", flush=True)
        return int(any(comparison.failures for comparison in comparisons))

    def warm_up(self, comparison: Comparison, jit_s: float) -> None:
        """No round is longer than a measured run, which bounds the disk space."""
        case = comparison.case
        run_s = max(1, case.warmup_s + case.duration_s)
        for cluster in self.clusters:
            total_s = min(run_s, self.warm_max_s) + (jit_s if cluster.name == "kafka" else 0)
            round_count = math.ceil(total_s / run_s)
            for _ in range(round_count):
                self.measure(comparison, dataclasses.replace(case, warmup_s=0, duration_s=total_s / round_count), cluster, "warm-up")

    def alternate(self, comparison: Comparison) -> None:
        for number in range(1, self.run_count + 1):
            for cluster in self.clusters:
                if metrics := self.measure(comparison, comparison.case, cluster, f"run {number}"):
                    comparison.runs[cluster.name].append(metrics)

    def measure(self, comparison: Comparison, case: Case, cluster: Cluster, label: str) -> Metrics | None:
        print(f"== {case.name} at {comparison.rate}: {cluster.name}, {label} ==", flush=True)
        try:
            subprocess.run([self.switch, cluster.name], check=True)
            return Run(self.programs, cluster, self.data).measure(case, comparison.rate)
        except (RunError, OSError, subprocess.CalledProcessError) as error:
            comparison.failures.append(f"{cluster.name}, {label}: {error}")
            return None
