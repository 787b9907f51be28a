"""A broker with a slow disk stays within its memory limit while produce requests time out."""

import contextlib
import os
import pathlib
import re
import time

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from harness import volume
from harness.local_cluster import LocalCluster, until

MIB = 1024 * 1024
LIMIT_BYTES = 384 * MIB
LOAD_S = 6
VALUE = bytes(900_000)
SLOW, FAST = 1, 2


@contextlib.contextmanager
def limited_binary(binary, folder):
    """A program that runs `binary`, and puts the slow broker into a memory cgroup (version 1)."""
    group = pathlib.Path(f"/sys/fs/cgroup/memory/corelog-test-slow-disk-{os.getpid()}")
    group.mkdir()
    try:
        (group / "memory.limit_in_bytes").write_text(str(LIMIT_BYTES))
        program = folder / "corelog"
        program.write_text(f'#!/bin/sh\ncase "$*" in broker*/node-{SLOW}/*) echo $$ > {group}/cgroup.procs ;; esac\nexec {binary} "$@"\n')
        program.chmod(0o755)
        yield str(program)
    finally:
        until("the cgroup is empty", lambda: not (group / "tasks").read_text())
        group.rmdir()


def throttle(disk, bytes_per_s):
    """0 lifts the limit."""
    device = disk.stat().st_dev
    volume.LIMIT.write_text(f"{os.major(device)}:{os.minor(device)} {bytes_per_s}")


def budget_bytes(cluster, part):
    return float(re.search(rf'^corelog_memory_budget_bytes{{part="{part}"}} (\S+)$', cluster.page(SLOW, "/metrics"), re.M)[1])


@pytest.mark.parametrize(
    "replicas", [pytest.param([SLOW, FAST], id="leader"), pytest.param([FAST, SLOW], id="follower", marks=pytest.mark.long)]
)
def test_timed_out_batches_stay_within_the_memory_of_a_broker_with_a_slow_disk(binary, folder, replicas):
    with contextlib.ExitStack() as undo:
        disk = undo.enter_context(volume.throttled(folder, 0))
        (disk / "data").mkdir()
        node = folder / f"cluster/node-{SLOW}"
        node.mkdir(parents=True)
        (node / "data").symlink_to(disk / "data")
        program = undo.enter_context(limited_binary(binary, folder))
        cluster = undo.enter_context(LocalCluster(program, folder / "cluster", 2, ["log.journal.bytes=1048576"], controllers=1))
        cluster.await_whole()
        assert budget_bytes(cluster, "tail_cache") < LIMIT_BYTES, "the broker knows its limit"
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.create_topics([NewTopic("t", 1, replica_assignment=[replicas])])["t"].result()

        # A new log preallocates in small steps, and waiting for those would hold the batches back.
        producer = Producer({"bootstrap.servers": cluster.bootstrap})
        for _ in range(80):
            producer.produce("t", VALUE)
        assert producer.flush(120) == 0
        throttle(disk, 2_000_000)
        undo.callback(throttle, disk, 0)

        configs = {"acks": "all", "request.timeout.ms": 1000, "retries": 0, "queue.buffering.max.kbytes": 64 * 1024}
        producer = Producer({"bootstrap.servers": cluster.bootstrap, **configs})
        undo.callback(producer.purge)
        shard_count = len(re.findall(r"^corelog_write_back_bytes{", cluster.page(SLOW, "/metrics"), re.M))
        limit_bytes = (budget_bytes(cluster, "write_back") + budget_bytes(cluster, "requests")) / shard_count
        most_bytes, deadline = 0, time.monotonic() + LOAD_S
        while time.monotonic() < deadline:
            producer.poll(0.1)
            with contextlib.suppress(BufferError):
                for _ in range(80):
                    producer.produce("t", VALUE)
            most_bytes = max(most_bytes, cluster.of_shards(SLOW, "write_back_bytes"))
            assert most_bytes <= limit_bytes
        assert most_bytes > 0, "the load reached the slow disk"
