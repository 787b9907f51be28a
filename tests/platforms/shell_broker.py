"""A broker that is driven through a POSIX shell, so that the same steps run on this machine and in a guest."""

import contextlib
import json
import os
import re
import subprocess
import time

from harness.ports import reserve
from harness.suite import CHECKOUT

BACKENDS = ("io_uring", "epoll")
END = "end-of-command"
WAIT_S = 600
RECORD_COUNT = 500
SMALL = {"log.journal.bytes": 16 << 20, "offsets.topic.num.partitions": 1}
LOAD_ONLY = "--warmup 0s --read-duration 0s --baseline-seconds 0s"


def install(*parts):
    """Returns the folder of the last part."""
    subprocess.run([CHECKOUT / "scripts/install-test-hosts", "platform", *parts], check=True)
    return CHECKOUT / ".cache/platforms" / parts[-1]


class Shell:
    def __init__(self, command, folder):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        self.process = subprocess.Popen(command, cwd=folder, text=True, errors="replace", **pipes)

    def read_result(self):
        lines = []
        for line in self.process.stdout:
            if line.startswith(END):
                return int(line.split()[1]), "".join(lines).strip()
            lines.append(line)
        raise AssertionError(f"the shell exited:\n{''.join(lines)}")

    def run(self, script, code=0):
        """Returns stdout and stderr. With code=None, any exit code is accepted."""
        print(time.strftime("%T"), script[:120])
        print(f"{{ {script}\n}} </dev/null 2>&1; printf '\\n{END} %s\\n' $?", file=self.process.stdin, flush=True)
        actual, output = self.read_result()
        assert code in (None, actual), f"'{script}' exited with {actual}:\n{output}"
        return output

    def await_success(self, script, pid, log):
        """Fails with the file `log` if the process `pid` exits first."""
        deadline_s = time.monotonic() + WAIT_S
        while self.run(f"{{ {script}; }} >/dev/null 2>&1; echo $?") != "0":
            is_running = self.run(f"kill -0 {pid}; echo $?") == "0"
            assert is_running and time.monotonic() < deadline_s, f"'{script}' still fails:\n{self.run(f'tail -n 40 {log}')}"
            self.run("sleep 0.5")

    def close(self):
        self.process.kill()
        self.process.communicate()


@contextlib.contextmanager
def local_shell(binary, folder):
    (folder / "bin").mkdir()
    for suffix in ("", "-perf"):
        (folder / f"bin/corelog{suffix}").symlink_to(f"{binary}{suffix}")
    with contextlib.closing(Shell(["env", f"PATH={folder}/bin:{os.environ['PATH']}", "sh"], folder)) as shell:
        yield shell


class Broker:
    def __init__(self, shell, data, configs=None, environment=""):
        self.shell, self.data, self.environment, self.pid = shell, data, environment, None
        self.address, self.admin, peer = (f"127.0.0.1:{port}" for port in reserve(3))
        listeners = {"listeners": f"PLAINTEXT://{self.address}", "admin.listener": self.admin, "peer.listener": peer}
        self.configs = SMALL | listeners | (configs or {})

    def command(self, name, backend="auto"):
        configs = self.configs if backend == "auto" else self.configs | {"io.backend": backend}
        return f"{self.environment} corelog {name} --data {self.data} " + " ".join(f"--set {key}={value}" for key, value in configs.items())

    def preflight(self, backend="auto", code=0):
        return self.shell.run(self.command("preflight", backend), code)

    def start(self, backend="auto"):
        self.pid = self.shell.run(f": >broker.log; {self.command('broker', backend)} >>broker.log 2>&1 & echo $!")
        self.shell.await_success("grep ' ready: ' broker.log", self.pid, "broker.log")
        assert backend == "auto" or self.backend() == backend

    def log(self):
        return self.shell.run("cat broker.log")

    def backend(self):
        return re.search(r"io_backend=(\w+)", self.log())[1]

    def kill(self):
        self.shell.run(f"kill -KILL {self.pid}; wait {self.pid}", code=137)

    def stop(self):
        self.shell.run(f"kill {self.pid}; wait {self.pid} || {{ cat broker.log; false; }}")

    def client(self, arguments):
        return f"corelog {arguments} --bootstrap {self.address} --timeout 5m"

    def write_numbers(self, topic, flags=""):
        self.shell.run(self.client(f"topic create {topic} --partitions 1"))
        self.shell.run(f"seq {RECORD_COUNT} | " + self.client(f"produce {topic} {flags}"))

    def assert_numbers(self, topic):
        assert self.shell.run(self.client(f"consume {topic} --until-end")).split() == [str(index + 1) for index in range(RECORD_COUNT)]

    def threads(self):
        """The name and the allowed CPUs, such as 0-3, of each thread."""
        lines = self.shell.run(f"grep -shE '^(Name|Cpus_allowed_list):' /proc/{self.pid}/task/*/status", code=None)
        return re.findall(r"Name:\s+(.+)\nCpus_allowed_list:\s+(\S+)", lines)

    def assert_a_kill_under_load_loses_nothing(self, backend):
        """Starts and stops the broker."""
        self.start(backend)
        topic = f"load-{backend}"
        self.shell.run(self.client(f"topic create {topic} --partitions 2"))
        flags = f"--topic {topic} --partitions 2 --rate 20msg/s --duration 5s --acks all --idempotence --audit full {LOAD_ONLY}"
        load = self.shell.run(f"corelog-perf run --bootstrap {self.address} {flags} --json {topic}.json >load.log 2>&1 & echo $!")
        self.shell.run(self.client(f"consume {topic} --max-messages 20 --format %o") + f" >{topic}.seen &")
        self.shell.await_success(f"[ $(wc -l <{topic}.seen) = 20 ]", load, "load.log")
        self.shell.run(f"test ! -s {topic}.json")
        self.kill()
        self.start(backend)
        self.shell.run(f"wait {load} || {{ cat load.log; false; }}")
        audit = json.loads(self.shell.run(f"cat {topic}.json"))["audit"]
        assert audit["outcome"] == "passed", audit
        self.stop()
        self.shell.run(f"corelog log verify --records {self.data}")
