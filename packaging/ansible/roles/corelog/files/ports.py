"""Finds the firewall rules that are missing between the hosts: ports.py STEP REQUEST, where REQUEST is JSON in base64.

A firewall may reject a connection just as a closed port does. So until `release`, a process stands in for the broker and the worker.
Ansible's script module copies this one file, so it needs only the standard library of Python 3.9.
"""

from __future__ import annotations

import base64
import contextlib
import json
import os
import select
import signal
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TypedDict

# An abstract socket leaves no file on the host.
CONTROL = "\0corelog-ansible-ports"
CONNECT_WAIT_S, CONNECTIONS_MAX = 5, 256


class Port(TypedDict):
    host: str  # The name in the inventory.
    kind: str  # kafka, peer, admin or worker
    endpoint: str
    is_stand_in: bool
    # False if the port may be closed for a good reason, so that a failure is only a warning.
    is_required: bool


def address_of(endpoint: str) -> tuple[str, int]:
    """Prefers IPv4, as host.py does."""
    host, _, port = endpoint.rpartition(":")
    found = socket.getaddrinfo(host.strip("[]"), None)
    return str(min(found, key=lambda entry: entry[0] != socket.AF_INET)[4][0]), int(port)


def family_of(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def stand_in(listeners: list[socket.socket], control: socket.socket, host: str, lifetime_s: float) -> None:
    """Answers each connection with the host's name. The limit ends this process if the playbook was interrupted."""
    deadline_s = time.monotonic() + lifetime_s
    while (ready := select.select([control, *listeners], [], [], max(0, deadline_s - time.monotonic()))[0]) and control not in ready:
        for listener in ready:
            with contextlib.suppress(OSError), listener.accept()[0] as connection:
                connection.sendall(host.encode())
    for listener in listeners:
        listener.close()


def listen(host: str, endpoints: dict[str, str], overridden: list[str], is_running: bool, lifetime_s: float) -> list[Port]:
    ports = [
        Port(host=host, kind=kind, endpoint=endpoint, is_stand_in=not is_running, is_required=kind not in overridden)
        for kind, endpoint in endpoints.items()
    ]
    if is_running:
        # A broker that listens elsewhere needs the repair that this run may bring.
        return [port for port in ports if not connection_error(port)]
    control = socket.socket(socket.AF_UNIX)
    control.bind(CONTROL)
    control.listen()
    addresses = map(address_of, endpoints.values())
    listeners = [socket.create_server(address, family=family_of(address[0]), backlog=CONNECTIONS_MAX) for address in addresses]
    # The SSH session may end before the child has left it.
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    if os.fork() == 0:
        try:
            os.setsid()
            for descriptor in range(3):
                os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
            stand_in(listeners, control, host, lifetime_s)
        finally:
            os._exit(0)
    return ports


def release() -> None:
    """Returns when the stand-in has exited, which resets this connection."""
    with contextlib.suppress(ConnectionError), socket.socket(socket.AF_UNIX) as control:
        control.connect(CONTROL)
        control.recv(1)


def own_address_towards(address: tuple[str, int]) -> str:
    # Connecting a UDP socket sends nothing.
    with contextlib.suppress(OSError), socket.socket(family_of(address[0]), socket.SOCK_DGRAM) as route:
        route.connect(address)
        return str(route.getsockname()[0])
    return "this host"


def connection_error(port: Port) -> str | None:
    """The reason, and what to do about it."""
    advice = f"set corelog_address of {port['host']} to an address at which the others reach it"
    try:
        address = address_of(port["endpoint"])
    except OSError as error:
        return f"{error.strerror}; {advice}"
    try:
        with socket.create_connection(address, CONNECT_WAIT_S) as connection, connection.makefile("rb") as answer:
            if port["is_stand_in"] and answer.read(len(port["host"].encode()) + 1) != port["host"].encode():
                return f"another program answers; {advice}"
    except OSError as error:
        rule = f"allow TCP from {own_address_towards(address)} to {address[0]} port {address[1]}"
        return f"{error.strerror or error}; {rule} in the firewalls and security groups"
    return None


def probe(host: str, kinds: list[str], ports: list[Port]) -> dict[str, list[str]]:
    needed = [port for port in ports if port["kind"] in kinds and port["host"] != host]
    findings: dict[str, list[str]] = {"problems": [], "warnings": []}
    with ThreadPoolExecutor(CONNECTIONS_MAX) as pool:
        for index, error in enumerate(pool.map(connection_error, needed)):
            if error:
                port = needed[index]
                text = f"{host} cannot reach {port['endpoint']}, the {port['kind']} port of {port['host']}: {error}"
                findings["problems" if port["is_required"] else "warnings"].append(text)
    return findings


if __name__ == "__main__":
    try:
        if sys.argv[1] == "release":
            release()
        else:
            request = json.loads(base64.b64decode(sys.argv[2]))
            print(json.dumps(listen(**request) if sys.argv[1] == "listen" else probe(**request)))
    except OSError as failure:
        sys.exit(f"cannot check the ports: {failure}")
