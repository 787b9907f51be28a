"""Brokers and raw connections with TLS."""

import contextlib
import os
import re
import ssl
import subprocess

from harness.broker import Corelog, free_ports
from harness.group_wire import Mismatch, Wire, served
from harness.local_cluster import OPENER, run, until

PASSWORD = "not-in-any-output"
SMALL = [f"cores={min(os.sched_getaffinity(0))}", "cores.pinned=false", "log.journal.bytes=4194304", "broker.session.timeout.ms=8000"]


class Node(Corelog):
    """A broker with a PLAINTEXT listener for the test's own commands, and one SSL listener for each name."""

    def __init__(self, binary, folder, names=("SSL",)):
        folder.mkdir(exist_ok=True)
        super().__init__(binary, folder, SMALL)
        self.port, self.admin_port, self.peer_port, *ports = free_ports(3 + len(names))
        self.ports = dict(zip(names, ports, strict=True))
        listeners = [f"PLAINTEXT://{self.bootstrap}", *(f"{name}://localhost:{port}" for name, port in self.ports.items())]
        self.settings += [f"listeners={','.join(listeners)}", f"admin.listener=127.0.0.1:{self.admin_port}"]
        self.settings += [f"peer.listener=127.0.0.1:{self.peer_port}", "admin.security.protocol=PLAINTEXT"]
        self.settings += ["listener.security.protocol.map=" + ",".join(f"{name}:SSL" for name in names)]

    def __enter__(self):
        self.spawn()
        return self

    def __exit__(self, *_):
        if self.process:
            self.process.kill()
            self.process.wait()

    def log(self):
        return self.log_path.read_text()

    def await_log(self, text):
        until(f"the broker logs {text!r}", lambda: text in self.log())

    def metric(self, name, **labels):
        with OPENER.open(f"http://127.0.0.1:{self.admin_port}/metrics") as page:
            series = ",".join(f'{label}="{value}"' for label, value in labels.items())
            return float(re.search(rf"^corelog_tls_{name}{{{series}}} (\S+)$", page.read().decode(), re.M)[1])

    def await_failure(self, listener, reason, message):
        until(f"{reason} is counted", lambda: self.metric("handshake_failures_total", listener=listener, reason=reason))
        self.await_log(message)

    def cli(self, *arguments, code=0):
        return run(self.binary, *arguments, "-b", self.bootstrap, code=code)


def client_context(authority, identity=None):
    context = ssl.create_default_context(cafile=authority.certificate)
    if identity:
        context.load_cert_chain(identity.certificate, identity.key)
    return context


class TlsWire(Wire):
    def __init__(self, port, context, host="localhost"):
        super().__init__(f"127.0.0.1:{port}")
        self.file.close()
        self.socket = context.wrap_socket(self.socket, server_hostname=host)
        self.file = self.socket.makefile("rb")


def served_name(port, context, host="localhost"):
    """The common name of the broker's certificate, or None if the broker answers no request."""
    with contextlib.suppress(OSError, Mismatch), TlsWire(port, context, host) as wire:
        served(wire)
        return wire.socket.getpeercert()["subject"][-1][0][1]
    return None


def three_nodes(binary, folder):
    nodes = [Node(binary, folder / f"node-{number}", []) for number in (1, 2, 3)]
    voters = ",".join(f"{number}@127.0.0.1:{node.peer_port}" for number, node in enumerate(nodes, 1))
    for number, node in enumerate(nodes, 1):
        node.settings += [f"node.id={number}", f"controller.quorum.voters={voters}"]
    return nodes, voters


def peer_tls(identity):
    stores = [f"ssl.keystore.location={identity.keystore}", f"ssl.truststore.location={identity.authority}"]
    return ["security.inter.broker.protocol=SSL", "peer.principals=User:CN=node-*", *stores]


def write_to_all_replicas(node, topic, text):
    command = [node.binary, "produce", topic, "-b", node.bootstrap, "--timeout", "50s"]
    subprocess.run(command, input=text.encode(), check=True, capture_output=True, timeout=60)
