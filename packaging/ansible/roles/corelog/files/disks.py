"""Names the disks that would stay idle while the data is on the root volume: disks.py REQUEST, where REQUEST is JSON in base64.

It only reads. Ansible's script module copies this one file, so it needs only the standard library of Python 3.9.
"""

from __future__ import annotations

import base64
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    # A device in the output of lsblk. Before util-linux 2.33, its numbers and flags are strings.
    Device = dict[str, Any]

LSBLK = ("lsblk", "--json", "--bytes", "--paths", "--output", "NAME,TYPE,SIZE,RO,RM,FSTYPE,MOUNTPOINT")
# Smaller disks hold a cloud's configuration or a boot loader.
DISK_BYTES_MIN = 2e9
# Any other signature, such as that of ZFS, LVM or btrfs, may belong to a disk that is in use without a mount of its own.
IDLE_CONTENTS = (None, "ext4", "xfs")


def output(*command: str) -> str:
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True).stdout


def parts_of(device: Device) -> Iterator[Device]:
    yield device
    for child in device.get("children", []):
        yield from parts_of(child)


def source_of(path: Path) -> str:
    """The device of the file system that holds the path, or would hold it. Subvolumes of btrfs have the same one."""
    existing = next(part for part in (path, *path.parents) if os.path.exists(part))
    found = output("findmnt", "--noheadings", "--nofsroot", "--output=SOURCE", f"--target={existing}")
    return found.splitlines()[-1].strip()


def root_volume(disks: list[Device], root_source: str) -> set[str]:
    """The root file system's device, and the other partitions and logical volumes of its disks."""
    trees = [list(parts_of(disk)) for disk in disks]
    # The kernel may call the device /dev/root.
    of_root = [parts for parts in trees if any(part["name"] == root_source or part["mountpoint"] == "/" for part in parts)]
    return {root_source, *(part["name"] for parts in of_root for part in parts)}


def is_idle(disk: Device) -> bool:
    is_fixed = disk["type"] == "disk" and not int(disk["ro"]) and not int(disk["rm"]) and "/zram" not in disk["name"]
    parts = list(parts_of(disk))
    is_free = all(part["type"] in ("disk", "part") and not part["mountpoint"] and part["fstype"] in IDLE_CONTENTS for part in parts)
    return is_fixed and is_free and int(disk["size"]) >= DISK_BYTES_MIN


def describe(disk: Device) -> str:
    contents = sorted({part["fstype"] for part in parts_of(disk) if part["fstype"]})
    state = f"{' and '.join(contents)}, not mounted" if contents else "no file system"
    return f"{disk['name']} ({int(disk['size']) / 1e9:.0f} GB, {state})"


def finding(disks: list[Device], root_source: str, data_sources: dict[str, str]) -> str | None:
    root = root_volume(disks, root_source)
    paths = [path for path, source in data_sources.items() if source in root]
    idle = [describe(disk) for disk in disks if disk["name"] not in root and is_idle(disk)]
    if not paths or not idle:
        return None
    advice = "mount a disk from /etc/fstab and set corelog_data_dir to it, or set corelog_allow_root_volume=true"
    return f"{', '.join(paths)} is on the root volume, although these disks are unused: {', '.join(idle)}; {advice}"


def main(data_paths: list[str], is_deployed: bool) -> dict[str, list[str]]:
    try:
        # A container lists the disks of its host, but has no nodes for them.
        disks = [disk for disk in json.loads(output(*LSBLK) or "{}").get("blockdevices", []) if os.path.exists(disk["name"])]
        text = finding(disks, source_of(Path("/")), {path: source_of(Path(path)) for path in data_paths})
    except (OSError, subprocess.CalledProcessError) as error:
        return {"problems": [], "warnings": [f"cannot look for unused disks: {error}"]}
    found = [text] if text else []
    return {"problems": [] if is_deployed else found, "warnings": found if is_deployed else []}


if __name__ == "__main__":
    print(json.dumps(main(**json.loads(base64.b64decode(sys.argv[1])))))
