"""A broker that gains a second disk for one fault, and moves replicas between its two disks."""

import contextlib
import errno
import pathlib
import random
import re
import shutil
import tempfile
import threading
from collections.abc import Iterator

from harness import replicated, requests
from harness.failure import ClusterFailure, run

from ..administrator import INTERNAL_TOPICS
from ..history import Partition
from ..rounds import Round
from .copies import copy

MOVE_INTERVAL_S = 0.15
CRASH_COUNT = 3
MOVED = re.compile(r"moved a replica to another log directory topic=(\S+) partition=(\d+) directory=(\S+)")


def replicas_in(lab: Round, log_dir: pathlib.Path) -> list[Partition]:
    internal = [Partition(topic, number) for topic in INTERNAL_TOPICS for number in range(2)]
    return [partition for partition in lab.topics.partitions + internal if (log_dir / str(partition)).is_dir()]


def move(lab: Round, broker: int, partitions: list[Partition], log_dir: pathlib.Path) -> None:
    """Returns when the directory has these replicas, as far as the broker still has them, and its other directory has none of them."""
    (other,) = {lab.rig.disks[broker].data, lab.rig.spare_disk.data} - {log_dir}

    def have_moved() -> bool:
        left = set(partitions).intersection(replicas_in(lab, other))
        for partition in left:
            with contextlib.suppress(*requests.FAILURES):
                requests.move_to_directory(lab.rig.cluster.clients[broker], partition, log_dir)
        return not left

    lab.rig.require(f"the replicas of broker {broker} move to {log_dir}", have_moved)


@contextlib.contextmanager
def second_disk(lab: Round) -> Iterator[int]:
    """Yields a broker that has half of its replicas on the spare disk. Afterwards the disk is drained, and removed from log.dirs."""
    rig, broker = lab.rig, lab.pick_busy()
    first, second = rig.disks[broker].data, rig.spare_disk.data
    log_dirs = lab.choices.sample([str(first), str(second)], 2)
    with contextlib.ExitStack() as drained, rig.restarted_with(broker, lambda text: text.replace(str(first), ",".join(log_dirs))):
        rig.await_health()
        move(lab, broker, replicas_in(lab, first)[::2], second)
        yield broker
        rig.await_health()
        drained.enter_context(lab.administrator.without_moves())
        move(lab, broker, replicas_in(lab, second), first)
    rig.spare_disk.remount(replace=True)


@contextlib.contextmanager
def moving(lab: Round, broker: int) -> Iterator[None]:
    """Starts, redirects and cancels moves between the broker's disks."""
    choices, ended = random.Random(lab.choices.getrandbits(32)), threading.Event()
    log_dirs = [lab.rig.disks[broker].data, lab.rig.spare_disk.data]
    partitions = [partition for log_dir in log_dirs for partition in replicas_in(lab, log_dir)] or lab.topics.partitions

    def request_moves() -> None:
        while not ended.wait(MOVE_INTERVAL_S):
            with contextlib.suppress(*requests.FAILURES):
                requests.move_to_directory(lab.rig.cluster.clients[broker], choices.choice(partitions), choices.choice(log_dirs))

    thread = threading.Thread(target=request_moves, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
    # The moves that are left complete before the next step looks at the directories.
    lab.rig.sleep(1)


def moved_to_second_disk(lab: Round, broker: int) -> set[Partition]:
    """If the second disk fails just as such a move completes, the broker keeps the replica's old directory on the first disk."""
    log = lab.rig.log(broker).read_text(errors="replace").rpartition("starting Corelog")[2]
    targets = {Partition(topic, int(number)): directory for topic, number, directory in MOVED.findall(log)}
    return {partition for partition, directory in targets.items() if directory == str(lab.rig.spare_disk.data)}


def hold_with_first_disk_in_sync(lab: Round, broker: int) -> None:
    """The caller must have stopped the reassignments."""
    lab.hold(broker)

    def are_in_sync() -> bool:
        with contextlib.suppress(*requests.FAILURES):
            address = lab.rig.cluster.clients[broker]
            own = set(replicas_in(lab, lab.rig.disks[broker].data)) - moved_to_second_disk(lab, broker)
            states = [replicated.states(address, topic, requests.TIMEOUT_S)[number] for topic, number in own]
            return all(broker in state.isr for state in states if broker in state.replicas)
        return False

    lab.rig.require(f"the replicas on the first disk of broker {broker} are in sync", are_in_sync)


def kill_during_disk_moves(lab: Round) -> None:
    """a broker is killed or loses power three times while replicas move between its disks"""
    rig = lab.rig
    with second_disk(lab) as broker, moving(lab, broker):
        for _ in range(CRASH_COUNT):
            rig.sleep(lab.choices.uniform(1, 3))
            disks = [rig.disks[broker], rig.spare_disk] if lab.choices.random() < 0.6 else []

            def cut_power(_: int) -> None:
                for disk in disks:  # noqa: B023 (called at once)
                    disk.mount.shut_down()
                    disk.command("lose_power", lab.choices.getrandbits(32))

            rig.kill(broker, before_exit=cut_power)
            for disk in disks:
                disk.remount()
                rig.reboot(broker)
            rig.start(broker)
            rig.require(f"broker {broker} is ready", lambda: rig.is_ready(broker))


def second_disk_errors(lab: Round) -> None:
    """one of a broker's two disks fails all reads and writes with EIO, during moves"""
    rig = lab.rig
    with second_disk(lab) as broker, lab.administrator.without_moves():
        with moving(lab, broker):
            rig.sleep(1)
            rig.spare_disk.command("fail", ["read", "write"], errno.EIO)
        hold_with_first_disk_in_sync(lab, broker)
        rig.kill(broker)
        rig.spare_disk.remount(fsck=True)
        rig.start(broker)


def second_disk_hangs(lab: Round) -> None:
    """fsfreeze of one of a broker's two disks, during moves"""
    with second_disk(lab) as broker, moving(lab, broker):
        lab.rig.sleep(1)
        lab.rig.spare_disk.mount.freeze()
        lab.hold(broker)
        lab.rig.spare_disk.mount.thaw()


def second_disk_full(lab: Round) -> None:
    """another program takes all free space of one of a broker's two disks, during moves"""
    with second_disk(lab) as broker, lab.administrator.without_moves():
        with moving(lab, broker):
            # A broker releases preallocated space when its disk is full.
            for _ in range(4):
                lab.rig.spare_disk.fill()
                lab.rig.sleep(0.5)
        hold_with_first_disk_in_sync(lab, broker)
        lab.rig.spare_disk.remove_ballast()


def run_without_second_disk(lab: Round, broker: int) -> None:
    """Leaves the broker stopped, and the disk unmounted."""
    rig = lab.rig
    rig.stop(broker)
    rig.spare_disk.mount.remove()
    rig.start(broker)
    rig.require(f"broker {broker} starts without its second disk", lambda: rig.is_ready(broker))
    lab.hold(broker)
    rig.stop(broker)
    if created := sorted(rig.spare_disk.path.iterdir()):
        raise ClusterFailure("written-to-mount-point", f"broker {broker} created {created[0]} while the disk was not mounted")


def second_disk_missing(lab: Round) -> None:
    """a broker starts without one of its two disks, which returns later"""
    with second_disk(lab) as broker:
        run_without_second_disk(lab, broker)
        lab.rig.spare_disk.remount()
        lab.rig.start(broker)


def second_disk_replaced(lab: Round) -> None:
    """a broker starts without one of its two disks, and an empty disk is declared its replacement"""
    with second_disk(lab) as broker:
        run_without_second_disk(lab, broker)
        lab.rig.spare_disk.remount(replace=True)
        lab.rig.spare_disk.data.mkdir()
        run(lab.rig.binary, "log", "replace-dir", lab.rig.spare_disk.data)
        lab.rig.start(broker)


def second_disk_stale(lab: Round) -> None:
    """one of a broker's two disks returns to an earlier snapshot, after replicas have moved"""
    rig = lab.rig
    with second_disk(lab) as broker, tempfile.TemporaryDirectory(dir=rig.folder) as folder:
        rig.stop(broker)
        copy(rig.spare_disk.data, saved := pathlib.Path(folder, "data"))
        rig.start(broker)
        lab.recover()
        with moving(lab, broker):
            rig.sleep(2)
        rig.stop(broker)
        shutil.rmtree(rig.spare_disk.data)
        copy(saved, rig.spare_disk.data)
        rig.start(broker)


FAULTS = [
    kill_during_disk_moves,
    second_disk_errors,
    second_disk_hangs,
    second_disk_full,
    second_disk_missing,
    second_disk_replaced,
    second_disk_stale,
]
