"""Old and new kernels. The broker runs as an ordinary user, because root is exempt from `ulimit -l`."""

import re

import pytest
from harness.suite import CHECKOUT
from shell_broker import BACKENDS, Broker
from small_guest import Guest, run

pytestmark = pytest.mark.long


@pytest.fixture
def guest(optimized_binary, folder):
    return Guest(folder).with_programs(optimized_binary)


@pytest.mark.parametrize("kernel", ["linux-5.10", "linux-newest"])
def test_a_kill_loses_nothing_on_either_backend(guest, kernel):
    with guest.boot(kernel) as shell:
        broker = Broker(shell, "data")
        for backend in BACKENDS:
            broker.assert_a_kill_under_load_loses_nothing(backend)


def test_the_shards_of_48_cpus_get_io_uring_within_8_mib_of_locked_memory(guest):
    run("cc", "-shared", "-fPIC", "-O1", "-o", guest.root / "many_cpus.so", CHECKOUT / "tests/support/many_cpus.c", "-ldl")
    with guest.boot("linux-7", memory_mib=10240, parameters="transparent_hugepage=always") as shell:
        broker = Broker(shell, "data", {"cores.pinned": "false"}, "LD_PRELOAD=/many_cpus.so CORELOG_TEST_CPUS=48")
        broker.preflight()
        broker.start()
        assert broker.backend() == "io_uring"
        assert len({name for name, _ in broker.threads() if re.fullmatch(r"shard-\d+", name)}) >= 46
        broker.write_numbers("numbers")
        broker.assert_numbers("numbers")


def test_a_kernel_with_io_uring_disabled_gets_epoll_and_one_warning(guest):
    with guest.boot("linux-newest", parameters="sysctl.kernel.io_uring_disabled=2") as shell:
        broker = Broker(shell, "data")
        assert "io_uring_disabled" in broker.preflight("io_uring", code=3)
        broker.assert_a_kill_under_load_loses_nothing("auto")
        assert broker.backend() == "epoll"
        (warning,) = re.findall(r"WARN.*io_uring.*", broker.log())
        assert "io_uring_disabled" in warning
