"""A cluster that scripts/cluster runs."""

import json
import os
import pathlib
import random
import re
import signal
import subprocess
import time
import urllib.request

SCRIPT = pathlib.Path(__file__).resolve().parents[3] / "scripts/cluster"
WAIT_S = 60


def run(*command, code=0):
    """What it printed, on both streams."""
    done = subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=2 * WAIT_S)
    assert done.returncode == code, f"{command[1:]} ended with {done.returncode}: {done.stdout}"
    return done.stdout


def until(what, holds):
    deadline = time.monotonic() + WAIT_S
    while not (found := holds()):
        assert time.monotonic() < deadline, f"not within {WAIT_S} s: {what}"
        time.sleep(0.05)
    return found


class LocalCluster:
    def __init__(self, binary, folder, count, settings=(), base_port=None, controllers=0, racks=0, flags=()):
        self.binary, self.folder, self.count = binary, pathlib.Path(folder), count
        self.pids, self.clients, self.admins = {}, {}, {}
        # Below the ports that the kernel hands out.
        self.base_port = base_port or random.randrange(24_000, 32_000, 100)
        layout = ["--base-port", self.base_port, "--controllers", controllers, "--racks", racks, *flags]
        self.script("start", count, "--binary", binary, *layout, *(f"--set={it}" for it in settings))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.script("stop")

    def script(self, command, *arguments):
        said = run(SCRIPT, command, self.folder, *arguments)
        for node, pid, client, admin in re.findall(r"^node (\d+) pid (\d+) client (\S+) admin (\S+)$", said, re.M):
            self.pids[int(node)], self.admins[int(node)] = int(pid), admin
            if int(node) <= self.count:
                self.clients[int(node)] = client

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
        until(f"node {node} is stopped", lambda: all("State:\tT" in it.read_text() for it in threads.glob("*/status")))

    def describe(self):
        return json.loads(run(self.binary, "cluster", "describe", "--json", "-b", self.bootstrap))

    def page(self, node, path):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{self.admins[node]}{path}", timeout=10) as page:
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
