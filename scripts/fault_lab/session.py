"""A whole run: rounds until the time is up. After a round with an anomaly, the next one gets a new cluster."""

import contextlib
import itertools
import math
import os
import pathlib
import random
import time
from collections.abc import Iterator

from harness.failure import ClusterFailure

from . import false_alarms, rig
from .faults import FAULTS
from .report import AUDIT, Report, Step
from .rounds import Round
from .writer import CLIENT_ERRORS

FAULTS_PER_ROUND = 8
LOG_BYTES_MAX = 4 << 20


def schedule(names: list[str], seed: int) -> Iterator[str]:
    """Every fault comes once before any comes again."""
    choices = random.Random(seed)
    while True:
        yield from choices.sample(names, len(names))


class Session:
    def __init__(self, report: Report, output: pathlib.Path, duration_s: float, faults: Iterator[str], fault_count: int | None) -> None:
        self._report, self._output, self._faults = report, output, itertools.islice(faults, fault_count)
        self._fault_count = fault_count or math.inf
        self._began_s = time.monotonic()
        self._duration_s = duration_s
        self._round_number = 0
        self._next_fault = next(self._faults, None)

    @property
    def _elapsed_s(self) -> float:
        return time.monotonic() - self._began_s

    @property
    def _round_folder(self) -> pathlib.Path:
        return self._output / f"round-{self._round_number}"

    def _continues(self) -> bool:
        has_injected = any(step.is_fault for step in self._report.timeline)
        return self._next_fault is not None and (self._elapsed_s < self._duration_s or not has_injected)

    @contextlib.contextmanager
    def _step(self, name: str, is_fault: bool = False) -> Iterator[Step]:
        step = Step(round(self._elapsed_s, 1), self._round_number, name, is_fault)
        done = max(step.at_s / self._duration_s, sum(earlier.is_fault for earlier in self._report.timeline) / self._fault_count)
        print(f"[{min(done, 1):4.0%}]{step.heading()}", end="", flush=True)
        try:
            yield step
        except ClusterFailure as failure:
            step.add_anomaly(failure.kind, str(failure))
            raise
        except CLIENT_ERRORS as error:
            step.add_anomaly("client-failure", str(error.__cause__ or error))
            raise ClusterFailure("client-failure", str(error)) from error
        finally:
            step.duration_s = round(self._elapsed_s - step.at_s, 1)
            self._report.timeline.append(step)
            self._report.duration_s = round(self._elapsed_s, 1)
            self._report.save(self._output)
            # A terminal that has hung up must not keep the lab from cleaning up.
            with contextlib.suppress(OSError):
                print(step.outcome(), flush=True)

    def run(self, binary: pathlib.Path, data: pathlib.Path, configs: list[str], shard_counts: Iterator[int]) -> None:
        while self._continues():
            first_step = len(self._report.timeline)
            with rig.assembled(binary, data, shard_counts) as assembled:
                with contextlib.suppress(ClusterFailure):
                    with self._step("start of the cluster") as step:
                        assembled.start_notes = step.notes
                        assembled.start_cluster(configs)
                    while self._continues() and self._run_round(assembled):
                        for broker in rig.BROKERS:
                            os.truncate(assembled.log(broker), 0)
                steps = self._report.timeline[first_step:]
                if any(step.anomalies for step in steps):
                    self._keep_logs(assembled)
            # A cluster that fails without a fault would only fail again.
            if not any(step.is_fault for step in steps):
                return

    def _run_round(self, assembled: rig.Rig) -> bool:
        """Returns whether the round passed."""
        self._round_number += 1
        current = Round(assembled, f"round{self._round_number}", f"{self._report.seed} {self._round_number}", self._round_folder)
        with contextlib.ExitStack() as running:
            with self._step("start of the clients") as step:
                current.notes = step.notes
                running.enter_context(current.running())
            for _ in range(FAULTS_PER_ROUND):
                self._inject(current)
                if current.history.power_cut_s is not None or not self._continues():
                    break
            with self._step(AUDIT) as step:
                current.notes = step.notes
                step.add_verdict(current.audit())
                step.moves = current.administrator.move_count
        return not any(step.anomalies for step in self._report.timeline if step.round == self._round_number)

    def _inject(self, current: Round) -> None:
        name, self._next_fault = self._next_fault, next(self._faults, None)
        assert name
        with self._step(name, is_fault=True) as step:
            current.notes, current.verdicts, began_s = step.notes, [], time.monotonic()
            current.rig.start_notes = step.notes
            try:
                FAULTS[name](current)
                current.recover()
                of_round = {earlier.name for earlier in self._report.timeline if earlier.round == self._round_number}
                if false_alarms.DAMAGING_FAULTS.isdisjoint({name, *of_round}):
                    false_alarms.check(current.rig)
            finally:
                step.outage_s = round(current.outage_s(began_s), 1)
                for verdict in current.verdicts:
                    step.add_verdict(verdict)

    def _keep_logs(self, assembled: rig.Rig) -> None:
        folder = self._round_folder
        folder.mkdir(exist_ok=True)
        logs = {"clients.log": assembled.clients_log} | {f"{broker}-broker.log": assembled.log(broker) for broker in rig.BROKERS}
        for name, path in logs.items():
            with contextlib.suppress(FileNotFoundError), path.open("rb") as log:
                log.seek(max(0, os.fstat(log.fileno()).st_size - LOG_BYTES_MAX))
                (folder / name).write_bytes(log.read())
