"""Asks a broker which shard owns each of its replicas. The owner does not follow from the ids, and may change at a restart."""

import re

from .group_wire import Reader, Wire
from .local_cluster import LocalCluster

DESCRIBE_LOG_DIRS = 35
REPLICA_SHARDS_TAG = 10_018


def unsigned_varint(reader: Reader) -> int:
    byte: int = reader.take(">B")
    return byte if byte < 0x80 else byte & 0x7F | unsigned_varint(reader) << 7


def owners(address: str) -> dict[tuple[str, int], int]:
    """The shard of each topic and partition. It may include partitions of which the broker has no replica."""
    tag = bytes([REPLICA_SHARDS_TAG & 0x7F | 0x80, REPLICA_SHARDS_TAG >> 7])
    with Wire(address) as wire:
        # No tags in the header, an empty list of topics, and one empty tagged field.
        response = wire.ask(DESCRIBE_LOG_DIRS, 2, b"\0\1\1" + tag + b"\0")
    response.take(">bi")
    for _ in range(unsigned_varint(response) - 1):
        response.int16(), response.bytes_(unsigned_varint(response) - 1), response.take(">bb")
    assert (unsigned_varint(response), unsigned_varint(response)) == (1, REPLICA_SHARDS_TAG), "the broker does not report its shards"
    _shard_count, *lines = response.bytes_(unsigned_varint(response)).decode().splitlines()
    entries = ((topic, *entry.split(":")) for topic, *rest in map(str.split, lines) for entry in rest)
    return {(topic, int(partition)): int(shard) for topic, partition, shard in entries}


def by_shard(cluster: LocalCluster, node: int, name: str) -> list[int]:
    """The values of a metric that each shard has, in the order of the shards."""
    found = re.findall(rf'^corelog_{name}{{shard="(\d+)"}} (\S+)$', cluster.page(node, "/metrics"), re.M)
    return [int(float(value)) for _, value in sorted(found, key=lambda pair: int(pair[0]))]
