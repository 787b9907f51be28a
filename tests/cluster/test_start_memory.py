"""A broker that ran within a memory limit starts again within that limit after a kill."""

import os
import pathlib
import struct

import pytest
from harness import memory_limit
from harness.group_wire import Wire, array, blob, int16, int32, string
from harness.local_cluster import LocalCluster, until
from harness.replicated import LIST_OFFSETS, PRODUCE, Replicated, batch

MIB = 1 << 20
LIMIT_BYTES, PARTITION_COUNT, ROUND_COUNT = 448 * MIB, 1_500, 3_000
TOPIC = "small"


def for_each_partition(fields):
    return array([string(TOPIC) + array([int32(index) + fields for index in range(PARTITION_COUNT)])])


def answers(response, layout):
    response.int32(), response.string()
    return {fields[1:] for fields in response.array(lambda: response.take(layout))}


@pytest.mark.long
def test_a_journal_of_small_batches_is_replayed_within_the_memory_limit(optimized_binary, folder):
    # Half of the limit is the default cache, which scripts/cluster would lower.
    configs = [f"log.tail.cache.bytes={LIMIT_BYTES // 2}", f"log.journal.bytes={1024 * MIB}"]
    with (
        memory_limit.limited(pathlib.Path(optimized_binary), LIMIT_BYTES, folder / "corelog") as program,
        LocalCluster(str(program), folder / "cluster", 1, configs) as cluster,
    ):
        Replicated(cluster, TOPIC, [1], partitions=PARTITION_COUNT)
        request = string(None) + int16(-1) + int32(60_000) + for_each_partition(blob(batch("small")))
        with Wire(cluster.clients[1], 120) as wire:
            for offset in range(ROUND_COUNT):
                assert answers(wire.ask(PRODUCE, 7, request), ">ihqqq") == {(0, offset, -1, 0)}
        journaled_bytes = cluster.of_shards(1, "journal_used_bytes")
        assert journaled_bytes > LIMIT_BYTES / 4, "the start has much to replay"
        cluster.script("kill", 1)
        cluster.script("restart", 1)

        def latest_offsets():
            with Wire(cluster.clients[1]) as wire:
                return answers(wire.ask(LIST_OFFSETS, 1, int32(-1) + for_each_partition(struct.pack(">q", -1))), ">ihqq")

        until("every acknowledged record is back", lambda: latest_offsets() == {(0, -1, ROUND_COUNT)})
        status = pathlib.Path(f"/proc/{cluster.pids[1]}/status").read_text()
        peak = next(line for line in status.splitlines() if line.startswith("VmHWM"))
        print(f"replayed {journaled_bytes / MIB:.0f} MiB on {len(os.sched_getaffinity(0))} cores; {peak}")
