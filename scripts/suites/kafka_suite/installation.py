"""The jars of one Kafka version, and the test methods in them."""

import pathlib
import subprocess
from dataclasses import dataclass

from . import FOLDER, SuiteError
from .selection import Method

# A test that tests.txt does not list runs on the first version that has it.
VERSIONS = ["4.4.0", "4.3.1"]
# Its tests need a Java plug-in for remote storage, and one of its classes has the same name as a class of the clients' tests.
IGNORED_PACKAGE = "org.apache.kafka.tiered."


@dataclass(frozen=True)
class Installation:
    version: str
    folder: pathlib.Path
    shim: pathlib.Path

    def class_path(self) -> str:
        return f"{self.shim}:{self.folder}/libs/*"

    def methods(self) -> list[Method]:
        rows = [line.split("\t") for line in (self.folder / "catalog.tsv").read_text().splitlines()]
        return [
            Method(f"{class_name.rpartition('.')[2]}#{method}", self.version, junit_id)
            for class_name, method, junit_id in rows
            if not class_name.startswith(IGNORED_PACKAGE)
        ]


def install(version: str) -> Installation:
    done = subprocess.run([FOLDER / "install", version], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise SuiteError(f"the tests of Kafka {version} could not be installed")
    folder, shim = done.stdout.splitlines()
    return Installation(version, pathlib.Path(folder), pathlib.Path(shim))
