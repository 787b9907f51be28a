"""What brokers have done so far. CPU, disk and network are the kernel's counts, not the brokers' own."""

import collections
import re
import time

from bench import procfs
from harness.group_wire import Wire, int32
from harness.local_cluster import run

DESCRIBE_LOG_DIRS = 35


def log_bytes(address):
    with Wire(address) as wire:
        answer = wire.ask(DESCRIBE_LOG_DIRS, 1, int32(-1))
    answer.take(">iih"), answer.string()
    return sum(answer.array(lambda: answer.string() and sum(answer.array(lambda: answer.take(">iqq?")[1]))))


class Meter:
    def __init__(self, cluster, nodes):
        # By node, figure and socket. Each has its own time: a busy machine takes a while over them all.
        self.counts, self.times = collections.Counter(), {}
        sockets, listed = run("ss", "-HOtinp").splitlines(), time.monotonic()
        for node in nodes:
            pid = cluster.pids[node]
            self.note(node, "storage", log_bytes(cluster.clients[node]))
            self.note(node, "cpu", procfs.cpu_seconds(pid))
            self.note(node, "disk_writes", procfs.disk_bytes(pid, "write"))
            for line in (it for it in sockets if f"pid={pid}," in it):
                ends, told = tuple(line.split()[3:5]), collections.Counter({k: int(v) for k, v in re.findall(r"bytes_(\w+):(\d+)", line)})
                self.note(node, "network_in", told["received"], ends, listed)
                self.note(node, "network_out", told["acked"], ends, listed)
                self.note(node, "taken_in", told["received"] if ends[0] == cluster.clients[node] else 0, ends, listed)

    def note(self, node, figure, count, socket=None, at=None):
        self.counts[node, figure, socket], self.times[node, figure] = count, at or time.monotonic()

    def per_second_since(self, earlier):
        brokers = collections.defaultdict(collections.Counter)
        for (node, figure, socket), count in self.counts.items():
            brokers[node][figure] += (count - earlier.counts[node, figure, socket]) / (self.times[node, figure] - earlier.times[node, figure])
        return brokers
