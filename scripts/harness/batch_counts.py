"""Counts what the brokers do to append one small batch, replicate it and deliver it to a consumer. `keyed_steps` is the load."""

import contextlib
import dataclasses
import pathlib
import shlex
from collections.abc import Callable, Iterator

from . import keyed_steps, large_machine, requests
from .local_cluster import LocalCluster, run, until
from .memory_limit import write_launcher
from .request_counts import Counts, call_counter, callgrind, instruction_count

TOPIC = "keyed"
WARM_UP_STEPS = 100
# No ack waits for a sync, as in Kafka. A slow step would otherwise have more than its share of the syncs and the ticks.
CONFIGS = ["log.flush.only.replica=false", "broker.session.timeout.ms=20000", "controller.quorum.election.timeout.ms=3000"]
FLUSH_MS = 10_000


def is_served(cluster: LocalCluster) -> bool:
    """A broker under Callgrind opens its partitions long after the others."""
    try:
        for partition, placement in requests.placements(cluster.clients[1], TOPIC).items():
            requests.list_offset(cluster.clients[placement.leader], partition, requests.LATEST)
    except (*requests.FAILURES, KeyError):
        return False
    return True


@dataclasses.dataclass(frozen=True)
class BatchCounts:
    broker: pathlib.Path
    # Each of them has a replica of every partition.
    broker_count: int = 1
    shard_count: int = 2
    step_count: int = 400

    @contextlib.contextmanager
    def _warm(self, folder: pathlib.Path, start: str, configs: list[str]) -> Iterator[tuple[LocalCluster, keyed_steps.Steps]]:
        """`start` are the shell commands that precede a node's program."""
        library = large_machine.build_library(folder)
        cpus = f"export LD_PRELOAD={shlex.quote(str(library))} CORELOG_TEST_CPUS={large_machine.cpu_count_for(self.shard_count)}"
        launcher = write_launcher(folder / "corelog", f"{cpus}\n{start} {shlex.quote(str(self.broker))}")
        with LocalCluster(launcher, folder / "cluster", self.broker_count, [*CONFIGS, *configs]) as cluster:
            cluster.await_whole()
            layout = ["-p", keyed_steps.PARTITION_COUNT, "-r", self.broker_count, "--set", f"flush.ms={FLUSH_MS}"]
            run(self.broker, "topic", "create", TOPIC, *layout, "-b", cluster.bootstrap, "--timeout", "60s")
            until("every partition has a leader that serves it", lambda: is_served(cluster))
            with keyed_steps.connected(cluster, TOPIC, consumer_count=1) as steps:
                steps.run(WARM_UP_STEPS)
                yield cluster, steps

    def _per_batch(self, steps: keyed_steps.Steps, sample: Callable[[], Counts]) -> Counts:
        first_count, before = steps.batch_count, sample()
        steps.run(self.step_count)
        return {name: (count - before[name]) / (steps.batch_count - first_count) for name, count in sample().items()}

    def calls(self, folder: pathlib.Path) -> Counts:
        library, file, sample = call_counter(folder)
        start = f'CALL_COUNTER_FILE={shlex.quote(str(file))} LD_PRELOAD="$LD_PRELOAD "{shlex.quote(str(library))} exec'
        with self._warm(folder, start, []) as (_, steps):
            return self._per_batch(steps, sample)

    def instructions(self, folder: pathlib.Path) -> Counts:
        """Counts the first broker, whose share of the work equals the others'. Leaves its profile in `folder`/callgrind.2."""
        valgrind = shlex.join([*callgrind(folder), "--instr-atstart=no", str(self.broker)])
        start = f'case "$*" in */node-1/*) exec {valgrind} "$@" ;; esac\nexec'
        with self._warm(folder, start, ["io.backend=epoll"]) as (cluster, steps):
            run("vgdb", f"--pid={cluster.pids[1]}", "instrumentation", "on")
            return self._per_batch(steps, lambda: {"instructions": self.broker_count * instruction_count(cluster.pids[1], folder)})
