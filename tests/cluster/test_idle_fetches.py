"""Fetches that wait for records do not keep the memory for requests from producers."""

import contextlib
import os
import pathlib
import struct

from harness import memory_limit
from harness.group_wire import Wire, array, int32, string
from harness.local_cluster import LocalCluster, run, until
from harness.replicated import FETCH, Replicated

MIB = 1 << 20
CONSUMER_COUNT = 40
FETCH_BYTES = 400_000
WAIT_MS = 3_600_000


def idle_fetch():
    """Its size comes from forgotten partitions, which need no large topic and mean nothing outside a session."""
    asked = array([string("idle") + array([struct.pack(">iiqqi", 0, -1, 0, -1, MIB)])])
    forgotten = array([string("idle") + int32(FETCH_BYTES // 4) + bytes(FETCH_BYTES)])
    return FETCH, 9, struct.pack(">iiiibii", -1, WAIT_MS, 1, MIB, 0, 0, -1) + asked + forgotten


def test_idle_fetches_give_up_the_memory_that_a_large_produce_request_needs(binary, folder):
    with (
        memory_limit.limited(pathlib.Path(binary), 256 * MIB, folder / "corelog") as program,
        LocalCluster(str(program), folder / "cluster", 1, [f"cores={min(os.sched_getaffinity(0))}"]) as cluster,
        contextlib.ExitStack() as connections,
    ):
        Replicated(cluster, "idle", [1])
        Replicated(cluster, "busy", [1])
        consumers = [connections.enter_context(Wire(cluster.clients[1])) for _ in range(CONSUMER_COUNT)]
        for consumer in consumers:
            consumer.send(*idle_fetch())
        until("fetches wait", lambda: cluster.of_shards(1, "fetches_waiting") > 0)
        record = folder / "record"
        record.write_bytes(bytes(500_000))
        run("kcat", "-Pq", "-b", cluster.bootstrap, "-t", "busy", "-X", "message.timeout.ms=20000", record)
        assert Replicated.fetched(consumers[0].receive()) == (0, 0, []), "the first fetch has made room"
