"""A guest with BusyBox and no network, under QEMU's software emulation. Its console is a shell of an ordinary user."""

import contextlib
import lzma
import os
import pathlib
import re
import shutil
import subprocess

from shell_broker import END, Shell, install
from testkit.qemu import EMULATION

MACHINES = {
    "x86_64": (["-M", "q35", "-cpu", "Nehalem"], "ttyS0"),
    "aarch64": (["-M", "virt", "-cpu", "neoverse-n1"], "ttyAMA0"),
}
# While the guest computes, its clock follows its instructions, so a busy host causes no timeouts.
OWN_CLOCK = ("-icount", "shift=0")

INIT = f"""#!/bin/busybox sh
set -e
/bin/busybox --install -s /bin
mkdir -p /proc /sys /dev /disk /etc
mkdir -m 1777 /tmp
chmod -R a+rX /
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
for module in $(ls /modules); do insmod /modules/$module; done
until [ -e /dev/nvme0n1 ]; do sleep 0.1; done
mount -t ext4 /dev/nvme0n1 /disk
ln -s /disk/bin/* /bin/
echo user:x:1000:1000::/disk:/bin/sh >/etc/passwd
echo 127.0.0.1 localhost >/etc/hosts
chown -R 1000:1000 /disk
ip link set lo up
ulimit -l 8192
ulimit -n 524288
dmesg -n 1
stty raw -echo
cd /disk
printf '\\n{END} 0\\n'
# The pipes hide the terminal. BusyBox's cat would hold a pipe's lock while it waits for input.
tee | su user -c sh | tee
"""


def run(*command, **options):
    environment = os.environ | {"PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, env=environment, **options).stdout


class Guest:
    """Fill `root` and `disk`, and then boot. The shell starts in `disk`, which is ext4 on NVMe with 4096-byte sectors."""

    def __init__(self, folder, architecture="x86_64"):
        self.folder, self.architecture = folder, architecture
        self.root, self.disk = folder / "root", folder / "disk"
        (self.disk / "bin").mkdir(parents=True)
        (self.root / "modules").mkdir(parents=True)
        self.add(install("guest-tools", f"qemu-{architecture}", f"busybox-{architecture}") / "usr/bin/busybox", "/bin/busybox")
        (self.root / "init").write_text(INIT)
        (self.root / "init").chmod(0o755)

    def add(self, source, path):
        target = self.root / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, target)

    def with_programs(self, binary):
        """Adds both programs, with this machine's libraries."""
        for suffix in ("", "-perf"):
            run("strip", "-o", self.disk / f"bin/corelog{suffix}", f"{binary}{suffix}")
            listed = run("ldd", f"{binary}{suffix}")
            libraries = dict(re.findall(r"(\S+) => (/\S+)", listed))
            # The guest has no ld.so.cache, so it would not find a library in a compiler's own directory.
            for name, path in libraries.items():
                self.add(path, str(pathlib.Path(libraries["libc.so.6"]).with_name(name)))
            (loader,) = re.findall(r"^\s*(/\S+)", listed, re.MULTILINE)
            self.add(loader, loader)
        return self

    def add_modules(self, kernel):
        for index in kernel.glob("lib/modules/*/modules.dep"):
            listed = run("modprobe", "-d", kernel, "-S", index.parent.name, "--show-depends", "--all", "crc32c_generic", "nvme", "ext4")
            for number, path in enumerate(dict.fromkeys(re.findall(r"insmod (\S+)", listed))):
                (self.root / f"modules/{number:02}.ko").write_bytes(lzma.decompress(pathlib.Path(path).read_bytes()))

    @contextlib.contextmanager
    def boot(self, kernel_name, cpus=OWN_CLOCK, memory_mib=2048, parameters=""):
        kernel = install(kernel_name).resolve()
        self.add_modules(kernel)
        run("sh", "-c", "find . | cpio --quiet -o -H newc -R 0:0 >../initrd", cwd=self.root)
        run("mke2fs", "-q", "-t", "ext4", "-b", "4096", "-N", "16384", "-d", self.disk, self.folder / "disk.img", "16G")
        machine, console = MACHINES[self.architecture]
        command = [f"qemu-system-{self.architecture}", *machine, *EMULATION, *cpus, "-m", str(memory_mib)]
        command += ["-nodefaults", "-nic", "none", "-display", "none", "-no-reboot", "-serial", "stdio"]
        command += ["-kernel", next(kernel.rglob("vmlinuz*")), "-initrd", "initrd"]
        command += ["-append", f"console={console} quiet panic=-1 mitigations=off cryptomgr.notests {parameters}"]
        command += ["-drive", "file=disk.img,format=raw,if=none,id=disk,cache=unsafe"]
        command += ["-device", "nvme,drive=disk,serial=disk,logical_block_size=4096,physical_block_size=4096"]
        with contextlib.closing(Shell(command, self.folder)) as shell:
            shell.read_result()
            print("the guest runs", shell.run("uname -srm"))
            assert shell.run("id -u; ulimit -l").split() == ["1000", "8192"]
            yield shell
