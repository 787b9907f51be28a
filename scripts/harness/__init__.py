"""What scripts and tests share: brokers, clusters, clients, and the disks, networks and limits that they run with."""

import os
import subprocess
import sys

_VERSION_MIN = (3, 14)


def _is_new_enough(python: str) -> bool:
    try:
        check = [python, "-c", f"import sys; sys.exit(sys.version_info < {_VERSION_MIN})"]
        return subprocess.run(check, stderr=subprocess.DEVNULL, check=False).returncode == 0
    except OSError:
        return False


# The distribution's python3 may be too old. Under sudo, PATH also lacks the user's own Python, which the tests' environment links to.
if sys.version_info < _VERSION_MIN:
    _cache = os.environ.get("CORELOG_CACHE", os.path.join(os.path.dirname(__file__), "../../.cache"))
    for _python in filter(_is_new_enough, ("python3.14", "python3.15", os.path.realpath(f"{_cache}/python/bin/python"))):
        os.execvp(_python, [_python, *sys.argv])
    sys.exit(f"{sys.argv[0]} needs Python 3.14 or later, as python3, python3.14 or python3.15")
