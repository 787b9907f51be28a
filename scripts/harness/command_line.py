"""Runs the `corelog` command against a local cluster, with stdout and stderr kept apart."""

import contextlib
import json
import subprocess
import urllib.error
from collections.abc import Iterator
from typing import Any

from .local_cluster import WAIT_S, LocalCluster, until

REFUSED, USAGE, CHECK_FAILED = 1, 2, 3


class CommandLine:
    """Each `line` is split at spaces."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.cluster = cluster

    def command(self, line: str) -> list[str]:
        timeout = [] if "--timeout" in line else ["--timeout", f"{WAIT_S}s"]
        return [self.cluster.binary, *line.split(), *timeout, "-b", self.cluster.bootstrap]

    def run(self, line: str, stdin: str = "", code: int | None = 0) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(self.command(line), input=stdin, capture_output=True, encoding="utf-8", timeout=2 * WAIT_S, check=False)
        assert code in (None, done.returncode), f"corelog {line} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done

    @contextlib.contextmanager
    def start(self, line: str) -> Iterator[subprocess.Popen[str]]:
        pipe = subprocess.PIPE
        with subprocess.Popen(self.command(line), stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:
            try:
                yield process
            finally:
                process.kill()

    def lines(self, line: str) -> list[str]:
        return self.run(line).stdout.splitlines()

    def json(self, line: str, stdin: str = "", code: int | None = 0) -> Any:
        return json.loads(self.run(f"{line} --json", stdin, code).stdout)

    def fails(self, line: str, code: int, message: str, stdin: str = "") -> None:
        stderr = self.run(line, stdin, code).stderr
        assert message in stderr, f"corelog {line}: {stderr}"

    def create_topic(self, name: str, flags: str) -> None:
        """Returns when every broker knows the topic. `topic create` waits only for the broker that takes the request."""
        self.run(f"topic create {name} {flags}")
        for address in self.cluster.clients.values():
            command = [self.cluster.binary, "config", "describe", "--topic", name, "-b", address]
            until(f"{address} knows {name}", lambda command=command: subprocess.run(command, capture_output=True).returncode == 0)

    def can_stop(self, node: int, query: str = "") -> tuple[int, set[str]]:
        """The status of the node's /can-stop, and the kinds of its problems."""
        try:
            status, body = 200, self.cluster.page(node, f"/can-stop{query}")
        except urllib.error.HTTPError as error:
            status, body = error.code, error.read().decode()
        return status, kinds(json.loads(body))


def kinds(report: Any) -> set[str]:
    return {problem["kind"] for problem in report.get("problems", [])}
