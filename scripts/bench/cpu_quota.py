"""A CPU quota for each broker of a local cluster. It needs root and the cpu controller of cgroup v1."""

import contextlib
import os
import pathlib
import shlex
import sys
from collections.abc import Iterator

CONTROLLER = pathlib.Path("/sys/fs/cgroup/cpu")
# Shorter than the usual 100 ms, so that the quota acts like a slower core and the pauses do not limit the requests in flight.
PERIOD_US = 20_000


@contextlib.contextmanager
def launcher(binary: pathlib.Path, folder: pathlib.Path, broker_count: int, cores: float) -> Iterator[pathlib.Path]:
    """Yields a wrapper of `binary` that starts each node of scripts/cluster within its own quota. Stop the nodes before leaving."""
    if not (CONTROLLER / "cpu.cfs_quota_us").exists():
        sys.exit(f"error: a CPU quota needs {CONTROLLER} (cgroup v1)")
    lines = ["#!/bin/sh", 'case "$*" in']
    with contextlib.ExitStack() as undo:
        for node in range(1, broker_count + 1):
            group = CONTROLLER / f"corelog-{os.getpid()}-{node}"
            group.mkdir()
            undo.callback(group.rmdir)
            (group / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (group / "cpu.cfs_quota_us").write_text(str(round(cores * PERIOD_US)))
            lines.append(f"broker*/node-{node}/*) echo $$ >{group}/cgroup.procs || exit ;;")
        program = folder / "corelog"
        program.write_text("\n".join([*lines, "esac", f'exec {shlex.quote(str(binary))} "$@"', ""]))
        program.chmod(0o755)
        undo.callback(program.unlink)
        yield program
