"""Starts the JVM that runs the tests."""

import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

from . import SuiteError
from .installation import Installation

SHARDS = 2
# The tests mostly wait, and each code path runs only a few times, so the optimizing compiler would cost more CPU time than it saves.
JVM_FLAGS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xms512m", "-Xmx2g", "-XX:+ExitOnOutOfMemoryError"]
DATA_BYTES_MAX = "4g"


@dataclass(frozen=True)
class JvmOptions:
    # None for Apache Kafka.
    binary: pathlib.Path | None
    build: str
    workers: int
    timeout_s: int
    keep_going: bool
    client_log: str


def in_namespaces(data: pathlib.Path, command: list[str]) -> list[str]:
    """Some tests connect to made-up hosts and ports, so they get a network with only loopback. Their files are in a tmpfs on `data`."""
    ip = shutil.which("ip", path=f"{os.environ['PATH']}:/usr/sbin:/sbin") or "ip"
    setup = f'{ip} link set lo up && mount -t tmpfs -o size={DATA_BYTES_MAX} kafka-suite "$0" && cd "$0" && exec "$@"'
    as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
    return ["unshare", *as_root, "--net", "--mount", "sh", "-c", setup, str(data), *command]


def check_namespaces(data: pathlib.Path) -> None:
    done = subprocess.run(in_namespaces(data, ["true"]), capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise SuiteError(f"the tests need a network and a mount namespace; allow user namespaces, or run as root\n{done.stderr.strip()}")


def java_command(installation: Installation, run_folder: pathlib.Path, data: pathlib.Path, options: JvmOptions) -> list[str]:
    properties = {
        "java.io.tmpdir": data,
        "java.net.preferIPv4Stack": "true",
        "log4j2.configurationFile": "suite-log4j2.properties",
        "suite.clientLog": options.client_log,
        # shim/Options.java reads the rest.
        "suite.againstKafka": options.binary is None,
        "suite.binary": options.binary,
        "suite.build": options.build,
        "suite.cores": ",".join(map(str, sorted(os.sched_getaffinity(0))[:SHARDS])),
        "suite.runFolder": run_folder,
        "suite.workers": options.workers,
        "suite.timeoutSeconds": options.timeout_s,
        "suite.keepGoing": options.keep_going,
    }
    definitions = [f"-D{name}={value}" for name, value in properties.items()]
    return ["java", *JVM_FLAGS, *definitions, f"-javaagent:{installation.shim}", "-cp", installation.class_path(), "corelog.suite.Main"]


@contextlib.contextmanager
def running_jvm(installation: Installation, run_folder: pathlib.Path, options: JvmOptions) -> Iterator[subprocess.Popen[bytes]]:
    """Leaves no process behind."""
    data = run_folder / "data"
    data.mkdir(exist_ok=True)
    check_namespaces(data)
    command = in_namespaces(data, java_command(installation, run_folder, data, options))
    with (run_folder / "console.log").open("ab") as console:
        # In its own session, Ctrl-C does not stop the brokers under tests that would then be recorded as failed.
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=console, stderr=console, start_new_session=True)
    try:
        yield process
    finally:
        # The JVM goes first, for the same reason.
        process.kill()
        process.wait()
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        data.rmdir()
