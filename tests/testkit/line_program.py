"""A client program that reads lines from standard input or prints them."""

import pathlib
import subprocess
import tempfile

from harness.local_cluster import WAIT_S, until
from harness.suite import CACHE

GO_CLIENTS = CACHE / "bin/go-clients"


class LineProgram:
    """The fixture `folder` kills it at the end of the test."""

    def __init__(self, folder: pathlib.Path, *command: object) -> None:
        with tempfile.NamedTemporaryFile(dir=folder, delete=False) as output:
            self._output = pathlib.Path(output.name)
            self._process = subprocess.Popen(list(map(str, command)), stdin=subprocess.PIPE, stdout=output, text=True)

    def send(self, lines: list[str]) -> None:
        assert self._process.stdin
        self._process.stdin.writelines(f"{line}\n" for line in lines)
        self._process.stdin.flush()

    def finish(self) -> None:
        self._process.communicate(timeout=WAIT_S)
        assert self._process.returncode == 0

    def kill(self) -> None:
        self._process.kill()
        self._process.communicate()

    def printed(self, count: int) -> list[str]:
        """All lines so far, once there are at least `count`."""

        def lines() -> list[str]:
            assert self._process.poll() is None, f"the program exited with {self._process.returncode}"
            return self._output.read_text().split("\n")[:-1]

        until(f"the program prints {count} lines", lambda: len(lines()) >= count)
        return lines()
