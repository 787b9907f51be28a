"""scripts/lab on real brokers. Like the lab, these tests need root or sudo."""

import json
import os
import pathlib
import signal
import subprocess
import sys
import time

import psutil
import pytest
from fault_lab import machine, memory
from fault_lab.checker import KINDS
from fault_lab.faults import FAULTS
from harness.failure import LabError
from harness.loop_mount import LoopMount
from harness.suite import CHECKOUT

AS_ROOT = [] if os.geteuid() == 0 else ["sudo", "--non-interactive"]
LAB = [sys.executable, "-B", str(CHECKOUT / "scripts/lab")]


def lab_command(binary, folder, *arguments):
    # Made here, so that the test can remove what root writes into it.
    (folder / "report").mkdir(exist_ok=True)
    return [*AS_ROOT, *LAB, "--binary", binary, "--data", folder, "--output", folder / "report", *arguments]


def report_in(folder):
    return json.loads((folder / "report/report.json").read_text())


def run_lab(binary, folder, *arguments):
    """Returns the report. A failure's first line names the anomalies, because a log may keep only that line."""
    code = subprocess.run(lab_command(binary, folder, *arguments)).returncode
    assert code in (0, 1), f"the lab exited with {code}"
    report = report_in(folder)
    assert code == 0, "; ".join(f"{step['name']}: {example}" for step in report["timeline"] for example in step["examples"])
    return report


@pytest.mark.early
def test_two_minutes_of_faults_lose_nothing_and_stop_nothing(optimized_binary, folder):
    report = run_lab(optimized_binary, folder, "--minutes", "2", "--seed", "5")
    assert (report["verdict"], report["lost"], report["duplicated"]) == ("passed", 0, 0)
    assert report["acknowledged"] > 0 and report["faults"]
    assert [path.name for path in folder.iterdir()] == ["report"]


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_every_fault_loses_nothing_and_stops_nothing(optimized_binary, folder):
    assert set(run_lab(optimized_binary, folder, "--once", "--seed", "2")["faults"]) == set(FAULTS)


def interrupt_with_a_frozen_disk(binary, folder, number):
    """Returns the lab's claim and its exit code."""
    with subprocess.Popen(lab_command(binary, folder, "--faults", "hung-disk-during-moves"), stdout=subprocess.PIPE) as process:
        output = b""
        while b"hung-disk" not in output:
            output += (more := process.stdout.read1())
            assert more, output.decode()
        (name,) = (path.name for path in folder.glob("corelog-lab-*"))
        claim = machine.Claim.parse((machine.CLAIMS / name).read_text().splitlines()[-1])
        lab = psutil.Process(process.pid)
        while lab.name() == "sudo":
            (lab,) = lab.children()
        # The disk is frozen at once, and stays so for at least 2 s.
        time.sleep(1)
        subprocess.run([*AS_ROOT, "sh", "-c", f"kill -{int(number)} {lab.pid}"], check=True)
        return claim, process.wait()


def assert_released(claim):
    assert (len(claim.groups), len(claim.mounts)) == (5, 7), "five brokers, a disk for the remote store, and a spare disk"
    assert not [path for path in [*claim.groups, claim.folder, machine.CLAIMS / claim.name] if path.exists()]
    assert not [mount for mount in claim.mounts if mount.is_attached()]
    assert not [process for process in psutil.process_iter(["cmdline"]) if claim.name in " ".join(process.info["cmdline"] or [])]


@pytest.mark.parametrize("number", [signal.SIGTERM, *(pytest.param(n, marks=pytest.mark.long) for n in (signal.SIGINT, signal.SIGHUP))])
def test_an_interrupted_lab_restores_the_machine_and_writes_its_report(optimized_binary, folder, number):
    claim, code = interrupt_with_a_frozen_disk(optimized_binary, folder, number)
    assert (code, report_in(folder)["verdict"]) == (130, "interrupted")
    assert_released(claim)


@pytest.mark.long
def test_the_next_lab_removes_what_a_killed_lab_left_behind(optimized_binary, folder):
    claim, _ = interrupt_with_a_frozen_disk(optimized_binary, folder, signal.SIGKILL)
    subprocess.run(lab_command(optimized_binary, folder, "--faults", "kill-and-restart", "--once"), check=True)
    assert_released(claim)


def test_a_machine_without_a_prerequisite_is_refused(optimized_binary, folder):
    command = [*LAB, "--binary", optimized_binary, "--data", folder, "--output", folder / "report"]
    refusal = subprocess.run(command, env=os.environ | {"PATH": str(folder)}, capture_output=True, text=True)
    assert refusal.returncode == 2
    assert "nft" in refusal.stderr and "scripts/install-test-peers" in refusal.stderr
    assert not list(folder.iterdir())


@pytest.mark.parametrize("action", [LoopMount.freeze, LoopMount.thaw, LoopMount.shut_down])
def test_only_the_labs_own_mount_is_frozen_or_shut_down(folder, action, monkeypatch):
    monkeypatch.setattr("fcntl.ioctl", lambda *_: pytest.fail("the request reached a foreign file system"))
    with pytest.raises(LabError, match="not the lab's own mount"):
        action(LoopMount(str(folder), "loop0", "an earlier sequence number"))


def test_cgroup_v2_limits_memory_and_swap_and_counts_kills(folder: pathlib.Path):
    for name, content in {"memory.max": "max", "memory.swap.max": "max", "memory.events": "oom 3\noom_kill 2\noom_group_kill 0\n"}.items():
        (folder / name).write_text(content)
    group = memory.MemoryGroup(folder)
    group.limit(1000)
    assert [(folder / name).read_text() for name in ("memory.max", "memory.swap.max")] == ["1000", "0"]
    assert group.oom_kill_count() == 2


def test_the_documentation_lists_every_fault_and_every_rule():
    page = (CHECKOUT / "scripts/fault_lab/README.md").read_text()
    assert not [name for name in [*FAULTS, *KINDS] if f"`{name}`" not in page]
