"""What scripts and tests share: brokers, clusters, clients, and the disks, networks and limits that they run with."""

import os
import shutil
import sys

# The distribution's python3, which sudo also chooses, may be older than .python-version.
if sys.version_info < (3, 14):
    python = shutil.which("python3.14") or shutil.which("python3.15")
    if not python:
        sys.exit(f"{sys.argv[0]} needs Python 3.14 or later, as python3, python3.14 or python3.15")
    os.execv(python, [python, *sys.argv])
