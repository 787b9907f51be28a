"""Runs the process of `workload`, and adds its events to a history."""

import contextlib
import pathlib
import pickle
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator

from . import stacks
from .history import History
from .rig import Rig


class Clients:
    def __init__(self, rig: Rig, name: str, seed: str, history: History) -> None:
        self.has_finished = False
        self._log = rig.clients_log
        with rig.clients_log.open("w") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "fault_lab.workload", rig.bootstrap, name, seed],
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
        assert self._process.stdout
        with self._process.stdout as events, contextlib.suppress(EOFError, pickle.UnpicklingError):
            while True:
                if (event := pickle.load(events)) is None:
                    self.has_finished = True
                else:
                    history.add(event)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self._process.send_signal(signal.SIGSTOP)
        yield
        self._process.send_signal(signal.SIGCONT)

    def read_stacks(self) -> str:
        if self._process.poll() is not None:
            return f"The clients' process has exited with {self._process.returncode}.\n"
        return stacks.read(self._process.pid, self._log)

    def finish_producing(self) -> None:
        assert self._process.stdin
        self._process.stdin.close()

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()
        self.finish_producing()
        self._collector.join()
