"""The runs of one client case at one rate on two sides, as text and as JSON."""

import dataclasses
import pathlib
import statistics
from collections.abc import Iterator, Sequence

from . import results
from .client_cases import RECORD_BYTES, Case, records_per_s
from .client_run import Metrics
from .client_warm_up import WarmUp

UNITS = {"throughput": "MB/s", "consumed": "MB/s", "broker-cpu": "CPU-s/GB", "client-cpu": "CPU-s/GB", "write-factor": "B/B"}
KEPT_UP_SHARE_MIN = 0.95
SPREAD_RUNS_MIN = 3
MORE_IS_BETTER = {"throughput", "consumed"}


@dataclasses.dataclass
class Comparison:
    case: Case
    rate: str
    # By side. The reference comes first.
    runs: dict[str, list[Metrics]]
    failures: list[str] = dataclasses.field(default_factory=list)
    warm_ups: dict[str, WarmUp] = dataclasses.field(default_factory=dict)

    def values(self, metric: str) -> list[list[float]]:
        return [[run[metric] for run in runs if metric in run] for runs in self.runs.values()]

    def metrics(self) -> list[str]:
        return list({metric: None for runs in self.runs.values() for run in runs for metric in run})

    def ratios(self) -> Metrics:
        """The second side's median divided by the first side's."""
        ratios = {}
        for metric in self.metrics():
            first, second = self.values(metric)
            if first and second and statistics.median(first):
                ratios[metric] = statistics.median(second) / statistics.median(first)
        return ratios

    def verdicts(self) -> dict[str, str]:
        """As in `corelog-perf compare`, a difference counts only if it exceeds the spread of each side's runs."""
        verdicts = {}
        for metric, ratio in self.ratios().items():
            sides = self.values(metric)
            if metric not in UNITS:
                continue
            if any(len(values) < SPREAD_RUNS_MIN or not statistics.median(values) for values in sides):
                verdicts[metric] = "spread_unknown"
            elif not differ(*sorted(sides, key=statistics.median)):
                verdicts[metric] = "within_spread"
            else:
                verdicts[metric] = "better" if (ratio > 1) == (metric in MORE_IS_BETTER) else "worse"
        return verdicts

    def warnings(self) -> Iterator[str]:
        offered_mb_per_s = (records_per_s(self.rate) or 0) * RECORD_BYTES / 1e6
        for side, runs in self.runs.items():
            for number, run in enumerate(runs, 1):
                if run["throughput"] < KEPT_UP_SHARE_MIN * offered_mb_per_s:
                    yield f"{side}-{number}: the producer did not reach the rate"
                if "consumed" in run and run["consumed"] < KEPT_UP_SHARE_MIN * run["throughput"]:
                    yield f"{side}-{number}: the consumer fell behind"
                if "write-factor" not in run:
                    yield f"{side}-{number}: no write factor, because the file system has no block device"

    def text(self) -> str:
        rows, ratios, verdicts = [["", *self.runs, "ratio", "verdict"]], self.ratios(), self.verdicts()
        for metric in self.metrics():
            ratio = f"{ratios[metric]:.2f}" if metric in ratios else "-"
            verdict = verdicts.get(metric, "-").replace("_", " ")
            rows.append([f"{metric} {UNITS.get(metric, '')}", *map(results.spread, self.values(metric)), ratio, verdict])
        notes = [f"{side}: {warm_up.text()}" for side, warm_up in self.warm_ups.items()]
        notes += [*(f"WARNING {warning}" for warning in self.warnings()), *(f"FAILED {failure}" for failure in self.failures)]
        return "\n".join(["", f"{self.case.name} at {self.rate}", self.case.describe(), results.table(rows), *notes])


def differ(lower: Sequence[float], higher: Sequence[float]) -> bool:
    """The rule of perf/src/results/compare/verdict.rs."""
    excess = statistics.median(higher) / statistics.median(lower) - 1
    spread = max((max(values) - min(values)) / statistics.median(values) for values in (lower, higher))
    gap = min(higher) / max(lower)
    return gap >= 2 or (gap > 1 and excess > spread)


def write(folder: pathlib.Path, comparisons: Sequence[Comparison], notes: Sequence[str], provenance: object, is_complete: bool) -> None:
    cases = [
        {**dataclasses.asdict(each), "ratios": each.ratios(), "verdicts": each.verdicts(), "warnings": list(each.warnings())}
        for each in comparisons
    ]
    header = {"schema": "corelog-client-cases", "schema_version": 1, "complete": is_complete, "provenance": provenance}
    results.write_json(folder / "clients.json", {**header, "notes": notes, "cases": cases})
    lines = [] if is_complete else ["Partial: the series was interrupted."]
    results.write_text(folder / "clients.txt", "\n".join([*lines, *notes, *(each.text() for each in comparisons), ""]))
