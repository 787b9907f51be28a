"""A broker with one listener for each security protocol and all SASL mechanisms, and the token issuer that it trusts."""

import base64
import http.server
import json
import pathlib
import subprocess
import threading
import time
from collections.abc import Sequence

from .broker import Corelog, free_ports
from .certificates import Authority, Identity, openssl

USER, PASSWORD = "alice", "correct-horse-battery"
CLIENT_SECRET, KEY_PASSWORD = "staple-of-the-client", "password-of-the-key"
ISSUER, AUDIENCE = "https://issuer.test", "corelog"
PASSWORD_MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]
AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def base64url(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).decode().rstrip("=")


class TokenIssuer:
    """Serves the client credentials grant on loopback: /token, /expired and /invalid give such a token to USER with CLIENT_SECRET."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.key, self.key_set = folder / "issuer.key", folder / "jwks.json"
        openssl(folder, "genrsa", "-out", self.key, "2048")
        modulus = subprocess.check_output(["openssl", "rsa", "-in", self.key, "-noout", "-modulus"], text=True).partition("=")[2]
        key = {"kty": "RSA", "kid": "1", "use": "sig", "alg": "RS256", "n": base64url(bytes.fromhex(modulus)), "e": "AQAB"}
        self.key_set.write_text(json.dumps({"keys": [key]}))
        issuer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                form = self.rfile.read(int(self.headers["Content-Length"]))
                expected = "Basic " + base64.b64encode(f"{USER}:{CLIENT_SECRET}".encode()).decode()
                is_valid = self.headers["Authorization"] == expected and b"grant_type=client_credentials" in form
                token = "not-a-token" if self.path == "/invalid" else issuer.token(-3600 if self.path == "/expired" else 3600)
                body = json.dumps({"access_token": token, "expires_in": 3600} if is_valid else {"error": "invalid_client"}).encode()
                self.send_response(200 if is_valid else 401)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_: object) -> None:
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, args=[0.05], daemon=True).start()

    def token(self, lifetime_s: int = 3600) -> str:
        now = int(time.time())
        claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": USER, "iat": min(now, now + lifetime_s - 1), "exp": now + lifetime_s}
        signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "typ": "JWT", "kid": "1"}, claims))
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self.key], input=signed.encode())
        return f"{signed}.{base64url(signature)}"


class SecuredBroker(Corelog):
    """The SSL listener requires a client certificate. USER has the same password for PLAIN and SCRAM."""

    def __init__(self, binary: str, folder: pathlib.Path, settings: Sequence[str] = (), like: SecuredBroker | None = None) -> None:
        """With `like`, it has the same CA and token issuer as that broker."""
        self.folder = folder
        self.authority: Authority = like.authority if like else Authority(folder / "ca")
        self.issuer: TokenIssuer = like.issuer if like else TokenIssuer(folder)
        self.identity: Identity = like.identity if like else self.authority.issue(USER, hosts=())
        users = self.write("users", f"{USER}={PASSWORD}")
        plain = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_{USER}="{PASSWORD}";'
        security = [
            f"ssl.keystore.location={self.authority.issue('broker').keystore}",
            f"ssl.truststore.location={self.authority.certificate}",
            "listener.name.ssl.ssl.client.auth=required",
            f"sasl.enabled.mechanisms={','.join(PASSWORD_MECHANISMS)},OAUTHBEARER",
            *(f"listener.name.{name}.plain.sasl.jaas.config={plain}" for name in ("sasl_ssl", "sasl_plaintext")),
            f"sasl.scram.initial.users.file={users}",
            f"sasl.oauthbearer.jwks.endpoint.url={self.issuer.key_set.as_uri()}",
            f"sasl.oauthbearer.expected.issuer={ISSUER}",
            f"sasl.oauthbearer.expected.audience={AUDIENCE}",
            "group.initial.rebalance.delay.ms=0",
        ]
        super().__init__(binary, folder, [*security, *settings])
        self.port, self.admin_port, *ports = free_ports(5)
        protocols = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]
        self.addresses = {name: f"127.0.0.1:{port}" for name, port in zip(protocols, [self.port, *ports], strict=True)}
        listeners = ",".join(f"{name}://{address}" for name, address in self.addresses.items())
        self.settings[:2] = [f"listeners={listeners}", f"admin.listener=127.0.0.1:{self.admin_port}"]

    def __enter__(self) -> SecuredBroker:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.issuer.server.shutdown()
        self.kill9()

    def write(self, name: str, text: str) -> pathlib.Path:
        path = self.folder / name
        path.write_text(f"{text}\n")
        return path

    def write_properties(self, name: str, properties: dict[str, str]) -> pathlib.Path:
        return self.write(name, "\n".join(f"{key}={value}" for key, value in properties.items()))

    def librdkafka_properties(self, protocol: str, mechanism: str = "") -> dict[str, str]:
        properties = {"bootstrap.servers": self.addresses[protocol], "security.protocol": protocol}
        if protocol.endswith("SSL"):
            properties["ssl.ca.location"] = str(self.authority.certificate)
        if protocol == "SSL":
            properties |= {"ssl.certificate.location": str(self.identity.certificate), "ssl.key.location": str(self.identity.key)}
        if mechanism == "OAUTHBEARER":
            oauth = {"method": "oidc", "client.id": USER, "client.secret": CLIENT_SECRET, "token.endpoint.url": f"{self.issuer.url}/token"}
            properties |= {"sasl.mechanism": mechanism, **{f"sasl.oauthbearer.{name}": value for name, value in oauth.items()}}
        elif mechanism:
            properties |= {"sasl.mechanism": mechanism, "sasl.username": USER, "sasl.password": PASSWORD}
        return properties

    def java_properties(self, protocol: str, mechanism: str = "") -> dict[str, str]:
        package = "org.apache.kafka.common.security"
        properties = {"bootstrap.servers": self.addresses[protocol], "security.protocol": protocol}
        if protocol.endswith("SSL"):
            properties |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.authority.certificate)}
        if protocol == "SSL":
            store = str(self.identity.pkcs12(KEY_PASSWORD))
            properties |= {"ssl.keystore.type": "PKCS12", "ssl.keystore.location": store, "ssl.keystore.password": KEY_PASSWORD}
        if mechanism == "OAUTHBEARER":
            module = f'{package}.oauthbearer.OAuthBearerLoginModule required clientId="{USER}" clientSecret="{CLIENT_SECRET}";'
            properties |= {"sasl.mechanism": mechanism, "sasl.jaas.config": module}
            properties["sasl.login.callback.handler.class"] = f"{package}.oauthbearer.OAuthBearerLoginCallbackHandler"
            properties["sasl.oauthbearer.token.endpoint.url"] = f"{self.issuer.url}/token"
        elif mechanism:
            name = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
            module = f'{package}.{name} required username="{USER}" password="{PASSWORD}";'
            properties |= {"sasl.mechanism": mechanism, "sasl.jaas.config": module}
        return properties


# A client certificate, each mechanism with TLS, and one mechanism without.
WAYS = [("SSL", ""), *(("SASL_SSL", name) for name in [*PASSWORD_MECHANISMS, "OAUTHBEARER"]), ("SASL_PLAINTEXT", "SCRAM-SHA-256")]
# Only the certificate's and the login's principal have rights, so a client that works was recognised.
ONLY_THE_USER = [AUTHORIZER, f"super.users=User:{USER};User:CN={USER}"]
