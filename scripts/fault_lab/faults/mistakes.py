"""What an operator can get wrong about tiered storage: configs, mounts and permissions."""

import contextlib
import json
import pathlib
import re
import tempfile
from collections.abc import Iterator

from harness.failure import ClusterFailure, run

from ..rounds import Round
from .script import Script
from .store import TIERED, local_start, segments_in, tiered_topic, write_segments

# Several times the tiered topic's local retention.
EVICTION_WAIT_S = 6


def tiering_off_and_on(lab: Round) -> None:
    """a follower catches up on a tiered topic, tiering is switched off, the leader restarts, and tiering is switched on again"""
    rig = lab.rig
    leader, follower, _ = replicas = lab.pick(3)
    with lab.own_topic(replicas, TIERED | {"local.retention.ms": -2, "remote.log.delete.on.disable": "true"}) as topic:
        script, alter = Script(lab, topic), ("config", "alter", "--topic", topic.name, "--set")
        script.write()
        rig.stop(follower)
        write_segments(script)
        rig.require("the sealed segments are uploaded", lambda: len(segments_in(rig.store.data)) >= 2)
        lab.hold(follower)
        rig.start(follower)
        rig.await_health()
        rig.command(*alter, "remote.storage.enable=false")
        rig.require("the objects are deleted", lambda: not segments_in(rig.store.data))
        rig.stop(leader)
        script.write()
        rig.start(leader)
        rig.await_health()
        rig.command(*alter, "remote.storage.enable=true", "--set", f"local.retention.ms={TIERED['local.retention.ms']}")
        last = write_segments(script)
        rig.require("uploads continue", lambda: local_start(lab, script) > last)
        lab.audit_own(script.history)
    rig.require("the objects are deleted", lambda: not segments_in(rig.store.data))


def nodes_with(health_json: str, *kinds: str) -> set[int]:
    """The nodes for which `corelog cluster health` reports one of these problems."""
    problems = json.loads(health_json or "{}").get("problems", [])
    return {node for problem in problems if problem["kind"] in kinds for node in problem["nodes"]}


def lead_without_store(lab: Round, script: Script, broker: int, *kinds: str) -> None:
    """The broker leads the tiered partition, and the health check must name it with one of `kinds`."""
    rig, topics = lab.rig, list(script.history.topics.values())
    lab.notes.append(f"broker {broker}")
    replicas = sorted(lab.placements(topics)[script.partition].replicas, key=lambda replica: replica != broker)

    def leads() -> bool:
        rig.try_command("partition", "move", *script.partition, "--to", ",".join(map(str, replicas)), "--yes")
        rig.try_command("cluster", "elect", *script.partition)
        return lab.placements(topics)[script.partition].leader == broker

    def is_reported() -> bool:
        return broker in nodes_with(rig.try_command("cluster", "health", "--json").stdout, *kinds)

    rig.require(f"broker {broker} leads {script.partition}", leads)
    write_segments(script)
    rig.sleep(EVICTION_WAIT_S)
    lab.hold()
    rig.require(f"the health check names broker {broker}", is_reported)


def expect_no_eviction(lab: Round, script: Script, broker: int) -> None:
    first = script.offset_of(script.write()) or 0
    lead_without_store(lab, script, broker, "store_unusable")
    if min(int(path.stem) for path in segments_in(lab.rig.disks[broker].data / str(script.partition))) > first:
        raise ClusterFailure("lost-write", f"broker {broker} evicted {script.partition}@{first} without access to the store")


@contextlib.contextmanager
def other_store(lab: Round) -> Iterator[pathlib.Path]:
    """An empty directory, to which nothing may be uploaded."""
    directory = pathlib.Path(tempfile.mkdtemp(dir=lab.rig.folder))
    yield directory
    if uploaded := segments_in(directory):
        raise ClusterFailure("wrong-store", f"{len(uploaded)} segments were uploaded to another store")


def mistyped_store(lab: Round) -> None:
    """a tiered topic's leader restarts with another remote.storage.url"""
    with (
        tiered_topic(lab) as (script, broker),
        other_store(lab) as other,
        lab.rig.restarted_with(broker, lambda text: text.replace(lab.rig.store.data.as_uri(), other.as_uri())),
    ):
        expect_no_eviction(lab, script, broker)


def missing_store_config(lab: Round) -> None:
    """a tiered topic's leader restarts without the configs of tiered storage"""
    with tiered_topic(lab) as (script, broker), lab.rig.restarted_with(broker, lambda text: re.sub(r"(?m)^remote\..*\n", "", text)):
        expect_no_eviction(lab, script, broker)


def missing_store_mount(lab: Round) -> None:
    """a tiered topic's leader restarts with an empty directory in place of the store's mount"""
    with (
        tiered_topic(lab) as (script, broker),
        other_store(lab) as other,
        lab.rig.restarted_with(broker, mount=("--bind", other, lab.rig.store.data)),
    ):
        expect_no_eviction(lab, script, broker)


def no_write_permission(lab: Round) -> None:
    """a tiered topic's leader may only read the store"""
    store = lab.rig.store.data
    with tiered_topic(lab) as (script, broker), lab.rig.restarted_with(broker, mount=("-o", "bind,ro", store, store)):
        lead_without_store(lab, script, broker, "store_unusable", "uploads_stalled")


def no_delete_permission(lab: Round) -> None:
    """one object of a deleted topic cannot be deleted for a while, which must not keep the others"""
    rig = lab.rig
    with lab.own_topic(lab.pick(3), TIERED) as topic:
        script = Script(lab, topic)
        last = write_segments(script)
        rig.require("the records are evicted", lambda: local_start(lab, script) > last)
        lab.audit_own(script.history)
        rig.store.mount.require_mounted()
        protected = min(segments_in(rig.store.data))
        run("chattr", "+i", protected)
    rig.require("the other objects are deleted", lambda: segments_in(rig.store.data) == {protected})
    lab.hold()
    run("chattr", "-i", protected)
    rig.require("the last object is deleted", lambda: not protected.exists())


FAULTS = [tiering_off_and_on, mistyped_store, missing_store_config, missing_store_mount, no_write_permission, no_delete_permission]
