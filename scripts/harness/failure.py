"""The two ways in which a run can go wrong, and running a command."""

import subprocess

COMMAND_TIMEOUT_S = 120


class LabError(Exception):
    """The machine or the lab failed. This says nothing about the broker."""


class ClusterFailure(Exception):
    """The cluster failed so that the round cannot continue."""

    def __init__(self, kind: str, detail: str) -> None:
        super().__init__(detail)
        self.kind = kind


def run(*command: object, stdin: str = "", codes: tuple[int, ...] = (0,)) -> str:
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        raise LabError(f"'{' '.join(words)}' did not finish within {COMMAND_TIMEOUT_S} s") from None
    if done.returncode not in codes:
        raise LabError(f"'{' '.join(words)}' exited with {done.returncode}: {(done.stderr or done.stdout).strip()}")
    return done.stdout.strip()
