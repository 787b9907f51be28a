"""A directory that goes when the script ends, however it ends, with every process that was started to work in it."""

import argparse
import contextlib
import os
import pathlib
import shutil
import signal
import tempfile
import time

ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def parent(text):
    """The type of a --data."""
    if not (os.path.isdir(text) and os.access(text, os.W_OK)):
        raise argparse.ArgumentTypeError(f"{text} is not a writable directory")
    return pathlib.Path(text)


def heed(handler):
    for number in ENDING:
        signal.signal(number, handler)


def interrupt(*_):
    heed(signal.SIG_IGN)
    raise KeyboardInterrupt


@contextlib.contextmanager
def directory(within, name):
    """Within it SIGTERM and SIGHUP act as Ctrl-C does. From its end on none of the three does anything: a report may still have to be written."""
    heed(interrupt)
    path = pathlib.Path(tempfile.mkdtemp(prefix=f"{name}.", dir=within)).resolve()
    # Whatever is started from here on inherits the mark, also a broker that was started by a script that is gone.
    os.environ["BENCH_SCRATCH"] = str(path)
    try:
        yield path
    finally:
        stop_processes(path)
        shutil.rmtree(path, ignore_errors=True)


def stop_processes(path):
    """Kills every process that was started within `directory`. Signals are ignored from here on, so that the clean-up completes."""
    heed(signal.SIG_IGN)
    while kill_marked(b"BENCH_SCRATCH=" + bytes(path)):
        time.sleep(0.1)


def kill_marked(mark):
    count = 0
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if mark in pathlib.Path(f"/proc/{pid}/environ").read_bytes().split(b"\0"):
                os.kill(int(pid), signal.SIGKILL)
                count += 1
    return count
