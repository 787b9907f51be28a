"""A broker's memory cgroup, in cgroup v1 or v2."""

import contextlib
import os
import pathlib
import re
import signal

from harness import memory_limit

CGROUP_V2 = pathlib.Path("/sys/fs/cgroup")


def parent_group() -> pathlib.Path | None:
    """The group below which the lab can create groups with a memory limit."""
    if group := memory_limit.own_group_v1():
        return group if os.access(group, os.W_OK) else None
    # In cgroup v2, a group that has processes cannot limit its children, so the lab's own group cannot be the parent.
    controllers = CGROUP_V2 / "cgroup.subtree_control"
    return CGROUP_V2 if os.access(controllers, os.W_OK) and "memory" in controllers.read_text().split() else None


class MemoryGroup:
    def __init__(self, path: pathlib.Path) -> None:
        self.path = path

    @property
    def _is_v2(self) -> bool:
        return (self.path / "memory.max").exists()

    def limit(self, limit_bytes: int) -> None:
        (self.path / ("memory.max" if self._is_v2 else "memory.limit_in_bytes")).write_text(str(limit_bytes))
        swap = self.path / ("memory.swap.max" if self._is_v2 else "memory.swappiness")
        if swap.exists():
            swap.write_text("0")

    def oom_kill_count(self) -> int:
        events = (self.path / ("memory.events" if self._is_v2 else "memory.oom_control")).read_text()
        return sum(map(int, re.findall(r"^oom_kill (\d+)$", events, re.M)))

    def kill(self) -> None:
        with contextlib.suppress(FileNotFoundError):
            for pid in (self.path / "cgroup.procs").read_text().split():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)

    def try_remove(self) -> bool:
        self.kill()
        with contextlib.suppress(OSError):
            self.path.rmdir()
        return not self.path.exists()
