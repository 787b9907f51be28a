"""Runs the processes of `workload` and `consumer_group`, and adds their events to a history."""

import contextlib
import pathlib
import pickle
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator

from . import stacks
from .consumer_group import DEADLOCK_HEADING
from .history import History
from .rig import Rig

# Per round. After that, the group stays down and the round fails.
REPLACEMENTS_MAX = 3


class ClientProcess:
    def __init__(self, rig: Rig, history: History, module: str, *arguments: str) -> None:
        self.has_finished = False
        self._log = rig.clients_log
        with rig.clients_log.open("a") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-m", f"fault_lab.{module}", rig.bootstrap, *arguments],
                cwd=pathlib.Path(__file__).parent.parent,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env=rig.claim.environment,
                start_new_session=True,
            )
        self._collector = threading.Thread(target=self._collect, args=[history], daemon=True)
        self._collector.start()

    def _collect(self, history: History) -> None:
        assert self.process.stdout
        with self.process.stdout as events, contextlib.suppress(EOFError, pickle.UnpicklingError):
            while True:
                if (event := pickle.load(events)) is None:
                    self.has_finished = True
                else:
                    history.add(event)

    def read_stacks(self) -> str:
        if self.process.poll() is not None:
            return f"The clients' process {self.process.pid} has exited with {self.process.returncode}.\n"
        return stacks.read(self.process.pid, self._log)

    def close_input(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self.close_input()
        self._collector.join()


class Clients:
    def __init__(self, rig: Rig, name: str, seed: str, history: History) -> None:
        self._rig, self._name, self._seed, self._history = rig, name, seed, history
        self._replacement_count = 0
        rig.clients_log.write_text("")
        self._workload = ClientProcess(rig, history, "workload", name, seed)
        self._group = self._start_group()

    def _start_group(self) -> ClientProcess:
        return ClientProcess(self._rig, self._history, "consumer_group", self._name, self._seed, str(self._replacement_count))

    @property
    def has_finished(self) -> bool:
        return self._workload.has_finished

    def replace_deadlocked_group(self) -> str | None:
        """If it starts new consumers, it returns the clients' log from the stacks of the old ones on."""
        if self._group.process.poll() is None or self._replacement_count == REPLACEMENTS_MAX:
            return None
        _, *deadlocks = self._rig.clients_log.read_text(errors="replace").split(DEADLOCK_HEADING)
        if len(deadlocks) <= self._replacement_count:
            return None
        self._group.kill()
        self._replacement_count += 1
        self._group = self._start_group()
        return DEADLOCK_HEADING + deadlocks[-1]

    def _signal(self, number: signal.Signals) -> None:
        for client in (self._workload, self._group):
            client.process.send_signal(number)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self._signal(signal.SIGSTOP)
        yield
        self._signal(signal.SIGCONT)

    def read_stacks(self) -> str:
        return self._workload.read_stacks() + self._group.read_stacks()

    def finish_producing(self) -> None:
        self._workload.close_input()

    def kill(self) -> None:
        self._workload.kill()
        self._group.kill()
