"""What `scripts/versus-kafka --headline` runs on each kind of cluster."""

from typing import NamedTuple

MIB = 1 << 20


class Headline(NamedTuple):
    case_file: str
    # Per Corelog broker. Each run has a new topic and so an empty cache, which the run's --warmup must fill.
    cache_bytes: int
    # Extra warm-up of Kafka before the first case, for its JIT compiler.
    jit_time: str
    warm_round: str
    warm_max: str
    # How long a side runs between its pause and its next load.
    settle_s: float


def choose(broker_count: int, volume: str) -> Headline:
    if broker_count > 1:
        return Headline("scripts/bench/headline-replicated.yaml", 256 * MIB, "90s", "2s", "35s", 3)
    if volume == "cloud":
        return Headline("scripts/bench/headline-cloud.yaml", 256 * MIB, "45s", "4s", "75s", 3)
    return Headline("scripts/bench/headline.yaml", 512 * MIB, "50s", "1600ms", "35s", 1)
