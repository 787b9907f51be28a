"""The lab's cluster: a `LocalCluster` whose brokers each have a disk, a memory limit, a network namespace and a boot id."""

import contextlib
import http.client
import os
import pathlib
import shlex
import signal
import subprocess
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Sequence

from harness import large_machine, network
from harness.failure import ClusterFailure
from harness.local_cluster import LocalCluster
from harness.memory_limit import write_launcher

from . import machine, shard_counts
from .disk import Disk

# All five are voters, so the controller survives a fault of two brokers, and a partition has two brokers to move to.
BROKERS = (1, 2, 3, 4, 5)
MEMORY_BYTES = 384 << 20
# What each shard after the first adds to a broker's memory limit.
SHARD_MEMORY_BYTES = 128 << 20
# The bounds decide only whether something happens at all, so they leave room for an overloaded machine.
RECOVERY_BOUND_S = 120
POLL_S = 0.25
CONFIGS = [
    "auto.create.topics.enable=false",
    "group.initial.rebalance.delay.ms=0",
    "group.share.delivery.count.limit=25",
    "group.share.heartbeat.interval.ms=1000",
    "group.share.max.delivery.count.limit=25",
    "group.share.min.heartbeat.interval.ms=1000",
    "group.share.min.record.lock.duration.ms=5000",
    "group.share.record.lock.duration.ms=5000",
    "leader.imbalance.check.interval.seconds=20",
    "log.cleaner.backoff.ms=1000",
    "log.retention.check.interval.ms=2000",
    "log.segment.delete.delay.ms=1000",
    "metadata.log.max.record.bytes.between.snapshots=100000",
    "offsets.topic.num.partitions=2",
    "offsets.topic.segment.bytes=1048576",
    "replica.lag.time.max.ms=10000",
    "self.healing.delay.ms=5000",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
    "transaction.state.log.num.partitions=2",
    "transaction.state.log.segment.bytes=1048576",
]


class Rig:
    def __init__(self, binary: pathlib.Path, claim: machine.Claim, undo: contextlib.ExitStack, counts: Iterator[int]) -> None:
        self.binary, self.claim, self.folder = binary, claim, claim.folder
        self.clients_log = self.folder / "clients.log"
        self.network = network.Network(self.folder, BROKERS, undo)
        self.disks = {broker: Disk(claim, self.folder / f"node-{broker}") for broker in BROKERS}
        self.store = Disk(claim, self.folder / "store")
        self.store.data.mkdir()
        # The second disk of whichever broker a fault gives it to.
        self.spare_disk = Disk(claim, self.folder / "spare")
        self.store_configs = ["remote.log.storage.system.enable=true", f"remote.storage.url={self.store.data.as_uri()}"]
        self.memory = {broker: claim.create_group(broker) for broker in BROKERS}
        self._memory_bytes = dict.fromkeys(BROKERS, MEMORY_BYTES)
        self._counts, self._many_cpus = counts, large_machine.build_library(self.folder)
        self._shard_counts = dict.fromkeys(BROKERS, 1)
        self._mounts: dict[int, Sequence[object]] = dict.fromkeys(BROKERS, ())
        # The notes of the current step, which list the starts with several shards.
        self.start_notes: list[str] = []
        self.running: set[int] = set()
        # Brokers whose disk is failing. They may exit with an error, but not panic.
        self.may_exit: set[int] = set()
        for broker in BROKERS:
            self.reboot(broker)

    def limit_memory(self, broker: int, size_bytes: int) -> None:
        """`size_bytes` is the limit with one shard."""
        self._memory_bytes[broker] = size_bytes
        self.memory[broker].limit(size_bytes + (self._shard_counts[broker] - 1) * SHARD_MEMORY_BYTES)

    def _prepare_start(self, broker: int) -> None:
        count = self._shard_counts[broker] = next(self._counts)
        if count > 1:
            self.start_notes.append(f"{count} shards on broker {broker}")
        self.limit_memory(broker, self._memory_bytes[broker])
        self._write_launcher(broker)

    def _write_launcher(self, broker: int) -> None:
        def quoted(path: pathlib.Path) -> str:
            return shlex.quote(str(path))

        mounts = [("--bind", self._boot_id(broker), "/proc/sys/kernel/random/boot_id"), *filter(None, [self._mounts[broker]])]
        boot = "".join(f"mount {shlex.join(map(str, arguments))} && " for arguments in mounts)
        if (cpu_count := shard_counts.cpu_count(self._shard_counts[broker])) == 1:
            boot += 'exec "$0" "$@"'
        else:
            # A list, because `cores=auto` would run fewer shards within the memory limit.
            boot += f'LD_PRELOAD={quoted(self._many_cpus)} CORELOG_TEST_CPUS={cpu_count} exec "$0" "$@" --set cores=0-{cpu_count - 1}'
        write_launcher(
            self.folder / f"node-{broker}/launch",
            f"echo $$ >{quoted(self.memory[broker].path / 'cgroup.procs')} && "
            f"exec nsenter --net={quoted(self.network.namespaces[broker])} unshare --mount --propagation slave "
            f"sh -c {shlex.quote(boot)} {quoted(self.binary)}",
        )

    def start_cluster(self, configs: Iterable[str]) -> None:
        # scripts/cluster runs `BINARY broker --config NODE_FOLDER/server.properties`.
        launcher = write_launcher(self.folder / "launch", 'exec "${3%/*}/launch"')
        own = [f"log.dirs={self.folder}/node-{{id}}/disk/data", f"cores={min(os.sched_getaffinity(0))}"]
        own += self.store_configs
        for broker in BROKERS:
            self._prepare_start(broker)
        try:
            self.cluster = LocalCluster(
                launcher, self.folder, len(BROKERS), [*own, *CONFIGS, *configs], 9092, flags=["--host", network.HOST]
            )
        except AssertionError as error:
            raise ClusterFailure("no-start", str(error).partition("scripts/cluster: ")[2] or str(error)) from None
        self.cluster.binary = self.binary
        self.running = set(BROKERS)
        self.await_health()

    @property
    def bootstrap(self) -> str:
        return str(self.cluster.bootstrap)

    def log(self, broker: int) -> pathlib.Path:
        return self.folder / f"node-{broker}/broker.log"

    def properties(self, broker: int) -> pathlib.Path:
        return self.folder / f"node-{broker}/server.properties"

    def configure(self, broker: int, config: str, mount: Sequence[object] = ()) -> None:
        """The broker's next starts use this config file, and a mount that only this broker sees."""
        self.properties(broker).write_text(config)
        self._mounts[broker] = mount

    def _boot_id(self, broker: int) -> pathlib.Path:
        return self.folder / f"node-{broker}/boot_id"

    def reboot(self, broker: int) -> None:
        self._boot_id(broker).write_text(f"{uuid.uuid4()}\n")

    def signal(self, brokers: Iterable[int], number: signal.Signals) -> None:
        for broker in self.running.intersection(brokers):
            os.kill(self.cluster.pids[broker], number)

    def start(self, *brokers: int) -> None:
        for broker in brokers:
            assert broker not in self.running
            self._prepare_start(broker)
            self.cluster.script("restart", broker, "--no-wait")
            self.running.add(broker)

    def kill(self, *brokers: int, before_exit: Callable[[int], None] = lambda _: None) -> None:
        """No broker sees another one die. `before_exit` runs for each broker when it no longer executes."""
        self.check()
        self.signal(brokers, signal.SIGSTOP)
        self.signal(brokers, signal.SIGKILL)
        for broker in brokers:
            before_exit(broker)
        self._await_exit(brokers, -signal.SIGKILL)

    def stop(self, *brokers: int) -> None:
        self.signal(brokers, signal.SIGTERM)
        self._await_exit(brokers, 0)

    def _await_exit(self, brokers: Iterable[int], code: int) -> None:
        deadline_s = time.monotonic() + RECOVERY_BOUND_S
        while waiting := self.running.intersection(brokers):
            if time.monotonic() > deadline_s:
                raise ClusterFailure("no-exit", f"brokers {sorted(waiting)} did not exit within {RECOVERY_BOUND_S} s")
            for broker in waiting:
                self._reap(broker, code)
            time.sleep(0.01)

    def _reap(self, broker: int, expected_code: int | None) -> None:
        pid, status = os.waitpid(self.cluster.pids[broker], os.WNOHANG)
        if not pid:
            return
        self.running.remove(broker)
        code = os.waitstatus_to_exitcode(status)
        if self.memory[broker].oom_kill_count():
            raise ClusterFailure("out-of-memory", f"the kernel killed broker {broker} at its memory limit")
        if code != expected_code and not (code == 1 and broker in self.may_exit):
            last_lines = " | ".join(self.log(broker).read_text(errors="replace").splitlines()[-2:])
            raise ClusterFailure("broker-exit", f"broker {broker} exited with {code}: {last_lines}")

    def check(self) -> None:
        """Fails if a broker has exited by itself."""
        for broker in sorted(self.running):
            self._reap(broker, None)

    def wait(self, holds: Callable[[], object], bound_s: float, poll_s: float = POLL_S) -> bool:
        deadline_s = time.monotonic() + bound_s
        while True:
            self.check()
            if holds():
                return True
            if time.monotonic() >= deadline_s:
                return False
            time.sleep(max(0, min(poll_s, deadline_s - time.monotonic())))

    def sleep(self, seconds: float) -> None:
        self.wait(lambda: False, seconds)

    def require(self, what: str, holds: Callable[[], object]) -> None:
        if not self.wait(holds, RECOVERY_BOUND_S):
            raise ClusterFailure("no-recovery", f"not within {RECOVERY_BOUND_S} s: {what}")

    def is_ready(self, broker: int) -> bool:
        try:
            self.cluster.page(broker, "/readyz")
        except (OSError, http.client.HTTPException):
            return False
        return True

    def try_command(self, *arguments: object, avoiding: Iterable[int] = ()) -> subprocess.CompletedProcess[str]:
        """Runs a cluster command of `corelog`."""
        bootstrap = ",".join(self.cluster.clients[broker] for broker in BROKERS if broker not in avoiding)
        command = [str(word) for word in (self.binary, *arguments, "--bootstrap", bootstrap, "--timeout", "5s")]
        try:
            return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=RECOVERY_BOUND_S)
        except subprocess.TimeoutExpired:
            return subprocess.CompletedProcess(command, 1, "", "the command did not finish")

    def command(self, *arguments: object, avoiding: Iterable[int] = (), done_if: str | None = None) -> str:
        """Repeats a command until it succeeds, or until its error contains `done_if` because an earlier attempt took effect."""
        attempts = []

        def succeeds() -> bool:
            attempts.append(attempt := self.try_command(*arguments, avoiding=avoiding))
            return attempt.returncode == 0 or (done_if is not None and done_if in attempt.stderr)

        if not self.wait(succeeds, RECOVERY_BOUND_S, 2 * POLL_S):
            output = " ".join((attempts[-1].stdout + attempts[-1].stderr).split())
            raise ClusterFailure(
                "no-recovery", f"'corelog {' '.join(map(str, arguments))}' failed for {RECOVERY_BOUND_S} s: {output[:600]}"
            )
        return attempts[-1].stdout

    @contextlib.contextmanager
    def configured(self, name: str, value: object, brokers: Sequence[int] = BROKERS) -> Iterator[None]:
        """Sets a dynamic config. When the context ends, all brokers must be able to become healthy."""
        for broker in brokers:
            self.command("config", "alter", "--broker", broker, "--set", f"{name}={value}")
        yield
        self.await_health()
        for broker in brokers:
            self.command("config", "alter", "--broker", broker, "--unset", name)

    @contextlib.contextmanager
    def restarted_with(self, broker: int, edit: Callable[[str], str] = str, mount: Sequence[object] = ()) -> Iterator[None]:
        """Within the context, the broker runs with an edited config file, and with a mount that only this broker sees."""
        original = self.properties(broker).read_text()

        def restart(text: str, mount: Sequence[object]) -> None:
            self.stop(broker)
            self.configure(broker, text, mount)
            self.start(broker)
            self.require(f"broker {broker} is ready", lambda: self.is_ready(broker))

        restart(edit(original), mount)
        yield
        restart(original, ())

    def is_healthy(self, *avoiding: int) -> bool:
        return self.try_command("cluster", "health", avoiding=avoiding).returncode == 0

    def await_health(self) -> None:
        for broker in BROKERS:
            self.require(f"broker {broker} is ready", lambda: self.is_ready(broker))  # noqa: B023 (called at once)
        self.command("cluster", "health")


@contextlib.contextmanager
def assembled(binary: pathlib.Path, data: pathlib.Path, counts: Iterator[int]) -> Iterator[Rig]:
    with machine.claim(data) as claim, contextlib.ExitStack() as undo:
        yield Rig(binary, claim, undo, counts)
