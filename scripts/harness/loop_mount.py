"""An ext4 file system on a loop device. The device is detached automatically when its last mount is gone."""

import contextlib
import dataclasses
import errno
import fcntl
import os
import pathlib
import struct
import tempfile
import time

from .failure import LabError, run

FIFREEZE, FITHAW, EXT4_IOC_SHUTDOWN = 0xC0045877, 0xC0045878, 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2
DETACH_WAIT_S = 60


def sequence_of(device: str) -> str:
    """The kernel gives a loop device a new sequence number whenever it is attached or detached."""
    try:
        return pathlib.Path("/sys/block", device, "diskseq").read_text().strip()
    except FileNotFoundError:
        return ""


@dataclasses.dataclass(frozen=True)
class LoopMount:
    path: str
    device: str
    sequence: str

    @classmethod
    def create(cls, file: pathlib.Path, path: pathlib.Path) -> LoopMount:
        run("mount", "-t", "ext4", "-o", "loop,noatime", file, path)
        number = path.stat().st_dev
        device = pathlib.Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve().name
        return cls(str(path), device, sequence_of(device))

    def is_attached(self) -> bool:
        return self.device.startswith("loop") and sequence_of(self.device) == self.sequence

    def is_mounted(self) -> bool:
        """Whether `path` is the mount point of this very file system."""
        with contextlib.suppress(FileNotFoundError):
            return self._is_own(os.stat(self.path)) and os.path.ismount(self.path)
        return False

    def _is_own(self, status: os.stat_result) -> bool:
        return self.is_attached() and status.st_dev == os.stat(f"/dev/{self.device}").st_rdev

    def require_mounted(self) -> None:
        if not self.is_mounted():
            raise LabError(f"{self.path} is not the lab's own mount of {self.device}")

    def _control(self, request: int, argument: int = 0) -> None:
        # On a plain directory, these requests would hit the machine's own file system.
        self.require_mounted()
        directory = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            if not self._is_own(os.fstat(directory)):
                raise LabError(f"{self.path} was unmounted")
            fcntl.ioctl(directory, request, struct.pack("I", argument))
        finally:
            os.close(directory)

    def freeze(self) -> None:
        self._control(FIFREEZE)

    def thaw(self) -> None:
        try:
            self._control(FITHAW)
        except OSError as error:
            if error.errno != errno.EINVAL:  # It was not frozen.
                raise

    def shut_down(self) -> None:
        """Fails all further I/O, and drops what ext4 has not committed."""
        self._control(EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH)

    def thaw_anywhere(self) -> None:
        """A frozen file system outlives its mounts, so that of a killed lab has to be mounted again."""
        if self.is_mounted():
            self.thaw()
        elif self.is_attached():
            path = tempfile.mkdtemp(prefix="corelog-lab-")
            try:
                # The mount fails if the file system was not frozen and has gone in the meantime.
                with contextlib.suppress(LabError):
                    run("mount", "-t", "ext4", f"/dev/{self.device}", path)
                    try:
                        dataclasses.replace(self, path=path).thaw()
                    finally:
                        run("umount", path)
            finally:
                os.rmdir(path)

    def remove(self) -> None:
        if self.is_mounted():
            # Lazy, because the kernel closes the files of a killed process's io_uring in the background.
            run("umount", "--lazy", self.path)
        deadline_s = time.monotonic() + DETACH_WAIT_S
        while self.is_attached():
            if time.monotonic() > deadline_s:
                raise LabError(f"/dev/{self.device} is still in use {DETACH_WAIT_S} s after {self.path} was unmounted")
            time.sleep(0.02)
