"""The files of a run. They hold all its state, so an interrupted run can continue.

pending-methods.tsv   written for each JVM: the methods to run, with JUnit's id
settled-tests.txt     written for each JVM: the invocations to skip
outcomes.tsv          the shim appends a line for each attempt
finished-methods.txt  the shim appends a method after its last invocation
logs/                 for each test that did not pass: its stack, and its nodes' configs and output
console.log           the output of the tests and of the Java clients
"""

import fcntl
import pathlib
from collections.abc import Collection, Iterable

from . import SuiteError
from .names import method_of
from .outcomes import Outcome
from .selection import Method


class RunFolder:
    def __init__(self, path: pathlib.Path) -> None:
        self.path = path.resolve()
        (self.path / "logs").mkdir(parents=True, exist_ok=True)
        self._outcomes = self.path / "outcomes.tsv"
        self._finished_methods = self.path / "finished-methods.txt"
        self._lock = (self.path / "lock").open("w")
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self.close()
            raise SuiteError(f"another run is using {self.path}") from None

    def close(self) -> None:
        self._lock.close()

    def outcomes(self) -> list[Outcome]:
        return [Outcome.parse(line) for line in _complete_lines(self._outcomes)]

    def finished_methods(self) -> set[str]:
        return set(_complete_lines(self._finished_methods))

    def forget(self, tests: Collection[str]) -> None:
        """Makes these tests pending again."""
        # In this order, an interruption cannot leave a finished method that lacks outcomes.
        _replace(self._finished_methods, sorted(self.finished_methods() - set(map(method_of, tests))))
        _replace(self._outcomes, [line for line in _complete_lines(self._outcomes) if Outcome.parse(line).test not in tests])

    def prepare_for_jvm(self, pending: Iterable[Method], settled_tests: Iterable[str]) -> None:
        _replace(self.path / "pending-methods.tsv", [f"{method.name}\t{method.junit_id}" for method in pending])
        _replace(self.path / "settled-tests.txt", settled_tests)
        # The shim must not append to half a line that a killed JVM has left.
        for path in (self._outcomes, self._finished_methods):
            _replace(path, _complete_lines(path))


def _complete_lines(path: pathlib.Path) -> list[str]:
    return path.read_text(encoding="utf-8", errors="replace").split("\n")[:-1] if path.exists() else []


def _replace(path: pathlib.Path, lines: Iterable[str]) -> None:
    new = path.with_suffix(".new")
    new.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
    new.replace(path)
