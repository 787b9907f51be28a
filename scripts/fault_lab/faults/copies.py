"""Brokers that start on an outdated data directory, or on a copy of one."""

import contextlib
import os
import pathlib
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator

from harness.failure import ClusterFailure, run
from harness.local_cluster import SCRIPT

from .. import machine
from ..rig import BROKERS, CONFIGS, Rig
from ..rounds import Round
from .mistakes import nodes_with
from .store import local_start, tiered_topic, write_segments

CLONE_PORT = 19092
# The clone runs in this group, which tells its objects from the original's.
CLONE_GID = 65534
CLONE_SWEEP_S = 2


def copy(source: pathlib.Path, target: pathlib.Path) -> None:
    target.parent.mkdir(exist_ok=True)
    run("cp", "--archive", "--sparse=always", source, target)
    # A real disk or snapshot is durable. An unsynced copy would lose its files in a later power cut.
    run("sync", "--file-system", target)


def start_outdated(lab: Round, broker: int, saved: pathlib.Path) -> None:
    """Restarts the broker on `saved`. It must catch up or exit. After an exit, it starts again, as under systemd."""
    rig = lab.rig
    rig.stop(broker)
    shutil.rmtree(rig.disks[broker].data)
    copy(saved, rig.disks[broker].data)
    rig.may_exit.add(broker)
    rig.start(broker)
    lab.hold(broker)
    rig.require(f"broker {broker} is ready or exits", lambda: broker not in rig.running or rig.is_ready(broker))
    rig.may_exit.remove(broker)
    if broker not in rig.running:
        lab.notes.append("refused")
        rig.start(broker)


def return_to_earlier_disk(lab: Round, *, runs_empty: bool) -> None:
    rig = lab.rig
    with tiered_topic(lab) as (script, broker), tempfile.TemporaryDirectory(dir=rig.folder) as folder:
        lab.notes.append(f"broker {broker}")
        rig.stop(broker)
        copy(rig.disks[broker].data, saved := pathlib.Path(folder, "data"))
        if runs_empty:
            shutil.rmtree(rig.disks[broker].data)
        rig.start(broker)
        lab.recover()
        last = write_segments(script)
        rig.require("newer records are evicted", lambda: local_start(lab, script) > last)
        start_outdated(lab, broker, saved)


def old_snapshot(lab: Round) -> None:
    """a tiered topic's leader restarts on an earlier snapshot of its disk"""
    return_to_earlier_disk(lab, runs_empty=False)


def missing_data_mount(lab: Round) -> None:
    """a broker runs on an empty data directory for a while, and then gets its disk back"""
    return_to_earlier_disk(lab, runs_empty=True)


@contextlib.contextmanager
def running_clone(rig: Rig, folder: pathlib.Path) -> Iterator[Callable[..., str]]:
    """Yields a function that runs `corelog` against the clone. The clone has its own network, and shares only the store."""
    namespace = folder / "network"
    namespace.touch()
    run("unshare", f"--net={namespace}", "ip", "link", "set", "lo", "up")
    inside = ["env", f"{machine.MARK}={rig.claim.name}", "nsenter", f"--net={namespace}"]
    inside += ["setpriv", f"--regid={CLONE_GID}", "--clear-groups"]
    configs = [*CONFIGS, *rig.store_configs, f"remote.log.sweep.interval.ms={CLONE_SWEEP_S * 1000}"]
    configs += [f"cores={min(os.sched_getaffinity(0))}", "log.journal.bytes=4194304"]
    flags = ["--binary", rig.binary, "--base-port", CLONE_PORT, *(f"--set={config}" for config in configs)]
    run(*inside, sys.executable, SCRIPT, "start", folder, len(BROKERS), *flags)
    try:
        yield lambda *arguments: run(*inside, rig.binary, *arguments, "-b", f"127.0.0.1:{CLONE_PORT}", codes=(0, 1, 3))
    finally:
        for broker in BROKERS:
            run(sys.executable, SCRIPT, "kill", folder, broker)
            os.waitpid(int((folder / f"node-{broker}/pid").read_text()), 0)
        run("umount", namespace)


def clone(lab: Round) -> None:
    """copies of all data directories start on other ports with the same store, and the tiered topic is shortened and deleted there"""
    rig = lab.rig
    with lab.administrator.without_moves(), tiered_topic(lab) as (script, _):
        folder, topic = pathlib.Path(tempfile.mkdtemp(dir=rig.folder)), script.partition.topic
        rig.kill(*BROKERS)
        for broker in BROKERS:
            copy(rig.disks[broker].data, folder / f"node-{broker}/data")
        rig.start(*BROKERS)
        lab.recover()
        if lab.choices.random() < 0.5:
            lab.notes.append("the original uploads first")
            last = write_segments(script)
            rig.require("newer records are evicted", lambda: local_start(lab, script) > last)
        with running_clone(rig, folder) as corelog:
            rig.require("the clone reports a conflict", lambda: nodes_with(corelog("cluster", "health", "--json"), "store_conflict"))
            rig.require("the clone lowers the retention", lambda: corelog("topic", "alter", topic, "--set", "retention.bytes=1"))
            rig.sleep(3 * CLONE_SWEEP_S)
            rig.require("the clone deletes the topic", lambda: corelog("topic", "delete", topic, "--if-exists"))
            rig.sleep(3 * CLONE_SWEEP_S)
        shutil.rmtree(folder)
        # The audit finds what the clone has deleted.
        if written := run("find", rig.store.data, "-ignore_readdir_race", "-type", "f", "-gid", CLONE_GID):
            raise ClusterFailure("wrong-store", f"the clone wrote {written.splitlines()[0]}")


FAULTS = [old_snapshot, missing_data_mount, clone]
