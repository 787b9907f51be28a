"""What one run measures, and on which hardware."""

import dataclasses
import pathlib

CORELOG, KAFKA = "corelog", "kafka"


@dataclasses.dataclass(frozen=True)
class Setup:
    """The defaults here are those of most cases. `cases.py` has the exceptions, and the command's options override both."""

    product: str = CORELOG
    binary: pathlib.Path = pathlib.Path("corelog")
    perf: pathlib.Path = pathlib.Path("corelog-perf")
    configs: tuple[str, ...] = ()
    brokers: int = 1
    shards: int = 2
    cache_mib: int = 256
    round_trip_ms: float = 2

    file_system: str = "ext4"
    # The image is sparse. On a much smaller disk, Corelog would choose smaller journals than on a server.
    disk_mib: int = 64 << 10
    queue_slots: int = 64
    # 0: as fast as the disk that holds the image.
    disk_mb_per_s: float = 0

    partitions: int = 16
    record_bytes: int = 1024
    batch_bytes: int = 16 << 10
    mb_per_s: float = 1
    gap_s: float = 12
    transaction_ms: int = 100
    fetch_bytes: int = 100_000
    warmup_s: float = 10
    seconds: float = 30
    jit_s_max: float = 480

    @property
    def replicas(self) -> int:
        return min(3, self.brokers)

    @property
    def title(self) -> str:
        return f"Kafka, {self.file_system}" if self.product == KAFKA else f"{self.shards} shards, {self.file_system}"
