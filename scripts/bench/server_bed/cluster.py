"""The brokers of one run, each on its own disk, and what they use in a window of time."""

import contextlib
import pathlib
import time
from collections.abc import Callable, Iterator, Sequence

from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec
from harness import procfs
from harness.broker import Corelog, log_tail
from harness.failure import LabError, run
from harness.ports import reserve

from .. import brokers, fetch
from ..shard_choice import ShardChoice
from . import disk
from .counts import DiskCounts, Usage
from .distance import Distance
from .setup import KAFKA, Setup

Broker = Corelog | brokers.BenchKafka

HOST = "127.0.0.1"
WAIT_S = 180
OFFSETS_WAIT_S = 15
# Linux's default vm.dirty_expire_centisecs. The bed syncs its disks this often, so that the counts do not depend on the machine's value.
WRITE_BACK_INTERVAL_S = 30
# All brokers and clients share the machine's cores. A broker that waits for a core has not failed.
PATIENT = ["broker.session.timeout.ms=30000", "controller.quorum.election.timeout.ms=5000"]


class Cluster:
    def __init__(self, setup: Setup, folder: pathlib.Path, members: Sequence[Broker], disks: Sequence[disk.Disk]) -> None:
        self.setup, self.folder, self.members, self.disks = setup, folder, members, disks
        self.pids: list[int] = [member.process.pid for member in members if member.process]
        self.bootstrap = ",".join(member.bootstrap for member in members)
        await_true("all brokers are registered", lambda: len(self._admin().list_topics(timeout=WAIT_S).brokers) == len(members))

    def _admin(self) -> AdminClient:
        """A new client for each call: one that asked while a topic had no leaders can stay stuck with that metadata."""
        return AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})

    def create_topic(self, name: str, partitions: int) -> None:
        """Returns when every partition's leader serves it."""
        admin, topic = self._admin(), NewTopic(name, partitions, self.setup.replicas)
        admin.create_topics([topic], operation_timeout=WAIT_S, request_timeout=WAIT_S)[name].result()

        def is_served() -> bool:
            with contextlib.suppress(KafkaException):
                return self.record_count(name, partitions) == 0
            return False

        await_true(f"the partitions of {name} have leaders", is_served)

    def record_count(self, topic: str, partitions: int) -> int:
        admin = self._admin()
        latest = {TopicPartition(topic, index): OffsetSpec.latest() for index in range(partitions)}
        return sum(future.result().offset for future in admin.list_offsets(latest, request_timeout=OFFSETS_WAIT_S).values())

    def measure(self, seconds: float) -> Usage:
        """Watches the running load. The window starts and ends with a sync, so it counts the writes that the page cache delays."""
        self.sync()
        meter = Meter(self)
        end_s = meter.start_s + seconds
        while (left_s := end_s - time.monotonic()) > 1:
            time.sleep(min(left_s, WRITE_BACK_INTERVAL_S))
            self.sync()
        return meter.read()

    def sync(self) -> None:
        run("sync", "--file-system", *(each.path for each in self.disks))

    def require_running(self) -> None:
        for member in self.members:
            if not member.is_running():
                raise LabError(f"a broker has exited:\n{log_tail(member)}")


class Meter:
    """Counts from its creation."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.start_s, self._disk, self._cpu_s = self._totals()

    def _totals(self) -> tuple[float, DiskCounts, float]:
        self._cluster.require_running()
        cpu_s = sum(map(procfs.cpu_seconds, self._cluster.pids)) / len(self._cluster.pids)
        return time.monotonic(), DiskCounts.mean([each.counts() for each in self._cluster.disks]), cpu_s

    def read(self) -> Usage:
        now_s, counts, cpu_s = self._totals()
        return Usage(now_s - self.start_s, counts.since(self._disk), cpu_s - self._cpu_s)


def await_true(what: str, holds: Callable[[], bool]) -> None:
    deadline_s = time.monotonic() + WAIT_S
    while not holds():
        if time.monotonic() > deadline_s:
            raise LabError(f"not within {WAIT_S} s: {what}")
        time.sleep(0.5)


@contextlib.contextmanager
def started(setup: Setup, folder: pathlib.Path) -> Iterator[Cluster]:
    with contextlib.ExitStack() as undo:
        folders = [folder / f"node-{node}" for node in range(1, setup.brokers + 1)]
        disks = []
        for own in folders:
            own.mkdir()
            disks.append(undo.enter_context(disk.mounted(own, setup)))
        distance = Distance(folder, setup.round_trip_ms if setup.brokers > 1 else 0, undo)
        members = (kafka_brokers if setup.product == KAFKA else corelog_brokers)(setup, folders, distance)
        for member, own_disk in zip(members, disks, strict=True):
            member.data_dir, member.detached = own_disk.path / "data", True
            member.spawn()
            undo.callback(kill, member)
        for member in members:
            member.wait_until_ready()
        yield Cluster(setup, folder, members, disks)


def kill(member: Broker) -> None:
    if member.is_running():
        member.kill9()


def voters(ports: Sequence[int]) -> str:
    return "controller.quorum.voters=" + ",".join(f"{node}@{HOST}:{port}" for node, port in enumerate(ports, 1))


def corelog_brokers(setup: Setup, folders: Sequence[pathlib.Path], distance: Distance) -> list[Broker]:
    choice = ShardChoice(setup.shards, setup.brokers)
    binary = choice.launcher(setup.binary, folders[0].parent / "launcher")
    ports = reserve(setup.brokers)
    advertised = [distance.port_to(port) for port in ports]
    members: list[Broker] = []
    for index, folder in enumerate(folders):
        configs = [f"node.id={index + 1}", f"peer.listener={HOST}:{ports[index]}", f"advertised.peer.listener={HOST}:{advertised[index]}"]
        configs += [voters(advertised), *choice.configs(), "cores.pinned=false", *PATIENT, *setup.configs]
        members.append(Corelog(str(binary), folder, configs, cache_bytes=setup.cache_mib << 20))
    return members


def kafka_brokers(setup: Setup, folders: Sequence[pathlib.Path], distance: Distance) -> list[Broker]:
    ports = [reserve(3) for _ in folders]
    controllers = [distance.port_to(controller) for _, controller, _ in ports]
    members: list[Broker] = []
    for index, (folder, (client, controller, peer)) in enumerate(zip(folders, ports, strict=True)):
        advertised = f"CONTROLLER://{HOST}:{controllers[index]},PEER://{HOST}:{distance.port_to(peer)}"
        # These replace the harness's values, which come earlier in the file.
        configs = [
            f"log.dirs={folder}/disk/data",
            f"listeners=PLAINTEXT://{HOST}:{client},CONTROLLER://{HOST}:{controller},PEER://{HOST}:{peer}",
            f"advertised.listeners=PLAINTEXT://{HOST}:{client},{advertised}",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PEER:PLAINTEXT",
            "inter.broker.listener.name=PEER",
            voters(controllers),
            f"offsets.topic.replication.factor={setup.replicas}",
            f"transaction.state.log.replication.factor={setup.replicas}",
            f"transaction.state.log.min.isr={min(2, setup.replicas)}",
        ]
        configs += [*brokers.KAFKA_SETTINGS, *PATIENT]
        members.append(brokers.BenchKafka(fetch.kafka_libs(), folder, configs, index + 1, [own[:2] for own in ports]))
    return members
