"""How one attempt at one test ended."""

import enum
from dataclasses import dataclass


class Status(enum.Enum):
    """shim/Status.java explains the values."""

    PASSED = "passed"
    FAILED = "failed"
    TIMED_OUT = "timed-out"
    NEEDS_INTERNALS = "needs-internals"
    CRASHED = "crashed"
    SKIPPED = "skipped"


@dataclass(frozen=True)
class Outcome:
    test: str
    status: Status
    seconds: float = 0
    # The program under test, because a resumed run may test another build.
    build: str = ""
    # The invocation's parameters.
    variant: str = ""
    error: str = ""
    # How the shim departed from the test.
    notes: str = ""

    @classmethod
    def parse(cls, line: str) -> Outcome:
        test, status, seconds, build, variant, error, notes = line.split("\t")
        return cls(test, Status(status), float(seconds), build, variant, error, notes)
