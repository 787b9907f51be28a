"""Brokers on small disks that a test can fill."""

import contextlib
import os
import subprocess
import sys
import time

from harness.local_cluster import LocalCluster, run, until

MIB = 1 << 20
DISK_BYTES = 192 * MIB
AS_ROOT = [] if os.geteuid() == 0 else ["sudo", "--non-interactive"]

# A busy machine must not move a leader that a check counts on.
SETTINGS = ["broker.session.timeout.ms=4000", "offsets.topic.num.partitions=2"]
# EXT4_IOC_SHUTDOWN with NOLOGFLUSH: the file system forgets what was not synced.
SHUT_DOWN = "import fcntl, os, struct, sys; fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))"


def shut_down(path):
    assert os.path.ismount(path)
    run(*AS_ROOT, sys.executable, "-c", SHUT_DOWN, path)


def await_detached(image, path):
    """Call this after unmounting. While another test's mount namespace has a copy of the mount, a new mount gets the old file system."""
    # The kernel unmounts a removed mount point in all namespaces.
    path.rmdir()
    path.mkdir()
    until("the loop device is detached", lambda: not run(*AS_ROOT, "losetup", "--associated", image))


class Disk:
    """A small ext4 file system."""

    def __init__(self, folder, number, ends):
        self.image, self.path = folder / f"disk-{number}.img", folder / f"disk-{number}"
        self.path.mkdir()
        with open(self.image, "wb") as file:
            file.truncate(DISK_BYTES)
        run("mkfs.ext4", "-q", "-F", "-m", "0", self.image)
        run(*AS_ROOT, "mount", "-o", "loop", self.image, self.path)
        ends.callback(run, *AS_ROOT, "umount", "--lazy", self.path)
        run(*AS_ROOT, "chmod", "777", self.path)

    def mount_again(self):
        run(*AS_ROOT, "umount", "--lazy", self.path)
        await_detached(self.image, self.path)
        run(*AS_ROOT, "mount", "-o", "loop", self.image, self.path)

    def used_and_total_bytes(self):
        stat = os.statvfs(self.path)
        used = (stat.f_blocks - stat.f_bfree) * stat.f_frsize
        return used, used + stat.f_bavail * stat.f_frsize

    def fill_to(self, ratio):
        used, total = self.used_and_total_bytes()
        with open(self.path / "ballast", "ab") as file:
            if (missing := int(total * ratio) - used) > 0:
                os.posix_fallocate(file.fileno(), file.tell(), missing)

    def clear(self):
        (self.path / "ballast").unlink()


@contextlib.contextmanager
def on_small_disks(binary, folder, *settings, is_shared=False):
    with contextlib.ExitStack() as ends:
        disks = {node: Disk(folder, node, ends) for node in ([1] if is_shared else [1, 2, 3])}
        for node in (1, 2, 3):
            data = disks.get(node, disks[1]).path / f"data-{node}"
            data.mkdir()
            (folder / f"node-{node}").mkdir()
            (folder / f"node-{node}/data").symlink_to(data)
        yield ends.enter_context(LocalCluster(binary, folder, 3, [*SETTINGS, *settings], controllers=1)), disks


def fill(cluster, disks, node, ratio, level):
    """The broker releases preallocated space in response, so the ballast is topped up until the level stays."""
    for _ in range(3):
        until(f"the guard is at {level}", lambda: disks[node].fill_to(ratio) or cluster.metric(node, "disk_guard_level") == level)
        time.sleep(0.4)


def send(cluster, topic, size_bytes, *configs):
    """Whether all was acknowledged."""
    configs = ["message.timeout.ms=8000", "sticky.partitioning.linger.ms=0", *configs]
    options = [word for config in configs for word in ("-X", config)]
    lines = (b"x" * 9_999 + b"\n") * (size_bytes // 10_000)
    command = ["kcat", "-Pq", "-b", cluster.bootstrap, "-t", topic, *options]
    return subprocess.run(command, input=lines, capture_output=True, timeout=120, check=False).returncode == 0
