"""If preflight passes, the broker starts. Preflight names what a start would refuse."""

import functools
import json
import os
import re
import shlex
import shutil
import socket
import subprocess

import pytest
from harness.memory_limit import write_launcher
from harness.broker import BrokerError, Corelog


def findings(broker, status):
    """What preflight finds with the broker's configs, by check."""
    command = [broker.binary, "preflight", "--json", "--data", broker.data_dir, *(f"--set={config}" for config in broker.settings)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    return {check["check"]: check["found"] for check in json.loads(done.stdout)["checks"] if check["status"] == status}


def expect_refusal(broker, check, status="fail"):
    assert check in findings(broker, status)
    with pytest.raises(BrokerError):
        broker.start()
    assert not broker.is_running()


@pytest.mark.parametrize(
    "configs",
    [
        ["listeners=SSL://127.0.0.1:0", "ssl.keystore.location={missing}"],
        ["listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN"],
        ["admin.security.protocol=SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN"],
        ["sasl.scram.initial.users.file={missing}"],
    ],
    ids=["key-store", "jaas", "admin-jaas", "initial-users"],
)
def test_missing_credentials_fail(binary, folder, configs):
    expect_refusal(Corelog(binary, folder, [config.format(missing=folder / "missing") for config in configs]), "configs")


@pytest.mark.parametrize("config", ["listeners=PLAINTEXT://", "admin.listener=", "schema.registry.listener="])
def test_a_port_in_use_is_a_warning(binary, folder, config):
    with socket.create_server(("127.0.0.1", 0)) as other:
        expect_refusal(Corelog(binary, folder, [f"{config}127.0.0.1:{other.getsockname()[1]}"]), "listeners", "warn")


def test_a_running_broker_is_one_warning_and_no_failure(binary, folder):
    broker = Corelog(binary, folder)
    broker.start()
    assert findings(broker, "warn").keys() & {"directory lock", "listeners"} == {"directory lock"}
    assert not findings(broker, "fail")
    broker.stop()


def test_too_little_locked_memory_is_only_a_warning_beside_a_running_broker(binary, folder):
    launcher = write_launcher(folder / "limited", f"ulimit -l 256\nexec {shlex.quote(binary)}")
    broker, limited = Corelog(binary, folder), Corelog(launcher, folder, ["io.backend=io_uring"])
    assert "locked memory" in findings(limited, "fail")
    broker.start()
    assert "running broker" in findings(limited, "warn")["locked memory"]
    assert not findings(limited, "fail")
    broker.stop()


def test_a_directory_of_another_node_or_without_its_metadata_fails(binary, folder):
    broker = Corelog(binary, folder, ["node.id=2"])
    broker.start()
    broker.stop()
    assert not findings(broker, "fail")
    expect_refusal(Corelog(binary, folder, ["node.id=3"]), "node identity")
    expect_refusal(Corelog(binary, folder), "node identity", "warn")
    shutil.rmtree(broker.data_dir / "__metadata")
    expect_refusal(broker, "node identity")


def test_a_broker_starts_with_the_fewest_open_files_that_preflight_accepts(binary, folder):
    def limited(count):
        return Corelog(write_launcher(folder / "limited", f"ulimit -n {count}\nexec {shlex.quote(binary)}"), folder)

    needed = int(re.search(r"at least (\d+)", findings(limited(40), "fail")["open files"])[1])
    expect_refusal(limited(needed - 1), "open files")
    broker = limited(needed)
    assert not findings(broker, "fail")
    broker.start()
    broker.stop()


def with_thread_limit(binary, folder, backend, count):
    """Needs root. The limit counts all threads of a real user id, so the broker gets an unused one."""
    user = f"setpriv --ruid={1_000_000 + os.getpid()} --bounding-set=-sys_admin,-sys_resource"
    launcher = write_launcher(folder / "limited", f"exec prlimit --nproc={count} {user} {shlex.quote(binary)}")
    return Corelog(launcher, folder, [f"io.backend={backend}"])


@pytest.mark.long
@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
def test_a_start_with_too_few_threads_continues_or_fails_without_a_panic(binary, folder, backend):
    for count in range(1, 30):
        broker = with_thread_limit(binary, folder, backend, count)
        try:
            broker.start()
        except BrokerError:
            assert broker.process and broker.process.returncode == 1, count
        broker.process.kill()
        broker.process.wait()
        assert "panicked" not in broker.log_path.read_text(), count


@pytest.mark.long
@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
def test_a_broker_starts_with_the_threads_that_preflight_asks_for(binary, folder, backend):
    limited = functools.partial(with_thread_limit, binary, folder, backend)
    expect_refusal(limited(12), "threads")
    needed = int(re.search(r"up to (\d+)", findings(limited(12), "fail")["threads"])[1])
    broker = limited(needed)
    broker.start()
    broker.stop()
