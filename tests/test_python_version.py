"""A script that starts under an old python3 moves to a newer Python, or says what it needs."""

import pathlib
import subprocess
import sys

import pytest
from harness.suite import CHECKOUT

SCRIPT = f"""
import sys
if "old" in sys._xoptions:
    sys.version_info = (3, 11)
sys.path.append("{CHECKOUT}/scripts")
import harness
print(sys.version_info >= (3, 14), *sys.argv[1:])
"""


def run_under_old_python(folder):
    (folder / "script").write_text(SCRIPT)
    variables = {"PATH": f"{folder}/bin", "CORELOG_CACHE": f"{folder}/cache"}
    return subprocess.run([sys.executable, "-Xold", folder / "script", "--flag"], env=variables, capture_output=True, text=True)


@pytest.mark.parametrize("place", ["bin/python3.14", "bin/python3.15", "cache/python/bin/python"])
def test_a_newer_python_is_found_on_the_path_or_in_the_cache(folder, place):
    (folder / place).parent.mkdir(parents=True)
    (folder / place).symlink_to(pathlib.Path(sys.executable).resolve())
    assert run_under_old_python(folder).stdout == "True --flag\n"


def test_an_outdated_environment_is_not_entered(folder):
    python = folder / "cache/python/bin/python"
    python.parent.mkdir(parents=True)
    python.write_text("#!/bin/sh\nexit 1\n")
    python.chmod(0o755)
    done = run_under_old_python(folder)
    assert done.returncode == 1 and "needs Python 3.14 or later" in done.stderr
