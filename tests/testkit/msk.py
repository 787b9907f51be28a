"""Mocks of Amazon MSK's IAM login and of AWS's sources of credentials, all on loopback. Both verify every signature."""

import base64
import contextlib
import datetime
import hashlib
import hmac
import http.server
import itertools
import json
import re
import socket
import socketserver
import ssl
import struct
import threading
import time
from urllib.parse import parse_qsl, quote, urlsplit

REGION, HOST = "eu-west-1", "127.0.0.1"
WEB_TOKEN, CONTAINER_TOKEN, INSTANCE_TOKEN = "web.identity+token", "container-token", "instance-token"
SSO_TOKEN = "sso-token"
SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 17, 18, 36
SASL_AUTHENTICATION_FAILED = 58
# On a busy machine, a request that was sent within its session can wait this long for the mock.
QUEUEING_S_MAX = 8
AMZ_FIELDS = ["Algorithm", "Credential", "Date", "Expires", "Security-Token", "SignedHeaders", "Signature"]
SIGNED_FIELDS = ["Action", *(f"X-Amz-{name}" for name in AMZ_FIELDS)]


def secret_of(key_id):
    return f"s3cr3t/+{key_id}"


class Refused(Exception):
    pass


def require(holds, reason):
    if not holds:
        raise Refused(reason)


class Aws(http.server.ThreadingHTTPServer):
    """STS, single sign-on, a container's agent and the instance metadata. A key id that starts with AKIA needs no session token."""

    def __init__(self, lifetime_s=3600):
        super().__init__((HOST, 0), AwsRequest)
        self.url, self.lifetime_s = f"http://{HOST}:{self.server_port}", lifetime_s
        self.sessions = {}
        self.failures_left = 0
        # As in a container beyond the instance's hop limit, where only IMDSv1 works.
        self.loses_instance_tokens = False
        # Credentials are accepted for this long after their expiry.
        self.grace_s = 0
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def environment(self, home):
        """Points every source at this mock. A process that gets these variables contacts no other address."""
        return {
            "HOME": str(home),
            "AWS_REGION": REGION,
            "AWS_ENDPOINT_URL_STS": self.url,
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.url,
            "AWS_CONTAINER_SERVICE_ENDPOINT": self.url,
            "AWS_SSO_ENDPOINT": f"{self.url}/sso",
        }

    def issue(self, principal, token_field):
        key_id, expiry_s = f"ASIA{time.monotonic_ns()}", time.time() + self.lifetime_s
        self.sessions[key_id] = principal, expiry_s
        expiration = datetime.datetime.fromtimestamp(expiry_s, datetime.UTC).isoformat().replace("+00:00", "Z")
        return {"AccessKeyId": key_id, "SecretAccessKey": secret_of(key_id), token_field: f"to/ken+{key_id}==", "Expiration": expiration}

    def verify(self, service, credential, date, token, signature, request_lines):
        """Returns the principal, and when its credentials expire."""
        key_id, scope = credential.split("/", 1)
        require(scope == f"{date[:8]}/{REGION}/{service}/aws4_request", f"wrong scope {scope}")
        require(abs(datetime.datetime.strptime(date, "%Y%m%dT%H%M%S%z").timestamp() - time.time()) < 300, "wrong date")
        key = f"AWS4{secret_of(key_id)}".encode()
        for part in scope.split("/"):
            key = hmac.digest(key, part.encode(), "sha256")
        text = "\n".join(["AWS4-HMAC-SHA256", date, scope, hashlib.sha256("\n".join(request_lines).encode()).hexdigest()])
        require(signature == hmac.digest(key, text.encode(), "sha256").hex(), "wrong signature")
        if key_id.startswith("AKIA"):
            return key_id, time.time() + 3600
        require(token == f"to/ken+{key_id}==", "wrong session token")
        require(time.time() < self.sessions[key_id][1] + self.grace_s, "expired")
        return self.sessions[key_id]

    def verify_presigned(self, host, fields):
        require(fields["Action"] == "kafka-cluster:Connect" and 0 < int(fields["X-Amz-Expires"]) <= 900, "wrong request")
        query = "&".join(f"{name}={quote(value, safe='')}" for name, value in sorted(fields.items()) if name != "X-Amz-Signature")
        lines = ["GET", "/", query, f"host:{host}\n", "host", hashlib.sha256().hexdigest()]
        parts = (fields.get(f"X-Amz-{name}") for name in ("Credential", "Date", "Security-Token", "Signature"))
        return self.verify("kafka-cluster", *parts, lines)


class AwsRequest(http.server.BaseHTTPRequestHandler):
    def respond(self, status, body=""):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def do_PUT(self):
        if self.server.loses_instance_tokens:
            return
        is_valid = self.path == "/latest/api/token" and self.headers["X-aws-ec2-metadata-token-ttl-seconds"]
        self.respond(200 if is_valid else 400, INSTANCE_TOKEN)

    def do_GET(self):
        roles = "/latest/meta-data/iam/security-credentials/"
        if self.path.startswith("/?"):
            self.sts(urlsplit(self.path).query, b"")
        elif self.path.startswith("/sso?") and self.headers["x-amz-sso_bearer_token"] == SSO_TOKEN:
            keys = {name[0].lower() + name[1:]: value for name, value in self.server.issue("sso", "SessionToken").items()}
            self.respond(200, json.dumps({"roleCredentials": keys | {"expiration": int(time.time() + 3600) * 1000}}))
        elif self.path == "/task" or (self.path == "/pod" and self.headers["Authorization"] == CONTAINER_TOKEN):
            self.respond(200, json.dumps(self.server.issue(self.path[1:], "Token")))
        elif self.path == "/pod-identity":
            # EKS Pod Identity gives each set of credentials a new session name, which is part of the principal.
            self.respond(200, json.dumps(self.server.issue(f"pod {len(self.server.sessions)}", "Token")))
        elif self.headers["X-aws-ec2-metadata-token"] != (None if self.server.loses_instance_tokens else INSTANCE_TOKEN):
            self.respond(401)
        elif self.path == f"{roles}node":
            self.respond(200, json.dumps({"Code": "Success", **self.server.issue("instance", "Token")}))
        else:
            self.respond(200, {roles: "node", "/latest/meta-data/placement/region": REGION}[self.path])

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.sts(body.decode(), body)

    def sts(self, parameters: str, body: bytes) -> None:
        form = dict(parse_qsl(parameters))
        if self.server.failures_left > 0:
            self.server.failures_left -= 1
            return self.respond(503)
        try:
            require(not form["RoleArn"].endswith("/forbidden"), "not allowed to assume the role")
            caller = self.caller(form, body)
        except Refused as refusal:
            error = f"<Code>AccessDenied</Code><Message>{refusal}</Message>"
            return self.respond(403, f"<ErrorResponse><Error>{error}</Error></ErrorResponse>")
        principal = " ".join(filter(None, [caller, "as", form["RoleArn"].split("/")[-1], form["RoleSessionName"], form.get("ExternalId")]))
        fields = "".join(f"<{name}>{value}</{name}>\n" for name, value in self.server.issue(principal, "SessionToken").items())
        action = form["Action"]
        result = f"<{action}Result><Credentials>{fields}</Credentials></{action}Result>"
        return self.respond(200, f"<{action}Response>{result}</{action}Response>")

    def caller(self, form, body):
        if form["Action"] == "AssumeRoleWithWebIdentity":
            require(form["WebIdentityToken"] == WEB_TOKEN, "wrong token")
            return "web"
        credential, names, signature = re.findall(r"=([^,]+)", self.headers["Authorization"])
        headers = "".join(f"{name}:{self.headers[name]}\n" for name in names.split(";"))
        url = urlsplit(self.path)
        query = "&".join(f"{name}={quote(value, safe='')}" for name, value in sorted(parse_qsl(url.query)))
        lines = [self.command, url.path, query, headers, names, hashlib.sha256(body).hexdigest()]
        return self.server.verify("sts", credential, self.headers["X-Amz-Date"], self.headers["X-Amz-Security-Token"], signature, lines)[0]

    def log_message(self, *_):
        pass


class Msk(socketserver.ThreadingTCPServer):
    """A SASL_SSL listener in front of a broker's PLAINTEXT listener. The broker must advertise `address`.

    A session ends with its credentials. As in Kafka, a later request then closes the connection, and so does a refused login.
    """

    daemon_threads = True

    def __init__(self, aws, identity):
        super().__init__((HOST, 0), MskConnection)
        self.aws, self.address, self.broker_port = aws, f"{HOST}:{self.server_address[1]}", None
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(identity.certificate, identity.key)
        # `logins` has the principal and the names of the fields of each login. `renewals` has the client id of each re-authentication.
        self.logins, self.renewals, self.faults = [], [], []
        # Says for each login whether it exceeds the broker's connection rate.
        self.throttled = itertools.repeat(False)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def log_in(self, mechanism, message):
        """Returns the principal, the end of the session and the response."""
        if mechanism == "AWS_MSK_IAM":
            sent = json.loads(message)
            # Java looks up the name of an address.
            require(sent["version"] == "2020_10_22" and sent["host"] in (HOST, "localhost"), "wrong version or host")
            host, response = sent["host"], b'{"version":"2020_10_22","request-id":"1"}'
            fields = {name: sent[name.lower()] for name in SIGNED_FIELDS if name.lower() in sent}
        else:
            token = re.fullmatch(rb"n,,\x01auth=Bearer ([\w-]+)\x01\x01", message)[1]
            url = urlsplit(base64.urlsafe_b64decode(token + b"==").decode())
            require(url.scheme == "https" and url.netloc == f"kafka.{REGION}.amazonaws.com", "wrong URL")
            host, response, sent = url.netloc, b"", dict(parse_qsl(url.query))
            fields = {name: value for name, value in sent.items() if name != "User-Agent"}
        principal, expiry_s = self.aws.verify_presigned(host, fields)
        self.logins.append((principal, frozenset(sent)))
        return principal, expiry_s, response


def read_frame(stream):
    size = stream.read(4)
    if len(size) < 4:
        raise ConnectionError
    return stream.read(int.from_bytes(size))


def framed(body):
    return struct.pack(">i", len(body)) + body


def compact(content):
    assert len(content) < 127
    return bytes([len(content) + 1]) + content


class MskConnection(socketserver.BaseRequestHandler):
    mechanism, principal, expiry_s, is_refused = None, None, 0, False

    def handle(self):
        self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with (
            contextlib.suppress(OSError),
            self.server.tls.wrap_socket(self.request, server_side=True) as client,
            socket.create_connection((HOST, self.server.broker_port)) as broker,
            client.makefile("rb") as requests,
            broker.makefile("rb") as responses,
        ):
            while not self.is_refused:
                request = read_frame(requests)
                api, version, _, id_bytes = struct.unpack_from(">hhih", request)
                client_id, body = request[10 : 10 + id_bytes].decode(), request[10 + id_bytes :]
                if api == SASL_HANDSHAKE:
                    self.mechanism = body[2:].decode()
                    response = request[4:8] + struct.pack(">hi", 0, 1) + body
                elif api == SASL_AUTHENTICATE:
                    assert version == 2
                    response = request[4:8] + self.authenticate(client_id, body)
                elif api == API_VERSIONS or time.time() < self.expiry_s + QUEUEING_S_MAX:
                    broker.sendall(framed(request))
                    response = read_frame(responses)
                else:
                    self.server.faults.append(f"{client_id} sent API {api} without a session")
                    return
                client.sendall(framed(response))

    def authenticate(self, client_id, body):
        # No tagged fields, a length of two bytes, the message, and no tagged fields.
        message = body[3:-1]
        if next(self.server.throttled):
            return self.refuse("too many connects", "[c4c1210b]: Too many connects")
        try:
            principal, self.expiry_s, response = self.server.log_in(self.mechanism, message)
        except Refused as refusal:
            return self.refuse(str(refusal), "Access denied")
        if self.principal not in (None, principal):
            return self.refuse("the principal changed", "Cannot change principals during re-authentication from IAM.a: IAM.b")
        if self.principal:
            self.server.renewals.append(client_id)
        self.principal = principal
        return bytes(4) + compact(response) + struct.pack(">qb", max(1, int((self.expiry_s - time.time()) * 1000)), 0)

    def refuse(self, fault, message):
        self.server.faults.append(fault)
        self.is_refused = True
        return struct.pack(">bh", 0, SASL_AUTHENTICATION_FAILED) + compact(message.encode()) + compact(b"") + bytes(9)
