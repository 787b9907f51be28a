"""Emulates a cheap cloud volume: ext4 on a loop device that the kernel throttles to 3,000 IOPS and 125 MB/s. Needs root."""

import contextlib
import dataclasses
import fcntl
import os
import pathlib
import shutil
import signal
import subprocess
from collections.abc import Iterator

from harness import scratch

IOPS = 3_000
BYTES_PER_S = 125_000_000
# With the kernel's default limits, Kafka would write to the page cache for a whole run and never wait for the volume. The limits are for
# each broker: Corelog keeps its ack buffers dirty, and several brokers above one limit would make the kernel write them continuously.
DIRTY_LIMITS = {"dirty": 256 << 20, "dirty_background": 64 << 20}

DESCRIPTION = f"emulated cloud volume (ext4 on a loop device, {IOPS:,} IOPS and {BYTES_PER_S // 10**6} MB/s in each direction)"

CGROUPS = pathlib.Path("/sys/fs/cgroup")
VM = pathlib.Path("/proc/sys/vm")
TOOLS = ("losetup", "mkfs.ext4", "mount", "umount")


class VolumeError(Exception):
    """The volume cannot be created, or a step of its removal failed."""


@dataclasses.dataclass(frozen=True)
class Limit:
    """A cgroup file, and the values that set and lift one device's limit in it."""

    file: pathlib.Path
    throttled: str
    unthrottled: str


def check() -> None:
    """Raises VolumeError if this machine or user cannot create the volume. Changes nothing."""
    if os.geteuid() != 0:
        raise VolumeError("a cloud volume needs root: it mounts a loop device and sets cgroup and vm.dirty_* limits")
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        raise VolumeError(f"a cloud volume needs these programs: {', '.join(missing)}")
    for file in [*(limit.file for limit in io_limits()), VM / "dirty_bytes"]:
        if not os.access(file, os.W_OK):
            raise VolumeError(f"a cloud volume needs write access to {file}")


def io_limits(iops: int | None = IOPS, bytes_per_s: int = BYTES_PER_S) -> list[Limit]:
    """The limits for this process's cgroup, which the brokers inherit."""
    lines = pathlib.Path("/proc/self/cgroup").read_text().splitlines()
    groups = {controllers: path for _, controllers, path in (line.split(":", 2) for line in lines)}
    if "blkio" in groups:
        # In cgroup v1 the kernel's writeback belongs to the root group. A limit on any other group would throttle only direct I/O.
        if groups["blkio"] != "/":
            raise VolumeError(f"with cgroup v1, a cloud volume works only in the root blkio group; this process is in {groups['blkio']}")
        return [
            Limit(CGROUPS / f"blkio/blkio.throttle.{direction}_{unit}_device", str(value), "0")
            for direction in ("read", "write")
            for unit, value in (("iops", iops or 0), ("bps", bytes_per_s))
        ]
    group = CGROUPS / groups.get("", "/").lstrip("/")
    # In cgroup v2, writeback is charged to a group only if the group has the memory controller too.
    if not ((group / "io.max").exists() and (group / "memory.max").exists()):
        raise VolumeError(
            f"a cloud volume needs the io and memory controllers in this process's cgroup, {group}. With systemd, start the script with "
            "'systemd-run --scope -p IOAccounting=yes -p MemoryAccounting=yes'"
        )
    throttled = f"riops={iops or 'max'} wiops={iops or 'max'} rbps={bytes_per_s} wbps={bytes_per_s}"
    return [Limit(group / "io.max", throttled, "riops=max wiops=max rbps=max wbps=max")]


@contextlib.contextmanager
def mounted(within: pathlib.Path, size_bytes: int, broker_count: int = 1) -> Iterator[pathlib.Path]:
    """Yields the mount point. The image is a file in `within`, which the caller deletes. Every other change is undone on exit."""
    image, mount_point = within / "volume.img", within / "volume"
    undo = contextlib.ExitStack()
    try:
        with signals_deferred():
            lock_dirty_limits(undo)
            mount_point.mkdir()
            with image.open("wb") as file:
                file.truncate(size_bytes)
            device = run("losetup", "--find", "--show", "--direct-io=on", image)
            undo.callback(run, "losetup", "--detach", device)
            # Lazy initialisation would use the volume's bandwidth during the first runs.
            run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0", device)
            run("mount", device, mount_point)
            # Lazy, because a killed broker may still be closing its files.
            undo.callback(run, "umount", "--lazy", mount_point)
            throttle(device, undo)
            limit_dirty_pages(broker_count, undo)
        yield mount_point
    finally:
        with signals_deferred():
            undo.close()


@contextlib.contextmanager
def signals_deferred() -> Iterator[None]:
    """Keeps Ctrl-C from landing between a change and the registration of its undo step. Child processes inherit the mask."""
    previous = signal.pthread_sigmask(signal.SIG_BLOCK, scratch.ENDING)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous)


def lock_dirty_limits(undo: contextlib.ExitStack) -> None:
    """A concurrent run would take this run's dirty limits for the machine's own, and restore them last."""
    lock = undo.enter_context((VM / "dirty_bytes").open())
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise VolumeError("another run is using a cloud volume on this machine") from None


def throttle(device: str, undo: contextlib.ExitStack, iops: int | None = IOPS, bytes_per_s: int = BYTES_PER_S) -> None:
    major_minor = pathlib.Path("/sys/block", pathlib.Path(device).name, "dev").read_text().strip()
    for limit in io_limits(iops, bytes_per_s):
        write(limit.file, f"{major_minor} {limit.throttled}")
        undo.callback(write, limit.file, f"{major_minor} {limit.unthrottled}")


def limit_dirty_pages(broker_count: int, undo: contextlib.ExitStack) -> None:
    for name, of_broker in DIRTY_LIMITS.items():
        limit = broker_count * of_broker
        # Writing NAME_bytes zeroes NAME_ratio and vice versa, so the one in force is the one to restore.
        in_bytes = VM / f"{name}_bytes"
        in_force = in_bytes if int(in_bytes.read_text()) else VM / f"{name}_ratio"
        previous = in_force.read_text().strip()
        write(in_bytes, str(limit))
        undo.callback(write, in_force, previous)
        print(f"set vm.{in_bytes.name}={limit} for the whole machine; vm.{in_force.name}={previous} is restored on exit", flush=True)


def write(file: pathlib.Path, value: str) -> None:
    try:
        file.write_text(value)
    except OSError as error:
        raise VolumeError(f"cannot write '{value}' to {file}: {error.strerror}") from None


def run(*command: str | pathlib.Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode != 0:
        raise VolumeError(f"'{' '.join(map(str, command))}' failed: {done.stderr.strip()}")
    return done.stdout.strip()
