"""The report of a benchmark that compares Corelog with Kafka and has targets."""

import pathlib
from typing import Any

from . import results

# A result's name, its values by broker, its target, and whether Corelog meets that.
Row = tuple[str, dict[str, list[float]], str, bool | None]


def summary(rows: list[Row], peer: str = "Kafka") -> str:
    verdicts = {True: "met", False: "MISSED", None: ""}
    table = [["median (lowest-highest)", "Corelog", peer, "target", ""]]
    for name, values, target, is_met in rows:
        table.append([name, results.spread(values["corelog"]), results.spread(values["kafka"]), target, verdicts[is_met]])
    return str(results.table(table))


def write_report(folder: pathlib.Path, rows: list[Row], provenance: dict[str, Any], peer: str = "Kafka") -> None:
    folder.mkdir(parents=True, exist_ok=True)
    results.write_text(folder / "report.txt", summary(rows, peer) + "\n")
    results.write_json(folder / "report.json", {"provenance": provenance, "figures": {row[0]: row[1] for row in rows}})
