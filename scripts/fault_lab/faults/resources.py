"""Clients and limits that exhaust a broker's memory or file descriptors. A broker that the kernel kills fails the run."""

import concurrent.futures
import contextlib
import os
import pathlib
import re
import resource
import select
import socket
import time

from harness import requests
from harness.group_wire import FETCH, PRODUCE, Wire
from harness.replicated import REQUEST_TIMED_OUT

from ..history import Partition
from ..rig import MEMORY_BYTES
from ..rounds import Round
from . import bulk
from .devices import SLOW_BYTES_PER_S

FLOOD_S, FLOOD_CONNECTIONS, FLOOD_BATCH_BYTES, FLOOD_PIPELINE = 40, 8, 1_000_000, 8
# A broker preallocates in proportion to a log's size. In an empty log, the batches would wait for space instead of timing out.
FLOOD_EARLIER_BATCH_COUNT = 200
FLOOD_TIMEOUT_MS = 200
# With the earlier batches, still less than a disk.
FLOOD_BYTES_MAX = 400_000_000
STALLED_CONSUMERS, STALLED_PARTITIONS = 11, 48
# Each consumer fetches one small batch from each partition. All responses together fit into the broker's budget for responses, and a large
# batch puts the next small one into another cache block of 1 MiB.
FETCHED_BYTES, SPACER_BYTES = 16_000, 1_040_000
RESPONSE_WAIT_S = 15
LOW_MEMORY_BYTES = 256 << 20


def note_memory(lab: Round, broker: int) -> None:
    # A process that has just exited has no such line.
    for kibibytes in re.findall(r"^VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{lab.rig.cluster.pids[broker]}/status").read_text(), re.M):
        lab.notes.append(f"peak {int(kibibytes) >> 10} MiB")


def flood(address: str, partition: Partition) -> int:
    """Returns the number of requests that timed out."""
    body = requests.produce_body(partition, requests.bulk_batch(FLOOD_BATCH_BYTES), FLOOD_TIMEOUT_MS)
    until_s, timed_out_count = time.monotonic() + FLOOD_S, 0
    with contextlib.suppress(*requests.FAILURES), Wire(address, FLOOD_S) as wire:
        while time.monotonic() < until_s and wire.sent < FLOOD_BYTES_MAX // FLOOD_CONNECTIONS // FLOOD_BATCH_BYTES:
            wire.send(PRODUCE, 7, body)
            if wire.sent > FLOOD_PIPELINE:
                timed_out_count += requests.error_in(wire.receive()) == REQUEST_TIMED_OUT
    return timed_out_count


def slow_disk_short_timeouts(lab: Round) -> None:
    """producers with a timeout of 200 ms flood a leader whose disk writes 2 MB/s"""
    broker, follower = lab.pick(2)
    # Only requests that wait for a follower time out, so the follower must stay in the ISR.
    with (
        lab.administrator.without_moves(),
        lab.rig.configured("replica.lag.time.max.ms", 600_000, [broker]),
        lab.own_topic([broker, follower]) as topic,
    ):
        bulk.write(lab, topic, [FLOOD_BATCH_BYTES] * FLOOD_EARLIER_BATCH_COUNT)
        lab.rig.disks[broker].command("throttle", SLOW_BYTES_PER_S)
        pool = concurrent.futures.ThreadPoolExecutor(FLOOD_CONNECTIONS)
        address = lab.rig.cluster.clients[broker]
        floods = [pool.submit(flood, address, topic.partitions[0]) for _ in range(FLOOD_CONNECTIONS)]
        pool.shutdown(wait=False)
        # The broker is overloaded and not failed, so only the partitions without it must continue.
        lab.hold(broker, healthy_min=3)
        lab.rig.require("the flood ends", lambda: all(future.done() for future in floods))
        lab.notes.append(f"{sum(future.result() for future in floods)} timeouts")
        note_memory(lab, broker)
        lab.rig.disks[broker].command("throttle", 0)


def stalled_consumers(lab: Round) -> None:
    """eleven consumers fetch 16 kB from each of 48 partitions, each in other cache blocks, and never read the responses"""
    (broker,) = lab.pick(1)
    with lab.own_topic([broker], partition_count=STALLED_PARTITIONS) as topic, contextlib.ExitStack() as connections:
        bulk.write(lab, topic, [FETCHED_BYTES, SPACER_BYTES] * STALLED_CONSUMERS)
        # The consumers then read blocks from the disk.
        lab.rig.stop(broker)
        lab.rig.start(broker)
        lab.rig.await_health()
        for consumer in range(STALLED_CONSUMERS):
            offsets = [(number, 2 * consumer) for number in range(STALLED_PARTITIONS)]
            with contextlib.suppress(*requests.FAILURES):
                wire = connections.enter_context(Wire(lab.rig.cluster.clients[broker], requests.TIMEOUT_S))
                wire.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                wire.send(FETCH, 11, requests.fetch_body(topic.name, offsets, FETCHED_BYTES + 1000))
                # The response has begun, so the broker has read its blocks.
                select.select([wire.socket], [], [], RESPONSE_WAIT_S)
            lab.rig.check()
        note_memory(lab, broker)
        lab.hold(broker)


def descriptor_limit(lab: Round) -> None:
    """one broker can open no further file or socket"""
    broker = lab.pick_busy()
    pid = lab.rig.cluster.pids[broker]
    with lab.administrator.without_moves():
        soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (len(os.listdir(f"/proc/{pid}/fd")), hard))
        lab.hold(broker, healthy_min=3)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, hard))


def memory_limit(lab: Round) -> None:
    """one broker is killed, and starts again with a lower memory limit"""
    broker = lab.pick_busy()
    lab.rig.kill(broker)
    lab.rig.limit_memory(broker, LOW_MEMORY_BYTES)
    lab.rig.start(broker)
    lab.rig.await_health()
    lab.hold()
    lab.rig.limit_memory(broker, MEMORY_BYTES)


FAULTS = [slow_disk_short_timeouts, stalled_consumers, descriptor_limit, memory_limit]
