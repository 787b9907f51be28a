"""The timeline of a run, and its totals, as JSON and as text."""

import collections
import dataclasses
import json
import pathlib
from typing import Any

from bench import results

from .checker import Verdict

EXAMPLES_PER_KIND = 3
COUNTS = ("acknowledged", "lost", "duplicated", "lost_in_flush_window", "moves")
AUDIT = "audit"


@dataclasses.dataclass
class Step:
    """A fault, or another step of a round. Each record is counted by the step that checks it."""

    at_s: float
    round: int
    name: str
    is_fault: bool = False
    notes: list[str] = dataclasses.field(default_factory=list)
    duration_s: float = 0
    outage_s: float | None = None
    acknowledged: int = 0
    lost: int = 0
    duplicated: int = 0
    lost_in_flush_window: int = 0
    moves: int = 0
    anomalies: dict[str, int] = dataclasses.field(default_factory=dict)
    examples: list[str] = dataclasses.field(default_factory=list)

    def add_anomaly(self, kind: str, detail: str) -> None:
        self.anomalies[kind] = self.anomalies.get(kind, 0) + 1
        if self.anomalies[kind] <= EXAMPLES_PER_KIND:
            self.examples.append(f"{kind}: {detail}")

    def add_verdict(self, verdict: Verdict) -> None:
        self.acknowledged += verdict.acknowledged
        self.lost += verdict.lost
        self.duplicated += verdict.duplicated
        self.lost_in_flush_window += verdict.lost_in_flush_window
        for anomaly in verdict.anomalies:
            self.add_anomaly(anomaly.kind, anomaly.detail)

    def heading(self) -> str:
        return f"{int(self.at_s) // 60:3}:{int(self.at_s) % 60:02}  round {self.round:<3} {self.name:<27}"

    def outcome(self) -> str:
        parts = [f"{self.duration_s:5.1f} s"]
        if self.outage_s is not None:
            parts.append(f"outage {self.outage_s:4.1f} s")
        if self.acknowledged:
            parts.append(f"{self.acknowledged} acknowledged, {self.lost} lost, {self.duplicated} duplicated")
        if self.lost_in_flush_window:
            parts.append(f"{self.lost_in_flush_window} lost in the flush window")
        if self.moves:
            parts.append(f"{self.moves} moves")
        if self.notes:
            parts.append(f"({'; '.join(self.notes)})")
        if self.anomalies:
            parts.append("FAILED: " + ", ".join(f"{count} {kind}" for kind, count in self.anomalies.items()))
        return "\n".join(["  ".join(parts), *(f"          {example}" for example in self.examples)])


@dataclasses.dataclass
class Report:
    command: str
    seed: int
    provenance: dict[str, Any]
    duration_s: float = 0
    # Why the run ended early.
    interruption: str | None = None
    timeline: list[Step] = dataclasses.field(default_factory=list)

    @classmethod
    def load(cls, folder: pathlib.Path) -> Report:
        fields = json.loads((folder / "report.json").read_text())
        timeline = [Step(**step) for step in fields["timeline"]]
        return cls(fields["command"], fields["seed"], fields["provenance"], fields["duration_s"], fields["interruption"], timeline)

    def save(self, folder: pathlib.Path) -> None:
        results.write_json(folder / "report.json", {**totals([self]), **dataclasses.asdict(self)})
        timeline = "\n".join(step.heading() + step.outcome() for step in self.timeline)
        (folder / "report.txt").write_text(f"{summary([self])}\n\nTimeline (minutes:seconds)\n{timeline}\n")


def totals(reports: list[Report]) -> dict[str, Any]:
    steps = [step for report in reports for step in report.timeline]
    anomalies = sum((collections.Counter(step.anomalies) for step in steps), collections.Counter[str]())
    faults = {}
    for name in sorted({step.name for step in steps if step.is_fault}):
        own = [step for step in steps if step.name == name]
        outages_s = [step.outage_s for step in own if step.outage_s is not None]
        faults[name] = {"count": len(own), "longest_outage_s": max(outages_s, default=None)}
    verdict = "failed" if anomalies else "interrupted" if any(report.interruption for report in reports) else "passed"
    counts = {name: sum(getattr(step, name) for step in steps) for name in COUNTS}
    return {"verdict": verdict, **counts, "anomalies": dict(anomalies), "faults": faults}


def summary(reports: list[Report]) -> str:
    total = totals(reports)
    fault_count = sum(fault["count"] for fault in total["faults"].values())
    minutes = sum(report.duration_s for report in reports) / 60
    lines = [
        f"Fault lab: {total['verdict'].upper()}",
        f"{minutes:.1f} minutes, {fault_count} faults, {total['moves']} moves",
        f"Records: {total['acknowledged']:,} acknowledged, {total['lost']:,} lost, {total['duplicated']:,} duplicated",
        f"Lost in the flush window before a power cut of all brokers, as flush.ms allows: {total['lost_in_flush_window']:,}",
        f"Anomalies: {', '.join(f'{count} {kind}' for kind, count in total['anomalies'].items()) or 'none'}",
    ]
    for report in reports:
        origin = report.provenance
        lines += ["", report.command, f"  seed {report.seed}, commit {origin['commit']}, started {origin['started']}"]
        lines.append(f"  {origin['cores']} cores of {origin['cpu']}, Linux {origin['kernel']}")
        audited = {step.round for step in report.timeline if step.name == AUDIT and step.acknowledged}
        if unchecked := sorted({step.round for step in report.timeline if step.is_fault} - audited):
            lines.append(
                f"  rounds that ended before their audit, so that their records were not checked: {', '.join(map(str, unchecked))}"
            )
        if report.interruption:
            lines.append(f"  ended early: {report.interruption}")
    rows = [["fault", "count", "longest outage (s)"]]
    for name, fault in total["faults"].items():
        rows.append([name, str(fault["count"]), "-" if fault["longest_outage_s"] is None else f"{fault['longest_outage_s']:.1f}"])
    return "\n".join([*lines, "", results.table(rows)])
