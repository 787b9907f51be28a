"""A Debian 12 guest with systemd, under QEMU's software emulation. Its only link is a forwarded SSH port on loopback."""

import os
import subprocess
import time

from harness.ports import reserve
from harness.suite import CACHE
from testkit.qemu import EMULATION

AS_ROOT = [] if os.geteuid() == 0 else ["sudo", "--non-interactive"]
TOOLS = CACHE / "guest"
ADDRESS, DATA = "10.0.2.15", "/srv/disk"
WAIT_S = 300

BUILD_DISK = rf"""
tools=$1 owner=$2
mkdir root
tar --extract --file "$tools/root.tar" --directory root
for kernel in "$tools"/linux-*; do
    modules=$(find "$kernel" -type d -path '*/lib/modules/*' -prune)
    mkdir -p root/usr/lib/modules
    cp -a "$modules" root/usr/lib/modules/
    depmod --basedir root "${{modules##*/}}"
done
guest_home=root/root
install -D -m 600 key.pub "$guest_home/.ssh/authorized_keys"
printf '[Match]\nType=ether\n[Network]\nAddress={ADDRESS}/24\n' >root/etc/systemd/network/guest.network
echo guest >root/etc/hostname
echo 127.0.0.1 localhost guest >root/etc/hosts
: >root/etc/resolv.conf
chroot root systemctl --quiet enable systemd-networkd
chroot root systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer systemd-networkd-wait-online e2scrub_reap
mke2fs -q -t ext4 -d root root.img 6G
rm -rf root
chown "$owner" root.img
"""


def eventually(what, holds):
    deadline_s = time.monotonic() + WAIT_S
    while not (result := holds()):
        assert time.monotonic() < deadline_s, f"not within {WAIT_S} s: {what}"
        time.sleep(2)
    return result


class Guest:
    def __init__(self, folder):
        self.folder, self.process, (self.port,) = folder, None, reserve(1)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "key"], check=True)
        subprocess.run([*AS_ROOT, "sh", "-ec", BUILD_DISK, "sh", TOOLS, str(os.getuid())], cwd=folder, check=True)
        with (folder / "data.img").open("w") as disk:
            disk.truncate(8 << 30)
        options = {"HostName": "127.0.0.1", "Port": self.port, "User": "root", "IdentityFile": folder / "key", "LogLevel": "ERROR"}
        options |= {"UserKnownHostsFile": folder / "known_hosts", "StrictHostKeyChecking": "accept-new", "BatchMode": "yes"}
        options |= {"KexAlgorithms": "curve25519-sha256", "ConnectTimeout": 30}
        self.ssh_config = folder / "ssh_config"
        self.ssh_config.write_text("".join(f'{name} "{value}"\n' for name, value in options.items()))

    def boot(self, kernel):
        """The data disk has 4096-byte sectors."""
        (image,) = TOOLS.glob(f"linux-{kernel}/boot/vmlinuz-*")
        command = ["qemu-system-x86_64", *EMULATION, "-cpu", "Nehalem", "-smp", "2", "-m", "2048", "-nodefaults", "-display", "none"]
        command += ["-kernel", image, "-append", "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet", "-serial", "file:console.log"]
        command += ["-drive", "file=root.img,format=raw,if=none,id=root,cache=unsafe", "-device", "nvme,drive=root,serial=root"]
        command += ["-drive", "file=data.img,format=raw,if=none,id=data,cache=unsafe"]
        command += ["-device", "virtio-blk-pci,drive=data,logical_block_size=4096,physical_block_size=4096"]
        command += ["-netdev", f"user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:{self.port}-:22", "-device", "virtio-net-pci,netdev=net"]
        self.process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.DEVNULL)
        try:
            eventually("the guest boots", lambda: self.process.poll() is not None or self.shell("echo up", code=None) == "up")
        finally:
            print("the guest's console:", (self.folder / "console.log").read_text(errors="replace"))
        assert self.shell("uname -r").startswith(f"{kernel}.")

    def power_off(self):
        self.shell("systemctl poweroff", code=None)
        self.process.wait(WAIT_S)

    def close(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def shell(self, script, code=0):
        """Runs as root, and returns stdout and stderr. With code=None, any exit code is accepted."""
        command = ["ssh", "-F", self.ssh_config, "guest", f"set -e; {script}"]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert code in (None, done.returncode), f"'{script}' exited with {done.returncode}:\n{done.stdout}"
        return done.stdout.strip()

    def unit(self, name):
        return self.shell(f"systemctl show corelog --value --property={name}")

    def await_ready(self):
        eventually("the broker is ready", lambda: self.shell(f"curl -s {ADDRESS}:9644/readyz", code=None) == "ready")
