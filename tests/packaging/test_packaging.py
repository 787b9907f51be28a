"""Builds the packages from the binaries under test, unpacks them outside the checkout, and runs them as an unprivileged user."""

import contextlib
import os
import tempfile
from pathlib import Path

import container
import local_runs
import packages
import pytest
from harness import descendants
from installation import Installation


@pytest.mark.early
class TestPackages:
    @pytest.fixture(scope="class")
    @staticmethod
    def installed(binary):
        with contextlib.ExitStack() as undo:
            undo.callback(os.umask, os.umask(0o022))
            # Each shard locks memory, and all brokers of one unprivileged user share that limit.
            cores = os.sched_getaffinity(0)
            undo.callback(os.sched_setaffinity, 0, cores)
            os.sched_setaffinity(0, sorted(cores)[:2])
            # /var/tmp is on a disk even where /tmp is in memory, and every user can reach it.
            folder = undo.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp", prefix="corelog-packaging-"))
            undo.callback(descendants.kill_all)
            yield Installation(Path(folder).resolve(), Path(binary).resolve().parent)

    @pytest.mark.parametrize("check", packages.CHECKS + local_runs.CHECKS + container.CHECKS)
    def test_scenario(self, check, installed):
        check(installed)
