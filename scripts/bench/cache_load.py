"""Runs corelog-perf for scripts/bench-cache, and collects the results of all rounds."""

import dataclasses
import json
import pathlib
import re
import statistics
import subprocess
import sys
import urllib.request
from typing import Any

from harness.apache_kafka import ApacheKafka
from harness.broker import Corelog, is_running, log_tail

from . import results

Broker = Corelog | ApacheKafka
Report = dict[str, Any]

RECORD_BYTES = 1024


@dataclasses.dataclass
class Perf:
    """A running corelog-perf, and the file that it writes its report to."""

    process: subprocess.Popen[bytes]
    path: pathlib.Path
    broker: Broker

    def report(self, interrupted: bool = False) -> Report:
        """Waits for the run. Exits if the run failed or the broker died."""
        code = self.process.wait()
        if not is_running(self.broker):
            sys.exit(f"error: {self.broker.name} exited during the run (the OOM killer leaves no message)\n{log_tail(self.broker)}")
        if (code != 0 and not interrupted) or not self.path.exists():
            sys.exit(f"error: corelog-perf exited with code {code}\n{self.path.with_suffix('.log').read_text()[-3000:]}")
        report: Report = json.loads(self.path.read_text())
        for step in report.get("steps", []):
            if errors := step["errors"] or step["consumer_errors"]:
                sys.exit(f"error: requests to {self.broker.name} failed: {errors}")
        return report


class Load:
    def __init__(self, binary: pathlib.Path, folder: pathlib.Path) -> None:
        self.binary, self.folder = binary, folder
        self.commands: list[str] = []

    def start(self, broker: Broker, arguments: str, *paths: str | pathlib.Path, nice: int = 0) -> Perf:
        self.commands.append(f"{broker.name}: corelog-perf {arguments}")
        path = self.folder / f"run-{len(self.commands)}.json"
        command = ["nice", "-n", str(nice), self.binary, *arguments.split(), *paths, "--json", path]
        with open(path.with_suffix(".log"), "wb") as log:
            return Perf(subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=log, stderr=log), path, broker)

    def start_run(self, broker: Broker, flags: str, nice: int = 0) -> Perf:
        return self.start(broker, f"run {flags} --baseline-seconds 0s", "--bootstrap", broker.bootstrap, nice=nice)

    def run(self, broker: Broker, flags: str) -> Report:
        return self.start_run(broker, flags).report()

    def baselines_mb_per_s(self, broker: Broker, seconds_each: float) -> tuple[float, float]:
        """Disk reads at their best block size and queue depth, and one loopback connection, which also limits a consumer."""
        arguments = f"baseline --baseline-seconds {seconds_each}s --baseline-sustained 0s"
        baseline = self.start(broker, arguments, "--dir", self.folder).report()
        disk = baseline["disk"]
        if "measured" not in disk:
            sys.exit(f"error: the disk baseline failed: {disk}")
        return max(read["mb_per_s"] for read in disk["measured"]["reads"]), baseline["network"]["streams"][0]["mb_per_s"]


class Results:
    """Each round's value, by heading, row and broker."""

    def __init__(self) -> None:
        self.values: dict[str, dict[str, dict[str, list[float]]]] = {}

    def add(self, heading: str, broker: Broker, rows: dict[str, float]) -> None:
        print(f"  {broker.name}, {heading}: " + "; ".join(f"{row} {value:.2f}" for row, value in rows.items()), flush=True)
        for row, value in rows.items():
            self.values.setdefault(heading, {}).setdefault(row, {}).setdefault(broker.name, []).append(round(value, 4))

    def table(self) -> str:
        lines = [["median (min-max)", "kafka", "corelog", "corelog/kafka"]]
        for heading, rows in self.values.items():
            lines.append([heading, "", "", ""])
            for row, sides in rows.items():
                kafka, corelog = sides.get("kafka", []), sides.get("corelog", [])
                has_ratio = kafka and corelog and statistics.median(kafka) >= 0.01
                ratio = f"{statistics.median(corelog) / statistics.median(kafka):.2f}" if has_ratio else ""
                lines.append([f"  {row}", results.spread(kafka), results.spread(corelog), ratio])
        if not any("kafka" in sides for rows in self.values.values() for sides in rows.values()):
            lines = [[line[0], line[2]] for line in lines]
        return str(results.table(lines))


def metric(broker: Corelog, name: str, labels: str = "") -> float:
    """The sum of the series whose labels match the regular expression `labels`."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{broker.admin_port}/metrics", timeout=30) as response:
        page = response.read().decode()
    return sum(map(float, re.findall(rf"^corelog_{name}{{[^}}]*{labels}[^}}]*}} (\S+)$", page, re.MULTILINE)))
