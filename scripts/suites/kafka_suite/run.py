"""Runs the selected methods until each test has a verdict that counts."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from . import SuiteError
from .known_failures import KnownFailures
from .names import method_of
from .outcomes import Status
from .run_folder import RunFolder
from .selection import Method
from .verdicts import Result, Verdict, results_of


@dataclass(frozen=True)
class Run:
    folder: RunFolder
    methods: Sequence[Method]
    known: KnownFailures
    repeats_max: int

    def results(self) -> list[Result]:
        names = {method.name for method in self.methods}
        return results_of([outcome for outcome in self.folder.outcomes() if method_of(outcome.test) in names], self.known)

    def forget_failures(self) -> None:
        """Keeps only the tests that have passed, so that the others run again, usually with another build."""
        failed = [result for result in self.results() if result.last.status is not Status.PASSED or result.verdict is Verdict.CRASHED]
        self.folder.forget({result.last.test for result in failed})

    def complete(self, run_jvm: Callable[[str], None]) -> None:
        """Calls `run_jvm` with a Kafka version until nothing is pending. A JVM may end early, and the next one continues its work."""
        while True:
            pending, settled_tests = self._next_batch()
            if not pending:
                return
            version = pending[0].version
            self.folder.prepare_for_jvm([method for method in pending if method.version == version], settled_tests)
            progress_before = self._progress()
            run_jvm(version)
            if self._progress() == progress_before:
                raise SuiteError(f"the JVM ended without running {pending[0].name}: see {self.folder.path / 'console.log'}")

    def _next_batch(self) -> tuple[list[Method], list[str]]:
        """The methods to run, and the tests to skip. Repeats come last, when the machine may be less busy."""
        results = self.results()
        finished = self.folder.finished_methods()
        if unfinished := [method for method in self.methods if method.name not in finished]:
            return unfinished, [result.last.test for result in results]
        repeated = {method_of(result.last.test) for result in results if result.needs_repeat(self.repeats_max)}
        settled_tests = [result.last.test for result in results if not result.needs_repeat(self.repeats_max)]
        return [method for method in self.methods if method.name in repeated], settled_tests

    def _progress(self) -> tuple[int, int]:
        return len(self.folder.outcomes()), len(self.folder.finished_methods())
