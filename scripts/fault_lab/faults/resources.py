"""Clients and limits that exhaust a broker's memory or file descriptors. A broker that the kernel kills fails the run."""

import concurrent.futures
import contextlib
import os
import resource
import socket
import time

from harness.group_wire import FETCH, PRODUCE, Wire

from .. import requests
from ..rig import MEMORY_BYTES
from ..rounds import Round
from . import bulk
from .devices import SLOW_BYTES_PER_S

FLOOD_S, FLOOD_CONNECTIONS, FLOOD_BATCH_BYTES, FLOOD_PIPELINE = 15, 8, 1_000_000, 8
# More than the broker's memory, and less than its disk.
FLOOD_BYTES_MAX = 520_000_000
STALLED_CONSUMERS, STALLED_PARTITIONS, STALLED_BATCH_BYTES = 9, 48, 60_000
# The batches in one cache block of 1 MiB.
BATCHES_PER_BLOCK = 18


def slow_disk_short_timeouts(lab: Round) -> None:
    """producers with a timeout of 1 s flood a leader whose disk writes 2 MB/s"""
    (broker,) = lab.pick(1)

    def flood(body: bytes, until_s: float) -> None:
        remaining_count = FLOOD_BYTES_MAX // FLOOD_CONNECTIONS // FLOOD_BATCH_BYTES
        with contextlib.suppress(*requests.FAILURES), Wire(lab.rig.cluster.clients[broker], requests.TIMEOUT_S) as wire:
            while time.monotonic() < until_s and wire.sent < remaining_count:
                wire.send(PRODUCE, 7, body)
                if wire.sent > FLOOD_PIPELINE:
                    wire.receive()

    with lab.administrator.without_moves(), lab.own_topic([broker]) as topic:
        lab.rig.disks[broker].command("throttle", SLOW_BYTES_PER_S)
        body = requests.produce_body(topic.name, 1, requests.bulk_batch(FLOOD_BATCH_BYTES), 1000)
        with concurrent.futures.ThreadPoolExecutor(FLOOD_CONNECTIONS) as pool:
            floods = [pool.submit(flood, body, time.monotonic() + FLOOD_S) for _ in range(FLOOD_CONNECTIONS)]
            # The broker is overloaded and not failed, so only the partitions without it must continue.
            lab.hold(broker, healthy_min=3)
        for finished in floods:
            finished.result()
        lab.rig.disks[broker].command("throttle", 0)


def stalled_consumers(lab: Round) -> None:
    """nine consumers fetch 64 KiB from each of 48 partitions, each in other cache blocks, and never read the responses"""
    (broker,) = lab.pick(1)
    with lab.own_topic([broker], partition_count=STALLED_PARTITIONS) as topic, contextlib.ExitStack() as connections:
        bulk.write(lab, topic, STALLED_BATCH_BYTES, STALLED_CONSUMERS * BATCHES_PER_BLOCK)
        for consumer in range(STALLED_CONSUMERS):
            offsets = [(number, consumer * BATCHES_PER_BLOCK) for number in range(STALLED_PARTITIONS)]
            with contextlib.suppress(*requests.FAILURES):
                wire = connections.enter_context(Wire(lab.rig.cluster.clients[broker], requests.TIMEOUT_S))
                wire.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                # The kernel's send buffer can take a whole response.
                for _ in range(2):
                    wire.send(FETCH, 11, requests.fetch_body(topic.name, offsets, 64 << 10))
            lab.rig.sleep(0.3)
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
    """one broker is killed, and starts again with half of its memory"""
    broker = lab.pick_busy()
    lab.rig.kill(broker)
    lab.rig.memory[broker].limit(MEMORY_BYTES // 2)
    lab.rig.start(broker)
    lab.rig.await_health()
    lab.hold()
    lab.rig.memory[broker].limit(MEMORY_BYTES)


FAULTS = [slow_disk_short_timeouts, stalled_consumers, descriptor_limit, memory_limit]
