"""The cases of scripts/bench-sizing."""

import dataclasses
import enum

REPLICATION_FACTOR = 3


class Bottleneck(enum.Enum):
    VOLUME = "volume"
    CPU_QUOTA = "CPU quota"


@dataclasses.dataclass(frozen=True)
class Case:
    """The highest ingest of clusters, predicted from one broker at its maximum rate."""

    name: str
    partitions: int
    # Flags that describe the load to both `run` and `size`.
    load_flags: str
    # {brokers} stands for the number of brokers, and {files} for the folder with the payloads and the driver file.
    run_flags: str = ""
    size_flags: str = ""
    bottleneck: Bottleneck = Bottleneck.VOLUME
    cluster_sizes: tuple[int, ...] = (3, 5)
    racks: int = 1
    # Kafka's Java producer and consumer load the clusters. The single broker is still measured with corelog-perf.
    is_java: bool = False
    # The last broker is killed and drained before the load.
    loses_broker: bool = False


ZSTD = "--compression zstd --payload-file {files}/payload-slices"
KEYED = "--keys uniform --producers {brokers}"

CASES = (
    Case("large-batches", 30, "--batch-bytes 512KiB"),
    # One producer has too few small batches in flight to keep several volumes busy.
    Case("keyed-small-batches", 240, "--batch-bytes 4KiB", KEYED),
    Case("consumer-from-disk", 30, "--batch-bytes 512KiB", "--consumers 0 --replay-consumers 1", "--cold-readers 1"),
    Case("zstd", 30, "--batch-bytes 128KiB", ZSTD),
    Case("java", 30, "--batch-bytes 16KiB", "--driver {files}/driver.yaml", is_java=True),
    # Keys keep the load even over the partitions, although the brokers differ after the loss.
    Case("lost-broker", 60, "--batch-bytes 64KiB", KEYED, cluster_sizes=(5,), loses_broker=True),
    Case("lost-broker-in-rack", 60, "--batch-bytes 64KiB", KEYED, cluster_sizes=(6,), racks=3, loses_broker=True),
    Case("cpu-large-batches", 30, "--batch-bytes 512KiB", bottleneck=Bottleneck.CPU_QUOTA),
    Case("cpu-small-batches", 60, "--batch-bytes 16KiB", KEYED, bottleneck=Bottleneck.CPU_QUOTA),
    Case("cpu-zstd", 30, "--batch-bytes 128KiB", ZSTD, bottleneck=Bottleneck.CPU_QUOTA),
)

# This case predicts the CPU use of one broker without a quota at CHECKED_MB_PER_S, from a run at the other rates.
PARTIAL_LOAD = "cpu-below-saturation"
MEASURED_RATES = "max,50MB/s"
CHECKED_MB_PER_S = (25, 100, 200)
