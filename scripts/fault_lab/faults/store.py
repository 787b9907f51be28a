"""Outages of the remote store, which is a directory on a disk of its own."""

import contextlib
import os
import pathlib
from collections.abc import Iterator

from harness import requests
from harness.failure import ClusterFailure

from ..rig import BROKERS
from ..rounds import Round
from .bulk import leader_address
from .script import Script

TIERED: dict[str, object] = {"remote.storage.enable": "true", "segment.bytes": 1 << 20, "local.retention.ms": 2000}
# Three segments.
RECORD_COUNT, PADDING = 9, bytes(300_000)
NARROW_BYTES_PER_S = 300_000


def write_segments(script: Script) -> int:
    """Returns the offset of the last record."""
    with script.aborted_transaction(None):
        record_ids = [script.write(padding=PADDING) for _ in range(RECORD_COUNT)]
    return script.offset_of(record_ids[-1]) or 0


def segments_in(directory: pathlib.Path) -> set[pathlib.Path]:
    # Unlike rglob, os.walk ignores a directory that is deleted meanwhile.
    return {pathlib.Path(parent, name) for parent, _, names in os.walk(directory) for name in names if name.endswith(".log")}


def local_start(lab: Round, script: Script) -> int:
    """-1 if the leader does not answer."""
    with contextlib.suppress(*requests.FAILURES):
        return requests.local_start(leader_address(lab, script.partition), script.partition)
    return -1


@contextlib.contextmanager
def tiered_topic(lab: Round) -> Iterator[tuple[Script, int]]:
    """Yields a script whose records so far are only in the store, and its leader. Afterwards all records must get there, and read back."""
    replicas = lab.choices.sample(BROKERS, 3)
    with lab.own_topic(replicas, TIERED) as topic:
        script = Script(lab, topic)
        first = write_segments(script)
        lab.rig.require("the first records are evicted", lambda: local_start(lab, script) > first)
        yield script, lab.placements([topic])[script.partition].leader
        last = write_segments(script)
        lab.rig.require("uploads continue", lambda: local_start(lab, script) > last)
        lab.audit_own(script.history)
    lab.rig.require("the objects are deleted", lambda: not segments_in(lab.rig.store.data))


def write_during_outage(lab: Round, script: Script) -> None:
    first = script.offset_of(script.write()) or 0
    write_segments(script)
    lab.hold()
    if local_start(lab, script) > first:
        raise ClusterFailure("lost-write", f"{script.partition}@{first} was evicted while the store accepted nothing")


def hung_store(lab: Round) -> None:
    """fsfreeze of the remote store while a tiered topic is written"""
    with tiered_topic(lab) as (script, _):
        lab.rig.store.mount.freeze()
        write_during_outage(lab, script)
        lab.rig.store.mount.thaw()


def full_store(lab: Round) -> None:
    """the remote store fails every upload, and the tiered topic's leader is killed meanwhile"""
    with tiered_topic(lab) as (script, leader):
        lab.rig.store.fill()
        write_during_outage(lab, script)
        lab.notes.append(f"broker {leader}")
        lab.rig.kill(leader)
        lab.rig.store.remove_ballast()
        lab.rig.start(leader)


def narrow_store(lab: Round) -> None:
    """all brokers share 300 kB/s to the remote store, and uploads must continue"""
    with tiered_topic(lab) as (script, _):
        lab.rig.store.command("throttle", NARROW_BYTES_PER_S)
        last = write_segments(script)
        lab.hold()
        lab.rig.require("uploads pass the narrow link", lambda: local_start(lab, script) > last)
        lab.rig.store.command("throttle", 0)


FAULTS = [hung_store, full_store, narrow_store]
