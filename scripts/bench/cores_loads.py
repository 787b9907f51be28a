"""The cases of scripts/bench-cores that count the brokers' work per produce request."""

import contextlib
import dataclasses
import time

from harness import keyed_steps, large_machine
from harness.cluster_work import Counts, Meter, system_call_counters
from harness.local_cluster import LocalCluster, run

from .cores_bed import TOPIC, Bed

SETTLE_S, IDLE_S, WARM_UP_S = 3, 2, 2
PER_REQUEST = {
    "wake_ups": "wake-ups",
    "system_calls": "system calls",
    "cpu_ms": "CPU ms",
    "fetch_requests": "fetch requests",
    "disk_writes": "disk writes",
    "syncs": "syncs",
    "peer_packets": "packets between brokers",
}


def keyed(producer_count: int = 1, consumer_count: int = 4) -> str:
    """Each producer sends requests of about 150 records."""
    clients = f"--producers {producer_count} --consumers {consumer_count} --acks all --idempotence"
    return f"1-topic-100-partitions-1kb --keys uniform --rate {5 * producer_count}MB/s --linger-ms 30 {clients}"


@dataclasses.dataclass(frozen=True)
class Paced:
    """A load of corelog-perf at a fixed rate. Shards that wait for a core merge its requests, which understates the counts."""

    flags: str
    partition_count: int = 100
    topic_configs: tuple[str, ...] = ()

    def measure(self, bed: Bed, cluster: LocalCluster, meter: Meter) -> Counts:
        for config in self.topic_configs:
            run(cluster.binary, "topic", "alter", TOPIC, "--set", config, "-b", cluster.bootstrap)
        with bed.load(cluster, f"{self.flags} --partitions {self.partition_count}"):
            time.sleep(WARM_UP_S)
            return meter.measure_running(bed.seconds)


@dataclasses.dataclass(frozen=True)
class Stepped:
    consumer_count: int
    has_sessions: bool = True
    partition_count: int = keyed_steps.PARTITION_COUNT

    def measure(self, bed: Bed, cluster: LocalCluster, meter: Meter) -> Counts:
        with keyed_steps.connected(cluster, TOPIC, self.consumer_count, self.has_sessions) as steps:

            def run_steps() -> None:
                deadline = time.monotonic() + bed.seconds
                while time.monotonic() < deadline:
                    steps.run(1)

            return meter.measure(run_steps)


LOADS: dict[str, Paced | Stepped] = {
    "steps": Stepped(4),
    "steps-no-consumers": Stepped(0),
    "steps-no-sessions": Stepped(4, has_sessions=False),
    "large": Paced("1-topic-16-partitions-1kb --batch-bytes 512KiB --linger-ms 1000 --rate 10MB/s --acks all --idempotence", 16),
    "keyed": Paced(keyed()),
    "keyed-producers": Paced(keyed(producer_count=4)),
    "transactions": Paced(f"{keyed()} --transaction-duration 300ms"),
    "flush": Paced(keyed(), topic_configs=("flush.messages=1",)),
}


def work(load: Paced | Stepped, bed: Bed, counts_system_calls: bool = True) -> tuple[Counts, Counts]:
    """Returns the work for the load, and the work per second of the idle brokers, which the first excludes."""
    with bed.cluster() as cluster, contextlib.ExitStack() as opened:
        large_machine.create_topic(cluster, TOPIC, load.partition_count)
        large_machine.await_in_sync(cluster, TOPIC)
        meter = Meter(cluster, opened.enter_context(system_call_counters(cluster)) if counts_system_calls else ())
        time.sleep(SETTLE_S)
        meter.measure_idle(IDLE_S)
        return load.measure(bed, cluster, meter), meter.idle_per_s


def per_request(load: Paced | Stepped, bed: Bed) -> Counts:
    counts, idle_per_s = work(load, bed)
    request_count = counts["produce_requests"]
    assert request_count, "no produce request was answered; raise --seconds"
    rows = {f"{label} per request": counts[name] / request_count for name, label in PER_REQUEST.items() if name in counts}
    return rows | {
        "KB per request": counts["produced_bytes"] / 1e3 / request_count,
        "MB/s": counts["produced_bytes"] / 1e6 / counts["seconds"],
        "CPU ms per MB": counts["cpu_ms"] / (counts["produced_bytes"] / 1e6),
        "idle: CPU ms per second": idle_per_s["cpu_ms"],
    }
