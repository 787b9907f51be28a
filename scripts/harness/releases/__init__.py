"""The released commits, and their binaries."""

import pathlib
import shutil
import subprocess
import tempfile

CHECKOUT = pathlib.Path(__file__).resolve().parents[3]

# Oldest first.
RELEASES = ("bd5ae46", "e9d3564", "5df8be1c", "9d6cf59b", "42f3c76b", "27702d58", "0a0d097a")
# The highest cluster level of each release that can form a cluster.
CLUSTER_LEVELS = {"e9d3564": 1, "5df8be1c": 3, "9d6cf59b": 5, "42f3c76b": 6, "27702d58": 8, "0a0d097a": 9}
# The only release that can share a cluster with this checkout.
PREVIOUS = RELEASES[-1]
# The levels at which this checkout runs.
OLDEST_LEVEL, NEWEST_LEVEL = 9, 10


def has_features(commit: str) -> bool:
    """Whether the release has the journal, transactions, ACLs and SCRAM users, which features.py writes and checks."""
    return RELEASES.index(commit) >= RELEASES.index("5df8be1c")


def has_level_5(commit: str) -> bool:
    """Whether the release has tiered storage, the schema registry and the consumer protocol, which level_5.py writes and checks."""
    return CLUSTER_LEVELS.get(commit, 0) >= 5


def has_level_6(commit: str) -> bool:
    """Whether the release has several log directories, the ack buffer and share groups, which level_6.py writes and checks."""
    return CLUSTER_LEVELS.get(commit, 0) >= 6


def has_level_8(commit: str) -> bool:
    """Whether the release has segment tables and loss marks, which level_7.py writes and checks, and the mirror topics of level_8.py."""
    return CLUSTER_LEVELS.get(commit, 0) >= 8


def has_level_9(commit: str) -> bool:
    """Whether the release has shard tables, request quotas and dead letters, which level_9.py writes and checks."""
    return CLUSTER_LEVELS.get(commit, 0) >= 9


def extract(commit: str, source: pathlib.Path) -> None:
    archive = subprocess.run(["git", "archive", commit], cwd=CHECKOUT, stdout=subprocess.PIPE, check=True).stdout
    subprocess.run(["tar", "--extract", "--touch"], input=archive, cwd=source, check=True)


def build(commit: str) -> pathlib.Path:
    """Returns the `corelog` binary of a commit. The first call compiles it (a debug build) into .cache/releases/."""
    folder = CHECKOUT / ".cache/releases"
    binary = folder / f"corelog-{commit}"
    if binary.exists():
        return binary
    print(f"building {commit}", flush=True)
    folder.mkdir(parents=True, exist_ok=True)
    # Outside the checkout, so that cargo sees neither today's workspace nor its config.
    with tempfile.TemporaryDirectory() as source:
        extract(commit, pathlib.Path(source))
        command = ["cargo", "build", "--quiet", "--locked", "--bin", "corelog", "--target-dir", str(folder / "target")]
        subprocess.run(command, cwd=source, check=True)
    shutil.move(folder / "target/debug/corelog", binary)
    return binary
