"""An interrupted run continues with what has not passed."""

import shutil
import subprocess

from harness.suite import CHECKOUT
from testkit import results_file

TESTS = """
import pathlib

def note(name):
    with pathlib.Path(__file__).with_name("ran").open("a") as file:
        file.write(name + " ")
    assert "flaky" not in name or pathlib.Path(__file__).with_name("repaired").exists()

def test_good(): note("good")
def test_flaky(): note("flaky")

class TestShared:
    def test_first(self): note("first")
    def test_second(self): note("flaky-second")

class TestPassed:
    def test_only(self): note("only")
"""

RUST_OUTPUT = """
---- log::is_durable stdout ----
noise

thread 'log::is_durable' (7) panicked at log.rs:1:2:
a record is lost
stack backtrace:
   0: noise

failures:
    log::is_durable

  process didn't exit successfully: `other` (signal: 6, SIGABRT: process abort signal)
"""


def run_steps(folder, steps):
    script = f"set -euo pipefail; source {CHECKOUT}/scripts/test_steps.sh; {steps}; end_steps"
    return subprocess.run(["bash", "-c", script], cwd=folder, capture_output=True, text=True, check=False)


def test_a_second_run_repeats_the_failed_tests_and_their_classes(folder):
    (folder / "test_sample.py").write_text(TESTS)
    with_conftest = ["-p", "conftest"]
    command = [CHECKOUT / "tests/run", "--jobs=2", f"--results={folder / 'results'}", *with_conftest, folder]

    def run():
        (folder / "ran").write_text("")
        return subprocess.run(command, check=False).returncode, sorted((folder / "ran").read_text().split())

    assert run() == (1, ["first", "flaky", "flaky-second", "good", "only"])
    (folder / "repaired").touch()
    assert run() == (0, ["first", "flaky", "flaky-second"])
    assert run() == (0, [])


def test_a_resumed_script_repeats_its_builds_and_its_failed_checks(folder):
    subprocess.run(["git", "init", "--quiet", folder], check=True)
    (folder / ".gitignore").write_text("target\n")

    def run(resume, status):
        steps = f"begin_steps '{resume}' long; step build echo ran-build; check a sh -c 'echo ran-a; exit {status}'; check b echo ran-b"
        done = run_steps(folder, steps)
        return done.returncode, [line for line in done.stdout.splitlines() if line.startswith(("ran-", "FAILED"))]

    assert run("", 1) == (1, ["ran-build", "ran-a", "ran-b", "FAILED: a"])
    assert run("yes", 0) == (0, ["ran-build", "ran-a"])
    (folder / "source").touch()
    assert run("yes", 0) == (0, ["ran-build", "ran-a", "ran-b"])


def test_only_the_latest_result_of_a_test_counts(folder):
    path = folder / "results"
    path.write_text("passed\t1\ta\nfailed\t1\tb\nfailed\t2\ta\npassed\t2\tb\npassed\t2\tincompl")
    results_file.drop_failures(path)
    assert path.read_text() == "passed\t2\tb\n"


def test_a_test_that_ends_its_process_is_recorded_as_failed(folder):
    (folder / "test_sample.py").write_text("import os\ndef test_exit(): os._exit(1)")
    done = subprocess.run([CHECKOUT / "tests/run", "--jobs=2", f"--results={folder / 'results'}", "-p", "conftest", folder], check=False)
    outcome, _, name = (folder / "results").read_text().split()
    assert (done.returncode, outcome) == (1, "failed") and name.endswith("::test_exit")


def test_progress_survives_another_tier_and_a_torn_write_hides_no_failure(folder):
    subprocess.run(["git", "init", "--quiet", folder], check=True)
    (folder / ".gitignore").write_text("target\n")
    run_steps(folder, "begin_steps '' long; check a true; printf 'pass\\0\\0' >>$step_results")
    run_steps(folder, "begin_steps '' quick")
    done = run_steps(folder, "begin_steps yes long; check a echo ran-a; check b false")
    assert done.returncode == 1 and "FAILED: b" in done.stdout and "ran-a" not in done.stdout


def test_without_git_a_resumed_script_starts_over(folder, monkeypatch):
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(folder.parent))
    for resume in "", "yes":
        done = run_steps(folder, f"begin_steps '{resume}' long; check a echo ran-a")
        assert done.returncode == 0 and "ran-a" in done.stdout


def test_the_summary_names_a_failed_rust_test_with_its_panic(folder):
    (folder / "output").write_text(RUST_OUTPUT)
    done = run_steps(folder, "begin_steps '' long; check a noting_rust_failures sh -c 'cat output; exit 101'")
    summary = done.stdout.partition("== the slowest steps")[2]
    assert done.returncode == 1 and "noise" not in summary
    assert all(text in summary for text in ("FAILED: log::is_durable", "log.rs:1:2", "a record is lost", "SIGABRT"))


def test_a_program_is_skipped_only_if_it_has_passed_with_the_same_inputs(folder):
    runner = shutil.copytree(CHECKOUT / "scripts/linting", folder / "scripts/linting") / "unless-passed"
    program = folder / "program"
    program.touch(0o755)

    def run(key):
        done = subprocess.run([runner, key, program], capture_output=True, text=True, check=False)
        return done.returncode, done.stdout == "ran\n"

    program.write_text("#!/bin/sh\necho ran")
    assert [run(key) for key in "aab"] == [(0, True), (0, False), (0, True)]
    program.write_text("#!/bin/sh\necho ran; exit 3")
    assert [run(key) for key in "bb"] == [(3, True), (3, True)]
