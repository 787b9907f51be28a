"""The small disks of the other tests."""

import contextlib
import subprocess

from .disks import AS_ROOT, Disk, shut_down


def test_a_failed_disk_works_after_a_new_mount_although_another_namespace_had_the_old_one(folder):
    with contextlib.ExitStack() as ends:
        disk = Disk(folder, 1, ends)
        command = [*AS_ROOT, "unshare", "--mount", "sh", "-c", "echo started; cat"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as other:
            assert other.stdout.readline() == "started\n"
            shut_down(disk.path)
            disk.mount_again()
            assert (disk.path / "file").write_text("new") == 3
