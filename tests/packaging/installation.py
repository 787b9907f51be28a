"""Both packages, unpacked outside the checkout, and their programs run by an unprivileged user."""

import contextlib
import http.client
import os
import pwd
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

CHECKOUT = Path(__file__).resolve().parents[2]
WAIT_S = 180
# Preallocating the default journals would take most of the test's time.
SMALL_JOURNAL = "log.journal.bytes=8388608"
SHORT_RUN = "--rate max --duration 300ms --warmup 0s --read-duration 100ms --recent-bytes 1MB --batch-bytes 64KiB".split()
NO_BASELINE = "--baseline-seconds=0s"


def run(*command: str | Path, code: int = 0, **options: Any) -> str:
    """Returns stdout and stderr together."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=WAIT_S, **options)
    assert done.returncode == code, f"{command} exited with {done.returncode}: {done.stdout}"
    return done.stdout


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_S
    while not holds():
        assert time.monotonic() < deadline, f"not within {WAIT_S} s: {what}"
        time.sleep(0.02)


def await_ready(broker: subprocess.Popen[str], admin: str) -> None:
    def is_ready() -> bool:
        assert broker.poll() is None, f"the broker exited with {broker.returncode}"
        with contextlib.closing(http.client.HTTPConnection(admin, timeout=2)) as connection:
            try:
                connection.request("GET", "/readyz")
                return connection.getresponse().status == 200
            except (OSError, http.client.HTTPException):
                return False

    until(f"{admin} is ready", is_ready)


class Installation:
    def __init__(self, folder: Path, binaries: Path) -> None:
        self.folder, self.root, self.prefix = folder, folder / "root", folder / "prefix"
        self.user = pwd.getpwnam("nobody") if os.getuid() == 0 else pwd.getpwuid(os.getuid())
        folder.chmod(0o755)
        run(CHECKOUT / "scripts/package", "--binaries", binaries, "--out", folder / "packages", "--gzip-level", "1")
        self.deb, self.tarball = (next(folder.glob(f"packages/*.{suffix}")) for suffix in ("deb", "tar.gz"))
        run("dpkg-deb", "--extract", self.deb, self.root)
        # As postinst does for the user corelog.
        os.chown(self.root / "etc/corelog/server.properties", -1, self.user.pw_gid)
        self.prefix.mkdir()
        run("tar", "-xf", self.tarball, "-C", self.prefix, "--strip-components=1", "--no-overwrite-dir")

    def new_home(self) -> Path:
        home = Path(tempfile.mkdtemp(dir=self.folder, prefix="home-"))
        os.chown(home, self.user.pw_uid, self.user.pw_gid)
        return home

    def as_user(self, home: Path, **environment: str) -> dict[str, Any]:
        """Options for subprocess. Only the Debian package's programs are on PATH, unless `environment` says otherwise."""
        options: dict[str, Any] = {"cwd": home, "env": {"PATH": str(self.root / "usr/bin"), **environment}}
        if os.getuid() == 0:
            options |= {"user": self.user.pw_uid, "group": self.user.pw_gid, "extra_groups": []}
        return options

    def processes(self) -> dict[int, list[str]]:
        """The command lines of all running programs of this installation."""
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "exe").readlink().is_relative_to(self.folder):
                    found[int(process.name)] = (process / "cmdline").read_text().split("\0")
        return found


@contextlib.contextmanager
def background(command: list[str], log: Path, **options: Any) -> Iterator[subprocess.Popen[str]]:
    """A process in its own process group, which ends with the block. A failure in the block shows the log."""
    with log.open("w") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, text=True, start_new_session=True, **options)
    try:
        yield process
    except Exception as error:
        error.add_note(f"{log.name}:\n{log.read_text()[-3000:]}")
        raise
    finally:
        process.kill()
        process.wait()


def stop_cleanly(process: subprocess.Popen[str]) -> None:
    process.send_signal(signal.SIGTERM)
    assert process.wait(WAIT_S) == 0, f"exit code {process.returncode}"
