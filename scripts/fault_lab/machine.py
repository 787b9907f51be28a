"""What a lab needs from the machine, and how it leaves the machine as it was.

A lab has its own mount and network namespaces, so its mounts, links and addresses are invisible to other programs and vanish with its
processes. Everything else is listed in a claim, a locked file in /run/corelog-lab/. A claim without a lock belongs to a lab that was
killed, and the next lab releases it.
"""

import contextlib
import ctypes
import dataclasses
import fcntl
import json
import os
import pathlib
import secrets
import shutil
import time
from collections.abc import Iterator

from bench.cloud_volume import signals_deferred
from harness import scratch
from harness.failure import LabError, run
from harness.loop_mount import LoopMount

from . import memory

CLAIMS = pathlib.Path("/run/corelog-lab")
PROGRAMS = ("cc", "chattr", "e2fsck", "findmnt", "ip", "mkfs.ext4", "mount", "nft", "nsenter", "setpriv", "tc", "umount", "unshare")
DEVICES = ("/dev/fuse", "/dev/loop-control")
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
EXIT_WAIT_S = 60
# The lab's disk and client processes have this variable, with the name of their claim.
MARK = "CORELOG_LAB"


def missing_prerequisites(data: pathlib.Path, disk_bytes: int) -> list[str]:
    missing = []
    if os.geteuid() != 0:
        missing.append("root, to create mounts, namespaces and cgroups: run it with sudo")
    elif not memory.parent_group():
        missing.append("a writable memory cgroup: v1, or v2 with 'memory' in /sys/fs/cgroup/cgroup.subtree_control")
    if programs := [program for program in PROGRAMS if not shutil.which(program)]:
        missing.append(f"the programs {', '.join(programs)}: run scripts/install-test-peers")
    missing += [f"{device}: load the kernel modules fuse and loop" for device in DEVICES if not os.path.exists(device)]
    if not any(pathlib.Path("/sys/block").glob("*/diskseq")):
        missing.append("Linux 5.15 or later")
    if shutil.disk_usage(data).free < disk_bytes:
        missing.append(f"{disk_bytes >> 20} MiB of free space in {data}: choose another directory with --data")
    return missing


def enter_namespaces(needed: list[pathlib.Path]) -> None:
    """Must be called before the process has threads. The paths in `needed` stay accessible."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        raise LabError(f"cannot create mount and network namespaces: {os.strerror(ctypes.get_errno())}")
    run("mount", "--make-rprivate", "/")
    # The namespace's copy of another test's loop mount would keep that file system alive after the test has unmounted it.
    for line in pathlib.Path("/proc/self/mounts").read_text().splitlines():
        source, target, kind = line.split()[:3]
        if source.startswith("/dev/loop") and kind != "squashfs" and not any(path.is_relative_to(target) for path in needed):
            with contextlib.suppress(LabError):
                run("umount", "--lazy", target)


@dataclasses.dataclass
class Claim:
    name: str
    folder: pathlib.Path
    groups: list[pathlib.Path] = dataclasses.field(default_factory=list)
    mounts: list[LoopMount] = dataclasses.field(default_factory=list)

    @property
    def environment(self) -> dict[str, str]:
        return os.environ | {MARK: self.name}

    def create_group(self, broker: int) -> memory.MemoryGroup:
        parent = memory.parent_group()
        assert parent
        self.groups.append(parent / f"{self.name}-{broker}")
        self._save()
        self.groups[-1].mkdir()
        return memory.MemoryGroup(self.groups[-1])

    def mount(self, file: pathlib.Path, path: pathlib.Path) -> LoopMount:
        with signals_deferred():
            mount = LoopMount.create(file, path)
            self.mounts = [*filter(LoopMount.is_attached, self.mounts), mount]
            self._save()
        return mount

    def _save(self) -> None:
        # One line per state, of which the last counts, so that a kill cannot leave an empty claim.
        with (CLAIMS / self.name).open("a") as file:
            file.write(json.dumps(dataclasses.asdict(self), default=str) + "\n")

    @classmethod
    def parse(cls, line: str) -> Claim:
        fields = json.loads(line)
        groups, mounts = [pathlib.Path(group) for group in fields["groups"]], [LoopMount(**mount) for mount in fields["mounts"]]
        return cls(fields["name"], pathlib.Path(fields["folder"]), groups, mounts)

    def release(self) -> None:
        groups = [memory.MemoryGroup(path) for path in self.groups]
        for group in groups:
            group.kill()
        # A process that waits for a frozen file system cannot exit.
        for mount in self.mounts:
            with contextlib.suppress(OSError):
                mount.thaw_anywhere()
        deadline_s = time.monotonic() + EXIT_WAIT_S
        while not all([group.try_remove() for group in groups]):
            if time.monotonic() > deadline_s:
                raise LabError(f"the brokers of {self.name} did not exit within {EXIT_WAIT_S} s of SIGKILL")
            time.sleep(0.05)
        for mount in filter(LoopMount.is_mounted, self.mounts):
            mount.remove()
        # The mounts of a killed lab last as long as any of its processes.
        while scratch.kill_marked(f"{MARK}={self.name}".encode()):
            time.sleep(0.05)
        for mount in self.mounts:
            mount.remove()
        if is_mount_point(self.folder):
            run("umount", "--lazy", self.folder)
        shutil.rmtree(self.folder, ignore_errors=True)
        (CLAIMS / self.name).unlink()


def is_mount_point(path: pathlib.Path) -> bool:
    """Unlike os.path.ismount, this recognizes a bind mount."""
    return bool(run("findmnt", "--mountpoint", path, codes=(0, 1)))


@contextlib.contextmanager
def claim(data: pathlib.Path) -> Iterator[Claim]:
    name = f"corelog-lab-{secrets.token_hex(4)}"
    claimed = Claim(name, data / name)
    CLAIMS.mkdir(exist_ok=True)
    with (CLAIMS / name).open("x") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            claimed._save()
            claimed.folder.mkdir()
            # Each broker has a mount namespace too. With shared propagation, unmounting a disk here unmounts it there.
            run("mount", "--bind", "--make-shared", claimed.folder, claimed.folder)
            yield claimed
        finally:
            with signals_deferred():
                claimed.release()


def release_abandoned_claims() -> list[str]:
    released = []
    for path in CLAIMS.glob("corelog-lab-*"):
        with contextlib.suppress(BlockingIOError, FileNotFoundError), path.open() as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            # An empty claim is about to be locked by its lab, and one without a name has just been released.
            if (lines := file.readlines()) and path.exists():
                with signals_deferred():
                    Claim.parse(lines[-1]).release()
                released.append(path.name)
    return released
