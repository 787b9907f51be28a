"""File systems other than ext4, on this machine's kernel. Mounting them needs root or sudo."""

import os
import subprocess

import pytest
from harness import descendants
from shell_broker import BACKENDS, Broker, install, local_shell

pytestmark = pytest.mark.long

AS_ROOT = [] if os.geteuid() == 0 else ["sudo", "--non-interactive"]
# The kernel defers the detachment until the unmount.
ON_LOOP = "truncate -s 3G image; loop=$(losetup --find --show --sector-size 4096 image); trap 'losetup --detach $loop' EXIT"
MOUNTS = {
    "xfs-4kn": f"{ON_LOOP}; mkfs.xfs -q $loop; mount $loop mounted",
    "btrfs": f"{ON_LOOP}; mkfs.btrfs -q $loop; mount $loop mounted",
    "overlayfs": "mkdir lower upper work; mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay mounted",
    "tmpfs": "mount -t tmpfs -o size=3G tmpfs mounted",
}


@pytest.fixture(params=MOUNTS)
def mounted(request, folder):
    def as_root(script):
        subprocess.run([*AS_ROOT, "sh", "-ec", script], cwd=folder, check=True)

    install("file-systems")
    as_root(f"mkdir mounted; {MOUNTS[request.param]}; chown {os.getuid()} mounted")
    yield folder / "mounted"
    descendants.kill_all()
    as_root("umount --lazy mounted; rm -rf upper work")


def test_a_kill_loses_nothing_on_either_backend(binary, folder, mounted):
    with local_shell(binary, folder) as shell:
        broker = Broker(shell, mounted / "data", {"cores": min(os.sched_getaffinity(0)), "cores.pinned": "false"})
        for backend in BACKENDS:
            broker.preflight(backend)
            broker.assert_a_kill_under_load_loses_nothing(backend)
