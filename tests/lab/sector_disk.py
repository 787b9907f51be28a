"""An ext4 file system whose device can fail the reads of single sectors of a file."""

import fcntl
import json
import os
import struct
import subprocess
import sys

from fault_lab import fuse_disk
from harness.local_cluster import run
from scenarios.disks import AS_ROOT, await_detached

SECTOR_BYTES = fuse_disk.SECTOR_BYTES
# From linux/fiemap.h.
FS_IOC_FIEMAP, FIEMAP_FLAG_SYNC, FIEMAP, EXTENT = 0xC020660B, 1, struct.Struct("=QQIIII"), struct.Struct("=QQQ32x")


class SectorDisk:
    def __init__(self, path):
        self.path, image, self._device = path, path.with_suffix(".img"), path.with_suffix(".fuse")
        path.mkdir(parents=True)
        self._device.touch()
        run("truncate", "--size", "768M", image)
        run("mkfs.ext4", "-q", "-b", 4096, "-E", f"nodiscard,lazy_itable_init=0,root_owner={os.getuid()}:{os.getgid()}", image)
        command = [*AS_ROOT, sys.executable, "-I", fuse_disk.__file__, image, self._device]
        self._server = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.command("status")
        run(*AS_ROOT, "mount", "-t", "ext4", "-o", "loop,noatime", self._device, path)
        (path / "lost+found").rmdir()

    def command(self, *words):
        print(json.dumps(words), file=self._server.stdin, flush=True)
        assert self._server.stdout.readline()

    def break_sectors(self, path, *positions):
        """Makes the sectors at these positions of the file unreadable."""
        with path.open("rb") as file:
            os.fsync(file.fileno())
            self.command("break_sectors", [on_device(file, position) for position in positions])
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def break_directory(self, path):
        """Makes the entries of the directory unreadable. Nothing may use the file system, because a new mount empties its caches."""
        descriptor = os.open(path, os.O_RDONLY)
        try:
            position = on_device(descriptor, 0)
        finally:
            os.close(descriptor)
        run(*AS_ROOT, "umount", self.path)
        await_detached(self._device, self.path)
        self.command("break_sectors", [position])
        run(*AS_ROOT, "mount", "-t", "ext4", "-o", "loop,noatime", self._device, self.path)

    def close(self):
        run(*AS_ROOT, "umount", "--lazy", self.path)
        await_detached(self._device, self.path)
        self._server.communicate()
        run(*AS_ROOT, "umount", "--lazy", self._device)


def on_device(file, position):
    request = bytearray(FIEMAP.pack(position, 1, FIEMAP_FLAG_SYNC, 0, 1, 0) + bytes(EXTENT.size))
    fcntl.ioctl(file, FS_IOC_FIEMAP, request)
    assert FIEMAP.unpack_from(request)[3] == 1, f"{file} has no data at {position}"
    logical, physical, _ = EXTENT.unpack_from(request, FIEMAP.size)
    return physical + position - logical
