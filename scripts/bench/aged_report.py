"""The results of scripts/bench-aged, and their comparison with the targets."""

import pathlib
import statistics
from collections.abc import Iterator
from typing import Any, NamedTuple

from . import results

LONGEST_PRODUCE = "longest produce, ms"
# With fewer segments, the noise of a process's memory hides their share.
MEMORY_SEGMENTS_MIN = 2000


class Comparison(NamedTuple):
    label: str
    value: float
    limit: float


class Report:
    def __init__(self, folder: pathlib.Path, setup: dict[str, Any]) -> None:
        self._folder, self._setup = folder, setup
        # The value of each round, by label and number of segments.
        self._rounds: dict[str, dict[int, list[float]]] = {}
        self._notes: list[str] = []

    def add(self, segments: int, event: str, measured: dict[str, float]) -> None:
        print(f"{segments} segments, {event}:", "; ".join(f"{name} {value:.6g}" for name, value in measured.items()), flush=True)
        for name, value in measured.items():
            self._rounds.setdefault(f"{event}: {name}", {}).setdefault(segments, []).append(value)

    def note(self, text: str) -> None:
        print(text, flush=True)
        self._notes.append(text)

    def write(self) -> str:
        sizes = sorted({size for rounds in self._rounds.values() for size in rounds})
        measured = [["median (min-max), by segments", *map(str, sizes)]]
        measured += [[label, *(results.spread(rounds.get(size, [])) for size in sizes)] for label, rounds in self._rounds.items()]
        targets = [["target", "segments", "measured", "at most", ""]]
        for size in sizes:
            for label, value, limit in [*self._of_size(size), *(self._against(sizes[0], size) if size > sizes[0] else ())]:
                targets.append([label, str(size), f"{value:.2f}", f"{limit:g}", "met" if value <= limit else "MISSED"])
        text = "\n\n".join([results.table(measured), results.table(targets), *self._notes])
        (self._folder / "report.txt").write_text(text + "\n")
        results.write_json(self._folder / "report.json", {**self._setup, "rounds": self._rounds, "notes": self._notes})
        return text

    def _medians(self, size: int) -> dict[str, float]:
        return {label: statistics.median(rounds[size]) for label, rounds in self._rounds.items() if size in rounds}

    def _of_size(self, size: int) -> Iterator[Comparison]:
        limits = {"one bad bit: segments copied": 2, "one bad bit: not repaired": 0}
        limits |= {"three bad bits: not repaired": 0, "three bad bits: failed produces": 0}
        medians = self._medians(size)
        for label, limit in limits.items():
            if label in medians:
                yield Comparison(f"{label}, worst round", max(self._rounds[label][size]), limit)
        if usual_ms := medians.get("without scrubbing: p99, ms"):
            yield Comparison("p99 with scrubbing / without", medians["with scrubbing: p99, ms"] / usual_ms, 1.2)

    def _against(self, smallest: int, size: int) -> Iterator[Comparison]:
        base, own = self._medians(smallest), self._medians(size)
        growth = {label: own[label] - base[label] for label in own if label in base}
        for label in growth:
            if label in ("failover: disk reads", "failover: pause, ms"):
                yield Comparison(f"{label} / at {smallest}", own[label] / (base[label] or 1), 1.2)
            elif label.endswith(LONGEST_PRODUCE) and label.startswith("admin"):
                yield Comparison(f"{label} / at {smallest}", own[label] / base[label], 2)
        for start in ("clean start", "start after a kill"):
            reads, time = f"{start}: disk reads", f"{start}: until it serves, s"
            # Beyond Kafka's limit of open files, scale its reads, and take its time with fewer segments as a lower bound.
            kafka_size = max((known for known in self._rounds.get(f"Kafka, {reads}", {}) if known <= size), default=0)
            if reads in growth and f"Kafka, {reads}" in base and kafka_size > smallest:
                kafka = self._medians(kafka_size)
                kafka_reads = (kafka[f"Kafka, {reads}"] - base[f"Kafka, {reads}"]) * (size - smallest) / (kafka_size - smallest)
                scaled = "" if kafka_size == size else f", extrapolated from {kafka_size}"
                yield Comparison(f"{reads} for old segments (limit: Kafka's{scaled})", growth[reads], round(kafka_reads))
                yield Comparison(f"{start}: time / Kafka's at {kafka_size}", own[time] / kafka[f"Kafka, {time}"], 0.5)
        if "clean start: memory, MB" in growth and size - smallest >= MEMORY_SEGMENTS_MIN:
            yield Comparison("memory per sealed segment, KB", 1000 * growth["clean start: memory, MB"] / (size - smallest), 0.55)
