"""A cluster that scripts/cluster runs."""

import contextlib
import functools
import importlib.machinery
import importlib.util
import io
import json
import os
import pathlib
import re
import signal
import subprocess
import time
import urllib.request

from . import io_backend
from .ports import reserve

SCRIPT = pathlib.Path(__file__).resolve().parents[2] / "scripts/cluster"
WAIT_S = 60
# Building an opener loads all CA certificates, which costs more CPU than a request.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
OPEN_DOORS = ["peer.security.protocol=PLAINTEXT", "admin.security.protocol=PLAINTEXT"]


def run(*command, code=0):
    """What it printed, on both streams."""
    done = subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=2 * WAIT_S)
    assert done.returncode == code, f"{command[1:]} ended with {done.returncode}: {done.stdout}"
    return done.stdout


@functools.cache
def load_script():
    loader = importlib.machinery.SourceFileLoader("cluster_script", str(SCRIPT))
    module = importlib.util.module_from_spec(importlib.util.spec_from_loader(loader.name, loader))
    loader.exec_module(module)
    return module


def run_script(*arguments):
    """Runs scripts/cluster in this process, and returns its output. A new Python for each step would double a cluster test's CPU time."""
    script, said = load_script(), io.StringIO()
    try:
        script.main(list(map(str, arguments)), said, said)
    except (script.Failure, OSError) as failure:
        raise AssertionError(f"scripts/cluster: {failure}") from None
    return said.getvalue()


def until(what, holds):
    deadline = time.monotonic() + WAIT_S
    while not (found := holds()):
        assert time.monotonic() < deadline, f"not within {WAIT_S} s: {what}"
        time.sleep(0.05)
    return found


class LocalCluster:
    def __init__(self, binary, folder, count, settings=(), base_port=None, controllers=0, racks=0, flags=(), sasl=False):
        self.binary, self.folder, self.count = binary, pathlib.Path(folder), count
        self.pids, self.clients, self.admins = {}, {}, {}
        self.base_port = base_port or reserve(3 * (count + controllers))[0]
        self.plaintext = None
        if sasl:
            # All nodes get the same configs, so the node id is the last digit of both ports.
            assert count <= 9 and not controllers
            self.plaintext, login = (f"127.0.0.1:{port // 10}{{id}}" for port in reserve(20, alignment=10)[::10])
            self.sasl_bootstrap = ",".join(login.format(id=node) for node in range(1, count + 1))
            settings = [f"listeners=PLAINTEXT://{self.plaintext},SASL_PLAINTEXT://{login}", *OPEN_DOORS, *settings]
        layout = ["--base-port", self.base_port, "--controllers", controllers, "--racks", racks, *flags]
        self.script("start", count, "--binary", binary, *layout, *(f"--set={it}" for it in settings))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.script("stop")

    def script(self, command, *arguments):
        said = run_script(command, self.folder, *arguments)
        for node, pid, client, admin in re.findall(r"^node (\d+) pid (\d+) client (\S+) admin (\S+)$", said, re.M):
            self.pids[int(node)], self.admins[int(node)] = int(pid), admin
            io_backend.note(int(pid))
            if int(node) <= self.count:
                self.clients[int(node)] = self.plaintext.format(id=node) if self.plaintext else client

    @property
    def bootstrap(self):
        return ",".join(self.clients.values())

    def path(self, node, name):
        return self.folder / f"node-{node}" / name

    def expect_not_logged(self, node, message, fields=""):
        """Fails if the node logged `message`, or if the broker no longer has that message, which would make the check meaningless."""
        assert message.encode() in pathlib.Path(self.binary).read_bytes(), f"the broker has no message {message!r}; update the test"
        lines = [line for line in self.path(node, "broker.log").read_text().splitlines() if message in line and fields in line]
        assert not lines, lines

    def freeze(self, node):
        """Sends SIGSTOP and waits for it: on a busy machine some threads run on for a while."""
        os.kill(self.pids[node], signal.SIGSTOP)
        threads = pathlib.Path(f"/proc/{self.pids[node]}/task")

        def is_stopped():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                return all("State:\tT" in it.read_text() for it in threads.glob("*/status"))

        until(f"node {node} is stopped", is_stopped)

    def describe(self):
        return json.loads(run(self.binary, "cluster", "describe", "--json", "-b", self.bootstrap))

    def page(self, node, path):
        with OPENER.open(f"http://{self.admins[node]}{path}", timeout=10) as page:
            return page.read().decode()

    def metric(self, node, name):
        found = re.search(rf"^corelog_{re.escape(name)} (\S+)$", self.page(node, "/metrics"), re.M)
        return found and float(found[1])

    def of_shards(self, node, name):
        """The sum of a metric that each shard has."""
        return sum(map(float, re.findall(rf"^corelog_{name}{{shard=\S+ (\S+)$", self.page(node, "/metrics"), re.M)))

    def await_whole(self):
        """Gives the controller."""
        until("all brokers serve", lambda: all(self.metric(node, "brokers") == len(self.clients) for node in self.clients))
        return until("there is a controller", lambda: self.describe()["controller"])
