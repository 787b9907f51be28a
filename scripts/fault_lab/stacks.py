"""Reads the stacks of a Python process that may hang. No step needs the interpreter lock of that process."""

import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import time

PYTHON_WAIT_S = 10
# The time that the process gets to write its other threads, after the first.
PYTHON_WRITE_S = 0.5
GDB_WAIT_S = 60
# In faulthandler's heading of each thread.
THREAD_HEADING = b"(most recent call first)"


def read(pid: int, stderr: pathlib.Path) -> str:
    """The process must have called `faulthandler.register(signal.SIGUSR1)`. `stderr` is the file to which it writes."""
    sections = {"Threads": thread_states(pid), "Python stacks": python_stacks(pid, stderr), "Native stacks": native_stacks(pid)}
    return "".join(f"== {title} of process {pid}\n{text.strip()}\n\n" for title, text in sections.items())


def state_of(task: pathlib.Path) -> str:
    return (task / "stat").read_text().rpartition(") ")[2][0]


def thread_states(pid: int) -> str:
    lines = ["id name state kernel-function"]
    for task in sorted(pathlib.Path(f"/proc/{pid}/task").iterdir(), key=lambda task: int(task.name)):
        # A thread may exit meanwhile.
        with contextlib.suppress(OSError):
            lines.append(f"{task.name} {(task / 'comm').read_text().strip()} {state_of(task)} {(task / 'wchan').read_text()}")
    return "\n".join(lines)


def python_stacks(pid: int, stderr: pathlib.Path) -> str:
    """A stopped process runs until it has written them."""
    was_stopped = state_of(pathlib.Path(f"/proc/{pid}")) == "T"
    with stderr.open("rb") as log:
        log.seek(0, os.SEEK_END)
        os.kill(pid, signal.SIGUSR1)
        os.kill(pid, signal.SIGCONT)
        written, deadline_s = b"", time.monotonic() + PYTHON_WAIT_S
        while THREAD_HEADING not in written and time.monotonic() < deadline_s:
            time.sleep(0.05)
            written += log.read()
        time.sleep(PYTHON_WRITE_S)
        written += log.read()
    if was_stopped:
        os.kill(pid, signal.SIGSTOP)
    return written.decode(errors="replace") if THREAD_HEADING in written else f"none: no response to SIGUSR1 within {PYTHON_WAIT_S} s"


def native_stacks(pid: int) -> str:
    """These include librdkafka's own threads."""
    if not shutil.which("gdb"):
        return "none: gdb is not installed"
    # Without DEBUGINFOD_URLS, gdb downloads no symbols.
    command = ["gdb", "--batch", "--nx", "-iex", "set auto-load off", "-p", str(pid), "-ex", "thread apply all backtrace"]
    environment = os.environ | {"DEBUGINFOD_URLS": ""}
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, env=environment, timeout=GDB_WAIT_S, check=False)
    except subprocess.TimeoutExpired:
        return f"none: gdb did not finish within {GDB_WAIT_S} s"
    return (done.stdout + done.stderr).decode(errors="replace")
