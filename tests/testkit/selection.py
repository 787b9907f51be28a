"""For the commands that run one part of the tests through tests/run."""

import os
from collections.abc import Sequence
from typing import NoReturn

from harness.suite import CHECKOUT


def run_tests(binary: str | os.PathLike[str], selection: Sequence[str], words: Sequence[str] = ()) -> NoReturn:
    """Replaces this process. The tests run one at a time and show their output. `selection` holds pytest's arguments."""
    program = str(CHECKOUT / "tests/run")
    options = [f"--binary={binary}", "--jobs=1", "--verbose", "--capture=no", *(f"--word={word}" for word in words)]
    os.execv(program, [program, *options, *selection])
