"""`corelog-perf local` from the tarball: its results, and its clean-up after every kind of ending."""

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from installation import SHORT_RUN, SMALL_JOURNAL, WAIT_S, Installation, background, run, until

pytestmark = [pytest.mark.early, pytest.mark.xdist_group("packaging")]


def local(installed: Installation, *flags: str) -> list[str]:
    return [str(installed.prefix / "bin/corelog-perf"), "local", "--set", SMALL_JOURNAL, *flags]


def is_clean(installed: Installation, home: Path) -> bool:
    return not installed.processes() and not list(home.glob("corelog-local-*"))


@contextlib.contextmanager
def long_run(installed: Installation, home: Path) -> Iterator[subprocess.Popen[str]]:
    """Yields once the run has created its topic."""
    command = local(installed, *"--rate 100msg/s --duration 10m --warmup 0s --baseline-seconds 0s --out report".split())
    with background(command, home / "output", **installed.as_user(home)) as perf:
        until("the topic exists", lambda: perf.poll() is not None or list(home.glob("corelog-local-*/node-1/corelog-perf-*")))
        assert perf.poll() is None
        yield perf


def test_one_command_runs_three_brokers_reports_sizes_and_cleans_up(installed: Installation) -> None:
    # The disk baseline gives the estimate an input even if a busy machine moves no record in so short a run.
    flags = [*SHORT_RUN, *"--baseline-seconds 10ms --baseline-bytes 8MiB --out report".split()]
    home = installed.new_home()
    user = installed.as_user(home, PATH="")
    said = run(*local(installed, *flags, "--brokers=3"), **user)
    assert is_clean(installed, home)
    report = json.loads((home / "report/report.json").read_text())
    assert report["audit"]["outcome"] == "passed" and len(report["provenance"]["broker"]["processes"]) == 3
    assert report["workload"]["replicationFactor"] == 3
    screen = "\n".join(said.splitlines()[-24:])
    assert all(part in screen for part in ("Throughput", "nothing lost", "Brokers", "Report: report/report.html")), said
    assert "Estimate: report/sizing.html" in said and (home / "report/sizing.html").is_file()
    sized = run(installed.prefix / "bin/corelog-perf", "size", "--reference", "--from", "report/report.json", **user)
    assert "".join((home / "report/sizing.txt").read_text().split()) == "".join(sized.split())

    # A rerun starts brokers again, but never the program that a report names. Only a real broker refuses this config.
    report["provenance"]["argv"] = "corelog-perf local --binary /bin/false --set num.partitions=none".split()
    (home / "edited.json").write_text(json.dumps(report))
    assert "num.partitions" in run(installed.prefix / "bin/corelog-perf", "rerun", "edited.json", code=2, **user)


def test_ctrl_c_leaves_only_a_partial_report(installed: Installation) -> None:
    home = installed.new_home()
    with long_run(installed, home) as perf:
        os.killpg(perf.pid, signal.SIGINT)
        assert perf.wait(WAIT_S) == 0 and is_clean(installed, home)
        report = json.loads((home / "report/report.json").read_text())
        assert not report["complete"] and "failure" not in report and not (home / "report/sizing.html").exists()


def test_the_brokers_are_removed_even_after_kill_9(installed: Installation) -> None:
    home = installed.new_home()
    with long_run(installed, home) as perf:
        perf.kill()
        until("the brokers and their data are gone", lambda: is_clean(installed, home))


def test_a_failed_start_is_explained_and_leaves_nothing(installed: Installation) -> None:
    home = installed.new_home()
    for flags, code, words in (
        ("--brokers 3 --set num.partitions=none", 2, "num.partitions"),
        ("--binary ./missing", 2, "cannot run ./missing"),
        ("--binary /bin/false", 1, "broker 1 exited"),
        ("--dir missing", 2, "--dir"),
        ("--payload-file missing", 2, "missing"),
    ):
        assert words in run(*local(installed, *flags.split()), code=code, **installed.as_user(home))
        assert is_clean(installed, home) and not list(home.iterdir()), flags
