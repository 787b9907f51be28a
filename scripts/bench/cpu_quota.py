"""A CPU quota for each broker of a local cluster. It needs root and the cpu controller of cgroup v1."""

import contextlib
import os
import pathlib
import sys
from collections.abc import Iterable, Iterator

CONTROLLER = pathlib.Path("/sys/fs/cgroup/cpu")
# Shorter than the usual 100 ms, so that the quota acts like a slower core and the pauses do not limit the requests in flight.
PERIOD_US = 20_000


@contextlib.contextmanager
def limited(pids: Iterable[int], cores: float) -> Iterator[None]:
    """Each of the running processes has a quota of its own until the block ends."""
    if not (CONTROLLER / "cpu.cfs_quota_us").exists():
        sys.exit(f"error: a CPU quota needs {CONTROLLER} (cgroup v1)")
    with contextlib.ExitStack() as undo:
        for pid in pids:
            group = CONTROLLER / f"corelog-{os.getpid()}-{pid}"
            group.mkdir()
            undo.callback(remove, group)
            (group / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (group / "cpu.cfs_quota_us").write_text(str(round(cores * PERIOD_US)))
            (group / "cgroup.procs").write_text(str(pid))
        yield


def remove(group: pathlib.Path) -> None:
    for pid in (group / "cgroup.procs").read_text().split():
        with contextlib.suppress(ProcessLookupError):
            (CONTROLLER / "cgroup.procs").write_text(pid)
    group.rmdir()
