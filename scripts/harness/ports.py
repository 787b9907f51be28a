"""Loopback ports that stay with one process until it exits, so that a killed broker finds its ports free at its restart.

The ports lie below the kernel's ephemeral range, so no outgoing connection takes one. Test processes divide them into blocks. A process
locks a block by binding an abstract Unix socket, which the kernel releases however the process exits.
"""

import random
import socket
import threading

BLOCK_SIZE = 200
# The data in tests/releases/ has peer addresses in these blocks. Its nodes connect there, and must not reach another test.
STORED_BLOCK_STARTS = [21_600, 21_800, 26_800, 27_400, 27_800, 28_200, 28_400]
# scripts/reproduce starts at port 23000 by default.
# A broker's default peer port is 1,111 above its client port, and must not be ephemeral either.
BLOCK_STARTS = [start for start in range(20_000, 31_600, BLOCK_SIZE) if start not in (23_000, *STORED_BLOCK_STARTS)]

_mutex = threading.Lock()
_block_locks: list[socket.socket] = []
_unused = range(0)


def reserve(count: int, alignment: int = 1) -> range:
    """Consecutive free ports that this process has not used before. The first is a multiple of `alignment`."""
    global _unused
    assert count <= BLOCK_SIZE, f"at most {BLOCK_SIZE} consecutive ports can be reserved"
    with _mutex:
        while True:
            ports = _unused[-_unused.start % alignment :][:count]
            if len(ports) < count:
                _unused = _lock_block()
                continue
            _unused = range(ports.stop, _unused.stop)
            if all(map(is_free, ports)):
                return ports


def is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def _lock_block() -> range:
    # In random order, so that a client of a process that has just exited is unlikely to reach a new broker.
    for start in random.SystemRandom().sample(BLOCK_STARTS, len(BLOCK_STARTS)):
        lock = socket.socket(socket.AF_UNIX)
        try:
            lock.bind(f"\0corelog-test-ports-{start}")
        except OSError:
            lock.close()
            continue
        _block_locks.append(lock)
        return range(start, start + BLOCK_SIZE)
    raise OSError("running tests have reserved all blocks of ports")
