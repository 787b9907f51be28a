"""Signs JSON Web Tokens with openssl, and serves the key set on loopback."""

import base64
import http.server
import json
import pathlib
import ssl
import subprocess
import threading
import time

ISSUER, AUDIENCE = "https://issuer.example", "corelog"


def base64url(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).decode().rstrip("=")


def openssl(*arguments: str | pathlib.Path, stdin: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments], input=stdin, capture_output=True, check=True).stdout


class TokenIssuer(http.server.HTTPServer):
    """Serves HTTPS if `key_store` names a PEM file with a key and its certificate."""

    def __init__(self, folder: pathlib.Path, key_store: pathlib.Path | None = None) -> None:
        super().__init__(("127.0.0.1", 0), KeySetHandler)
        if key_store:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(key_store)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if key_store else 'http'}://127.0.0.1:{self.server_port}/keys"
        self.key, self.key_id, self.key_set = folder / "issuer.key", 0, b""
        self.request_count, self.is_down = 0, False
        # A request waits while this is cleared.
        self.may_answer = threading.Event()
        self.may_answer.set()
        self.rotate()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.may_answer.set()
        self.shutdown()
        self.server_close()

    @property
    def settings(self) -> list[str]:
        prefix = "listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer"
        return [f"{prefix}.jwks.endpoint.url={self.url}", f"{prefix}.expected.issuer={ISSUER}", f"{prefix}.expected.audience={AUDIENCE}"]

    def rotate(self) -> None:
        self.key.write_bytes(openssl("genrsa", "2048"))
        self.key_id += 1
        modulus = bytes.fromhex(openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().split("=")[1])
        key = {"kty": "RSA", "use": "sig", "kid": str(self.key_id), "n": base64url(modulus), "e": "AQAB"}
        self.key_set = json.dumps({"keys": [key]}).encode()

    def token(self, algorithm: str = "RS256", key_id: str = "", **claims: object) -> str:
        header = {"alg": algorithm, "kid": key_id or str(self.key_id)}
        claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": "carol", "iat": int(time.time()), "exp": int(time.time()) + 600} | claims
        signed = ".".join(base64url(json.dumps(part).encode()) for part in (header, claims))
        signature = b"" if algorithm == "none" else openssl("dgst", "-sha256", "-sign", self.key, stdin=signed.encode())
        return f"{signed}.{base64url(signature)}"


class KeySetHandler(http.server.BaseHTTPRequestHandler):
    server: TokenIssuer

    def do_GET(self) -> None:
        self.server.request_count += 1
        self.server.may_answer.wait()
        self.send_response(503 if self.server.is_down else 200)
        self.send_header("Content-Length", str(len(self.server.key_set)))
        self.end_headers()
        self.wfile.write(self.server.key_set)

    def log_message(self, *_: object) -> None:
        """Keeps requests out of the test's output."""
