"""Finds and kills the processes that a test has started, including those that have left their session or lost their parent."""

import contextlib
import ctypes
import os

import psutil

PR_SET_CHILD_SUBREAPER = 36
EXIT_WAIT_S = 30


def adopt_orphans() -> None:
    """From now on, a descendant whose parent exits becomes a child of this process instead of a child of init."""
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def kill_all() -> None:
    """Returns when this process has no descendant left."""
    while processes := psutil.Process().children(recursive=True):
        for process in processes:
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
        _, alive = psutil.wait_procs(processes, EXIT_WAIT_S)
        assert not alive, f"SIGKILL did not end {alive}"
