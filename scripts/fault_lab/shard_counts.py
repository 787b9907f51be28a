"""The number of shards with which a broker starts."""

import itertools
import random
from collections.abc import Iterator

COUNT_MAX = 63
# With at least this many CPUs, a broker gives one to its controller.
CPUS_FOR_OWN_CONTROLLER = 4


def of_starts(fixed: int | None, seed: int) -> Iterator[int]:
    """One count for each start of a broker. The counts have their own random stream, so they do not change the seed's faults."""
    if fixed:
        yield from itertools.repeat(fixed)
    choices = random.Random(f"{seed} shards")
    while True:
        (counts,) = choices.choices([range(1, 2), range(2, 8), range(8, 16), range(16, 32)], weights=[28, 4, 7, 1])
        yield choices.choice(counts)


def cpu_count(shard_count: int) -> int:
    """The CPUs on which a broker runs this many shards."""
    return shard_count + (shard_count >= CPUS_FOR_OWN_CONTROLLER)
