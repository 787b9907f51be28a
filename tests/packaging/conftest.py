"""The packages of the binaries under test. Tests with the marker `xdist_group("packaging")` share one build."""

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from installation import Installation


@contextlib.contextmanager
def readable_by_all() -> Iterator[None]:
    umask = os.umask(0o022)
    try:
        yield
    finally:
        os.umask(umask)


@pytest.fixture(scope="session")
def installation(binary: str) -> Iterator[Installation]:
    # /var/tmp is on a disk even where /tmp is in memory, and every user can reach it.
    with tempfile.TemporaryDirectory(dir="/var/tmp", prefix="corelog-packaging-") as folder:
        with readable_by_all():
            unpacked = Installation(Path(folder).resolve(), Path(binary).resolve().parent)
        yield unpacked


@pytest.fixture
def installed(installation: Installation) -> Iterator[Installation]:
    # Each shard locks memory, and all brokers of one unprivileged user share that limit.
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, sorted(cores)[:2])
    with readable_by_all():
        yield installation
    os.sched_setaffinity(0, cores)
