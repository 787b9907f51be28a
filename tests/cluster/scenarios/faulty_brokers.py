"""Brokers on disks that a test can freeze, and the health that they report."""

import contextlib
import json
import subprocess

from harness.local_cluster import LocalCluster, run

from scenarios.disks import AS_ROOT, Disk

# A busy machine must not fence a broker, and its disk may be nearly full.
SETTINGS = ["broker.session.timeout.ms=8000", "self.healing.disk.usage.max=1"]


@contextlib.contextmanager
def on_own_disks(binary, folder, count, nodes, *settings):
    with contextlib.ExitStack() as ends:
        disks = {node: Disk(folder, node, ends) for node in nodes}
        for node, disk in disks.items():
            (disk.path / "data").mkdir()
            (folder / f"node-{node}").mkdir()
            (folder / f"node-{node}/data").symlink_to(disk.path / "data")
        yield ends.enter_context(LocalCluster(binary, folder.resolve(), count, [*SETTINGS, *settings])), disks


@contextlib.contextmanager
def frozen(*disks):
    with contextlib.ExitStack() as ends:
        for disk in disks:
            run(*AS_ROOT, "fsfreeze", "--freeze", disk.path)
            ends.callback(run, *AS_ROOT, "fsfreeze", "--unfreeze", disk.path)
        yield


def health(cluster, node):
    command = [cluster.binary, "cluster", "health", "--json", "-b", cluster.clients[node]]
    return json.loads(subprocess.run(command, capture_output=True, timeout=120, check=False).stdout)


def problems(cluster, node):
    return [problem["summary"] for problem in health(cluster, node)["problems"]]


def disk_of(cluster, node):
    return f"the disk of node {node} ({cluster.path(node, 'data')})"
