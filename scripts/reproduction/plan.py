"""What a run will do, and whether this machine has what that takes."""

import dataclasses
import os
import pathlib
import re
import resource
import shutil
import socket

from bench import results

TEXT_BYTES_PER_S = 1e9
COPIES = RACKS = 3
MESSAGE_BYTES = 1000
BATCH_BYTES = 128 << 10
# Twelve copies for each broker.
LEADERS_EACH = 4
CLICKS_PARTITIONS = 10

BROKER_MEMORY_BYTES = 500e6
LOAD_MEMORY_BYTES = 500e6
OPEN_FILES_MIN = 1024
# For the runs of unit-costs that go as fast as they can, and for what segments allocate ahead.
SPARE_DISK_BYTES = 8e9
# Brokers refuse to fill a disk further: log.dirs.high.watermark.
DISK_USED_MAX = 0.9


@dataclasses.dataclass(frozen=True)
class Topic:
    name: str
    partitions: int
    bytes_per_s: float


@dataclasses.dataclass(frozen=True)
class Plan:
    bytes_per_s: float
    brokers: int
    seconds: float
    base_port: int

    @property
    def topics(self):
        """As in the text, `clicks` brings half of it all."""
        others = LEADERS_EACH * self.brokers - CLICKS_PARTITIONS
        return [Topic("clicks", CLICKS_PARTITIONS, self.bytes_per_s / 2), *(Topic(it, others // 2, self.bytes_per_s / 4) for it in ("orders", "logs"))]

    def lacks(self, data):
        """A sentence for each thing that is missing."""
        if not (data.is_dir() and os.access(data, os.W_OK)):
            yield f"--data {data} is not a writable directory"
        else:
            disk, needed = shutil.disk_usage(data), 1.1 * COPIES * self.bytes_per_s * self.seconds + SPARE_DISK_BYTES
            if (room := max(0, DISK_USED_MAX * (disk.used + disk.free) - disk.used)) < needed:
                yield f"space: {data} has {room / 1e9:.1f} GB available, but {needed / 1e9:.1f} GB are needed; lower --rate or --minutes, or set --data"
            if results.output(["stat", "-f", "-c", "%T", data]) in ("tmpfs", "ramfs"):
                yield f"--data {data} is a memory file system, so disk writes cannot be measured"
        if (free := available_memory_bytes()) < (needed := self.brokers * BROKER_MEMORY_BYTES + LOAD_MEMORY_BYTES):
            yield f"memory: {free / 1e9:.1f} GB are available, but {needed / 1e9:.1f} GB are needed; lower --brokers"
        if (files := resource.getrlimit(resource.RLIMIT_NOFILE)[1]) < OPEN_FILES_MIN:
            yield f"open files: the limit is {files}, but {OPEN_FILES_MIN} are needed; raise ulimit -Hn"
        if taken := [it for it in range(self.base_port, self.base_port + 3 * self.brokers) if not is_free(it)]:
            yield f"ports: {', '.join(map(str, taken))} not available; set another --base-port"
        if not shutil.which("ss"):
            yield "ss is missing, so network bytes cannot be measured; install iproute2"


def available_memory_bytes():
    """Of the machine, or of a control group around this process if that has less."""
    amounts = [1024 * int(re.search(r"MemAvailable: *(\d+)", results.read("/proc/meminfo"))[1])]
    for kind, path in re.findall(r"^\d+:(memory|):/(.*)$", results.read("/proc/self/cgroup"), re.M):
        group = pathlib.Path("/sys/fs/cgroup", kind, path)
        limits = (results.read(it / ("memory.limit_in_bytes" if kind else "memory.max")) for it in (group, *group.parents))
        amounts += [int(it) for it in limits if it.isdigit()]
    return min(amounts)


def is_free(port):
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except (OSError, OverflowError):
        return False
    return True
