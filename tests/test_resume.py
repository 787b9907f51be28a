"""An interrupted run continues with what has not passed."""

import subprocess

from harness.suite import CHECKOUT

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
        script = f"set -euo pipefail; source {CHECKOUT}/scripts/test_steps.sh; {steps}; end_steps"
        done = subprocess.run(["bash", "-c", script], cwd=folder, capture_output=True, text=True, check=False)
        return done.returncode, [line for line in done.stdout.splitlines() if line.startswith(("ran-", "FAILED"))]

    assert run("", 1) == (1, ["ran-build", "ran-a", "ran-b", "FAILED: a"])
    assert run("yes", 0) == (0, ["ran-build", "ran-a"])
    (folder / "source").touch()
    assert run("yes", 0) == (0, ["ran-build", "ran-a", "ran-b"])
