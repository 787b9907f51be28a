"""What a process used, from /proc; what a directory holds."""

import contextlib
import os
import pathlib
import time

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


def cpu_seconds(pid):
    """User and system time so far, threads that have ended included."""
    # The name in brackets may hold anything: count from the last bracket.
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_SECOND


def rss_bytes(pid):
    for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmRSS:"):
            return int(line.split()[1]) * 1024
    raise RuntimeError(f"/proc/{pid}/status has no VmRSS")


def disk_bytes(pid, way):
    """`way` is read or write."""
    return int(pathlib.Path(f"/proc/{pid}/io").read_text().split(f"\n{way}_bytes:")[1].split()[0])


def write_rate(pid, amount_bytes, timeout_s):
    """Bytes a second while a new process writes the rest of its first `amount_bytes`. None: it has done so already, or does not in time."""
    first, began = disk_bytes(pid, "write"), time.monotonic()
    while first < amount_bytes and time.monotonic() < began + timeout_s:
        time.sleep(0.01)
        if (now := disk_bytes(pid, "write")) >= amount_bytes:
            return (now - first) / (time.monotonic() - began)
    return None


def open_files(pid):
    return len(os.listdir(f"/proc/{pid}/fd"))


def idle_cpu_percent(pid, seconds):
    """Of one core, over `seconds`."""
    before, begin = cpu_seconds(pid), time.monotonic()
    time.sleep(seconds)
    return 100 * (cpu_seconds(pid) - before) / (time.monotonic() - begin)


def allocated_bytes(folder):
    """Disk blocks, not lengths: a sparse or preallocated file counts what it really holds."""
    total = 0
    for parent, folders, files in os.walk(folder):
        for name in [*folders, *files]:
            with contextlib.suppress(FileNotFoundError):
                total += os.lstat(os.path.join(parent, name)).st_blocks * 512
    return total


def drop_cached_pages(folder):
    """Writes back and forgets the page cache of every file below, which needs no root."""
    for parent, _, files in os.walk(folder):
        for name in files:
            try:
                descriptor = os.open(os.path.join(parent, name), os.O_RDONLY)
            except FileNotFoundError:
                continue
            try:
                os.fsync(descriptor)
                os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
            finally:
                os.close(descriptor)
