"""SASL logins over raw sockets, and a broker with a SASL listener."""

import base64
import contextlib
import hashlib
import hmac
import pathlib
import re
import secrets
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from harness.local_cluster import OPENER
from harness.broker import Corelog, free_ports
from harness.group_wire import METADATA, Wire, blob, int32, string

SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36
UNSUPPORTED_SASL_MECHANISM, ILLEGAL_SASL_STATE, SASL_AUTHENTICATION_FAILED = 33, 34, 58
PLAIN, SHA_256, SHA_512, OAUTHBEARER = "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"

# Every password in these tests contains this text, so one search finds any of them in a log.
SECRET = "s3cret"
PLAIN_USERS = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="{SECRET}" user_eve="{SECRET}";'


class Answer(NamedTuple):
    error: int
    reason: str | None
    message: bytes
    lifetime_ms: int


class SaslWire(Wire):
    def handshake(self, mechanism: str, version: int = 1) -> tuple[int, list[str]]:
        reader = self.ask(SASL_HANDSHAKE, version, string(mechanism))
        return reader.int16(), reader.array(reader.string)

    def authenticate(self, message: bytes) -> Answer:
        reader = self.ask(SASL_AUTHENTICATE, 1, blob(message))
        return Answer(reader.int16(), reader.string(), reader.blob(), reader.int64())

    def start(self, mechanism: str, message: bytes) -> Answer:
        assert self.handshake(mechanism)[0] == 0
        return self.authenticate(message)

    def bare(self, message: bytes) -> bytes | None:
        """One exchange after SaslHandshake 0. Returns None if the broker closes the connection."""
        self.socket.sendall(blob(message))
        size = self.file.read(4)
        return self.file.read(int.from_bytes(size, "big")) if size else None

    def scram(self, mechanism: str, user: str, password: str) -> Answer:
        exchange = Scram(mechanism, user, password)
        return self.authenticate(exchange.final(self.start(mechanism, exchange.first).message))

    def is_served(self) -> bool:
        try:
            self.send(METADATA, 1, int32(0))
            return bool(self.file.peek(1)) and bool(self.receive())
        except ConnectionError:
            return False


class Scram:
    """The client's messages, written from RFC 5802."""

    def __init__(self, mechanism: str, user: str, password: str) -> None:
        self.hash, self.password = "sha" + mechanism[-3:], password.encode()
        self.nonce = secrets.token_hex(12).encode()
        self.first = b"n,,n=" + user.encode() + b",r=" + self.nonce

    def final(self, challenge: bytes, nonce: bytes | None = None) -> bytes:
        fields = dict(field.split(b"=", 1) for field in challenge.split(b","))
        salted = hashlib.pbkdf2_hmac(self.hash, self.password, base64.b64decode(fields[b"s"]), int(fields[b"i"]))
        key = hmac.digest(salted, b"Client Key", self.hash)
        signed = b"c=biws,r=" + (nonce or fields[b"r"])
        signature = hmac.digest(hashlib.new(self.hash, key).digest(), b",".join([self.first[3:], challenge, signed]), self.hash)
        return signed + b",p=" + base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True)))


def plain(user: str, password: str = SECRET, acting_as: str = "") -> bytes:
    return f"{acting_as}\0{user}\0{password}".encode()


def bearer(token: str, acting_as: str = "") -> bytes:
    return f"n,{acting_as and 'a=' + acting_as},\x01auth=Bearer {token}\x01\x01".encode()


class SaslBroker(Corelog):
    """`bootstrap` is a PLAINTEXT listener and `sasl` a SASL_PLAINTEXT one. PLAIN users are bob and eve; alice is the initial SCRAM user."""

    def __init__(self, binary: str, folder: pathlib.Path, settings: Sequence[str]) -> None:
        self.users_file = folder / "users.properties"
        self.users_file.write_text(f"alice={SECRET}\n")
        super().__init__(binary, folder)
        self.sasl = f"127.0.0.1:{next(port for port in free_ports(3) if port not in (self.port, self.admin_port))}"
        self.settings += [
            f"listeners=PLAINTEXT://{self.bootstrap},SASL_PLAINTEXT://{self.sasl}",
            f"sasl.enabled.mechanisms={PLAIN},{SHA_256},{SHA_512}",
            f"listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN_USERS}",
            f"sasl.scram.initial.users.file={self.users_file}",
            "connection.failed.authentication.delay.ms=10",
            "admin.security.protocol=PLAINTEXT",
            *settings,
        ]

    def connect(self) -> SaslWire:
        return SaslWire(self.sasl, timeout_s=20)

    def accepts(self, mechanism: str, user: str, password: str = SECRET) -> bool:
        with self.connect() as wire:
            answer = wire.start(PLAIN, plain(user, password)) if mechanism == PLAIN else wire.scram(mechanism, user, password)
            assert answer.error in (0, SASL_AUTHENTICATION_FAILED), answer
            assert wire.is_served() == (answer.error == 0)
            return answer.error == 0

    def count(self, name: str) -> float:
        with OPENER.open(f"http://127.0.0.1:{self.admin_port}/metrics", timeout=10) as page:
            return sum(map(float, re.findall(rf"^corelog_{name}_total{{shard=\S+ (\S+)$", page.read().decode(), re.M)))


@contextlib.contextmanager
def sasl_broker(binary: str, folder: pathlib.Path, *settings: str) -> Iterator[SaslBroker]:
    broker = SaslBroker(binary, folder, settings)
    broker.start()
    try:
        yield broker
    finally:
        broker.stop()
    assert SECRET not in broker.log_path.read_text()
