"""Gives an empty partition of a stopped broker a long history of small, valid segments, and damages records."""

import base64
import dataclasses
import functools
import os
import pathlib
import shutil
import struct
import time
import zlib

from .replicated import HEADER_BYTES, crc32c

# Each batch has one record.
RECORDS_PER_SEGMENT = 4
VALUE_BYTES = 16
BATCH_BYTES = HEADER_BYTES + 7 + VALUE_BYTES
SEGMENT_BYTES = RECORDS_PER_SEGMENT * BATCH_BYTES
# With this topic config, a broker builds the generated indexes: one entry, for a segment's last batch.
INDEX_INTERVAL = f"index.interval.bytes={SEGMENT_BYTES - BATCH_BYTES - 1}"
SUFFIXES = (".log", ".index", ".timeindex")
CHECKPOINT, SEGMENT_TABLE = "partition.checkpoint", "segment-table.tmp"
LEADER_EPOCH = 0
# `AgedLog._batch` needs a power of 2 and a power of 16.
RECORD_INTERVAL_MS, CRC_GROUP_RECORDS = 64, 256
# So many segments span six days, which is within the default retention.
SEGMENTS_MAX = 2_000_000


def value_at(offset: int) -> str:
    return f"{offset:0{VALUE_BYTES}x}"


def segment_file(base_offset: int, suffix: str = ".log") -> str:
    return f"{base_offset:020}{suffix}"


def base_offset_of(name: str) -> int | None:
    """None unless the file is a segment or one of its two indexes."""
    return int(name[:20]) if name[20:] in SUFFIXES and name[:20].isdigit() else None


class AgedLog:
    """Sealed segments from offset 0 until now, and an empty active segment. One instance writes the same bytes to each replica."""

    def __init__(self, segments: int) -> None:
        assert 0 < segments <= SEGMENTS_MAX
        self.segments, self.end_offset = segments, segments * RECORDS_PER_SEGMENT
        first_ms = int(time.time() * 1000) - self.end_offset * RECORD_INTERVAL_MS
        self._first_ms = first_ms - first_ms % (CRC_GROUP_RECORDS * RECORD_INTERVAL_MS)
        self._crc = functools.cache(lambda offset: crc32c(self._checksummed(offset)))

    def timestamp_ms(self, offset: int) -> int:
        return self._first_ms + offset * RECORD_INTERVAL_MS

    def fill(self, directory: pathlib.Path, reuse: pathlib.Path | None = None) -> None:
        """The broker must have stopped cleanly. Nothing is synced.

        `reuse` is a directory on the same file system that this instance has filled before. It is renamed, which saves writing the
        segments again, and loses whatever a broker has added.
        """
        self._fill_shared_formats(directory, reuse)
        (directory / CHECKPOINT).write_bytes(self._checkpoint(directory))

    def fill_for_kafka(self, directory: pathlib.Path, reuse: pathlib.Path | None = None) -> None:
        """Like `fill`. Apache Kafka keeps the recovery points and high watermarks of a whole log directory in two files."""
        self._fill_shared_formats(directory, reuse)
        key = " ".join(directory.name.rsplit("-", 1)) + " "
        for name in ("recovery-point-offset-checkpoint", "replication-offset-checkpoint"):
            path = directory.with_name(name)
            entries = [line for line in path.read_text().splitlines()[2:] if not line.startswith(key)]
            path.write_text("\n".join(["0", str(len(entries) + 1), *entries, f"{key}{self.end_offset}", ""]))

    def _fill_shared_formats(self, directory: pathlib.Path, reuse: pathlib.Path | None) -> None:
        for path in directory.glob("*.log"):
            with path.open("rb") as segment:
                assert not any(segment.read(HEADER_BYTES)), f"{directory} has records"
        metadata = (directory / "partition.metadata").read_bytes()
        shutil.rmtree(directory)
        if reuse:
            reuse.rename(directory)
            for name in os.listdir(directory):
                if (base_offset := base_offset_of(name)) is None or base_offset >= self.end_offset:
                    (directory / name).unlink()
        else:
            directory.mkdir()
            self._write_sealed(directory)
        for suffix in SUFFIXES:
            (directory / segment_file(self.end_offset, suffix)).touch()
        (directory / "partition.metadata").write_bytes(metadata)
        (directory / "leader-epoch-checkpoint").write_text(f"0\n1\n{LEADER_EPOCH} 0\n")

    def _write_sealed(self, directory: pathlib.Path) -> None:
        last = RECORDS_PER_SEGMENT - 1
        index = struct.pack(">ii", last, last * BATCH_BYTES)
        parent = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            for base_offset in range(0, self.end_offset, RECORDS_PER_SEGMENT):
                batches = b"".join(map(self._batch, range(base_offset, base_offset + RECORDS_PER_SEGMENT)))
                time_index = struct.pack(">qi", self.timestamp_ms(base_offset + last), last)
                for suffix, content in zip(SUFFIXES, (batches, index, time_index), strict=True):
                    file = os.open(segment_file(base_offset, suffix), os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644, dir_fd=parent)
                    try:
                        os.write(file, content)
                    finally:
                        os.close(file)
        finally:
            os.close(parent)

    def _checksummed(self, offset: int) -> bytes:
        timestamp_ms = self.timestamp_ms(offset)
        header = struct.pack(">hiqqqhii", 0, 0, timestamp_ms, timestamp_ms, -1, -1, -1, 1)
        return header + bytes([2 * (6 + VALUE_BYTES), 0, 0, 0, 1, 2 * VALUE_BYTES]) + value_at(offset).encode() + b"\0"

    def _batch(self, offset: int) -> bytes:
        # CRC-32C in Python is slow. A CRC is affine, and the low and the high part of the offset
        # change different bits of the batch, so three cached CRCs combine into this batch's CRC.
        low = offset % CRC_GROUP_RECORDS
        crc = self._crc(offset - low) ^ self._crc(low) ^ self._crc(0)
        return struct.pack(">qiibI", offset, BATCH_BYTES - 12, LEADER_EPOCH, 2, crc) + self._checksummed(offset)

    def _checkpoint(self, directory: pathlib.Path) -> bytes:
        """Version 2 of src/storage/checkpoint.rs, with rkyv's padding."""
        metadata = dict(line.split(": ") for line in (directory / "partition.metadata").read_text().splitlines())
        topic_id, partition = base64.urlsafe_b64decode(metadata["topic_id"] + "=="), int(directory.name.rpartition("-")[2])
        log_end = struct.pack("<qqQ", self.end_offset, self.end_offset, 0)
        recovery_point = log_end + struct.pack("<iII4xqqI4x", LEADER_EPOCH, 0, 0, -1, -1, 0)
        body = struct.pack("<16si4xq", topic_id, partition, 0) + recovery_point + log_end
        head = struct.pack("<II", 2, len(body))
        return b"CLPC" + head + struct.pack("<I", zlib.crc32(head + body)) + body


@dataclasses.dataclass(frozen=True)
class FlippedBit:
    path: pathlib.Path
    position: int
    intact_byte: bytes

    def is_repaired(self) -> bool:
        try:
            with self.path.open("rb") as file:
                return os.pread(file.fileno(), 1, self.position) == self.intact_byte
        except FileNotFoundError:
            return False


def flip_bit(directory: pathlib.Path, offset: int) -> FlippedBit:
    """Damages the last record of the batch that holds `offset`, which in an aged log is that very record. The broker may be running."""
    name_max = segment_file(offset)
    path = directory / max(name for name in os.listdir(directory) if name.endswith(".log") and name <= name_max)
    with path.open("rb") as file:
        end = 0
        while any(header := os.pread(file.fileno(), HEADER_BYTES, end)):
            base_offset, length, last_delta = struct.unpack_from(">qi11xi", header)
            end += 12 + length
            if base_offset <= offset <= base_offset + last_delta:
                return _flip(path, end - 2)
    raise ValueError(f"{path} has no record at offset {offset}")


def damage_checkpoint(directory: pathlib.Path) -> None:
    path = directory / CHECKPOINT
    _flip(path, path.stat().st_size // 2)


def _flip(path: pathlib.Path, position: int) -> FlippedBit:
    """Keeps the modification time, as a bad sector does."""
    before = path.stat()
    with path.open("r+b") as file:
        intact_byte = os.pread(file.fileno(), 1, position)
        os.pwrite(file.fileno(), bytes([intact_byte[0] ^ 1]), position)
        os.utime(file.fileno(), ns=(before.st_atime_ns, before.st_mtime_ns))
        os.fsync(file.fileno())
    return FlippedBit(path, position, intact_byte)
