"""Which partition gets a record when."""

import dataclasses
import heapq
import itertools
import random
from collections.abc import Iterator

HOT_PARTITIONS = 8
# The main load's other partitions: a name, their share, and their mean gap as a multiple of --gap.
QUIET_KINDS = [("seconds", 0.25, 1), ("tens-of-seconds", 0.25, 4), ("minutes", 0.5, 24)]


@dataclasses.dataclass(frozen=True)
class Topic:
    name: str
    partitions: int
    # The mean time between two records of one partition.
    gap_s: float
    # Otherwise each gap is exactly `gap_s`.
    is_random: bool = False

    @property
    def records_per_s(self) -> float:
        return self.partitions / self.gap_s

    def arrivals(self, first_within_s: float) -> Iterator[tuple[float, int]]:
        """The time and partition of each record. A partition's first record costs more than later ones, so each gets one early."""
        if not self.is_random and self.gap_s <= first_within_s:
            return self._steady()
        return heapq.merge(self._steady(), ((first_within_s * index / self.partitions, index) for index in range(self.partitions)))

    def _steady(self) -> Iterator[tuple[float, int]]:
        choice, time_s = random.Random(self.name), 0.0
        for number in itertools.count():
            yield time_s, choice.randrange(self.partitions) if self.is_random else number % self.partitions
            time_s += choice.expovariate(self.records_per_s) if self.is_random else 1 / self.records_per_s


def main_load(partitions: int, hot_records_per_s: float, gap_s: float) -> list[Topic]:
    topics = [Topic("hot", HOT_PARTITIONS, HOT_PARTITIONS / hot_records_per_s, is_random=True)]
    quiet = partitions - HOT_PARTITIONS
    ends = [round(quiet * share) for share in itertools.accumulate((share for _, share, _ in QUIET_KINDS), initial=0.0)]
    for (name, _, multiple), (start, end) in zip(QUIET_KINDS, itertools.pairwise(ends), strict=True):
        topics.append(Topic(name, end - start, multiple * gap_s, is_random=True))
    return topics
