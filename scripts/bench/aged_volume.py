"""A disk for scripts/bench-aged: ext4 on a loop device that holds only a broker's data, so that its reads can be counted."""

import contextlib
import pathlib
import subprocess

from harness.aged_log import SUFFIXES
from harness.aged_topic import wait

from . import cloud_volume
from .cloud_volume import run

SPARE_BYTES, SPARE_INODES, BYTES_PER_INODE = 8 << 30, 10_000, 16 << 10
UNMOUNT_WAIT_S = 60


class Volume:
    def __init__(self, path: pathlib.Path, segments: int, is_cloud: bool, undo: contextlib.ExitStack) -> None:
        """The image is a sparse file beside `path`. `undo` removes the volume."""
        self.path, self._is_cloud = path, is_cloud
        image, inodes = path.with_suffix(".img"), len(SUFFIXES) * segments + SPARE_INODES
        with cloud_volume.signals_deferred():
            path.mkdir()
            with image.open("wb") as file:
                file.truncate(SPARE_BYTES + inodes * BYTES_PER_INODE)
            undo.callback(image.unlink)
            self._device = run("losetup", "--find", "--show", "--direct-io=on", image)
            undo.callback(run, "losetup", "--detach", self._device)
            run("mkfs.ext4", "-q", "-m", "0", "-i", str(BYTES_PER_INODE), "-E", "lazy_itable_init=0,lazy_journal_init=1", self._device)
            self._mount()
            undo.callback(lambda: path.is_mount() and run("umount", "--lazy", path))
            self._limits = undo.enter_context(contextlib.ExitStack())

    def reads(self) -> int:
        """The read requests that the device has completed."""
        return int(pathlib.Path("/sys/block", pathlib.Path(self._device).name, "stat").read_text().split()[0])

    def sync(self) -> None:
        run("sync", "--file-system", self.path)

    def lift_limits(self) -> None:
        """For generating data. `remount` sets the limits again."""
        with cloud_volume.signals_deferred():
            self._limits.close()

    def remount(self) -> None:
        """Empties the page, inode and directory caches of this volume alone. Its broker must not be running."""
        self.lift_limits()
        # The kernel closes the files of a killed process's io_uring in the background.
        wait(f"{self.path} is unmounted", lambda: not subprocess.run(["umount", self.path], capture_output=True).returncode, UNMOUNT_WAIT_S)
        with cloud_volume.signals_deferred():
            run("blockdev", "--flushbufs", self._device)
            self._mount()
            if self._is_cloud:
                cloud_volume.throttle(self._device, self._limits)

    def _mount(self) -> None:
        # By default, ext4 reads its block bitmaps in the background, which would count as the broker's reads.
        run("mount", "-o", "noatime,no_prefetch_block_bitmaps", self._device, self.path)
