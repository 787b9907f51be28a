"""Where threads and memory go on two NUMA nodes with SMT. An emulated guest shows the placement, but not its speed."""

import collections
import re

import pytest
from shell_broker import Broker
from small_guest import Guest

pytestmark = [pytest.mark.long, pytest.mark.alone]

NODE_MIB = 2048
PAGE_BYTES = 4096
LOAD_MB = 48


def two_sockets(binary, folder, cores_per_socket):
    options, count = ["-smp", f"sockets=2,cores={cores_per_socket},threads=2"], 2 * cores_per_socket
    for node in (0, 1):
        options += ["-object", f"memory-backend-ram,id=m{node},size={NODE_MIB}M"]
        options += ["-numa", f"node,cpus={node * count}-{(node + 1) * count - 1},memdev=m{node}"]
    return Guest(folder).with_programs(binary).boot("linux-newest", options, 2 * NODE_MIB, "numa_balancing=disable")


def pinned_cpus(broker):
    """By thread name. An executor's blocking threads inherit its name, but need not be pinned."""
    return {name: int(cpus) for name, cpus in broker.threads() if re.fullmatch(r"shard-\d+|controller", name) and cpus.isdigit()}


def buffer_bytes_by_node(broker):
    """Only the regions for I/O buffers ask for huge pages."""
    maps = f"/proc/{broker.pid}"
    starts = broker.shell.run(f"awk -F- '/^[0-9a-f]+-/ {{start = $1}} /^VmFlags.* hg/ {{print start}}' {maps}/smaps").split()
    sizes = collections.Counter()
    for node, pages in re.findall(r"N(\d+)=(\d+)", broker.shell.run(f"grep -E '^({'|'.join(starts)}) ' {maps}/numa_maps")):
        sizes[int(node)] += int(pages) * PAGE_BYTES
    return sizes


def cached_bytes_by_shard(broker):
    page = broker.shell.run(f"wget -qO- http://{broker.admin}/metrics | grep ^corelog_tail_cache_bytes")
    return collections.Counter({int(shard): int(size) for shard, size in re.findall(r'shard="(\d+)"} (\d+)', page)})


def test_each_shard_has_its_own_cpu_and_none_is_the_controllers_sibling(optimized_binary, folder):
    with two_sockets(optimized_binary, folder, cores_per_socket=4) as shell:
        broker = Broker(shell, "data")
        broker.start()
        cpus = pinned_cpus(broker)
        siblings = shell.run(f"cat /sys/devices/system/cpu/cpu{cpus.pop('controller')}/topology/thread_siblings_list").split("-")
    assert len(siblings) == 2
    assert sorted(cpus.values()) == [cpu for cpu in range(16) if str(cpu) not in siblings]


def test_a_shards_buffers_are_on_its_own_node(optimized_binary, folder):
    """Fills the cache of one shard after the other. Shard N runs on node N."""
    with two_sockets(optimized_binary, folder, cores_per_socket=1) as shell:
        broker, loaded_shards = Broker(shell, "data", {"cores": "0,2"}), set()
        broker.start()
        assert pinned_cpus(broker).items() >= {"shard-0": 0, "shard-1": 2}.items()
        shell.run(r"printf '%0500000d\n' 0 >/tmp/record")
        # On a busy host, a connection may time out.
        shell.await_success(broker.client("topic create load --partitions 2"), broker.pid, "broker.log")
        for partition in (0, 1):
            buffers, cached = buffer_bytes_by_node(broker), cached_bytes_by_shard(broker)
            records = " ".join(["record"] * LOAD_MB * 2)
            produce = f"(cd /tmp; cat {records}) | " + broker.client(f"produce load --partition {partition}")
            shell.await_success(f"{produce} 2>produce.log", broker.pid, "produce.log broker.log")
            ((shard, cached_bytes),) = (cached_bytes_by_shard(broker) - cached).most_common(1)
            grown = buffer_bytes_by_node(broker) - buffers
            print(f"shard {shard} cached {cached_bytes} bytes, and the nodes grew by {grown}")
            assert cached_bytes >= LOAD_MB * 1e6 / 2
            # The pre-faulted memory grows equally on both nodes.
            assert grown[shard] - grown[1 - shard] >= 0.7 * cached_bytes
            loaded_shards.add(shard)
    assert loaded_shards == {0, 1}
