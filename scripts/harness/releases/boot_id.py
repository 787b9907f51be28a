"""Lets a broker see another boot id, as after a reboot."""

import pathlib
import shlex
import uuid

from harness.memory_limit import write_launcher


def under_new_boot_id(binary: str | pathlib.Path, folder: pathlib.Path) -> pathlib.Path:
    """Returns a program in `folder` that becomes `binary`. All its runs see the same new boot id."""
    boot_id = uuid.uuid4()
    file = folder / f"boot-{boot_id}"
    file.write_text(f"{boot_id}\n")
    boot = shlex.join(["mount", "--bind", str(file), "/proc/sys/kernel/random/boot_id"]) + ' && exec "$0" "$@"'
    command = ["exec", "unshare", "--map-root-user", "--mount", "sh", "-c", boot, str(binary)]
    return write_launcher(folder / f"launch-{boot_id}", shlex.join(command))
