"""Building on new distributions, and for old ones."""

import os
import pathlib
import re
import shutil
import subprocess
import sys

import pytest
from harness.suite import CHECKOUT
from portable_toolchain import CONDA_PLATFORMS, GLIBC, Toolchain
from shell_broker import install

pytestmark = pytest.mark.long

# glibc 2.35 has a new version of hypot, so this program runs on 2.34 only if it was linked to 2.34.
PROGRAM = """
unsafe extern "C" { fn gnu_get_libc_version() -> *const std::ffi::c_char; }
fn main() {
    let glibc = unsafe { std::ffi::CStr::from_ptr(gnu_get_libc_version()) };
    print!("{} {}", glibc.to_string_lossy(), std::hint::black_box(3f64).hypot(4.0));
}
"""


def test_the_dependencies_c_code_compiles_with_the_newest_glibc_headers(folder):
    headers = install("glibc-headers") / "usr/include"
    assert int(re.search(r"define\s+__GLIBC_MINOR__\s+(\d+)", (headers / "features.h").read_text())[1]) >= 43
    environment = os.environ | {"C_INCLUDE_PATH": f"{headers}:{headers}/x86_64-linux-gnu"}
    workspace = ["--locked", f"--manifest-path={CHECKOUT}/Cargo.toml"]
    tree = ["cargo", "tree", *workspace, "--workspace", "--edges=no-dev", "--invert=cc", "--depth=1", "--prefix=depth"]
    crates = re.findall(r"^1(\S+) v(\S+)", subprocess.check_output(tree, text=True), re.MULTILINE)
    # cmake serves only build scripts, and cargo cannot select such a crate.
    crates = [(name, version) for name, version in crates if name != "cmake"]
    assert "zstd-sys" in dict(crates)
    command = ["cargo", "check", *workspace, f"--target-dir={folder}", *(f"--package={name}@{version}" for name, version in crates)]
    # Outside the checkout, cargo ignores .cargo/config.toml, as `cargo install --git` does.
    subprocess.run(command, cwd="/", env=environment, check=True)


@pytest.mark.parametrize("architecture", CONDA_PLATFORMS)
def test_the_packages_compiler_links_to_the_old_glibc_and_adds_no_library_path(architecture, folder):
    install(f"qemu-{architecture}")
    toolchain = Toolchain(architecture)
    toolchain.install()
    toolchain.add_rust_target()
    (folder / "src").mkdir()
    (folder / "src/main.rs").write_text(PROGRAM)
    (folder / "Cargo.toml").write_text('[package]\nname = "probe"\nedition = "2024"\n[workspace]\n')
    command = ["cargo", "build", f"--target={toolchain.rust_target}", "--target-dir=."]
    subprocess.run(command, cwd=folder, env=toolchain.cargo_environment(), check=True)
    program = folder / toolchain.rust_target / "debug/probe"
    assert subprocess.check_output([*toolchain.launcher(), program], text=True) == f"{GLIBC} 5"
    assert "PATH)" not in subprocess.check_output(["readelf", "--dynamic", program], text=True)


def test_a_machine_without_dpkg_gets_the_tarball(binary, folder):
    for tool in ("strip", "readelf", "tar", "gzip"):
        (folder / tool).symlink_to(shutil.which(tool))
    command = [sys.executable, CHECKOUT / "scripts/package", "--binaries", pathlib.Path(binary).parent, "--out", folder, "--gzip-level=1"]
    (tarball,) = subprocess.check_output(command, env={"PATH": str(folder)}, text=True).splitlines()
    assert tarball.endswith(".tar.gz") and os.path.isfile(tarball)
