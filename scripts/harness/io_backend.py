"""The I/O backends of the brokers that this process has started, for its report.

They are read from /proc, because the metrics may need a login, and older releases name no backend.
"""

import contextlib
import pathlib
from collections.abc import Iterable

_by_pid: dict[int, str] = {}


def note(pid: int) -> None:
    """Call this once the broker is ready. As in its metrics, a broker with both backends counts as epoll."""
    process = pathlib.Path(f"/proc/{pid}")
    with contextlib.suppress(OSError):
        for thread in (process / "task").iterdir():
            with contextlib.suppress(OSError):
                if (thread / "comm").read_text() == "disk-io\n":
                    _by_pid[pid] = "epoll"
                    return
        for descriptor in (process / "fd").iterdir():
            with contextlib.suppress(OSError):
                if descriptor.readlink().name == "anon_inode:[io_uring]":
                    _by_pid[pid] = "io_uring"
                    return


def of(pids: Iterable[int]) -> str | None:
    return " and ".join(sorted({_by_pid[pid] for pid in pids if pid in _by_pid})) or None


def of_all() -> str | None:
    return of(list(_by_pid))
