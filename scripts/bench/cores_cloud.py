"""The case `cloud` of scripts/bench-cores: the highest rates on a volume that limits operations and bandwidth."""

import dataclasses
import json
import pathlib
import tempfile

from harness.cluster_work import Counts
from harness.local_cluster import run

from . import cloud_volume
from .cores_bed import Bed

VOLUME_BYTES = 10 * 10**9
KEYED = "1-topic-100-partitions-1kb --producers 4 --keys uniform --batch-bytes 16KiB --linger-ms 5 --acks all --idempotence --rate max"
LOADS = {"keyed": "", "transactions of 100 ms": "--transaction-duration 100ms", "flush.messages=1": "--topic-config flush.messages=1"}


def highest_rates(bed: Bed) -> Counts:
    """A run is twice as long as in the other cases, because buffers hide the volume's limit at first."""
    rates: Counts = {}
    with tempfile.TemporaryDirectory(dir=bed.folder) as folder, cloud_volume.mounted(pathlib.Path(folder), VOLUME_BYTES) as volume:
        on_volume = dataclasses.replace(bed, folder=volume)
        for name, flags in LOADS.items():
            with on_volume.cluster() as cluster:
                run(*on_volume.perf_command(cluster, f"{KEYED} {flags} --warmup 3s --duration {2 * bed.seconds}s"))
                rates[f"{name}: MB/s"] = json.loads(on_volume.report.read_text())["steps"][0]["acked_mb_per_s"]
    return rates


def with_ratios(columns: list[Counts]) -> list[Counts]:
    return [rates | {f"{name} against the first column": rate / columns[0][name] for name, rate in rates.items()} for rates in columns]
