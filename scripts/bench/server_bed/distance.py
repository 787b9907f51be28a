"""Puts a round trip between brokers, with delay_proxy.c in front of each port that they use for each other."""

import contextlib
import pathlib
import subprocess

from harness.failure import LabError, run
from harness.ports import reserve


class Distance:
    def __init__(self, folder: pathlib.Path, round_trip_ms: float, undo: contextlib.ExitStack) -> None:
        self._program, self._round_trip_ms, self._undo = folder / "delay_proxy", round_trip_ms, undo
        if round_trip_ms:
            run("cc", "-O2", "-pthread", "-o", self._program, pathlib.Path(__file__).with_name("delay_proxy.c"))

    def port_to(self, target_port: int) -> int:
        """The port that a broker advertises instead of `target_port`."""
        if not self._round_trip_ms:
            return target_port
        [port] = reserve(1)
        command = [self._program, round(500 * self._round_trip_ms), port, target_port]
        proxy = self._undo.enter_context(subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, start_new_session=True))
        self._undo.callback(proxy.kill)
        if not (proxy.stdout and proxy.stdout.readline()):
            raise LabError(f"the proxy for port {target_port} did not start")
        return port
