"""scripts/cluster, as its user sees it."""

import pathlib
import socket

from harness import cache_size
from harness.local_cluster import SCRIPT, LocalCluster, run
from testkit.cluster import has

GIB = 2**30


def test_a_taken_port_is_named_with_the_flag_that_chooses_another(binary: str, folder: pathlib.Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        output = run(SCRIPT, "start", folder, 1, "--binary", binary, "--base-port", port, code=1)
    has(output, f"port {port} is already in use.*--base-port")
    assert "Errno" not in output, output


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
