"""The kernel's counters of a block device, and the arithmetic on them."""

import dataclasses
import math
from collections.abc import Sequence

SECTOR_BYTES = 512


@dataclasses.dataclass(frozen=True)
class DiskCounts:
    """Requests are counted after merging. The kernel counts a sync that has no data to write as a write, too."""

    reads: float = 0
    read_bytes: float = 0
    writes: float = 0
    written_bytes: float = 0
    flushes: float = 0

    @classmethod
    def parse(cls, stat: str) -> DiskCounts:
        """Reads /sys/block/DEVICE/stat."""
        fields = [int(field) for field in stat.split()]
        return cls(fields[0], fields[2] * SECTOR_BYTES, fields[4], fields[6] * SECTOR_BYTES, fields[15])

    @classmethod
    def mean(cls, disks: Sequence[DiskCounts]) -> DiskCounts:
        return cls(*(sum(column) / len(disks) for column in zip(*map(dataclasses.astuple, disks), strict=True)))

    def since(self, earlier: DiskCounts) -> DiskCounts:
        return DiskCounts(*(now - then for now, then in zip(dataclasses.astuple(self), dataclasses.astuple(earlier), strict=True)))

    @property
    def operations(self) -> float:
        return self.reads + self.writes


@dataclasses.dataclass(frozen=True)
class Usage:
    """What the mean broker used in a window."""

    seconds: float
    disk: DiskCounts
    cpu_s: float

    def figures(self) -> dict[str, float]:
        return {
            "disk operations/s": self.disk.operations / self.seconds,
            "flushes/s": self.disk.flushes / self.seconds,
            "written MB/s": self.disk.written_bytes / 1e6 / self.seconds,
            "read MB/s": self.disk.read_bytes / 1e6 / self.seconds,
            "CPU, % of a core": 100 * self.cpu_s / self.seconds,
        }


def share_of_broker(total: float, replicas: int, brokers: int) -> float:
    """How many of the records or bytes that producers sent the mean broker stores."""
    return total * replicas / brokers


def percentile(values: Sequence[float], percent: float) -> float:
    """By nearest rank."""
    return sorted(values)[max(0, math.ceil(percent * len(values) / 100) - 1)]
