"""An S3 server (SeaweedFS) on loopback, and a proxy before it that adds delays and faults.

    with SeaweedFS(folder / "store") as server, Proxy(server.port) as proxy:
        os.environ.update(ENVIRONMENT)
        cluster = start_cluster(3, store_configs(proxy.port))
        proxy.fault = "hang"

A broker without keys asks the cloud's metadata service, and one without an endpoint asks Amazon. So always use both `ENVIRONMENT` and
`store_configs`.
"""

import contextlib
import datetime
import hashlib
import hmac
import http.client
import json
import pathlib
import re
import select
import shutil
import socket
import ssl
import subprocess
import threading
import time
import urllib.parse
from typing import Literal

from .ports import reserve
from .suite import CACHE

HOST = "127.0.0.1"
BUCKET, REGION = "corelog", "us-east-1"
ACCESS_KEY, SECRET_KEY = "corelog-test-access-key", "corelog-test-secret-key"
ENVIRONMENT = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_REGION": REGION}
# SeaweedFS creates a missing bucket for the key above, but not for this one.
NO_ADMIN = {"AWS_ACCESS_KEY_ID": "corelog-test-user-access-key", "AWS_SECRET_ACCESS_KEY": "corelog-test-user-secret-key"}
START_S = 120
BUFFER_BYTES = 1 << 20
UNAVAILABLE = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"

# error: answers 503. hang: never answers. reset: closes the connection. lose-answer: forwards the request, and then closes.
Fault = Literal["error", "hang", "reset", "lose-answer"]


def store_configs(port: int, prefix: str = "tiered") -> list[str]:
    return [
        "remote.log.storage.system.enable=true",
        f"remote.storage.url=s3://{BUCKET}/{prefix}",
        f"remote.storage.endpoint=http://{HOST}:{port}",
    ]


class SeaweedFS:
    """Has the empty bucket `BUCKET` when the constructor returns. It holds up to `volume_count` volumes of 1 GB."""

    def __init__(self, folder: pathlib.Path, volume_count: int = 32) -> None:
        program = shutil.which("weed", path=CACHE / "seaweedfs/bin") or shutil.which("weed")
        assert program, "SeaweedFS is missing: run scripts/install-test-peers"
        folder.mkdir(parents=True)
        credentials = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
        identity = {"name": "test", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List", "Tagging"]}
        credentials = [{"accessKey": NO_ADMIN["AWS_ACCESS_KEY_ID"], "secretKey": NO_ADMIN["AWS_SECRET_ACCESS_KEY"]}]
        user = {"name": "user", "credentials": credentials, "actions": ["Read", "Write", "List"]}
        (folder / "s3.json").write_text(json.dumps({"identities": [identity, user]}))
        # A bucket gets one volume at a time instead of seven, which shortens the first write.
        (folder / "master.toml").write_text("[master.volume_growth]\ncopy_1 = 1\n")
        parts = ("s3", "master", "volume", "filer")
        names = [f"{part}.{port}" for part in parts for port in ("port", "port.grpc")]
        ports = reserve(len(names))
        self.port = ports[0]
        # No option moves these.
        self._sockets = [pathlib.Path(f"/tmp/seaweedfs-{part}-grpc-{port}.sock") for part, port in zip(parts, ports[1::2], strict=True)]
        command = [program, "server", "-dir=.", f"-ip={HOST}", f"-ip.bind={HOST}", "-master.telemetry=false", "-master.peers=none"]
        command += ["-filer", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=1000"]
        command += [f"-volume.max={volume_count}", "-volume.minFreeSpace=0", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]
        command += [f"-{name}={port}" for name, port in zip(names, ports, strict=True)]
        self._log = folder / "seaweedfs.log"
        with self._log.open("wb") as log:
            self.process = subprocess.Popen(command, cwd=folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            self._await_success("PUT", "")
            self._await_success("PUT", "ready", b"ready" * 1000)
            self.delete("ready")
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> SeaweedFS:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        for path in self._sockets:
            path.unlink(missing_ok=True)

    def _await_success(self, method: str, key: str, body: bytes = b"") -> None:
        deadline = time.monotonic() + START_S
        while True:
            with contextlib.suppress(OSError, http.client.HTTPException):
                if self.request(method, key, body=body)[0] in (200, 409):
                    return
            is_starting = self.process.poll() is None and time.monotonic() < deadline
            assert is_starting, f"SeaweedFS has not started: {self._log.read_text()[-2000:]}"
            time.sleep(0.1)

    def request(self, method: str, key: str, query: dict[str, str] | None = None, body: bytes = b"") -> tuple[int, bytes]:
        """The status and the body of the response to a request with AWS Signature Version 4."""
        path = urllib.parse.quote(f"/{BUCKET}/{key}".rstrip("/"))
        parameters = urllib.parse.urlencode(sorted((query or {}).items()), quote_via=urllib.parse.quote)
        now = datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%SZ")
        headers = {"host": f"{HOST}:{self.port}", "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
        signed, scope = ";".join(headers), f"{now[:8]}/{REGION}/s3/aws4_request"
        lines = [method, path, parameters, *(f"{name}:{value}" for name, value in headers.items()), "", signed, "UNSIGNED-PAYLOAD"]
        digest = hashlib.sha256("\n".join(lines).encode()).hexdigest()
        signature = f"AWS4{SECRET_KEY}".encode()
        for text in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{digest}"]:
            signature = hmac.digest(signature, text.encode(), "sha256")
        headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{scope}, SignedHeaders={signed}, Signature={signature.hex()}"
        with contextlib.closing(http.client.HTTPConnection(HOST, self.port, timeout=START_S)) as connection:
            connection.request(method, f"{path}?{parameters}".rstrip("?"), body, headers)
            response = connection.getresponse()
            return response.status, response.read()

    def _succeed(self, method: str, key: str, query: dict[str, str] | None = None, body: bytes = b"") -> bytes:
        status, answer = self.request(method, key, query, body)
        assert status in (200, 204), f"{method} {key}: {status} {answer!r}"
        return answer

    def get(self, key: str) -> bytes:
        return self._succeed("GET", key)

    def put(self, key: str, content: bytes) -> None:
        self._succeed("PUT", key, body=content)

    def delete(self, key: str) -> None:
        self._succeed("DELETE", key)

    def keys(self, prefix: str = "") -> list[str]:
        keys: list[str] = []
        query = {"list-type": "2", "prefix": prefix}
        while True:
            page = self._succeed("GET", "", query).decode()
            keys += re.findall("<Key>(.*?[^/])</Key>", page)
            if not (token := re.search("<NextContinuationToken>(.+?)<", page)):
                return keys
            query["continuation-token"] = token[1]

    def unfinished_uploads(self) -> list[str]:
        return re.findall("<Key>(.*?)</Key>", self._succeed("GET", "", {"uploads": ""}).decode())


class Proxy:
    """Forwards HTTP requests to a loopback port. `delay_s`, `fault` and `pattern` may be changed at any time.

    Each request waits for `delay_s`. `fault` applies to the requests whose first line matches `pattern`. `requests` has all first lines.
    """

    def __init__(self, target_port: int, delay_s: float = 0) -> None:
        self.delay_s = delay_s
        self.fault: Fault | None = None
        self.pattern = ""
        self.requests: list[str] = []
        self.fault_count = 0
        self.port = reserve(1)[0]
        self._target_port = target_port
        self._listener = socket.create_server((HOST, self.port), backlog=512)
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self) -> Proxy:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.fault = "reset"
        _shut_down(self._listener)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self._listener.accept()[0]], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection((HOST, self._target_port)) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            loses_answer = threading.Event()
            responses = threading.Thread(target=_forward_responses, args=[server, client, loses_answer], daemon=True)
            responses.start()
            try:
                self._forward_requests(client, server, loses_answer)
            finally:
                _shut_down(server)
                responses.join()

    def _forward_requests(self, client: socket.socket, server: socket.socket, loses_answer: threading.Event) -> None:
        with client.makefile("rb") as incoming:
            while head := incoming.readline():
                request = head.decode().strip()
                while (line := incoming.readline()).strip():
                    head += line
                length = re.search(rb"^content-length: *(\d+)", head, re.I | re.M)
                left_bytes = int(length[1]) if length else 0
                self.requests.append(request)
                fault = self.fault if re.search(self.pattern, request) else None
                self.fault_count += fault is not None
                time.sleep(self.delay_s)
                if fault in ("error", "hang", "reset"):
                    incoming.read(-1 if fault == "hang" else left_bytes)
                    if fault == "error":
                        client.sendall(UNAVAILABLE)
                    return
                if fault == "lose-answer":
                    loses_answer.set()
                server.sendall(head + line)
                while left_bytes and (piece := incoming.read1(min(left_bytes, BUFFER_BYTES))):
                    server.sendall(piece)
                    left_bytes -= len(piece)


class TlsProxy(Proxy):
    """Accepts TLS with the certificate and key in `keystore`, and forwards the bytes. It has no delays or faults."""

    def __init__(self, target_port: int, keystore: pathlib.Path) -> None:
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.load_cert_chain(keystore)
        super().__init__(target_port)

    def _serve(self, client: socket.socket) -> None:
        with (
            contextlib.suppress(OSError),
            self._context.wrap_socket(client, server_side=True) as secured,
            socket.create_connection((HOST, self._target_port)) as server,
        ):
            while True:
                # The buffer holds a whole TLS record, so no decrypted bytes stay behind.
                for source in select.select([secured, server], [], [])[0]:
                    if not (piece := source.recv(BUFFER_BYTES)):
                        return
                    (server if source is secured else secured).sendall(piece)


def _forward_responses(server: socket.socket, client: socket.socket, loses_answer: threading.Event) -> None:
    buffer = memoryview(bytearray(BUFFER_BYTES))
    with contextlib.suppress(OSError):
        while (count := server.recv_into(buffer)) and not loses_answer.is_set():
            client.sendall(buffer[:count])
    _shut_down(client)


def _shut_down(end: socket.socket) -> None:
    with contextlib.suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
