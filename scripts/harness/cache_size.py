"""Divides memory among the brokers of one machine. By default, each broker would take half of it for its cache."""

import os
import pathlib
from collections.abc import Iterable

# Every release knows the first name.
NAME = "log.tail.cache.bytes"
CGROUPS = pathlib.Path("/sys/fs/cgroup")


def memory_bytes() -> int:
    """The machine's memory, or the lowest limit of this process's cgroup and its ancestors."""
    limits = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")]
    for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if controllers and "memory" not in controllers.split(","):
            continue
        root, name = (CGROUPS / "memory", "memory.limit_in_bytes") if controllers else (CGROUPS, "memory.max")
        group = pathlib.Path(path.lstrip("/"))
        files = (root / ancestor / name for ancestor in (group, *group.parents))
        limits += [int(text) for file in files if os.access(file, os.R_OK) and (text := file.read_text().strip()).isdigit()]
    return min(limits)


def share_bytes(broker_count: int, total_bytes: int) -> int:
    return total_bytes // 2 // broker_count


def shared(broker_count: int, settings: Iterable[str], bytes_max: int | None = None) -> list[str]:
    """Returns `settings` with the cache size for one of `broker_count` brokers, unless they already set a size."""
    settings = list(settings)
    if any(setting.partition("=")[0].strip() == NAME for setting in settings):
        return settings
    size_bytes = share_bytes(broker_count, memory_bytes())
    return [f"{NAME}={min(size_bytes, bytes_max or size_bytes)}", *settings]
