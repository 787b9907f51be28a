"""The oldest Pythons that the scripts support, from conda-forge."""

import pathlib
import shutil
import subprocess

from harness.suite import CHECKOUT

# RHEL 9 and Amazon Linux 2023 have the first, and Ubuntu 22.04 has the second.
VERSIONS = ("3.9", "3.10")

INSTALL = """
source scripts/user_cache.sh
create() { rmdir "$2" && micromamba create --quiet --yes --prefix "$2" --override-channels --channel conda-forge "python=$1"; }
entry=$(entry_path "python$1" <(declare -f create))
fill_entry "$entry" create "$1" >&2
echo "$entry/bin/python3"
"""


def install(version: str) -> pathlib.Path:
    """Returns the interpreter. The first call downloads it into the user's cache."""
    assert shutil.which("micromamba"), f"install micromamba, which downloads Python {version}"
    return pathlib.Path(subprocess.check_output(["bash", "-euc", INSTALL, "bash", version], cwd=CHECKOUT, text=True).strip())
