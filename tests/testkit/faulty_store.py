"""A proxy before an object store on loopback that damages, denies or throttles chosen requests, over one narrow link.

    with SeaweedFS(folder / "store") as server, FaultyStore(server.port) as proxy:
        os.environ.update(ENVIRONMENT)
        cluster = start_cluster(1, store_configs(proxy.port))
        rule = proxy.add("flip-bit", PART, count=1)
        proxy.bytes_per_second = 3e6
        ...
        assert rule.hit_count == 1
        proxy.clear()

A pattern is searched in a request's head: its first line, such as `PUT /bucket/key?query HTTP/1.1`, and then its headers.
"""

import collections
import contextlib
import dataclasses
import http.client
import http.server
import math
import re
import socket
import threading
import time
from typing import Literal, Self

from harness.object_store import HOST
from harness.ports import reserve

BEGIN = r"^POST \S*\?uploads"
PART = r"^PUT \S*(partNumber=|comp=block&)"
COMPLETE = r"^(POST \S*uploadId=|PUT \S*comp=blocklist)"
ABORT = r"^DELETE \S*uploadId="
COPY = r"\nx-(amz|goog|ms)-copy-source:"
LIST = r"^GET \S*(list-type=|comp=list)"
READ = r"^(GET|HEAD) [^? ]* "
DELETE = r"^DELETE [^? ]* "

Fault = Literal[
    # The store does not get the request.
    "deny",  # 403 AccessDenied
    "slow-down",  # 503 SlowDown
    "empty-200",  # 200 without a body
    "error-200",  # 200 with an error in the body
    "hang",  # no answer until the client closes the connection
    "reset",  # closes the connection
    # The store gets the request.
    "flip-bit",  # in the request's body, if it has one
    "lose-answer",  # closes the connection instead of answering
    "cut-answer",  # closes the connection in the middle of the answer's body
]
REFUSALS = {"deny": (403, "AccessDenied"), "slow-down": (503, "SlowDown"), "error-200": (200, "ServiceUnavailable"), "empty-200": (200, "")}
PIECE_BYTES = 16 << 10
STORE_WAIT_S = 120


@dataclasses.dataclass
class Rule:
    fault: Fault
    pattern: str
    count: float
    hit_count: int = 0


class FaultyStore(http.server.ThreadingHTTPServer):
    """Every public attribute may be changed at any time."""

    request_queue_size = 512

    def __init__(self, target_port: int, bytes_per_second: float = math.inf) -> None:
        super().__init__((HOST, *reserve(1)), _Handler)
        self.port, self.target_port = self.server_port, target_port
        # All connections and both directions share it.
        self.bytes_per_second = bytes_per_second
        # Request headers, in lower case, that the store does not get.
        self.dropped_headers: set[str] = set()
        # Request headers that the answers repeat.
        self.echoed_headers: set[str] = set()
        # Headers that are set in every answer of the store.
        self.answer_headers: dict[str, str] = {}
        # The first line of each request, and the bytes of the bodies that went "up" and "down".
        self.requests: list[str] = []
        self.moved_bytes: collections.Counter[str] = collections.Counter()
        self._rules: list[Rule] = []
        self._lock = threading.Lock()
        self._link_free_at = 0.0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.clear()
        self.add("reset")
        self.shutdown()
        self.server_close()

    def add(self, fault: Fault, pattern: str = "", count: float = math.inf) -> Rule:
        """The next `count` requests that match get the fault. The oldest rule that matches applies."""
        self._rules.append(rule := Rule(fault, pattern, count))
        return rule

    def clear(self) -> None:
        """Removes all rules."""
        self._rules = []

    def count(self, pattern: str) -> int:
        """The requests so far whose first line matches."""
        return sum(bool(re.search(pattern, request)) for request in self.requests)

    def fault_for(self, head: str) -> Fault | None:
        with self._lock:
            for rule in self._rules:
                if rule.hit_count < rule.count and re.search(rule.pattern, head):
                    rule.hit_count += 1
                    return rule.fault
        return None

    def pass_link(self, direction: str, size_bytes: int) -> None:
        with self._lock:
            self.moved_bytes[direction] += size_bytes
            now = time.monotonic()
            self._link_free_at = max(self._link_free_at, now) + size_bytes / self.bytes_per_second
            wait_s = self._link_free_at - now
        if wait_s:
            time.sleep(wait_s)


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: FaultyStore

    def handle(self) -> None:
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()

    def do_GET(self) -> None:
        self.server.requests.append(self.requestline)
        fault = self.server.fault_for(f"{self.requestline}\n{self.headers}")
        body = self._read_body()
        if fault in REFUSALS:
            status, code = REFUSALS[fault]
            content = f"<Error><Code>{code}</Code></Error>".encode() if code else b""
            self._answer(status, {"content-length": str(len(content))}, content)
            return
        if fault == "hang":
            self.rfile.read()
        if fault == "flip-bit" and body:
            body[len(body) // 2] ^= 1
        if fault not in ("hang", "reset"):
            status, headers, content = self._forward(body)
            if fault != "lose-answer":
                self._answer(status, headers, content[: len(content) // 2] if fault == "cut-answer" else content)
        if fault not in (None, "flip-bit"):
            self.close_connection = True
            self.connection.shutdown(socket.SHUT_RDWR)

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

    def _read_body(self) -> bytearray:
        body, size_bytes = bytearray(), int(self.headers.get("content-length", 0))
        while len(body) < size_bytes:
            if not (piece := self.rfile.read(min(PIECE_BYTES, size_bytes - len(body)))):
                raise ConnectionResetError
            self.server.pass_link("up", len(piece))
            body += piece
        return body

    def _forward(self, body: bytearray) -> tuple[int, dict[str, str], bytes]:
        headers = {name: value for name, value in self.headers.items() if name.lower() not in self.server.dropped_headers}
        with contextlib.closing(http.client.HTTPConnection(HOST, self.server.target_port, timeout=STORE_WAIT_S)) as connection:
            connection.request(self.command, self.path, body or None, headers)
            response = connection.getresponse()
            content = response.read()
        headers = {name.lower(): value for name, value in response.getheaders() if name.lower() not in ("connection", "transfer-encoding")}
        headers |= {name: self.headers[name] for name in self.server.echoed_headers if name in self.headers}
        return response.status, {"content-length": str(len(content))} | headers | self.server.answer_headers, content

    def _answer(self, status: int, headers: dict[str, str], content: bytes) -> None:
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        for start in range(0, 0 if self.command == "HEAD" else len(content), PIECE_BYTES):
            piece = content[start : start + PIECE_BYTES]
            self.server.pass_link("down", len(piece))
            self.wfile.write(piece)
