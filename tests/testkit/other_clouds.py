"""Loopback servers for `az://` and `gs://`: Microsoft's emulator Azurite, and a mock of Google Cloud Storage's XML API.

A broker without credentials asks the cloud's metadata service, and one without an endpoint asks the cloud. So always export all of
a server's `environment`.
"""

import base64
import contextlib
import email.utils
import hashlib
import hmac
import http.client
import http.server
import json
import os
import pathlib
import re
import subprocess
import threading
import time
import urllib.parse
import uuid

from harness.object_store import BUCKET, HOST, START_S
from harness.ports import reserve
from harness.suite import CACHE


class Azurite:
    """Has the empty container `BUCKET` when the constructor returns."""

    ACCOUNT, KEY = "corelogtest", base64.b64encode(b"corelog-test-account-key").decode()

    def __init__(self, folder: pathlib.Path) -> None:
        program = CACHE / "azurite/node_modules/.bin/azurite-blob"
        assert program.exists(), "Azurite is missing: run scripts/install-test-peers --azurite"
        (self.port,) = reserve(1)
        self.url = f"az://{BUCKET}"
        self.environment = {
            "AZURE_STORAGE_ENDPOINT": f"http://{HOST}:{self.port}/{self.ACCOUNT}",
            "AZURE_STORAGE_ACCOUNT_NAME": self.ACCOUNT,
            "AZURE_STORAGE_ACCOUNT_KEY": self.KEY,
        }
        self.wrong_credentials = {"AZURE_STORAGE_ACCOUNT_KEY": base64.b64encode(b"wrong-secret").decode()}
        self.secrets = [self.KEY, *self.wrong_credentials.values()]
        command = [program, "--blobHost", HOST, "--blobPort", str(self.port)]
        command += ["--disableTelemetry", "--inMemoryPersistence", "--skipApiVersionCheck"]
        accounts = {"AZURITE_ACCOUNTS": f"{self.ACCOUNT}:{self.KEY}"}
        with (folder / "azurite.log").open("wb") as log:
            self._process = subprocess.Popen(command, cwd=folder, env=os.environ | accounts, stdout=log, stderr=log)
        deadline = time.monotonic() + START_S
        while not self._create_container():
            assert time.monotonic() < deadline, f"Azurite has not started: {(folder / 'azurite.log').read_text()}"
            time.sleep(0.1)

    def close(self) -> None:
        self._process.kill()
        self._process.wait()

    def _create_container(self) -> bool:
        with contextlib.suppress(ConnectionError):
            self._request("PUT", {"restype": "container"})
            return True
        return False

    def _request(self, method: str, query: dict[str, str]) -> str:
        """A request for the container, with Shared Key authorization."""
        path = f"/{self.ACCOUNT}/{BUCKET}"
        headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        lines = [method, *[""] * 11, *map(":".join, headers.items()), f"/{self.ACCOUNT}{path}", *map(":".join, sorted(query.items()))]
        signature = hmac.digest(base64.b64decode(self.KEY), "\n".join(lines).encode(), "sha256")
        headers["authorization"] = f"SharedKey {self.ACCOUNT}:{base64.b64encode(signature).decode()}"
        with contextlib.closing(http.client.HTTPConnection(HOST, self.port, timeout=60)) as connection:
            connection.request(method, f"{path}?{urllib.parse.urlencode(query)}", headers=headers)
            response = connection.getresponse()
            body = response.read().decode()
        assert response.status < 300, body
        return body

    def keys(self) -> list[str]:
        return re.findall("<Name>(.*?)</Name>", self._request("GET", {"restype": "container", "comp": "list"}))


class GoogleMock(http.server.ThreadingHTTPServer):
    """Has the bucket `BUCKET`. It checks the key id in a service account's token, but not the token's signature."""

    KEY_ID = "corelog-test-key-id"
    request_queue_size = 256

    def __init__(self, folder: pathlib.Path) -> None:
        super().__init__((HOST, *reserve(1)), _GoogleHandler)
        self.port = self.server_port
        self.lock = threading.Lock()
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, dict[int, bytes]] = {}
        key = subprocess.run(["openssl", "genpkey", "-algorithm", "RSA"], capture_output=True, text=True, check=True).stdout

        def credentials(key_id: str) -> dict[str, str]:
            account = {"type": "service_account", "private_key": key, "private_key_id": key_id, "client_email": "test@example.com"}
            path = folder / f"{key_id}.json"
            path.write_text(json.dumps(account))
            return {"GOOGLE_APPLICATION_CREDENTIALS": str(path)}

        self.url = f"gs://{BUCKET}"
        self.environment = {"GOOGLE_BASE_URL": f"http://{HOST}:{self.server_port}", **credentials(self.KEY_ID)}
        # This mock has no batch endpoint, and the broker must not use one even if the environment asks for it.
        self.environment["GOOGLE_DISABLE_BULK_DELETE"] = "false"
        self.wrong_credentials = credentials("revoked")
        # A token begins with the base64 form of '{"typ"'.
        self.secrets = [key.splitlines()[5], "eyJ0eXAi"]
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def keys(self) -> list[str]:
        with self.lock:
            return sorted(self.objects)


Answer = tuple[int, bytes]


def _element(name: str, content: object) -> str:
    return f"<{name}>{content}</{name}>"


def _error(status: int, code: str, details: str = "") -> Answer:
    return status, _element("Error", _element("Code", code) + _element("Details", details)).encode()


class _GoogleHandler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: GoogleMock
    # Small, so that listings have several pages.
    PAGE_KEYS = 3

    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self._answer_headers = {"ETag": '"1"', "Last-Modified": email.utils.formatdate(usegmt=True)}
        with self.server.lock:
            status, content = self._answer(body)
        self.send_response(status)
        for name, value in (self._answer_headers | {"Content-Length": str(len(content))}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(content)

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

    def _answer(self, body: bytes) -> Answer:
        url = urllib.parse.urlsplit(self.path)
        bucket, _, key = urllib.parse.unquote(url.path[1:]).partition("/")
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        token = self.headers["authorization"].removeprefix("Bearer ")
        if json.loads(base64.urlsafe_b64decode(token.split(".")[0] + "=="))["kid"] != self.server.KEY_ID:
            return _error(401, "AuthenticationRequired", token)
        if bucket != BUCKET:
            return _error(404, "NoSuchBucket")
        if not key:
            return self._list(query)
        if self.command == "PUT":
            md5 = hashlib.md5(body)
            self._answer_headers["ETag"] = f'"{md5.hexdigest()}"'
            if self.headers["content-md5"] not in (None, base64.b64encode(md5.digest()).decode()):
                return _error(400, "BadDigest")
        if "uploads" in query or "uploadId" in query:
            return self._multipart(key, query, body)
        return self._object(key, body)

    def _object(self, key: str, body: bytes) -> Answer:
        objects = self.server.objects
        source = urllib.parse.unquote(self.headers.get("x-goog-copy-source", "")).partition("/")[2]
        if self.command == "PUT" and not source:
            objects[key] = body
            return 200, b""
        if (content := objects.get(source or key)) is None:
            return _error(404, "NoSuchKey")
        if self.command == "PUT":
            objects[key] = content
            return 200, b""
        if self.command == "DELETE":
            del objects[key]
            return 204, b""
        if not (wanted := re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("range", ""))):
            return 200, content
        first, last = int(wanted[1]), min(int(wanted[2]), len(content) - 1)
        self._answer_headers["Content-Range"] = f"bytes {first}-{last}/{len(content)}"
        return 206, content[first : last + 1]

    def _multipart(self, key: str, query: dict[str, str], body: bytes) -> Answer:
        uploads = self.server.uploads
        if "uploads" in query:
            upload_id = uuid.uuid4().hex
            uploads[upload_id] = {}
            return 200, _element("InitiateMultipartUploadResult", _element("UploadId", upload_id)).encode()
        if (parts := uploads.get(query["uploadId"])) is None:
            return _error(404, "NoSuchUpload")
        if self.command == "PUT":
            parts[int(query["partNumber"])] = body
            return 200, b""
        del uploads[query["uploadId"]]
        if self.command == "DELETE":
            return 204, b""
        self.server.objects[key] = b"".join(parts[int(number)] for number in re.findall(rb"<PartNumber>(\d+)<", body))
        return 200, _element("CompleteMultipartUploadResult", _element("ETag", '"1"')).encode()

    def _list(self, query: dict[str, str]) -> Answer:
        prefix, after = query.get("prefix", ""), query.get("continuation-token", query.get("start-after", ""))
        entries = {}
        for key, content in self.server.objects.items():
            folder, slash, _ = key.removeprefix(prefix).partition("/")
            if key.startswith(prefix) and slash and "delimiter" in query:
                entries[f"{prefix}{folder}/"] = _element("CommonPrefixes", _element("Prefix", f"{prefix}{folder}/"))
            elif key.startswith(prefix):
                fields = _element("Key", key) + _element("Size", len(content)) + _element("LastModified", "2026-01-01T00:00:00Z")
                entries[key] = _element("Contents", fields)
        names = sorted(name for name in entries if name > after)
        page = names[: self.PAGE_KEYS]
        rest = _element("NextContinuationToken", page[-1]) if page != names else ""
        return 200, _element("ListBucketResult", "".join(sorted(entries[name] for name in page)) + rest).encode()
