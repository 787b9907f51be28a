"""Runs a program in a memory cgroup of its own, so that the limit does not apply to the load generator."""

import contextlib
import os
import pathlib
import shlex
import shutil
import sys
from collections.abc import Iterator

CGROUP_V1 = pathlib.Path("/sys/fs/cgroup/memory")


def own_group_v1() -> pathlib.Path | None:
    for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            return CGROUP_V1 / path.lstrip("/")
    return None


def write_launcher(path: pathlib.Path, commands: str) -> pathlib.Path:
    path.write_text(f'#!/bin/sh\n{commands} "$@"\n')
    path.chmod(0o755)
    return path


@contextlib.contextmanager
def limited(binary: pathlib.Path, limit_bytes: int, launcher: pathlib.Path) -> Iterator[pathlib.Path]:
    """Writes `launcher`, which becomes `binary` under the limit. The caller ends the launched processes before it leaves the context."""
    program = shlex.quote(str(binary))
    parent = own_group_v1()
    if parent is None:
        # In cgroup v2, a group that has processes cannot limit its children, so systemd has to create the group.
        if not shutil.which("systemd-run"):
            sys.exit("error: a memory limit needs cgroup v1 or systemd-run")
        scope = f"systemd-run --quiet --scope {'--user' if os.geteuid() else ''} -p MemoryMax={limit_bytes} -p MemorySwapMax=0"
        yield write_launcher(launcher, f"exec {scope} {program}")
        return
    group = parent / f"corelog-bench-{os.getpid()}"
    try:
        group.mkdir()
    except OSError as error:
        sys.exit(f"error: cannot create the memory cgroup {group}: {error.strerror}; run as root")
    try:
        (group / "memory.limit_in_bytes").write_text(str(limit_bytes))
        (group / "memory.swappiness").write_text("0")
        yield write_launcher(launcher, f"echo $$ >{shlex.quote(str(group / 'cgroup.procs'))} && exec {program}")
    finally:
        group.rmdir()
