"""An operator makes the same mistake on all brokers, as with a shared config template, and corrects it."""

import contextlib
import dataclasses
import pathlib
import shutil
import time
from collections.abc import Callable, Iterator

from harness import requests
from harness.failure import ClusterFailure, run

from .. import health
from ..administrator import INTERNAL_TOPICS
from ..history import Partition, Topic
from ..rig import BROKERS
from ..rounds import Round
from .script import Script

# Several session timeouts, in which a cluster could wrongly recover.
MISTAKE_LASTS_S = 8


@dataclasses.dataclass(frozen=True)
class Layout:
    """A broker's two log directories. The second is on a volume that only the broker mounts, so the lab sees the bare mount point."""

    first: pathlib.Path
    volume: pathlib.Path
    mount_point: pathlib.Path

    @property
    def second(self) -> pathlib.Path:
        return self.mount_point / "data"

    def has(self, log_dir: pathlib.Path, partition: Partition) -> bool:
        return ((self.first if log_dir == self.first else self.volume / "data") / str(partition)).is_dir()


LogDirs = Callable[[Layout], list[pathlib.Path]]


def both(layout: Layout) -> list[pathlib.Path]:
    return [layout.first, layout.second]


def only_first(layout: Layout) -> list[pathlib.Path]:
    return [layout.first]


class TwoDisks:
    """All brokers with two log directories. The caller must have stopped the reassignments."""

    def __init__(self, lab: Round, script: Script) -> None:
        self._lab, self._rig, self.script = lab, lab.rig, script
        self.layouts = {broker: Layout(disk.data, disk.path / "volume", disk.path / "mount") for broker, disk in lab.rig.disks.items()}
        self._configs = {broker: lab.rig.properties(broker).read_text() for broker in BROKERS}
        # The brokers on which each partition is in the second directory.
        self._moved: dict[Partition, list[int]] = {}
        # The partitions with all their replicas there.
        self._stranded: list[Partition] = []

    def stop_all(self, may_kill: bool = True) -> None:
        running = sorted(self._rig.running)
        if may_kill and self._lab.choices.random() < 0.5:
            self._lab.notes.append("killed")
            self._rig.kill(*running)
        else:
            self._rig.stop(*running)

    def start_all(self, log_dirs: LogDirs, is_mounted: bool = True) -> None:
        for broker, layout in self.layouts.items():
            config = self._configs[broker].replace(str(layout.first), ",".join(map(str, log_dirs(layout))))
            self._rig.configure(broker, config, ("--bind", layout.volume, layout.mount_point) if is_mounted else ())
        self._rig.start(*self._lab.choices.sample(BROKERS, len(BROKERS)))

    def add_second(self) -> None:
        """Moves all, some or none of each partition's replicas to the second directory."""
        lab = self._lab
        for layout in self.layouts.values():
            layout.volume.mkdir()
            layout.mount_point.mkdir()
        self.stop_all(may_kill=False)
        self.start_all(both)
        self._rig.await_health()
        internal = [Topic(name) for name in INTERNAL_TOPICS]
        placements = lab.placements([*lab.topics, *internal, *self.script.history.topics.values()])
        for number, (partition, placement) in enumerate(lab.choices.sample(sorted(placements.items()), len(placements))):
            count = 3 if partition == self.script.partition else (3, 0, 1, 3, 0, 2)[number % 6]
            self._moved[partition] = lab.choices.sample(placement.replicas, min(count, len(placement.replicas)))
            self._stranded += [partition] * (count == 3)
        self._move(lambda layout: layout.second)

    def remove_second(self) -> None:
        self._move(lambda layout: layout.first)
        self.stop_all(may_kill=False)
        if any((layout.volume / "data/__metadata").exists() for layout in self.layouts.values()):
            # A start without the first directory has moved the metadata log. It can move back only from a mounted volume.
            self.start_all(only_first)
            self._rig.await_health()
            self.stop_all(may_kill=False)
        self.start_all(only_first, is_mounted=False)
        self._rig.await_health()
        for layout in self.layouts.values():
            shutil.rmtree(layout.volume)
            shutil.rmtree(layout.mount_point)

    def _move(self, target: Callable[[Layout], pathlib.Path]) -> None:
        def has_moved(partition: Partition, broker: int) -> bool:
            layout = self.layouts[broker]
            if [log_dir for log_dir in both(layout) if layout.has(log_dir, partition)] == [target(layout)]:
                return True
            with contextlib.suppress(*requests.FAILURES):
                requests.move_to_directory(self._rig.cluster.clients[broker], partition, target(layout))
            return False

        replicas = [(partition, broker) for partition, brokers in self._moved.items() for broker in brokers]
        self._rig.require("the replicas move between the directories", lambda: all([has_moved(*replica) for replica in replicas]))

    def expect_offline(self) -> None:
        """The brokers run without their second directory. Only the partitions that need it stop, and the health check says why."""
        lab, rig = self._lab, self._rig
        rig.require("all brokers are ready", lambda: all(map(rig.is_ready, BROKERS)))
        self._expect_unhealthy()
        lab.expect_writes([partition for partition in lab.topics.partitions if not self._moved[partition]])
        needed = {str(self.layouts[broker].second) for partition in self._stranded for broker in self._moved[partition]}

        def names_directories() -> bool:
            report = rig.try_command("cluster", "health", "--json").stdout
            return all(log_dir in report for log_dir in needed)

        rig.require("the health check names the missing directories", names_directories)

    def start_wrongly(self, log_dirs: LogDirs) -> None:
        """With these directories, a broker may refuse to start."""
        rig = self._rig
        rig.may_exit.update(BROKERS)
        self.start_all(log_dirs)

        def has_settled() -> bool:
            # A broker without replicas in its omitted home directory starts, and then waits for a majority.
            return len(rig.running) <= len(BROKERS) // 2 or all(map(rig.is_ready, sorted(rig.running)))

        rig.require("each broker exits, is ready or lacks a majority", has_settled)
        self._lab.notes.append(f"{len(BROKERS) - len(rig.running)} starts refused")
        if rig.running:
            self._expect_unhealthy()
        rig.may_exit.clear()

    def _expect_unhealthy(self) -> None:
        until_s = time.monotonic() + MISTAKE_LASTS_S
        while time.monotonic() < until_s:
            if self._rig.is_healthy():
                health.check_leaders(self._rig, self._lab.history)
                raise ClusterFailure("wrongly-healthy", f"health says healthy without the directories of {self._stranded[0]}")
            for partition in self._stranded:
                for broker in self._moved[partition]:
                    with contextlib.suppress(*requests.FAILURES):
                        end = requests.list_offset(self._rig.cluster.clients[broker], partition, requests.LATEST)
                        raise ClusterFailure("empty-leader", f"broker {broker} leads {partition} without its log, which ends at {end}")
            self._rig.sleep(1)


@contextlib.contextmanager
def mistake(lab: Round) -> Iterator[TwoDisks]:
    """Yields stopped brokers. Afterwards they start with the right config and mounts, and must have every record without a further step."""
    with lab.administrator.without_moves(), lab.own_topic(lab.pick(1)) as only_replica:
        disks = TwoDisks(lab, Script(lab, only_replica))
        disks.add_second()
        lab.recover()
        disks.script.write()
        disks.stop_all()
        yield disks
        disks.stop_all()
        disks.start_all(both)
        lab.recover()
        disks.script.write()
        lab.audit_own(disks.script.history)
        disks.remove_second()


def all_omit_directory(lab: Round) -> None:
    """all brokers stop or are killed, and start once with their second directory missing from log.dirs"""
    with mistake(lab) as disks:
        disks.start_all(only_first, is_mounted=False)
        disks.expect_offline()


def all_lack_mount(lab: Round) -> None:
    """all brokers start once without their second disk, whose mount point hides the marker of an earlier replace-dir"""
    with mistake(lab) as disks:
        for layout in disks.layouts.values():
            layout.second.mkdir()
            run(lab.rig.binary, "log", "replace-dir", layout.second)
        disks.start_all(both)
        lab.recover()
        disks.stop_all()
        disks.start_all(both, is_mounted=False)
        disks.expect_offline()


def all_mistype_directory(lab: Round) -> None:
    """all brokers start once with a wrong path for their second directory"""
    with mistake(lab) as disks:
        disks.start_wrongly(lambda layout: [layout.first, layout.mount_point / "dtaa"])


def all_omit_home_directory(lab: Round) -> None:
    """all brokers start once with the directory of their metadata log missing from log.dirs"""
    with mistake(lab) as disks:
        disks.start_wrongly(lambda layout: [layout.second])


FAULTS = [all_omit_directory, all_lack_mount, all_mistype_directory, all_omit_home_directory]
