"""Writes a topic's manifests and pages, without their segments, into a file:// store. src/tiering/format/ has the layouts."""

import base64
import os
import pathlib
import struct
import time
import zlib

PAGE_SEGMENTS = 512
SEGMENT_OFFSETS, SEGMENT_BYTES, INDEX_BYTES = 1_000_000, 1 << 30, 256 << 10


def write_topic(store: pathlib.Path, name: str, partition_count: int, segments_per_partition: int) -> None:
    """`corelog topic restore NAME --allow-missing` then creates the topic, with replication factor 3 and without a retention limit."""
    cluster_id, topic_id = (base64.urlsafe_b64encode(b"\1" + os.urandom(15)).decode().rstrip("=") for _ in range(2))
    now_ms = int(time.time() * 1000)
    configs = [_text("remote.storage.enable") + _text("true"), _text("retention.ms") + _text("-1")]
    topic = _text(name) + struct.pack("<ih", partition_count, 3) + _list(configs)

    def entry(first: int, count: int) -> bytes:
        """The id and the span of `count` segments."""
        end = first + count
        timestamp = now_ms - segments_per_partition + end
        return _id(end) + struct.pack("<qqQqq", first * SEGMENT_OFFSETS, end * SEGMENT_OFFSETS, count * SEGMENT_BYTES, timestamp, timestamp)

    def segments(first: int, end: int) -> bytes:
        return _list([entry(index, 1) + struct.pack("<II", INDEX_BYTES, 0) for index in range(first, end)])

    objects, pages = {}, []
    paged_count = (segments_per_partition - 1) // PAGE_SEGMENTS * PAGE_SEGMENTS
    for first in range(0, paged_count, PAGE_SEGMENTS):
        end = first + PAGE_SEGMENTS
        objects[f"pages/{_name(end)}.page"] = _frame(b"CLRP", _id(end) + segments(first, end))
        pages.append(entry(first, PAGE_SEGMENTS) + struct.pack("<I", PAGE_SEGMENTS))
    root = _id(segments_per_partition) + struct.pack("<q", now_ms) + topic + struct.pack("<qq", 0, segments_per_partition * SEGMENT_OFFSETS)
    root += _list([struct.pack("<iq", 0, 0)]) + _list(pages) + segments(paged_count, segments_per_partition)
    objects[f"manifests/{_name(segments_per_partition)}.manifest"] = _frame(b"CLRM", root)
    for partition in range(partition_count):
        for key, content in objects.items():
            path = store / cluster_id / topic_id / str(partition) / key
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)


def _id(sequence: int) -> bytes:
    return struct.pack("<iQQ", 0, sequence, sequence)


def _name(sequence: int) -> str:
    return f"{sequence:012}-{0:010}-{sequence:016x}"


def _text(text: str) -> bytes:
    return struct.pack("<I", len(text)) + text.encode()


def _list(items: list[bytes]) -> bytes:
    return struct.pack("<I", len(items)) + b"".join(items)


def _frame(magic: bytes, body: bytes) -> bytes:
    head = struct.pack("<II", 1, len(body))
    return magic + head + struct.pack("<I", zlib.crc32(head + body)) + body
