"""A pytest plugin that appends each test's result to a file, and leaves out the tests that have already passed there.

A line has the outcome, the seconds and the test's id, with tabs between them.
"""

import collections
import pathlib

import pytest


def without_group(node_id: str) -> str:
    """pytest-xdist appends `@CLASS` to the id of a test in a class."""
    name, _, group = node_id.rpartition("@")
    return name if f"::{group}::" in name else node_id


def drop_failures(path: pathlib.Path) -> None:
    """Call this before a run. Tests that have failed run again, and get a new line."""
    lines = path.read_text().splitlines(keepends=True) if path.exists() else []
    # A class runs again as a whole, so a test may have passed first and failed later.
    latest = {line.rpartition("\t")[2]: line for line in lines if line.endswith("\n")}
    path.write_text("".join(line for line in latest.values() if line.startswith("passed\t") and "\0" not in line))


def unfinished(path: pathlib.Path, items: list[pytest.Function]) -> list[pytest.Function]:
    """The tests of a class share their clusters, so they run again together."""
    passed = {line.split("\t")[2] for line in path.read_text().splitlines() if line.startswith("passed\t")}
    open_ones = {item.cls or item for item in items if without_group(item.nodeid) not in passed}
    return [item for item in items if (item.cls or item) in open_ones]


class Recorder:
    def __init__(self, path: pathlib.Path) -> None:
        self.path = path
        self.reports: dict[str, list[pytest.TestReport]] = collections.defaultdict(list)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.reports[report.nodeid].append(report)

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        reports = self.reports.pop(nodeid)
        has_passed = all(report.passed for report in reports) and any(report.when == "call" for report in reports)
        self.append("passed" if has_passed else "failed", sum(report.duration for report in reports), nodeid)

    def pytest_handlecrashitem(self, crashitem: str) -> None:
        self.append("failed", 0, crashitem)

    def append(self, outcome: str, seconds: float, node_id: str) -> None:
        with self.path.open("a") as file:
            file.write(f"{outcome}\t{seconds:.0f}\t{without_group(node_id)}\n")
