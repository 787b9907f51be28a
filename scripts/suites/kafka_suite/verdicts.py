"""Compares the outcomes with the list of known failures."""

import enum
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from .known_failures import KnownFailure, KnownFailures
from .outcomes import Outcome, Status


class Verdict(enum.Enum):
    PASSED = "passed"
    KNOWN_FAILURE = "known failure"
    SKIPPED = "skipped"
    # These three fail the run.
    UNLISTED_FAILURE = "UNLISTED FAILURE"
    LISTED_BUT_PASSED = "LISTED BUT PASSED"
    CRASHED = "CRASHED"


# A busy machine can cause these, so the test is repeated before they count.
REPEATED = {Verdict.UNLISTED_FAILURE, Verdict.LISTED_BUT_PASSED}
FAIL_THE_RUN = {*REPEATED, Verdict.CRASHED}


@dataclass(frozen=True)
class Result:
    """All attempts at one test, oldest first."""

    attempts: Sequence[Outcome]
    listed: KnownFailure | None

    @property
    def last(self) -> Outcome:
        return self.attempts[-1]

    @property
    def verdict(self) -> Verdict:
        """The last attempt counts, but neither the list nor a repeat excuses a crash."""
        if any(attempt.status is Status.CRASHED for attempt in self.attempts):
            return Verdict.CRASHED
        if self.last.status is Status.SKIPPED:
            return Verdict.SKIPPED
        if self.last.status is Status.PASSED:
            return Verdict.LISTED_BUT_PASSED if self.listed else Verdict.PASSED
        return Verdict.KNOWN_FAILURE if self.listed else Verdict.UNLISTED_FAILURE

    @property
    def is_unsteady(self) -> bool:
        return len({attempt.status is Status.PASSED for attempt in self.attempts}) > 1

    def needs_repeat(self, repeats_max: int) -> bool:
        return self.verdict in REPEATED and len(self.attempts) <= repeats_max


def results_of(outcomes: Iterable[Outcome], known: KnownFailures) -> list[Result]:
    attempts: dict[str, list[Outcome]] = {}
    for outcome in outcomes:
        attempts.setdefault(outcome.test, []).append(outcome)
    return [Result(attempts[test], known.find(test)) for test in sorted(attempts)]


def problems(results: Sequence[Result], known: KnownFailures, is_whole_suite: bool) -> list[str]:
    """The reasons why the run fails, one line each."""
    lines = [
        f"{result.verdict.value}: {result.last.test} {result.last.error}".rstrip() for result in results if result.verdict in FAIL_THE_RUN
    ]
    ran = [result.last.test for result in results if result.verdict is not Verdict.SKIPPED]
    if not ran:
        lines.append("NO TEST RAN against a broker")
    elif is_whole_suite:
        lines += [f"UNUSED ENTRY: {entry.pattern.text} matches no test" for entry in known.unused(ran)]
    return lines
