"""Files that change or vanish while their broker is down."""

import os
import pathlib
import shutil
from collections.abc import Callable

from harness.failure import LabError

from ..audit import CRC_END, records_of, split_batches
from ..rig import BROKERS
from ..rounds import Round
from ..writer import value_of
from .devices import cut_power
from .script import Script

# The other replicas must return well within the time for which a lone replica refuses writes after an unclean stop.
HEAD_START_S, READY_WAIT_S = 2, 8


def flip_bit(file: pathlib.Path, position: int, bit: int = 0) -> None:
    with file.open("r+b") as content:
        os.pwrite(content.fileno(), bytes([os.pread(content.fileno(), 1, position)[0] ^ 1 << bit]), position)
        os.fsync(content.fileno())


def locate(folder: pathlib.Path, pattern: str, record_id: str) -> list[tuple[pathlib.Path, int]]:
    """The files that have the record, and its last position in each."""
    positions = ((file, file.read_bytes().rfind(value_of(record_id))) for file in sorted(folder.glob(pattern)))
    return [(file, position) for file, position in positions if position >= 0]


def replica_folders(lab: Round, broker: int) -> list[pathlib.Path]:
    names = [
        *map(str, lab.topics.partitions),
        *(f"{topic}-{number}" for topic in ("__consumer_offsets", "__transaction_state") for number in "01"),
    ]
    return [folder for name in names if (folder := lab.rig.disks[broker].data / name).is_dir()]


def segments(lab: Round, broker: int) -> list[tuple[pathlib.Path, list[int]]]:
    """The segments that have batches, and the batches' sizes."""
    files = [file for folder in replica_folders(lab, broker) for file in sorted(folder.glob("*.log"))]
    return [(file, sizes) for file in files if (sizes := [len(batch) for batch in split_batches(file.read_bytes())])]


def take_down(lab: Round) -> int:
    broker = lab.pick_busy()
    if lab.choices.random() < 0.5:
        lab.rig.stop(broker)
    else:
        lab.rig.kill(broker)
    return broker


def bit_flip(lab: Round) -> None:
    """a bit flips in a batch of a stopped or killed broker"""
    broker = take_down(lab)
    if found := segments(lab, broker):
        file, sizes = lab.choices.choice(found)
        batch = lab.choices.randrange(len(sizes))
        position = sum(sizes[:batch]) + lab.choices.randrange(CRC_END - 4, sizes[batch])
        flip_bit(file, position, lab.choices.randrange(8))
        lab.notes.append(f"{file.parent.name}/{file.name} at {position}")
    lab.rig.start(broker)


def torn_tail(lab: Round) -> None:
    """a log of a stopped or killed broker loses its end"""
    broker = take_down(lab)
    if newest := {file.parent: (file, sum(sizes)) for file, sizes in segments(lab, broker)}:
        file, size_bytes = lab.choices.choice(list(newest.values()))
        os.truncate(file, position := lab.choices.randrange(size_bytes))
        lab.notes.append(f"{file.parent.name}/{file.name} at {position}")
    lab.rig.start(broker)


def lost_directory(lab: Round) -> None:
    """a stopped or killed broker loses a replica's directory"""
    broker = take_down(lab)
    if folders := replica_folders(lab, broker):
        shutil.rmtree(folder := lab.choices.choice(folders))
        lab.notes.append(folder.name)
    lab.rig.start(broker)


def lost_disk(lab: Round) -> None:
    """a broker starts again with an empty disk"""
    broker = lab.pick_busy()
    lab.rig.kill(broker)
    lab.rig.disks[broker].remount(replace=True)
    lab.rig.start(broker)


def damaged_replica_starts_first(
    lab: Round, last_padding: bytes, crash: Callable[[int, str], None], configs: dict[str, object] | None = None
) -> None:
    """`crash` kills all brokers, and damages the given record on the given broker."""
    damaged, *intact = replicas = lab.pick(3)
    with lab.own_topic(replicas, configs) as topic:
        script = Script(lab, topic)
        # Without other writes, the last record is also the last one in the journal.
        with lab.clients.paused():
            for _ in range(20):
                script.write()
            crash(damaged, script.write(padding=last_padding))
        # The brokers without a replica complete the controller quorum.
        lab.rig.start(damaged, *(broker for broker in BROKERS if broker not in replicas))
        lab.rig.wait(lambda: lab.rig.is_ready(damaged), READY_WAIT_S)
        lab.rig.sleep(HEAD_START_S)
        lab.rig.start(*intact)
        lab.rig.await_health()
        script.restart_producer()
        script.write()
        lab.audit_own(script.history)


def flip_record(lab: Round, broker: int, pattern: str, record_id: str) -> None:
    if not (found := locate(lab.rig.disks[broker].data, pattern, record_id)):
        lab.notes.append(f"no {pattern} had the record")
    for file, position in found:
        flip_bit(file, position)


def kill_all_flip_last_batch(lab: Round) -> None:
    """all brokers are killed; one has a flipped bit in a last batch that ends in zeros, and starts first"""

    def crash(broker: int, record_id: str) -> None:
        lab.rig.kill(*BROKERS)
        flip_record(lab, broker, "*-fault*/*.log", record_id)

    # The batch must reach its segment before the kill, so it is synced, and too large for the journal.
    damaged_replica_starts_first(lab, bytes(256 << 10), crash, {"flush.messages": 1})


def kill_all_flip_journal(lab: Round) -> None:
    """all brokers are killed; one has a flipped bit in the newest block of its ack buffer or journal, and starts first"""

    def crash(broker: int, record_id: str) -> None:
        lab.rig.kill(*BROKERS)
        flip_record(lab, broker, "__journal/*", record_id)

    damaged_replica_starts_first(lab, b"", crash)


def kill_all_fail_volume(lab: Round) -> None:
    """all brokers are killed; one's volume loses its newest writes without a reboot, and that broker starts first"""

    def crash(broker: int, _record_id: str) -> None:
        cut_power(lab, broker, reboots=False, also_killed=[other for other in BROKERS if other != broker])

    damaged_replica_starts_first(lab, b"", crash)


def only_replica_bit_flip(lab: Round) -> None:
    """the only replica has a flipped bit in an old segment and loses its .txnindex; the other segments must survive"""
    (broker,) = lab.pick(1)
    with lab.own_topic([broker], {"segment.bytes": 1 << 20}) as topic:
        script = Script(lab, topic)
        record_ids = [script.write(padding=lab.choices.randbytes(300_000)) for _ in range(8)]
        with script.aborted_transaction(None):
            script.write()
        script.write()
        lab.rig.stop(broker)
        folder = lab.rig.disks[broker].data / str(script.partition)
        if not (found := locate(folder, "*.log", record_ids[1])):
            raise LabError(f"{record_ids[1]} is not in {folder}")
        ((file, position),) = found
        # A read of the damaged segment may fail as a whole.
        in_segment = [record for batch in split_batches(file.read_bytes()) for record in records_of(batch)]
        script.history.destroyed = {record.id for record in in_segment}
        flip_bit(file, position + 100)
        for index in folder.glob("*.txnindex"):
            index.unlink()
        lab.rig.start(broker)
        lab.audit_own(script.history, {record.offset for record in in_segment})


def only_replica_short_journal(lab: Round) -> None:
    """the only replica's ack buffer or journal ends inside its last batch; the earlier batches must survive"""
    (broker,) = lab.pick(1)
    with lab.own_topic([broker]) as topic:
        script = Script(lab, topic)
        with lab.administrator.without_moves():
            # A ring that has wrapped around would lose older blocks too, and a start resets the ring.
            lab.rig.stop(broker)
            lab.rig.start(broker)
            lab.rig.await_health()
            with lab.clients.paused():
                last = [script.write() for _ in range(100)][-1]
                lab.rig.kill(broker)
        script.history.destroyed = {last}
        for file, position in locate(lab.rig.disks[broker].data, "__journal/*", last):
            os.truncate(file, position)
        lab.rig.start(broker)
        lab.rig.require("the broker is ready", lambda: lab.rig.is_ready(broker))
        # The partition waits until the loss is accepted.
        lab.rig.command("cluster", "elect", "--unclean", "--all")
        lab.audit_own(script.history)


FAULTS = [
    bit_flip,
    torn_tail,
    lost_directory,
    lost_disk,
    kill_all_flip_last_batch,
    kill_all_flip_journal,
    kill_all_fail_volume,
    only_replica_bit_flip,
    only_replica_short_journal,
]
