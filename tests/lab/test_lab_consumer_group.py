"""The fault lab tells a deadlock in librdkafka's consumer from a cluster that does not serve the group."""

import contextlib
import ctypes
import os
import pathlib
import subprocess
import sys
import time
import types

import pytest
import psutil
from fault_lab import consumer_group, rounds
from fault_lab.checker import Checker
from fault_lab.clients import REPLACEMENTS_MAX, Clients
from fault_lab.history import Ack, ClientFailure, Poll, Send
from fault_lab.rig import CONFIGS
from fault_lab.share_member import GROUP_CONFIGS, group_of
from harness.local_cluster import WAIT_S, run, until
from harness.ports import reserve
from harness.suite import CHECKOUT

PTRACE_SEIZE, PTRACE_INTERRUPT = 0x4206, 0x4207
WAIT_FOR_THREADS = 0x40000000


def start_round(bootstrap, folder):
    def wait(holds, bound_s, poll_s):
        deadline_s = time.monotonic() + bound_s
        while not (has_held := holds()) and time.monotonic() < deadline_s:
            time.sleep(poll_s)
        return has_held

    rig = types.SimpleNamespace(bootstrap=bootstrap, clients_log=folder / "clients.log", wait=wait)
    rig.claim = types.SimpleNamespace(environment=None)
    current = rounds.Round(rig, "round1", "seed", folder / "round-1")
    current.clients = Clients(rig, "round1", "seed", current.history)
    return current


def group_process(current):
    return psutil.Process(current.clients._group.process.pid)


def kill_the_group(current):
    process = group_process(current)
    process.kill()
    until("the process has exited", lambda: process.status() == psutil.STATUS_ZOMBIE)


def stop_a_main_thread_until_the_exit(process):
    """Stops the thread that the deadlock blocks, in one of the consumers."""
    tasks = pathlib.Path(f"/proc/{process.pid}/task").iterdir()
    thread = next(int(task.name) for task in tasks if (task / "comm").read_text() == "rdk:main\n")
    libc = ctypes.CDLL(None, use_errno=True)
    for request in (PTRACE_SEIZE, PTRACE_INTERRUPT):
        assert libc.ptrace(request, thread, None, None) == 0, os.strerror(ctypes.get_errno())
    os.waitpid(thread, WAIT_FOR_THREADS)
    # A traced thread exits only when its tracer has waited for it.
    try:
        until("the process exits", lambda: os.waitpid(thread, WAIT_FOR_THREADS | os.WNOHANG)[0])
    finally:
        process.kill()
        with contextlib.suppress(ChildProcessError):
            os.waitpid(thread, WAIT_FOR_THREADS)


@pytest.mark.long
def test_deadlocked_consumers_are_replaced_and_the_group_misses_no_record(start_cluster, binary, folder):
    cluster = start_cluster(3, CONFIGS)
    for topic in rounds.Topics.named("round1"):
        configs = [f"--set={name}={value}" for name, value in topic.configs.items()]
        run(binary, "topic", "create", topic.name, "--partitions", topic.partition_count, *configs, "-b", cluster.bootstrap)
    configs = [f"--set={name}={value}" for name, value in GROUP_CONFIGS.items()]
    run(binary, "config", "alter", "--group", group_of("round1"), *configs, "-b", cluster.bootstrap)
    current = start_round(cluster.bootstrap, folder)
    try:
        current.require_progress()
        stop_a_main_thread_until_the_exit(group_process(current))
        current.require_progress()
        acknowledged = {ack.id for ack in current.history.all(Ack)}
        plain = current.topics.plain.partitions
        due = {send.id for send in current.history.all(Send) if send.partition in plain and not send.transaction} & acknowledged
        until("the group has every record", lambda: due <= {poll.record.id for poll in current.history.all(Poll)})
    finally:
        current.clients.kill()
    assert current.notes.count(rounds.REPLACEMENT_NOTE) == 1
    assert "in exit_at_deadlock" in (folder / "round-1/stacks-1.txt").read_text()
    checker = Checker(current.history)
    assert not [*checker.commits(), *checker.owners(), *current.history.all(ClientFailure)]


@pytest.mark.long
def test_consumers_that_no_broker_answers_are_not_replaced(folder, monkeypatch):
    monkeypatch.setattr(rounds, "PROGRESS_BOUND_S", consumer_group.DEADLOCK_S + 5)
    monkeypatch.setattr(Clients, "read_stacks", lambda _: "")
    current = start_round(f"127.0.0.1:{reserve(1)[0]}", folder)
    try:
        current.expect_writes(current.topics.partitions)
        assert group_process(current).status() != psutil.STATUS_ZOMBIE
    finally:
        current.clients.kill()
    assert current.notes[0].startswith("NO PROGRESS") and rounds.REPLACEMENT_NOTE not in current.notes


def test_consumers_that_exit_for_another_reason_are_not_replaced(folder):
    current = start_round(f"127.0.0.1:{reserve(1)[0]}", folder)
    try:
        kill_the_group(current)
        assert current.clients.replace_deadlocked_group() is None
    finally:
        current.clients.kill()


def test_a_round_replaces_its_consumers_only_up_to_the_limit(folder):
    current = start_round(f"127.0.0.1:{reserve(1)[0]}", folder)
    try:
        for count in range(REPLACEMENTS_MAX + 1):
            kill_the_group(current)
            with (folder / "clients.log").open("a") as log:
                log.write(consumer_group.DEADLOCK_HEADING)
            assert bool(current.clients.replace_deadlocked_group()) == (count < REPLACEMENTS_MAX)
    finally:
        current.clients.kill()


def test_the_groups_process_exits_with_the_lab():
    command = [sys.executable, "-B", "-m", consumer_group.__name__, f"127.0.0.1:{reserve(1)[0]}", "round1", "seed", "0"]
    subprocess.run(command, cwd=CHECKOUT / "scripts", stdin=subprocess.DEVNULL, check=True, timeout=WAIT_S)
