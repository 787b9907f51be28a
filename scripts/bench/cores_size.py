"""The case `size` of scripts/bench-cores: the CPU time that `corelog-perf size` predicts, against the measured one.

`size --json` lists how often each cost of the fan-out occurs, so the fit needs no copy of the model.
"""

import dataclasses
import json
import sys
from collections.abc import Sequence

from harness import large_machine
from harness.keyed_steps import RECORD_BYTES
from harness.local_cluster import run

from . import results
from .cores_bed import Bed
from .cores_loads import LOADS, Paced, keyed, work

ERROR_MAX = 0.25
FIT_ROUNDS = 20_000

Costs = dict[str, float]


@dataclasses.dataclass(frozen=True)
class Load:
    name: str
    load: Paced
    # Describe the load to `size`, which also gets the measured rate and request size.
    size_flags: str
    # The load only separates the leader's costs from each other.
    is_for_one_broker: bool = False


def paced(name: str) -> Paced:
    load = LOADS[name]
    assert isinstance(load, Paced)
    return load


SIZED_LOADS = [
    Load("large", paced("large"), "--batch-bytes 512KiB"),
    Load("keyed", paced("keyed"), "--keys uniform --consumers 4"),
    Load("keyed-producers", paced("keyed-producers"), "--keys uniform --consumers 4", is_for_one_broker=True),
    Load("keyed, no consumer", Paced(keyed(2, consumer_count=0)), "--keys uniform --readers 0", is_for_one_broker=True),
    Load("keyed, one consumer", Paced(keyed(2, consumer_count=1)), "--keys uniform --consumers 1", is_for_one_broker=True),
]


@dataclasses.dataclass(frozen=True)
class Point:
    """CPU time is in nanoseconds per second."""

    labels: list[str]
    measured: float
    # Of the costs per byte and per request, which the fit leaves as they are.
    fixed: float
    times_per_s: dict[str, float]
    costs_ns: Costs

    def error(self, costs_ns: Costs) -> float:
        return (self.fixed + sum(costs_ns[name] * times for name, times in self.times_per_s.items())) / self.measured - 1


def measure(load: Load, bed: Bed) -> Point:
    labels = [load.name, str(bed.broker_count), str(bed.shard_count)]
    print(f"{load.name}: {bed.broker_count} x {bed.shard_count} shards", file=sys.stderr, flush=True)
    counts, _ = work(load.load, bed, counts_system_calls=False)
    payload_bytes = counts["records"] * RECORD_BYTES
    flags = f"--ingest {payload_bytes / counts['seconds']:.0f}B/s --request-size {payload_bytes / counts['produce_requests']:.0f}B"
    flags += f" --message-size {RECORD_BYTES}B --partitions {load.load.partition_count} {load.size_flags} --retention 1h --disk-space 1TB"
    flags += f" --brokers {bed.broker_count} --replication-factor {min(3, bed.broker_count)}"
    cpu = json.loads(run(bed.perf, "size", *flags.split(), "--cores", large_machine.cpu_count_for(bed.shard_count), "--json"))["cpu"]
    return Point(
        labels,
        measured=counts["cpu_ms"] * 1e6 / counts["seconds"],
        fixed=(cpu["cluster_cores"] - sum(part["cores"] for part in cpu["parts"])) * 1e9,
        times_per_s={part["cost"]: part["per_s"] for part in cpu["parts"]},
        costs_ns={part["cost"]: part["ns"] for part in cpu["parts"]},
    )


def fit(points: Sequence[Point]) -> Costs:
    """Minimizes the squares of the relative errors, one cost at a time. No cost is negative, and one that never occurs stays."""
    costs_ns = dict(points[0].costs_ns)
    for _ in range(FIT_ROUNDS // len(costs_ns)):
        for name in costs_ns:
            slopes = [point.times_per_s[name] / point.measured for point in points]
            if any(slopes):
                gradient = sum(slope * point.error(costs_ns) for slope, point in zip(slopes, points, strict=True))
                costs_ns[name] = max(0, costs_ns[name] - gradient / sum(slope**2 for slope in slopes))
    return {name: float(f"{ns:.2g}") for name, ns in costs_ns.items()}


def report(beds: Sequence[Bed]) -> str:
    points = [measure(load, bed) for bed in beds for load in SIZED_LOADS if bed.broker_count == 1 or not load.is_for_one_broker]
    current, fitted = points[0].costs_ns, fit(points)
    rows = [["size: CPU ms per second", "brokers", "shards", "measured", "predicted", "error", "with fitted costs"]]
    for point in points:
        cpu_ms = [f"{ns / 1e6:.1f}" for ns in (point.measured, point.measured * (1 + point.error(current)))]
        rows.append([*point.labels, *cpu_ms, *(f"{100 * point.error(costs):+.0f} %" for costs in (current, fitted))])
    met = (f"{sum(abs(point.error(costs)) <= ERROR_MAX for point in points)} of {len(points)}" for costs in (current, fitted))
    rows.append([f"within {100 * ERROR_MAX:.0f} %", "", "", "", "", *met])
    arms = [f"    Self::{name.removeprefix('c_').title().replace('_', '')} => {ns:_.1f}," for name, ns in fitted.items()]
    return "\n".join([results.table(rows), "", "The fitted costs, for Work::default_ns in perf/sizing/src/fan_out.rs:", *arms])
