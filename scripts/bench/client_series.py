"""Runs the client cases of scripts/versus-kafka on both sides, in alternating runs."""

import contextlib
import dataclasses
import pathlib
import subprocess
from collections.abc import Iterator, Sequence

from harness import io_backend

from . import client_report, results
from .client_cases import Case
from .client_programs import Programs
from .client_report import Comparison
from .client_run import Run, RunError
from .client_warm_up import ROUND_S, WarmUp
from .clusters import Cluster


@dataclasses.dataclass(frozen=True)
class Series:
    programs: Programs
    clusters: Sequence[Cluster]
    data: pathlib.Path
    switch: pathlib.Path
    run_count: int
    # Limits the warm-up of each side for each case and rate. 0 skips every warm-up.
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
                    for cluster in self.clusters if self.warm_max_s else ():
                        self.warm_up(comparison, cluster, self.jit_s if cluster.name == "kafka" and len(comparisons) == 1 else 0)
                    self.alternate(comparison)
                    print(comparison.text(), flush=True)
            is_complete = True
        finally:
            client_report.write(folder, comparisons, notes, provenance, is_complete)
            print(f"\nReport of the stock clients: {folder / 'clients.txt'}", flush=True)
        return int(any(comparison.failures for comparison in comparisons))

    def warm_up(self, comparison: Comparison, cluster: Cluster, min_s: float) -> None:
        warm_up = comparison.warm_ups[cluster.name] = WarmUp()
        with noting_failure(comparison, cluster, "warm-up"):
            warm_up.run(lambda: self.switch_to(cluster).rounds(comparison.case, comparison.rate, ROUND_S), min_s, min_s + self.warm_max_s)

    def alternate(self, comparison: Comparison) -> None:
        for number in range(1, self.run_count + 1):
            for cluster in self.clusters:
                with noting_failure(comparison, cluster, f"run {number}"):
                    comparison.runs[cluster.name].append(self.switch_to(cluster).measure(comparison.case, comparison.rate))

    def switch_to(self, cluster: Cluster) -> Run:
        subprocess.run([self.switch, cluster.name], check=True)
        return Run(self.programs, cluster, self.data)


@contextlib.contextmanager
def noting_failure(comparison: Comparison, cluster: Cluster, label: str) -> Iterator[None]:
    print(f"== {comparison.case.name} at {comparison.rate}: {cluster.name}, {label} ==", flush=True)
    try:
        yield
    except (RunError, OSError, subprocess.CalledProcessError) as error:
        comparison.failures.append(f"{cluster.name}, {label}: {error}")
