"""Disks that hang, fail, lie or lose power."""

import contextlib
import errno
import time
from collections.abc import Iterator, Sequence

from harness.failure import ClusterFailure

from ..checker import POWER_CUT_WINDOW_S
from ..rig import BROKERS
from ..rounds import Round
from .script import Script

SLOW_BYTES_PER_S = 2_000_000
# Three times the default of log.dirs.hang.timeout.ms.
HUNG_LEADER_BOUND_S = 15


def cut_power(lab: Round, *brokers: int, reboots: bool = True, also_killed: Sequence[int] = ()) -> None:
    """Each disk loses what ext4 has not committed, and some of the writes in its cache. The brokers stay down."""
    seed = lab.choices.getrandbits(32)

    def cut(broker: int) -> None:
        if broker in brokers:
            lab.rig.disks[broker].mount.shut_down()
            lab.rig.disks[broker].command("lose_power", seed + broker)

    lab.rig.kill(*brokers, *also_killed, before_exit=cut)
    for broker in brokers:
        lab.rig.disks[broker].remount()
        if reboots:
            lab.rig.reboot(broker)


@contextlib.contextmanager
def failing(lab: Round, broker: int, operations: list[str], code: int = errno.EIO) -> Iterator[None]:
    """The disk fails these operations. Afterwards it is repaired, and the broker restarts without a reboot."""
    lab.rig.may_exit.add(broker)
    lab.rig.disks[broker].command("fail", operations, code)
    yield
    lab.rig.kill(broker)
    lab.rig.may_exit.remove(broker)
    lab.rig.disks[broker].remount(fsck=True)
    lab.rig.start(broker)


def hung_disk(lab: Round) -> None:
    """fsfreeze of a leader's disk"""
    # Any metadata change would block the broker on its metadata log. It would then be fenced without having noticed the hang.
    with (
        lab.administrator.without_moves(),
        lab.rig.configured("replica.lag.time.max.ms", 600_000),
        lab.rig.configured("auto.leader.rebalance.enable", "false"),
    ):
        broker = lab.pick_busy()
        lab.rig.disks[broker].mount.freeze()
        frozen_s = time.monotonic()

        def leads_nothing() -> bool:
            return all(placement.leader != broker for placement in lab.placements(lab.topics, broker).values())

        if not lab.rig.wait(leads_nothing, HUNG_LEADER_BOUND_S):
            raise ClusterFailure("no-failover", f"broker {broker} still leads partitions {HUNG_LEADER_BOUND_S} s after its disk hung")
        lab.notes.append(f"leadership lost after {time.monotonic() - frozen_s:.1f} s")
        lab.hold(broker)
        lab.rig.disks[broker].mount.thaw()


def hung_disk_during_moves(lab: Round) -> None:
    """fsfreeze of a leader's disk while the metadata changes"""
    broker = lab.pick_busy()
    lab.rig.disks[broker].mount.freeze()
    lab.hold(broker)
    lab.rig.disks[broker].mount.thaw()


def slow_disk(lab: Round) -> None:
    """one disk reads and writes 2 MB/s"""
    broker = lab.pick_busy()
    lab.rig.disks[broker].command("throttle", SLOW_BYTES_PER_S)
    lab.hold(broker)
    lab.rig.disks[broker].command("throttle", 0)


def io_errors(lab: Round) -> None:
    """one disk fails all reads and writes with EIO"""
    broker = lab.pick_busy()
    with failing(lab, broker, ["read", "write"]):
        lab.hold(broker)


def sync_errors(lab: Round) -> None:
    """one disk fails its flushes with EIO"""
    broker = lab.pick_busy()
    with failing(lab, broker, ["flush"]):
        lab.hold(broker)


def thin_volume_full(lab: Round) -> None:
    """one disk fails its writes with ENOSPC, although its file system has room"""
    broker = lab.pick_busy()
    with failing(lab, broker, ["write"], errno.ENOSPC):
        lab.hold(broker)


def spoil_write(lab: Round, how: str) -> None:
    broker = lab.pick_busy()
    disk = lab.rig.disks[broker]
    disk.command("spoil_next_write", how)
    if not lab.rig.wait(lambda: not disk.command("status"), 10, 0.02):
        lab.notes.append("the broker wrote no records")
    # The broker has the records in memory, so only a restart makes it read them.
    lab.rig.sleep(lab.choices.choice([0, 3]))
    lab.rig.kill(broker)
    disk.command("repair")
    lab.rig.start(broker)


def torn_write(lab: Round) -> None:
    """a disk stores only the start of one write and reports success, and its broker is killed"""
    spoil_write(lab, "torn")


def misdirected_write(lab: Round) -> None:
    """a disk stores one write in the place of an earlier one, and its broker is killed"""
    spoil_write(lab, "misdirected")


def power_cut(lab: Round) -> None:
    """one broker loses power, with a volatile disk cache"""
    broker = lab.pick_busy()
    cut_power(lab, broker)
    lab.hold(broker)
    lab.rig.start(broker)


def failed_volume(lab: Round) -> None:
    """one volume loses its newest writes and is mounted again without a reboot"""
    broker = lab.pick_busy()
    cut_power(lab, broker, reboots=False)
    lab.rig.start(broker)


def cut_all(lab: Round, reboots: bool) -> None:
    lab.administrator.stop()
    with lab.clients.paused():
        lab.history.power_cut_s = time.monotonic()
        cut_power(lab, *BROKERS, reboots=reboots)
        lab.clients.kill()
    lab.rig.start(*lab.choices.sample(BROKERS, len(BROKERS)))


def power_cut_all(lab: Round) -> None:
    """all brokers and clients lose power, which ends the round"""
    cut_all(lab, reboots=True)


def failed_volume_all(lab: Round) -> None:
    """all volumes lose their newest writes and are mounted again without a reboot, which ends the round"""
    cut_all(lab, reboots=False)


def only_replica_failed_volume(lab: Round) -> None:
    """the only replica's volume is mounted again without a reboot; the synced records must survive"""
    (broker,) = lab.pick(1)
    with lab.own_topic([broker]) as topic:
        script = Script(lab, topic)
        for _ in range(20):
            script.write()
        lab.rig.sleep(POWER_CUT_WINDOW_S)
        script.history.destroyed = {script.write() for _ in range(20)}
        cut_power(lab, broker, reboots=False)
        lab.rig.start(broker)
        lab.audit_own(script.history)


FAULTS = [
    hung_disk,
    hung_disk_during_moves,
    slow_disk,
    io_errors,
    sync_errors,
    thin_volume_full,
    torn_write,
    misdirected_write,
    power_cut,
    failed_volume,
    power_cut_all,
    failed_volume_all,
    only_replica_failed_volume,
]
