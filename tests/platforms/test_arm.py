"""The tarball that scripts/package cross-builds for Arm, on a kernel with 16 KiB pages and the oldest supported glibc."""

import pytest
from harness.suite import CHECKOUT
from portable_toolchain import GLIBC, Toolchain
from shell_broker import BACKENDS, Broker, install, local_shell
from small_guest import Guest, run

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
LIBRARIES = ("libc.so.6", "libm.so.6", "libgcc_s.so.1")


@pytest.fixture(scope="class")
def packages(folder):
    install("qemu-aarch64")
    return run(CHECKOUT / "scripts/package", "--arch=aarch64", "--profile=dev", "--gzip-level=1", f"--out={folder}").splitlines()


def write_on_this_machine(binary, folder, data):
    """Leaves synced segments, and a topic that needs recovery."""
    with local_shell(binary, folder) as shell:
        broker = Broker(shell, data)
        broker.start()
        for codec in CODECS:
            broker.write_numbers(codec, f"--compression {codec}")
        broker.stop()
        broker.start()
        broker.write_numbers("killed")
        broker.kill()


@pytest.fixture(scope="class")
def shell(binary, folder, packages):
    guest, toolchain = Guest(folder, "aarch64"), Toolchain("aarch64")
    run("tar", "-xf", packages[0], "-C", guest.disk, "--strip-components=1")
    files = {path.name: path for directory in toolchain.library_directories() for path in directory.iterdir()}
    guest.add(files["ld-linux-aarch64.so.1"], "/lib/ld-linux-aarch64.so.1")
    for name in LIBRARIES:
        guest.add(files[name], f"/lib64/{name}")
    write_on_this_machine(binary, folder, guest.disk / "from-x86")
    with guest.boot("linux-arm-16k") as booted:
        assert booted.run("grep -m 1 KernelPageSize /proc/self/smaps").split()[1] == "16"
        assert f"version {GLIBC}" in booted.run("/lib64/libc.so.6")
        yield booted


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.timeout(3600)
class TestOnArm:
    def test_the_packages_name_their_architecture_and_glibc(self, packages):
        tarball, deb = packages
        assert tarball.endswith("-linux-aarch64.tar.gz")
        assert run("dpkg-deb", "--field", deb, "Architecture") == "arm64\n"
        assert f"libc6 (>= {GLIBC})" in run("dpkg-deb", "--field", deb, "Depends")

    def test_data_from_x86_opens(self, shell):
        broker = Broker(shell, "from-x86")
        broker.start()
        for topic in (*CODECS, "killed"):
            broker.assert_numbers(topic)
        broker.stop()
        shell.run("corelog log verify --records from-x86")

    @pytest.mark.parametrize("backend", BACKENDS)
    def test_a_kill_loses_nothing(self, shell, backend):
        Broker(shell, backend).assert_a_kill_under_load_loses_nothing(backend)
