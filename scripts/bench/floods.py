"""Clients that make a broker on loopback do the expensive half of a TLS handshake or a SASL login, at little cost to themselves."""

import base64
import contextlib
import socket
import ssl
import struct

from harness import admin

SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36
SASL_AUTHENTICATION_FAILED = 58
TLS_HANDSHAKE_RECORD = b"\x16"
TIMEOUT_S = 2


def connect(port: int) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT_S)
    # Closing sends a reset, so the flood does not use up the local ports.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    return connection


def client_hello() -> bytes:
    outgoing = ssl.MemoryBIO()
    session = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost")
    with contextlib.suppress(ssl.SSLWantReadError):
        session.do_handshake()
    return outgoing.read()


def handshake(port: int, hello: bytes) -> bool:
    """Returns whether the broker answered, for which it has to exchange keys and sign."""
    with connect(port) as connection:
        connection.sendall(hello)
        return connection.recv(1) == TLS_HANDSHAKE_RECORD


def failed_login(port: int, user: str) -> bool:
    """Runs a SCRAM exchange with a wrong proof. Returns whether the broker got as far as refusing it."""
    with connect(port) as connection:

        def call(api: int, body: bytes) -> bytes:
            request = struct.pack(">hhi", api, 1, 1) + admin.text("flood") + body
            connection.sendall(struct.pack(">i", len(request)) + request)
            return bytes(admin.receive(connection, struct.unpack(">i", admin.receive(connection, 4))[0])[4:])

        def authenticate(message: bytes) -> bytes:
            return call(SASL_AUTHENTICATE, struct.pack(">i", len(message)) + message)

        call(SASL_HANDSHAKE, admin.text("SCRAM-SHA-512"))
        nonce = b"r=flood" + authenticate(f"n,,n={user},r=flood".encode()).partition(b"r=flood")[2].partition(b",")[0]
        answer = authenticate(b"c=biws," + nonce + b",p=" + base64.b64encode(bytes(64)))
        return int.from_bytes(answer[:2], "big") == SASL_AUTHENTICATION_FAILED
