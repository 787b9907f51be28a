"""Tries every port of a cluster without a login. In the cluster's own network namespace: doors.py CORELOG KIND=PORT,PORT...

It prints the ports that are open, or that listen without a rule. A rule for a port on which nothing listens fails too.
"""

import contextlib
import http.client
import json
import socket
import ssl
import struct
import subprocess
import sys
import tempfile

WAIT_S = 30
LIST_SOCKETS = "ss --no-header --listening --numeric --tcp --udp"
CORRELATION_ID = b"door"
# Metadata version 1, for all topics.
METADATA = struct.pack(">ihh4shi", 14, 3, 1, CORRELATION_ID, -1, -1)
TLS_ALERT = b"\x15\x03"
ADMIN_PATHS = ["/", "/metrics", "/topics", "/groups", "/api/overview", "/api/topics", "/api/groups"]
REGISTRY_PATHS = ["/subjects", "/schemas", "/config"]

# A stranger accepts any certificate, and has none.
STRANGER = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
STRANGER.check_hostname, STRANGER.verify_mode = False, ssl.CERT_NONE


def replies(address, request):
    """The start of the reply without and with TLS. A port that closes the connection or sends a TLS alert has not replied."""
    for has_tls in (False, True):
        with socket.create_connection(address, WAIT_S) as plain, contextlib.suppress(ssl.SSLError, ConnectionError):
            with STRANGER.wrap_socket(plain) if has_tls else plain as connection:
                connection.sendall(request)
                if (reply := connection.recv(64)) and not reply.startswith(TLS_ALERT):
                    yield reply
                    return


def statuses(address, path):
    """The status without and with TLS, where there is one."""
    for connection in (
        http.client.HTTPConnection(*address, WAIT_S),
        http.client.HTTPSConnection(*address, timeout=WAIT_S, context=STRANGER),
    ):
        with contextlib.closing(connection), contextlib.suppress(ssl.SSLError, ConnectionError, http.client.HTTPException):
            connection.request("GET", path)
            yield connection.getresponse().status


def serves_any(address, paths):
    found = {path: set(statuses(address, path)) for path in paths}
    assert all(found.values()), f"{address} does not speak HTTP: {found}"
    return any(status not in (400, 401, 403) for of_path in found.values() for status in of_path)


def hello_of_a_new_node(binary):
    """What an ordinary node without credentials sends first to the cluster that it wants to join."""
    with socket.create_server(("127.0.0.1", 0)) as cluster, tempfile.TemporaryDirectory(dir=".") as data:
        cluster.settimeout(WAIT_S)
        configs = [f"controller.quorum.bootstrap.servers=127.0.0.1:{cluster.getsockname()[1]}", "node.id=77", "process.roles=controller"]
        configs += ["peer.listener=127.0.0.1:17771", "admin.listener=127.0.0.1:17772", "cores.pinned=false"]
        with subprocess.Popen([binary, "broker", "--data", data, *(f"--set={config}" for config in configs)]) as node:
            try:
                with cluster.accept()[0] as connection:
                    return connection.recv(1 << 16)
            finally:
                node.kill()


def open_doors(binary, sockets, rules):
    """`sockets` is the output of LIST_SOCKETS, and `rules` has each port's kind."""

    def is_admin_open(address):
        for probe in ("/healthz", "/readyz"):
            assert {200, 503} & set(statuses(address, probe)), f"{probe} of {address} needs a login"
        return serves_any(address, ADMIN_PATHS)

    hello = hello_of_a_new_node(binary) if "peer" in rules.values() else None
    is_open = {
        "kafka": lambda address: any(CORRELATION_ID in reply for reply in replies(address, METADATA)),
        "peer": lambda address: any(replies(address, hello)),
        "admin": is_admin_open,
        "registry": lambda address: serves_any(address, REGISTRY_PATHS),
    }
    found, unused = set(), set(rules)
    for protocol, _, _, _, local, *_ in map(str.split, sockets.splitlines()):
        host, _, port = local.rpartition(":")
        unused.discard(int(port))
        kind = rules.get(int(port)) if protocol == "tcp" else None
        if not kind:
            found.add(f"no rule for {protocol} {port}")
        elif is_open[kind](("127.0.0.1" if host in ("0.0.0.0", "*") else host.strip("[]"), int(port))):
            found.add(f"{kind} {port}")
    assert not unused, f"nothing listens on {unused}: {sockets}"
    return sorted(found)


if __name__ == "__main__":
    listed = subprocess.run(LIST_SOCKETS.split(), capture_output=True, text=True, check=True).stdout
    kinds = (argument.split("=") for argument in sys.argv[2:])
    print(json.dumps(open_doors(sys.argv[1], listed, {int(port): kind for kind, ports in kinds for port in ports.split(",")})))
