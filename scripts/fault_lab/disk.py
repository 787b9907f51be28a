"""A broker's disk: ext4 on a loop device, on a FUSE file that can fail."""

import contextlib
import errno
import json
import os
import pathlib
import subprocess
import sys

from harness.failure import LabError, run

from . import fuse_disk
from .machine import Claim

SIZE_BYTES = 768 << 20
BLOCK_BYTES = 4096


class Disk:
    def __init__(self, claim: Claim, folder: pathlib.Path) -> None:
        self._claim = claim
        self._image, self._device, self.path = folder / "disk.img", folder / "disk.fuse", folder / "disk"
        self.data = self.path / "data"
        self._ballast = self.path / "ballast"
        self.path.mkdir(parents=True)
        self._device.touch()
        self._format()
        self._server = subprocess.Popen(
            [sys.executable, "-I", fuse_disk.__file__, self._image, self._device],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=claim.environment,
            # Ctrl-C must not take the disk away before it is unmounted.
            start_new_session=True,
        )
        self.command("status")
        self.mount = claim.mount(self._device, self.path)

    def command(self, name: str, *arguments: object) -> int:
        """Runs a command of `fuse_disk.Device`, and returns the number of pending injections."""
        assert self._server.stdin and self._server.stdout
        with contextlib.suppress(BrokenPipeError):
            print(json.dumps([name, *arguments]), file=self._server.stdin, flush=True)
        if not (answer := self._server.stdout.readline()):
            raise LabError(f"the process that serves {self._device} has exited")
        return int(answer)

    def _format(self) -> None:
        with self._image.open("wb") as image:
            image.truncate(SIZE_BYTES)
        # The image is all zeros, so nothing needs initializing.
        run(
            "mkfs.ext4",
            "-q",
            "-m",
            0,
            "-b",
            BLOCK_BYTES,
            "-N",
            16384,
            "-E",
            "nodiscard,lazy_itable_init=0,lazy_journal_init=1",
            self._image,
        )

    def remount(self, *, replace: bool = False, fsck: bool = False) -> None:
        """Ends all faults of the device. The broker must have exited."""
        self.mount.remove()
        self.command("repair")
        if replace:
            self._format()
        if fsck:
            run("e2fsck", "-f", "-y", self._image, codes=(0, 1, 2))
        self.mount = self._claim.mount(self._device, self.path)

    def usage(self) -> float:
        space = os.statvfs(self.path)
        return 1 - space.f_bavail / space.f_blocks

    def fill(self, usage: float = 1.0) -> None:
        """Grows a ballast file until this share of the file system is used."""
        self.mount.require_mounted()
        with self._ballast.open("ab") as ballast:
            step_bytes = SIZE_BYTES
            while step_bytes >= BLOCK_BYTES:
                space = os.statvfs(self.path)
                spare_bytes = int(space.f_bavail - (1 - usage) * space.f_blocks) * space.f_frsize
                if (step_bytes := min(step_bytes, spare_bytes)) < BLOCK_BYTES:
                    break
                try:
                    os.posix_fallocate(ballast.fileno(), os.fstat(ballast.fileno()).st_size, step_bytes)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    step_bytes //= 2
            os.fsync(ballast.fileno())

    def remove_ballast(self) -> None:
        self._ballast.unlink()
