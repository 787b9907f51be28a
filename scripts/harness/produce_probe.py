"""A producer in a thread that sends one record at a time with acks=all, and counts the failures that a client library would hide."""

import concurrent.futures
import contextlib
import dataclasses
import threading
import time
from collections.abc import Iterator

from .group_wire import Wire
from .replicated import NOT_LEADER_OR_FOLLOWER, Replicated, batch

FINAL_RETRIES_S = 2


@dataclasses.dataclass
class Produces:
    # From a record's first attempt until its acknowledgement, or until the probe gave up.
    latencies_ms: list[float] = dataclasses.field(default_factory=list)
    # The error code of each failed attempt.
    errors: list[int] = dataclasses.field(default_factory=list)


@contextlib.contextmanager
def producing(partition: Replicated, interval_s: float) -> Iterator[Produces]:
    """All brokers must keep running. The result is complete after the block, and has at least one latency."""
    produces, stopping, giving_up = Produces(), threading.Event(), threading.Event()
    request = partition.produce_request(batch("probe"))

    def produce(wires: dict[int, Wire], leader: int) -> None:
        while True:
            started = time.monotonic()
            while error := partition.produced(wires[leader].ask(*request))[0]:
                produces.errors.append(error)
                if giving_up.wait(interval_s):
                    break
                if error == NOT_LEADER_OR_FOLLOWER:
                    leader = max(partition.state(leader).leader, 1)
            produces.latencies_ms.append(1000 * (time.monotonic() - started))
            if stopping.wait(interval_s):
                return

    with contextlib.ExitStack() as undo:
        wires = {node: undo.enter_context(Wire(address)) for node, address in partition.cluster.clients.items()}
        running = undo.enter_context(concurrent.futures.ThreadPoolExecutor(1)).submit(produce, wires, max(partition.state(1).leader, 1))
        undo.callback(giving_up.set)
        undo.callback(stopping.set)
        yield produces
        stopping.set()
        concurrent.futures.wait([running], FINAL_RETRIES_S)
    running.result()
