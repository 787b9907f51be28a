"""A broker with an authorizer."""

import contextlib

from harness.broker import Corelog


@contextlib.contextmanager
def started(binary, folder, settings):
    broker = Corelog(binary, folder, [*settings, "cores=0", "cores.pinned=false"])
    broker.start()
    try:
        yield broker
    finally:
        broker.kill9()
