"""The option --shards of scripts/versus-kafka."""

import dataclasses
import os
import pathlib
from collections.abc import Iterable

from harness import many_cpus

# A CPU set of the C library holds 1,024 CPUs, and the controller takes one.
SHARDS_MAX = 1023


def problem(shard_count: int, configs: Iterable[str]) -> str | None:
    if not 1 <= shard_count <= SHARDS_MAX:
        return f"--shards must be from 1 to {SHARDS_MAX}"
    if any(config.partition("=")[0].strip() == "cores" for config in configs):
        return "--shards and --set cores both choose the shards"
    return None


@dataclasses.dataclass(frozen=True)
class ShardChoice:
    shard_count: int
    broker_count: int

    @property
    def cpu_count(self) -> int:
        return many_cpus.cpu_count_for(self.shard_count)

    @property
    def simulates_cpus(self) -> bool:
        return self.cpu_count > len(os.sched_getaffinity(0))

    def configs(self) -> list[str]:
        """A list of cores, because `cores=auto` may run fewer shards."""
        if self.simulates_cpus:
            return [f"cores=0-{self.cpu_count - 1}", "cores.pinned=false"]
        return [f"cores={','.join(map(str, sorted(os.sched_getaffinity(0))[: self.cpu_count]))}"]

    def launcher(self, binary: pathlib.Path, folder: pathlib.Path) -> pathlib.Path:
        return many_cpus.launcher(binary, folder, [self.cpu_count]) if self.simulates_cpus else binary

    def note(self) -> str:
        core_count = len(os.sched_getaffinity(0))
        note = f"Corelog's shards per broker: {self.shard_count}."
        if self.cpu_count * self.broker_count > core_count:
            note += f" They share the machine's {core_count} cores, so CPU time and latency differ from those with a core for each."
        return note
