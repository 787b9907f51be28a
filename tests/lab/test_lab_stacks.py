"""When the fault lab sees no progress, it stores the stacks of its clients."""

import pathlib
import shutil
import signal
import subprocess
import sys
import time
import types

import psutil
import pytest
from fault_lab import rounds, stacks
from fault_lab.clients import Clients
from harness.failure import ClusterFailure
from harness.local_cluster import until
from harness.ports import reserve

# A call through PyDLL keeps the interpreter lock, as librdkafka's hanging poll does. No Python code runs afterwards.
FROZEN_PROGRAM = """
import ctypes, faulthandler, signal, threading
faulthandler.register(signal.SIGUSR1)
def waits_for_ever():
    started.set()
    threading.Event().wait()
def holds_the_lock():
    libc, mutex = ctypes.PyDLL(None), ctypes.create_string_buffer(64)
    libc.pthread_mutex_lock(mutex)
    libc.write(1, b"frozen", 6)
    libc.pthread_mutex_lock(mutex)
started = threading.Event()
threading.Thread(target=waits_for_ever).start()
started.wait()
holds_the_lock()
"""


@pytest.fixture
def frozen(folder):
    command = [sys.executable, "-c", FROZEN_PROGRAM]
    with open(folder / "stderr", "w") as log, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log) as process:
        assert process.stdout.read(6) == b"frozen"
        yield process
        process.kill()


def expect_native_frame(text, function):
    assert (function if shutil.which("gdb") else "gdb is not installed") in text.partition("== Native stacks")[2]


@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_frozen_process_gives_its_stacks_and_keeps_its_state(frozen, folder, is_stopped):
    def has_state():
        return (psutil.Process(frozen.pid).status() == psutil.STATUS_STOPPED) == is_stopped

    if is_stopped:
        frozen.send_signal(signal.SIGSTOP)
    until("the signal has arrived", has_state)
    text = stacks.read(frozen.pid, folder / "stderr")
    assert "in holds_the_lock" in text and "in waits_for_ever" in text
    expect_native_frame(text, "pthread_mutex_lock")
    until("the process has its earlier state", has_state)
    assert frozen.poll() is None


def test_without_gdb_the_python_stacks_are_still_read(frozen, folder, monkeypatch):
    monkeypatch.setenv("PATH", str(folder))
    text = stacks.read(frozen.pid, folder / "stderr")
    assert "in holds_the_lock" in text and "gdb is not installed" in text


@pytest.mark.long
def test_a_round_without_progress_stores_its_clients_stacks_and_names_the_file(folder, monkeypatch):
    # The real clients, with a port on which no broker listens.
    rig = types.SimpleNamespace(bootstrap=f"127.0.0.1:{reserve(1)[0]}", clients_log=folder / "clients.log")
    rig.claim, rig.wait = types.SimpleNamespace(environment=None), lambda holds, bound_s, _: time.sleep(bound_s) or holds()
    monkeypatch.setattr(rounds, "RECOVERY_BOUND_S", 0.1)
    current = rounds.Round(rig, "round1", "seed", folder / "round-1")
    current.clients = Clients(rig, "round1", "seed", current.history)
    try:
        until("the clients have sent records", lambda: current.history.all(rounds.Send))
        with pytest.raises(ClusterFailure, match="without a fault"):
            current.require_progress()
    finally:
        current.clients.kill()
    path = pathlib.Path(current.notes[-1].removeprefix("the clients' stacks are in "))
    assert path == folder / "round-1/stacks-1.txt"
    assert "workload.py" in path.read_text() and "rdk:main" in path.read_text()
    expect_native_frame(path.read_text(), "librdkafka")

    with pytest.raises(ClusterFailure):
        current.require_progress()
    # If gdb has stopped the consumers for long, their deadlock timer has fired, and those stacks have taken a number too.
    later = pathlib.Path(current.notes[-1].removeprefix("the clients' stacks are in "))
    assert later != path and "has exited" in later.read_text()
