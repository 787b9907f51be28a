"""Runs the shell commands of a page as a reader would. tests/README.md describes the conventions."""

import os
import pathlib
import re
import subprocess
from typing import NamedTuple

from harness.suite import CHECKOUT

AS_ROOT = [] if os.geteuid() == 0 else ["sudo", "--non-interactive"]
NOT_TESTED = "# Not tested: "
# These fetch, build or test Corelog. The binaries under test stand in for them, and scripts/reproduce has its own test.
BUILD_COMMANDS = ("git clone ", "cargo ", "scripts/quickstart", "scripts/test", "scripts/reproduce")
# Sizing needs a valid run and a disk baseline. At a fixed rate, a busy machine would send late and make the run invalid.
SHORT_LOAD = "--rate max --duration 300ms --warmup 0s --read-duration 0s --baseline-seconds 10ms --baseline-bytes 8MiB"
TIMEOUT_S = 1500


def commands(markdown: str) -> list[str]:
    """The lines of the `sh` blocks that can run in a test, with continued lines joined."""
    blocks = re.findall(r"^```sh\n(.*?)^```", markdown, re.MULTILINE | re.DOTALL)
    text = "".join(block for block in blocks if not block.startswith(NOT_TESTED))
    lines = [line for line in text.replace("\\\n", "").splitlines() if not line.startswith(BUILD_COMMANDS)]
    return [f"in_other_terminal {line}" if line.startswith("corelog broker ") and not line.endswith("&") else line for line in lines]


class ShownOutput(NamedTuple):
    command: str
    # The stored output of a measurement, if the text between the command and its output links one.
    stored: str | None
    lines: list[str]


def shown_outputs(markdown: str) -> list[ShownOutput]:
    """Each block without a language shows output of the last command before it, unless a heading lies between them."""
    pairs = re.findall(r"^```sh\n((?:(?!```).*\n)+)```\n((?:(?!```|#).*\n)*)```\n((?:(?!```).*\n)+)```", markdown, re.MULTILINE)
    found = []
    for script, between, output in pairs:
        link = re.search(r"\]\((\S+\.txt)\)", between)
        found.append(ShownOutput(script.replace("\\\n", "").splitlines()[-1], link and link[1], output.splitlines()))
    return found


def with_short_load(line: str) -> str:
    """Replaces the rate and the duration of a benchmark, and leaves other commands as they are."""
    if not line.startswith(("corelog-perf run", "corelog-perf local", "corelog-perf versus")):
        return line
    line = line.replace("corelog-perf versus", "corelog-perf versus --runs 1 --warm 0s")
    return re.sub(r" --(rate|duration|warmup) \S+| #.*", "", line) + " " + SHORT_LOAD


def run_in_bash(lines: list[str], binary: str, folder: pathlib.Path) -> subprocess.CompletedProcess[str]:
    """Runs the lines in `folder`, and fails at the first command that fails.

    In its own network namespace, a page can use its fixed ports and reaches nothing else. Its processes end with its PID namespace.
    """
    for name in ("scripts", "perf"):
        (folder / name).symlink_to(CHECKOUT / name)
    (folder / "page.sh").write_text("\n".join([f"source '{CHECKOUT}/tests/pages/prelude.sh'", *lines, ""]))
    path = f"{pathlib.Path(binary).parent}:{os.environ['PATH']}"
    namespaces = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    # This shell is the namespace's init process, so it must stay to reap the nodes of scripts/cluster.
    init = ["bash", "-c", 'ip link set lo up && "$@"; exit $?', "init"]
    as_user = ["setpriv", f"--reuid={os.getuid()}", f"--regid={os.getgid()}", "--clear-groups"]
    shell = ["env", "-i", f"PATH={path}", f"HOME={folder}", f"BINARY={binary}", "timeout", str(TIMEOUT_S), "bash", "page.sh"]
    command = [*AS_ROOT, *namespaces, *init, *as_user, *shell]
    done = subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done
