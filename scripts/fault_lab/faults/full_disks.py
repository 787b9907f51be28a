"""Disks that fill up."""

from harness.failure import ClusterFailure

from ..rounds import PROGRESS_BOUND_S, Round
from . import bulk
from .devices import cut_power

# Above log.dirs.reserve.watermark, at which followers stop replicating.
FOLLOWER_USAGE = 0.995
# An eighth of a disk, so that deleting them ends the shortage.
BULK_BATCH_BYTES, BULK_BATCH_COUNT = 1_000_000, 96


def fill(lab: Round, brokers: list[int], usage: float = 1.0) -> None:
    # A broker releases preallocated space when its disk is full.
    for _ in range(4):
        for broker in brokers:
            lab.rig.disks[broker].fill(usage)
        lab.rig.sleep(0.5)


def full_disk(lab: Round) -> None:
    """another program takes all free space of one disk"""
    broker = lab.pick_busy()
    fill(lab, [broker])
    lab.hold(broker)
    lab.rig.disks[broker].remove_ballast()


def full_disk_power_cut(lab: Round) -> None:
    """a broker with a full disk loses power, and must start on that disk"""
    broker = lab.pick_busy()
    # The power cut then also takes what the start has written and not synced.
    lab.rig.kill(broker)
    lab.rig.start(broker)
    lab.rig.await_health()
    if lab.choices.random() < 0.5:
        fill(lab, [broker])
    cut_power(lab, broker)
    lab.rig.disks[broker].fill()
    lab.rig.start(broker)
    lab.hold(broker)
    lab.rig.require(f"broker {broker} starts on its full disk", lambda: lab.rig.is_ready(broker))
    lab.rig.disks[broker].remove_ballast()


def two_full_followers(lab: Round) -> None:
    """two followers' disks are full until one of the runbook's remedies frees space, without a restart"""
    _, *followers = replicas = lab.pick(3)
    remedy = lab.choices.choice(["retention.ms", "retention.bytes", "delete-records", "delete-topic"])
    lab.notes.append(remedy)
    # The hard case is one segment that also has uncommitted records, but retention.bytes never deletes a log's only segment.
    configs: dict[str, object] = {"segment.bytes": 8 << 20} if remedy == "retention.bytes" else {}
    with lab.administrator.without_moves(), lab.own_topic(replicas, configs) as topic:
        remedies: dict[str, list[object]] = {
            "retention.ms": ["config", "alter", "--topic", topic.name, "--set", "retention.ms=1000"],
            "retention.bytes": ["config", "alter", "--topic", topic.name, "--set", "retention.bytes=1000000"],
            "delete-records": ["topic", "delete-records", topic.name, "--before-offset", BULK_BATCH_COUNT, "--yes"],
            "delete-topic": ["topic", "delete", topic.name],
        }
        bulk.write(lab, topic, [BULK_BATCH_BYTES] * BULK_BATCH_COUNT)
        fill(lab, followers, FOLLOWER_USAGE)
        # A follower leaves the ISR when it cannot write a record.
        bulk.offer(lab, topic.partitions[0], BULK_BATCH_BYTES)
        lab.hold(*followers)

        def has_room() -> bool:
            # Only the effect counts: the command may time out while it waits for the followers.
            lab.rig.try_command(*remedies[remedy])
            return all(lab.rig.disks[broker].usage() < 0.94 for broker in followers)

        if not lab.rig.wait(has_room, PROGRESS_BOUND_S, 2):
            raise ClusterFailure("no-recovery", f"{remedy} freed no space on the full followers {followers} within {PROGRESS_BOUND_S} s")
        lab.recover()
        for broker in followers:
            lab.rig.disks[broker].remove_ballast()


FAULTS = [full_disk, full_disk_power_cut, two_full_followers]
