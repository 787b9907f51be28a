"""conda-forge's C compiler with an old glibc. Programs that it links run on older distributions than the build machine's."""

import fcntl
import os
import platform
import re
import shutil
import subprocess
import sys
from pathlib import Path

# Of RHEL 9 and Amazon Linux 2023.
GLIBC = "2.34"
# The newest that is tested for each architecture.
GCC = {"x86_64": 16, "aarch64": 15}
CONDA_PLATFORMS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}


class Unavailable(Exception):
    pass


def conda() -> str | None:
    return shutil.which("micromamba") or shutil.which("mamba") or shutil.which("conda")


class Toolchain:
    def __init__(self, architecture: str) -> None:
        self.architecture = architecture
        self.rust_target = f"{architecture}-unknown-linux-gnu"
        # An entry of the cache that scripts/user_cache.sh describes.
        cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "corelog")
        self.prefix = cache / f"gcc-{GCC[architecture]}-glibc-{GLIBC}-{architecture}-on-{platform.machine()}"
        self.sysroot = self.prefix / f"{architecture}-conda-linux-gnu/sysroot"

    def install(self) -> None:
        self.prefix.parent.mkdir(parents=True, exist_ok=True)
        with open(f"{self.prefix}.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not (self.prefix / ".complete").exists():
                self._download()
            (self.prefix / ".complete").touch()

    def _download(self) -> None:
        if not (installer := conda()):
            raise Unavailable(f"the compiler for {self.architecture} with glibc {GLIBC} needs micromamba, mamba or conda")
        print(f"installing a compiler in {self.prefix}", file=sys.stderr)
        shutil.rmtree(self.prefix, ignore_errors=True)
        target = CONDA_PLATFORMS[self.architecture]
        command = [installer, "create", "--quiet", "--yes", f"--prefix={self.prefix}", "--override-channels", "--channel=conda-forge"]
        packages = [f"gcc_impl_{target}={GCC[self.architecture]}", f"sysroot_{target}={GLIBC}"]
        subprocess.run([*command, *packages], stdout=sys.stderr, check=True)
        # The native compiler would make each program load its libraries from this user's cache.
        for specs in self.prefix.glob("lib/gcc/*/*/specs"):
            text = re.sub(r"%\{!static:-rpath [^}]*\}", "", specs.read_text())
            specs.unlink()  # It may be a hard link into conda's cache.
            specs.write_text(text)

    def add_rust_target(self) -> None:
        command = ["rustc", "--print=target-libdir", f"--target={self.rust_target}"]
        if Path(subprocess.check_output(command, text=True).strip()).is_dir():
            return
        if not shutil.which("rustup"):
            raise Unavailable(f"install Rust's standard library for {self.rust_target}, or rustup")
        subprocess.run(["rustup", "target", "add", self.rust_target], stdout=sys.stderr, check=True)

    def tool(self, name: str) -> str:
        return str(self.prefix / f"bin/{self.architecture}-conda-linux-gnu-{name}")

    def cargo_environment(self) -> dict[str, str]:
        target = self.rust_target.replace("-", "_")
        return os.environ | {
            f"CARGO_TARGET_{target.upper()}_LINKER": self.tool("gcc"),
            f"CC_{target}": self.tool("gcc"),
            f"AR_{target}": self.tool("ar"),
        }

    def library_directories(self) -> list[Path]:
        return [self.sysroot / "lib64", next(self.prefix.glob("lib/gcc/*/*/libgcc_s.so.1")).parent]

    def launcher(self) -> list[str]:
        """The start of a command that runs a program on this glibc."""
        loader = next(self.sysroot.glob("lib64/ld-linux-*"))
        command = [str(loader), "--inhibit-cache", "--library-path", ":".join(map(str, self.library_directories()))]
        if self.architecture == platform.machine():
            return command
        name = f"qemu-{self.architecture}"
        if not (emulator := shutil.which(name) or shutil.which(f"{name}-static")):
            raise Unavailable(f"the programs write their own man pages, which needs {name}; install qemu-user or qemu-user-static")
        return [emulator, *command]
