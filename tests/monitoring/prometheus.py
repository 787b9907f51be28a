"""A Prometheus server on loopback, and its query API."""

import json
import os
import shutil
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.local_cluster import WAIT_S, until
from harness.suite import CACHE


def program(name: str) -> str:
    found = shutil.which(name, path=f"{CACHE / 'bin'}:{os.environ['PATH']}")
    assert found, f"{name} is missing: run scripts/install-test-peers"
    return found


class Prometheus:
    def __init__(self, address: str) -> None:
        self.address = address
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def get(self, route: str, parameters: dict[str, str]):
        try:
            with self.opener.open(f"http://{self.address}/api/v1/{route}?{urllib.parse.urlencode(parameters)}", timeout=WAIT_S) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{route} {parameters}: {error.read().decode()}") from None

    def query(self, expression: str) -> list[tuple[dict[str, str], float]]:
        """The labels and the current value of each series."""
        return [(series["metric"], float(series["value"][1])) for series in self.get("query", {"query": expression})["result"]]

    def rules(self) -> list[dict]:
        return [rule for group in self.get("rules", {})["groups"] for rule in group["rules"]]


@contextmanager
def serve(config: dict, address: str, folder: Path) -> Iterator[Prometheus]:
    config_file, log_file = folder / "prometheus.yml", folder / "prometheus.log"
    config_file.write_text(json.dumps(config))
    options = [f"--config.file={config_file}", f"--storage.tsdb.path={folder / 'tsdb'}", f"--web.listen-address={address}"]
    with log_file.open("w") as log, subprocess.Popen([program("prometheus"), *options], stdout=log, stderr=log) as process:

        def is_ready() -> bool:
            assert process.poll() is None, log_file.read_text()
            return "Server is ready" in log_file.read_text()

        try:
            until("Prometheus is ready", is_ready)
            yield Prometheus(address)
        finally:
            process.kill()
