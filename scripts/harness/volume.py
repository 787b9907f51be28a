"""A disk of a given speed: ext4 on a loop device, held to that rate by the kernel's throttle. It takes root, and cgroup v1's blkio."""

import contextlib
import pathlib
import signal
import subprocess
import sys

from . import scratch

LIMIT = pathlib.Path("/sys/fs/cgroup/blkio/blkio.throttle.write_bps_device")
READ_LIMIT = LIMIT.with_name("blkio.throttle.read_bps_device")
SIZE = "16G"


def run(*command):
    return subprocess.run(list(map(str, command)), check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


@contextlib.contextmanager
def throttled(within, mb_per_s, limits=(LIMIT,)):
    """Yields the mount point. The image is a file in `within`. Each of `limits` is a separate budget of `mb_per_s`."""
    # A limit of cgroup v1 does not hold for the groups below its own.
    if not (LIMIT.exists() and ":blkio:/\n" in pathlib.Path("/proc/self/cgroup").read_text()):
        sys.exit(f"a throttled disk needs {LIMIT} (cgroup v1), and this process must be in the root blkio group")
    file, mounted = within / "volume.img", within / "volume"
    mounted.mkdir()
    run("truncate", "--size", SIZE, file)
    with contextlib.ExitStack() as undo:
        device = run("losetup", "--find", "--show", "--direct-io=on", file)
        undo.callback(run, "losetup", "--detach", device)
        run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", device)
        run("mount", device, mounted)
        undo.callback(run, "umount", "--lazy", mounted)
        number = pathlib.Path("/sys/block", pathlib.Path(device).name, "dev").read_text().strip()
        for limit in limits:
            limit.write_text(f"{number} {mb_per_s * 10**6}")
            undo.callback(limit.write_text, f"{number} 0")
        undo.callback(scratch.heed, signal.SIG_IGN)
        yield mounted
