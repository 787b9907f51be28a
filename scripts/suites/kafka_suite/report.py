"""What a run prints, and its report.md and report.json."""

import collections
import json
import pathlib
from collections.abc import Sequence
from typing import Any

from .known_failures import Category
from .outcomes import Status
from .verdicts import Result, Verdict


def label(result: Result) -> str:
    """A known failure goes by its class."""
    return result.listed.category.value if result.listed and result.verdict is Verdict.KNOWN_FAILURE else result.verdict.value


def progress_line(result: Result) -> str:
    last = result.last
    return " ".join(filter(None, [f"{label(result):17} {last.seconds:5.1f} s ", last.test, last.variant, last.error]))


def counts(results: Sequence[Result]) -> dict[str, int]:
    counted = collections.Counter(map(label, results))
    order = [Verdict.PASSED.value, *(category.value for category in Category), *(verdict.value for verdict in Verdict)]
    return {name: counted[name] for name in order if counted[name]}


def summary(results: Sequence[Result]) -> list[str]:
    ran = [result for result in results if result.verdict is not Verdict.SKIPPED]
    passed = [result for result in ran if result.last.status is Status.PASSED]
    lines = [f"{len(passed)} of {len(ran)} tests passed ({', '.join(f'{count} {name}' for name, count in counts(ran).items())})"]
    lines += [f"{count} ran against {build}" for build, count in collections.Counter(result.last.build for result in ran).items()]
    for result in ran:
        if result.is_unsteady:
            lines.append(f"{'passed' if result.last.status is Status.PASSED else 'failed'} only on a repeat: {result.last.test}")
    return lines


def write(folder: pathlib.Path, results: Sequence[Result], problems: Sequence[str], provenance: dict[str, Any]) -> None:
    report = {
        "schema": "corelog-kafka-suite",
        "schema_version": 1,
        "provenance": provenance,
        "counts": counts(results),
        "problems": problems,
        "tests": [_as_json(result) for result in results],
    }
    (folder / "report.json").write_text(json.dumps(report, indent=1) + "\n", encoding="utf-8")
    (folder / "report.md").write_text(_markdown(results, problems), encoding="utf-8")


def _as_json(result: Result) -> dict[str, Any]:
    return {
        "test": result.last.test,
        "variant": result.last.variant,
        "result": label(result),
        "reason": result.listed.reason if result.listed else "",
        "attempts": [attempt.status.value for attempt in result.attempts],
        "build": result.last.build,
        "seconds": result.last.seconds,
        "error": result.last.error,
        "notes": result.last.notes,
    }


def _markdown(results: Sequence[Result], problems: Sequence[str]) -> str:
    lines = ["# Apache Kafka's integration tests", "", *(f"- {line}" for line in [*summary(results), *problems])]
    lines += ["", "## Tests that did not pass", "", "| Test | Class | Reason |", "|---|---|---|"]
    for result in results:
        if result.verdict not in (Verdict.PASSED, Verdict.SKIPPED):
            reason = (result.listed.reason if result.listed else result.last.error).replace("|", "\\|")
            lines.append(f"| `{result.last.test}` | {label(result)} | {reason} |")
    return "\n".join([*lines, ""])
