import os
import pathlib
import shutil
import subprocess

import pytest
from harness.suite import CACHE, CHECKOUT

AS_ROOT = [] if os.geteuid() == 0 else ["sudo", "--non-interactive"]
UNDO_WAIT_S = 120


def run_to_end(command: list[str], folder: pathlib.Path) -> tuple[int, str]:
    """After an interruption or a timeout, `subprocess.run` would kill the script, and leave its loop devices and throttles behind."""
    process = subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    try:
        output, _ = process.communicate()
    except BaseException:
        process.terminate()
        print(process.communicate(timeout=UNDO_WAIT_S)[0])
        raise
    return process.returncode, output


class Checkout:
    """A checkout with its own results/ and target/, whose release build is the binaries under test."""

    def __init__(self, path: pathlib.Path, binary: str) -> None:
        self.path = path
        # A script finds its checkout by resolving its own path, so a link would not do.
        shutil.copytree(CHECKOUT / "scripts", path / "scripts")
        for entry in CHECKOUT.iterdir():
            if entry.name not in ("scripts", "results", "target", ".cache", ".git"):
                (path / entry.name).symlink_to(entry)
        (path / ".cache").symlink_to(CACHE)
        (path / "target/release").mkdir(parents=True)
        for suffix in ("", "-perf"):
            (path / f"target/release/corelog{suffix}").symlink_to(binary + suffix)

    def run(self, line: str, *, codes: tuple[int, ...] = (0,), as_root: bool = False) -> str:
        """Runs a command line of scripts/, and returns stdout and stderr together."""
        environment = ["env", f"PATH={os.environ['PATH']}:/usr/sbin", *["PYTHONDONTWRITEBYTECODE=1"] * as_root]
        command = [*AS_ROOT * as_root, *environment, *f"scripts/{line}".split()]
        try:
            code, output = run_to_end(command, self.path)
        finally:
            if as_root and AS_ROOT:
                subprocess.run([*AS_ROOT, "chown", "--recursive", "--no-dereference", str(os.getuid()), self.path], check=True)
        print(output)
        assert code in codes and "Traceback (most recent call last)" not in output, line
        return output


@pytest.fixture
def checkout(folder: pathlib.Path, optimized_binary: str) -> Checkout:
    return Checkout(folder / "checkout", optimized_binary)
