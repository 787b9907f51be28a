"""A faulty disk: a process that serves an image as one FUSE file, on which a loop device is built.

    python fuse_disk.py IMAGE MOUNT_POINT

Each line on stdin is a JSON list with the name and the arguments of a command of `Device`. The answer is a line with the number of
injections that are still pending. The process exits at the end of stdin, and all I/O then fails.

The disk has a volatile cache: a write is durable only after the next flush. A flush does not sync the image, so the machine's own disk
does not affect the brokers' latencies.
"""

import collections
import contextlib
import ctypes
import errno
import json
import os
import random
import select
import stat
import struct
import sys
import time

SECTOR_BYTES = 512
REQUEST_BYTES_MAX = 1 << 20
# Beyond this size, the oldest writes in the cache become durable.
CACHE_BYTES_MAX = 16 << 20
# Every record of the lab contains this text, so a write that contains it holds file data and no ext4 metadata.
RECORD_MARK = b"corelog-lab:"

# From linux/fuse.h.
FORGET, GETATTR, OPEN, READ, WRITE, STATFS, RELEASE, FSYNC, FLUSH, INIT, INTERRUPT, BATCH_FORGET = (
    2,
    3,
    14,
    15,
    16,
    17,
    18,
    20,
    25,
    26,
    36,
    42,
)
FUSE_BIG_WRITES, FUSE_MAX_PAGES, FOPEN_DIRECT_IO = 1 << 5, 1 << 22, 1
IN_HEADER_BYTES, WRITE_IN_BYTES, STATFS_OUT_BYTES = 40, 40, 80


class Device:
    def __init__(self, image: int) -> None:
        self._image = image
        # Position, old content and new content of each write since the last flush.
        self._cache: collections.deque[tuple[int, bytes, bytes]] = collections.deque()
        self._cache_bytes = 0
        self._errors: dict[str, int] = {}
        self._bad_sectors: set[int] = set()
        self._are_sectors_dead = False
        self._bytes_per_s = 0
        self._next_record_write = ""
        self._last_record_write: tuple[int, int] | None = None

    @property
    def size_bytes(self) -> int:
        return os.fstat(self._image).st_size

    @property
    def pending_count(self) -> int:
        return int(bool(self._next_record_write))

    def read(self, position: int, size_bytes: int) -> bytes:
        self._begin("read", size_bytes)
        if self._bad_sectors_in(position, size_bytes):
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return os.pread(self._image, size_bytes, position)

    def _bad_sectors_in(self, position: int, size_bytes: int) -> set[int]:
        return {sector for sector in self._bad_sectors if position <= sector * SECTOR_BYTES < position + size_bytes}

    def write(self, position: int, content: bytes) -> None:
        self._begin("write", len(content))
        if self._are_sectors_dead and self._bad_sectors_in(position, len(content)):
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        if "record write" in self._errors and RECORD_MARK in content:
            self._begin("record write", 0)
        if self._next_record_write and RECORD_MARK in content:
            position, content = self._spoil(position, content)
        self._cache.append((position, os.pread(self._image, len(content), position), content))
        self._cache_bytes += len(content)
        while self._cache_bytes > CACHE_BYTES_MAX:
            self._cache_bytes -= len(self._cache.popleft()[2])
        os.pwrite(self._image, content, position)
        self._bad_sectors -= self._bad_sectors_in(position, len(content))

    def flush(self) -> None:
        self._begin("flush", 0)
        self._empty_cache()

    def _empty_cache(self) -> None:
        self._cache.clear()
        self._cache_bytes = 0

    def _begin(self, operation: str, size_bytes: int) -> None:
        if code := self._errors.get(operation):
            raise OSError(code, os.strerror(code))
        if self._bytes_per_s:
            time.sleep(size_bytes / self._bytes_per_s)

    def _spoil(self, position: int, content: bytes) -> tuple[int, bytes]:
        if self._next_record_write == "torn":
            self._next_record_write = ""
            return position, content[: content.rindex(RECORD_MARK) // SECTOR_BYTES * SECTOR_BYTES]
        earlier, self._last_record_write = self._last_record_write, (position, len(content))
        if earlier is None or earlier[0] == position:
            return position, content
        self._next_record_write = ""
        return earlier[0], content[: earlier[1]]

    # The commands.

    def status(self) -> None:
        """Changes nothing."""

    def fail(self, operations: list[str], code: int) -> None:
        """The operations are `read`, `write`, `flush`, and `record write` for only the writes that contain records."""
        self._errors = dict.fromkeys(operations, code)

    def break_sectors(self, positions: list[int]) -> None:
        """A read that includes the sector at one of the positions fails, until that sector is written again."""
        self._bad_sectors.update(position // SECTOR_BYTES for position in positions)

    def exhaust_spares(self) -> None:
        """From now on a write that includes a bad sector fails too."""
        self._are_sectors_dead = True

    def throttle(self, bytes_per_s: int) -> None:
        self._bytes_per_s = bytes_per_s

    def spoil_next_write(self, how: str) -> None:
        """The next write of records reports success, but is `torn`, or is `misdirected` to the place of the previous one."""
        self._next_record_write, self._last_record_write = how, None

    def lose_power(self, seed: int) -> None:
        """Keeps, loses or tears each write in the cache. All I/O then fails until `repair`."""
        choices = random.Random(seed)
        for position, old, _ in reversed(self._cache):
            os.pwrite(self._image, old, position)
        for position, _, new in self._cache:
            kept_share = choices.choice([0, 0.5, 1])
            for start in range(0, len(new), SECTOR_BYTES):
                if choices.random() < kept_share:
                    os.pwrite(self._image, new[start : start + SECTOR_BYTES], position + start)
        self._empty_cache()
        self.fail(["read", "write", "flush"], errno.EIO)

    def repair(self) -> None:
        self._errors, self._bytes_per_s, self._next_record_write = {}, 0, ""
        self._bad_sectors.clear()
        self._empty_cache()


def answer(device: Device, opcode: int, body: memoryview) -> bytes:
    if opcode == WRITE:
        position, size_bytes = struct.unpack_from("<QI", body, 8)
        device.write(position, bytes(body[WRITE_IN_BYTES : WRITE_IN_BYTES + size_bytes]))
        return struct.pack("<II", size_bytes, 0)
    if opcode == READ:
        return device.read(*struct.unpack_from("<QI", body, 8))
    if opcode == FSYNC:
        device.flush()
        return b""
    if opcode == INIT:
        flags, pages_max = FUSE_BIG_WRITES | FUSE_MAX_PAGES, REQUEST_BYTES_MAX // 4096
        return struct.pack("<4I2H2IH34x", 7, 31, 0, flags, 16, 12, REQUEST_BYTES_MAX, 1, pages_max)
    if opcode == GETATTR:
        valid_s, size_bytes = 1 << 30, device.size_bytes
        return struct.pack("<Q8x3Q36x2I12xI4x", valid_s, 1, size_bytes, size_bytes // SECTOR_BYTES, stat.S_IFREG | 0o600, 1, 4096)
    if opcode == OPEN:
        return struct.pack("<QI4x", 0, FOPEN_DIRECT_IO)
    if opcode == STATFS:
        return bytes(STATFS_OUT_BYTES)
    if opcode in (FLUSH, RELEASE):
        return b""
    raise OSError(errno.ENOSYS, "not implemented")


def serve_request(device: Device, fuse: int, buffer: memoryview) -> None:
    request = buffer[: os.readv(fuse, [buffer])]
    opcode, unique = struct.unpack_from("<IQ", request, 4)
    if opcode in (FORGET, BATCH_FORGET, INTERRUPT):
        return
    try:
        code, body = 0, answer(device, opcode, request[IN_HEADER_BYTES:])
    except OSError as error:
        code, body = error.errno or errno.EIO, b""
    os.writev(fuse, [struct.pack("<IiQ", 16 + len(body), -code, unique), body])


def main(image: str, mount_point: str) -> None:
    device = Device(os.open(image, os.O_RDWR))
    fuse = os.open("/dev/fuse", os.O_RDWR | os.O_NONBLOCK)
    options = f"fd={fuse},rootmode={stat.S_IFREG:o},user_id=0,group_id=0"
    if ctypes.CDLL(None, use_errno=True).mount(b"corelog-lab", os.fsencode(mount_point), b"fuse", 0, options.encode()) != 0:
        sys.exit(f"cannot mount a FUSE file at {mount_point}: {os.strerror(ctypes.get_errno())}")
    buffer = memoryview(bytearray(REQUEST_BYTES_MAX + 4096))
    while True:
        readable = select.select([fuse, sys.stdin], [], [])[0]
        if sys.stdin in readable:
            if not (line := sys.stdin.readline()):
                return
            name, *arguments = json.loads(line)
            getattr(device, name)(*arguments)
            print(device.pending_count, flush=True)
        if fuse in readable:
            # The kernel withdraws the request of a process that was killed.
            with contextlib.suppress(BlockingIOError, FileNotFoundError):
                serve_request(device, fuse, buffer)


if __name__ == "__main__":
    main(*sys.argv[1:])
