"""scripts/cluster, as its user sees it."""

import pathlib
import socket
import sys

from harness import cache_size
from harness.local_cluster import SCRIPT, LocalCluster, run, until
from testkit.cluster import has

GIB = 2**30
# Exits during the first probe. Its child then sends the response, so the script always sees the two events in this order.
EXITS_AFTER_A_PROBE = """#!{python}
import os, socket, sys, time
connection, _ = socket.create_server(("127.0.0.1", {port})).accept()
connection.recv(4096)
parent = os.getpid()
if os.fork():
    sys.exit("refused to start")
while os.getppid() == parent:
    time.sleep(0.01)
connection.sendall(b"HTTP/1.0 503 Starting\\r\\n\\r\\n")
"""
# As after SIGKILL: the main thread has exited, and another thread still keeps the port open.
EXITS_SLOWLY = """#!{python}
import ctypes, socket, threading, time
listener = socket.create_server(("127.0.0.1", {port}))
threading.Thread(target=lambda: (time.sleep(2), ctypes.CDLL(None)._exit(0))).start()
ctypes.CDLL(None).pthread_exit(None)
"""


def write_broker(cluster: LocalCluster, source: str) -> pathlib.Path:
    broker = cluster.folder / "fake-broker"
    broker.write_text(source.format(python=sys.executable, port=cluster.admins[1].rpartition(":")[2]))
    broker.chmod(0o755)
    return broker


def test_a_taken_port_is_named_with_the_flag_that_chooses_another(binary: str, folder: pathlib.Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        output = run(SCRIPT, "start", folder, 1, "--binary", binary, "--base-port", port, code=1)
    has(output, f"port {port} is already in use.*--base-port")
    assert "Errno" not in output, output


def test_a_restart_fails_if_the_only_voter_answers_and_then_exits(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 1) as cluster:
        broker = write_broker(cluster, EXITS_AFTER_A_PROBE)
        has(run(SCRIPT, "restart", folder, 1, "--binary", broker, code=1), "(?s)node 1 exited with code 1.*refused to start")


def test_a_restart_waits_until_an_exiting_node_has_closed_its_ports(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 1) as cluster:
        cluster.script("restart", 1, "--no-wait", "--binary", write_broker(cluster, EXITS_SLOWLY))
        status = pathlib.Path(f"/proc/{cluster.pids[1]}/status")
        until("the main thread has exited", lambda: not status.exists() or "State:\tZ" in status.read_text())
        cluster.script("restart", 1)


def test_brokers_on_one_machine_share_half_of_its_memory() -> None:
    assert cache_size.share_bytes(3, 24 * GIB) == 4 * GIB
    (setting,) = cache_size.shared(64, [])
    assert 0 < 64 * int(setting.removeprefix("log.tail.cache.bytes=")) <= cache_size.memory_bytes() / 2
    assert cache_size.shared(1, ["cores=0"], bytes_max=4096) == ["log.tail.cache.bytes=4096", "cores=0"]


def test_the_users_cache_size_replaces_the_scripts_under_either_name(binary: str, folder: pathlib.Path) -> None:
    assert cache_size.shared(3, ["log.tail.cache.bytes = 5"]) == ["log.tail.cache.bytes = 5"]
    own = f"log.tail.cache.bytes={96 << 20}"
    with LocalCluster(binary, folder, 1, [own]) as cluster:
        assert [line for line in cluster.path(1, "server.properties").read_text().splitlines() if "cache.bytes" in line] == [own]
