"""One broker's disk: a journaled file system on a loop device with a bounded queue.

A slow disk is two stacked loop devices, of which the lower one is throttled. A throttle on the upper device would hold a write back before
it takes a queue slot, so the queue would never fill.
"""

import contextlib
import dataclasses
import pathlib
import time
from collections.abc import Iterator

from harness.failure import LabError, run
from harness.loop_mount import DETACH_WAIT_S, sequence_of

from .. import cloud_volume
from .counts import DiskCounts
from .setup import Setup

FORMAT_COMMANDS = {
    # Lazy initialization would write during the measurement.
    "ext4": ["mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-O", "has_journal", "-E", "lazy_itable_init=0,lazy_journal_init=0"],
    "xfs": ["mkfs.xfs", "-q"],
}


@dataclasses.dataclass(frozen=True)
class Disk:
    path: pathlib.Path
    device: pathlib.Path

    def counts(self) -> DiskCounts:
        return DiskCounts.parse((in_sysfs(self.device) / "stat").read_text())


@contextlib.contextmanager
def mounted(folder: pathlib.Path, setup: Setup) -> Iterator[Disk]:
    """The image and the mount point are in `folder`. The caller ends every process that uses the disk before it leaves the context."""
    image, path = folder / "disk.img", folder / "disk"
    undo = contextlib.ExitStack()
    try:
        with cloud_volume.signals_deferred():
            path.mkdir()
            with image.open("wb") as file:
                file.truncate(setup.disk_mib << 20)
            undo.callback(image.unlink)
            device = lower = attach(image, undo)
            if setup.disk_mb_per_s:
                device = attach(lower, undo)
            run(*FORMAT_COMMANDS[setup.file_system], device)
            bound_queue(device, setup.queue_slots, undo)
            run("mount", "-o", "noatime", device, path)
            # Lazy, because the kernel closes the files of a killed process's io_uring in the background.
            undo.callback(run, "umount", "--lazy", path)
            if setup.disk_mb_per_s:
                cloud_volume.throttle(str(lower), undo, iops=None, bytes_per_s=round(setup.disk_mb_per_s * 1e6))
        yield Disk(path, device)
    finally:
        with cloud_volume.signals_deferred():
            undo.close()


def in_sysfs(device: pathlib.Path) -> pathlib.Path:
    return pathlib.Path("/sys/block", device.name)


def attach(backing: pathlib.Path, undo: contextlib.ExitStack) -> pathlib.Path:
    device = pathlib.Path(run("losetup", "--find", "--show", "--direct-io=on", backing))
    undo.callback(detach, device)
    return device


def detach(device: pathlib.Path) -> None:
    """Waits for the lazy unmount, whose writes would otherwise slow down the next run."""
    sequence, deadline_s = sequence_of(device.name), time.monotonic() + DETACH_WAIT_S
    run("losetup", "--detach", device)
    while sequence_of(device.name) == sequence:
        if time.monotonic() > deadline_s:
            raise LabError(f"{device} is still in use {DETACH_WAIT_S} s after it was unmounted")
        time.sleep(0.02)


def bound_queue(device: pathlib.Path, slots: int, undo: contextlib.ExitStack) -> None:
    """A loop device keeps both values when it is detached."""
    scheduler, requests = in_sysfs(device) / "queue/scheduler", in_sysfs(device) / "queue/nr_requests"
    undo.callback(cloud_volume.write, requests, requests.read_text().strip())
    undo.callback(cloud_volume.write, scheduler, scheduler.read_text().partition("[")[2].partition("]")[0])
    cloud_volume.write(scheduler, "mq-deadline")
    cloud_volume.write(requests, str(slots))
