"""Whether a busy disk stops a broker: samples of its shards' kernel stacks, and the round trips of a request that needs no disk."""

import collections
import contextlib
import itertools
import pathlib
import re
import time
from collections.abc import Sequence

from harness.schema_wire import SchemaWire

from ..shard_clocks import shard_threads

SAMPLE_INTERVAL_S = 0.005
REQUEST_INTERVAL_S = 0.01
QUEUE, JOURNAL, OTHER = "for a queue slot", "for the file system's journal", "for something else"
WAITS = {
    QUEUE: re.compile(r"blk_mq_get_tag|rq_qos_wait"),
    JOURNAL: re.compile(r"jbd2|wait_transaction|start_this_handle|xlog_|xfs_log_"),
}
FRAMES_SHOWN = 8


def wait_in(stack: str) -> str:
    return next((wait for wait, frames in WAITS.items() if frames.search(stack)), OTHER)


def sample_sleeps(pid: int, seconds: float) -> dict[str, float]:
    """The share of samples in which the mean shard sleeps uninterruptibly, which an idle shard does not. Prints the commonest stacks."""
    tasks = [pathlib.Path(f"/proc/{pid}/task/{thread}") for thread in shard_threads(pid)]
    stacks: collections.Counter[str] = collections.Counter()
    samples, end_s = 0, time.monotonic() + seconds
    while time.monotonic() < end_s:
        for task in tasks:
            samples += 1
            if (task / "stat").read_text().rpartition(")")[2].split()[0] == "D":
                stacks[" ".join(re.findall(r"\] ([\w.]+)", (task / "stack").read_text()))] += 1
        time.sleep(SAMPLE_INTERVAL_S)
    for stack, count in stacks.most_common(3):
        print(f"  {count} of {samples} samples: {' '.join(stack.split()[:FRAMES_SHOWN]) or 'woke up before its stack was read'}")
    figures = {"shard asleep, % of samples": 100 * stacks.total() / samples}
    for wait in (QUEUE, JOURNAL, OTHER):
        figures[f"shard waits {wait}, %"] = 100 * sum(count for stack, count in stacks.items() if wait_in(stack) == wait) / samples
    return figures


def api_versions_ms(address: str, connection_count: int, seconds: float) -> Sequence[float]:
    """A connection belongs to one shard, so the requests go round several."""
    round_trips_ms, end_s = [], time.monotonic() + seconds
    with contextlib.ExitStack() as undo:
        for wire in itertools.cycle([undo.enter_context(SchemaWire(address)) for _ in range(connection_count)]):
            if (start_s := time.monotonic()) > end_s:
                break
            wire.ask("ApiVersions", {}, 2)
            round_trips_ms.append(1000 * (time.monotonic() - start_s))
            time.sleep(REQUEST_INTERVAL_S)
    return round_trips_ms
