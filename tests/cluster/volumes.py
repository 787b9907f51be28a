"""A file system that a test mounts again. Its brokers then cannot know whether their unsynced writes have survived, as after a reboot."""

import os
import signal

from harness.local_cluster import run, until
from scenarios.disks import AS_ROOT, await_detached, shut_down

# The records of such a topic stay in the ack buffer, so a volume that drops out loses them.
NEVER_SYNCED = ["flush.ms=3600000", "flush.only.replica=false"]
# flush.ms, and then the time until the broker has stored how far it has synced.
SYNCED_S = 4


class Volume:
    def __init__(self, path):
        self.path, self.image = path, path.with_suffix(".img")
        path.mkdir()
        run("truncate", "--size", "1G", self.image)
        run("mkfs.ext4", "-q", "-E", f"root_owner={os.getuid()}:{os.getgid()}", self.image)
        self.mount()

    def mount(self):
        run(*AS_ROOT, "mount", "-o", "loop,noatime", self.image, self.path)

    def remove(self):
        # Lazy, because the kernel closes the files of a killed process's io_uring in the background.
        run(*AS_ROOT, "umount", "--lazy", self.path)
        await_detached(self.image, self.path)

    def drop_out(self, cluster, *nodes):
        """Kills the nodes, and loses their unsynced writes."""
        self.remount(cluster, *nodes, loses_writes=True)

    def remount(self, cluster, *nodes, loses_writes=False):
        for node in nodes:
            os.kill(cluster.pids[node], signal.SIGKILL)
        if loses_writes:
            shut_down(self.path)
        for node in nodes:
            cluster.script("kill", node)
        self.remove()
        self.mount()


def freeze_while_deferring(volume, cluster, topics, write):
    """Calls `write` until the syncs of its batches are deferred in each topic. The brokers are then frozen, so that they stay unsynced."""

    def defers():
        return all(len(list(volume.path.glob(f"**/{topic}-0/deferring-*.loss"))) >= len(cluster.clients) for topic in topics)

    def has_frozen():
        has_deferred = defers()
        # The first batch after the mark still waits for the coordinators' confirmation.
        write()
        write()
        for node in cluster.clients:
            cluster.freeze(node)
        if has_deferred and defers():
            return True
        for node in cluster.clients:
            os.kill(cluster.pids[node], signal.SIGCONT)
        return False

    until(f"{topics} defer their syncs", has_frozen)


def restart(cluster, *nodes):
    for node in nodes:
        cluster.script("restart", node, "--no-wait")
    for node in nodes:
        until(f"node {node} is ready", lambda node=node: is_ready(cluster, node))


def is_ready(cluster, node):
    try:
        return bool(cluster.page(node, "/readyz"))
    except OSError:
        return False
