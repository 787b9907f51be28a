"""Loads one side until it is steady. The rule is that of `corelog-perf versus`: perf/src/commands/series/steadiness.rs has its reasons."""

import contextlib
import dataclasses
import itertools
import math
import statistics
from collections.abc import Callable, Generator, Sequence

from .client_run import Metrics

ROUND_S = 2
ROUNDS_MIN, WINDOW_ROUNDS = 8, 12
TREND_SCORE_MAX, CHANGE_MAX = 1.645, 0.05
DROP_DEVIATIONS, DROP_SHARE_MIN, DROP_SHARE_MAX = 3, 0.2, 0.5


@dataclasses.dataclass
class WarmUp:
    rounds: list[Metrics] = dataclasses.field(default_factory=list)
    is_steady: bool = False

    def run(self, start_load: Callable[[], Generator[Metrics]], min_s: float, max_s: float) -> None:
        """Each load yields at least one round. The limits count only the rounds, and not the starts of the clients."""
        while True:
            with contextlib.closing(start_load()) as load:
                for metrics in load:
                    self.rounds.append(metrics)
                    self.is_steady = self.seconds() >= min_s and is_steady(self.rounds)
                    if self.is_steady or self.seconds() >= max_s:
                        return

    def seconds(self) -> int:
        return len(self.rounds) * ROUND_S

    def text(self) -> str:
        return f"warmed up for {self.seconds()} s, {'steady' if self.is_steady else 'NOT STEADY'}"


def is_steady(rounds: Sequence[Metrics]) -> bool:
    latest = rounds[-max(WINDOW_ROUNDS, len(rounds) // 2) :]
    rates = [each["throughput"] for each in latest]
    if len(rounds) < ROUNDS_MIN or not is_level(rates) or has_dropped(rates):
        return False
    costs = [each["broker-cpu"] for each in latest if each["throughput"]]
    # A very light load can cost less than one clock tick in a round.
    return not all(costs) or is_level([1 / cost for cost in costs])


def has_dropped(rates: Sequence[float]) -> bool:
    middle = statistics.median(rates)
    share = DROP_DEVIATIONS * statistics.median(abs(rate - middle) for rate in rates) / middle
    return rates[-1] < middle * (1 - min(max(share, DROP_SHARE_MIN), DROP_SHARE_MAX))


def is_level(values: Sequence[float]) -> bool:
    """Higher values must mean better."""
    count, middle, best = len(values), statistics.median(values), max(values[:-1])
    tolerance = CHANGE_MAX * middle
    slopes = [(values[last] - values[first]) / (last - first) for first, last in itertools.combinations(range(count), 2)]
    score = sum((slope > 0) - (slope < 0) for slope in slopes) / math.sqrt(count * (count - 1) * (2 * count + 5) / 18)
    has_trend = abs(statistics.median(slopes)) * (count - 1) > tolerance and abs(score) > TREND_SCORE_MAX
    has_jumped = values[-1] > best + max(tolerance, best - middle)
    return middle > 0 and not has_trend and not has_jumped
