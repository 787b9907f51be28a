"""Makes a program see more CPUs than this machine has (tests/support/many_cpus.c). Unlike large_machine.py, it needs no Kafka client."""

import pathlib
import shlex
import subprocess
from collections.abc import Sequence

from .memory_limit import write_launcher
from .suite import CHECKOUT


def build_library(folder: pathlib.Path) -> pathlib.Path:
    """Returns the library to preload. CORELOG_TEST_CPUS then sets the number of CPUs."""
    folder.mkdir(parents=True, exist_ok=True)
    library = folder / "many_cpus.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", library, CHECKOUT / "tests/support/many_cpus.c", "-ldl"], check=True)
    return library


def launcher(binary: str | pathlib.Path, folder: pathlib.Path, cpu_counts: Sequence[int]) -> pathlib.Path:
    """Writes a program that runs `binary`. Node N of scripts/cluster sees the Nth count of CPUs, and any other command the first."""
    library = build_library(folder)
    cases = "".join(f"*/node-{node}/*) count={count} ;; " for node, count in enumerate(cpu_counts, 1))
    choice = f'case "$*" in {cases}*) count={cpu_counts[0]} ;; esac'
    start = f"LD_PRELOAD={shlex.quote(str(library))} CORELOG_TEST_CPUS=$count exec {shlex.quote(str(binary))}"
    return write_launcher(folder / "corelog", f"{choice}\n{start}")


def cpu_count_for(shard_count: int) -> int:
    """With four or more CPUs, the controller takes one."""
    return shard_count if shard_count < 4 else shard_count + 1
