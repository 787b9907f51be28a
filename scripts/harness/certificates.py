"""Generates certificate authorities and certificates for test clusters and benchmarks, with the openssl command line.

    authority = Authority(folder / "ca")
    node = authority.issue("node-1")                             # CN=node-1, valid for localhost and 127.0.0.1
    alice = authority.issue("alice", hosts=())                   # a client certificate: User:CN=alice
    authority.issue("old", expired=True)
    authority.issue("elsewhere", hosts=["other.example"])
    Authority(folder / "other-ca", name="Other CA").issue("node-1")

Without `purposes`, a certificate is valid for both server and client authentication.
"""

import dataclasses
import datetime
import ipaddress
import os
import pathlib
import subprocess
from collections.abc import Sequence

LOOPBACK = ("localhost", "127.0.0.1")
VALID_DAYS = 365
KEY_OPTIONS = {"ec": ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"], "rsa": ["-newkey", "rsa:2048"]}
# `openssl ca` is the only command of OpenSSL 3.0 that accepts a validity period in the past.
SIGNING_CONFIG = """\
[ca]
default_ca = authority
[authority]
database = index.txt
serial = serial
new_certs_dir = issued
certificate = ca.crt
private_key = ca.key
default_md = sha256
unique_subject = no
policy = any_subject
[any_subject]
commonName = optional
"""


class OpensslError(OSError):
    pass


def openssl(folder: pathlib.Path, *arguments: str | pathlib.Path, password: str = "") -> None:
    """Runs in `folder`. The arguments can refer to `password` as env:STORE_PASSWORD. Only the owner can read new files."""
    environment = os.environ | {"STORE_PASSWORD": password}
    try:
        done = subprocess.run(["openssl", *arguments], cwd=folder, env=environment, capture_output=True, text=True, umask=0o077)
    except FileNotFoundError:
        raise OpensslError("generating certificates needs the openssl command, which is not on PATH") from None
    if done.returncode != 0:
        raise OpensslError(f"openssl {arguments[0]} failed: {done.stderr.strip()}")


def alternative_name(host: str) -> str:
    try:
        return f"IP:{ipaddress.ip_address(host)}"
    except ValueError:
        return f"DNS:{host}"


@dataclasses.dataclass(frozen=True)
class Identity:
    """A certificate and its key, as PEM files."""

    certificate: pathlib.Path
    key: pathlib.Path
    """Unencrypted PKCS#8."""
    keystore: pathlib.Path
    """The key and the certificate in one file, for ssl.keystore.location with ssl.keystore.type=PEM."""
    authority: pathlib.Path

    def pkcs12(self, password: str) -> pathlib.Path:
        """Writes a PKCS12 key store with the key and the certificate chain."""
        store = self.key.with_suffix(".p12")
        sources = ["-in", self.certificate.name, "-inkey", self.key.name, "-certfile", self.authority.name]
        openssl(store.parent, "pkcs12", "-export", *sources, "-out", store, "-passout", "env:STORE_PASSWORD", password=password)
        return store

    def encrypted_key(self, password: str) -> pathlib.Path:
        """Writes the key as encrypted PKCS#8, for ssl.key.password."""
        key = self.key.with_suffix(".encrypted-key")
        cipher = ["-topk8", "-v2", "aes-256-cbc", "-passout", "env:STORE_PASSWORD"]
        openssl(key.parent, "pkcs8", *cipher, "-in", self.key, "-out", key, password=password)
        return key


class Authority:
    """A certificate authority with its files in `folder`. An authority that already exists there is reused."""

    def __init__(self, folder: pathlib.Path | str, name: str = "Corelog test CA") -> None:
        self.folder = pathlib.Path(folder).resolve()
        self.certificate = self.folder / "ca.crt"
        """For ssl.truststore.location with ssl.truststore.type=PEM, and for librdkafka's ssl.ca.location."""
        if self.certificate.exists():
            return
        (self.folder / "issued").mkdir(parents=True, exist_ok=True)
        (self.folder / "index.txt").write_text("")
        (self.folder / "serial").write_text("1000\n")
        (self.folder / "signing.cnf").write_text(SIGNING_CONFIG)
        request = ["req", "-x509", *KEY_OPTIONS["ec"], "-nodes", "-subj", f"/CN={name}", "-days", str(10 * VALID_DAYS)]
        openssl(self.folder, *request, "-addext", "keyUsage=critical,keyCertSign,cRLSign", "-keyout", "ca.key", "-out", "ca.crt")

    def issue(
        self,
        name: str,
        hosts: Sequence[str] = LOOPBACK,
        *,
        subject: str | None = None,
        expired: bool = False,
        key_type: str = "ec",
        purposes: str = "serverAuth,clientAuth",
    ) -> Identity:
        """Writes NAME.crt, NAME.key and NAME.pem. `subject` has the form /O=Example/CN=alice; the default is /CN=NAME."""
        certificate, key, keystore, request, extensions = (self.folder / f"{name}.{end}" for end in ("crt", "key", "pem", "csr", "ext"))
        lines = ["basicConstraints=CA:FALSE", "keyUsage=critical,digitalSignature", f"extendedKeyUsage={purposes}"]
        if hosts:
            lines.append("subjectAltName=" + ",".join(map(alternative_name, hosts)))
        extensions.write_text("\n".join(lines) + "\n")
        now = datetime.datetime.now(datetime.UTC)
        start, end = (f"{now + datetime.timedelta(days):%Y%m%d%H%M%SZ}" for days in ((-30, -1) if expired else (-1, VALID_DAYS)))
        new_key = [*KEY_OPTIONS[key_type], "-nodes", "-subj", subject or f"/CN={name}"]
        openssl(self.folder, "req", "-new", *new_key, "-keyout", key, "-out", request)
        signing = ["-batch", "-notext", "-preserveDN", "-config", "signing.cnf", "-startdate", start, "-enddate", end]
        openssl(self.folder, "ca", *signing, "-extfile", extensions, "-in", request, "-out", certificate)
        keystore.touch(0o600)
        keystore.write_text(key.read_text() + certificate.read_text())
        request.unlink()
        extensions.unlink()
        return Identity(certificate, key, keystore, self.certificate)

    def pkcs12(self, password: str) -> pathlib.Path:
        """Writes a PKCS12 trust store. Java ignores its certificate, which lacks keytool's trust attribute: give Java the PEM file."""
        store = self.folder / "ca.p12"
        output = ["-out", store.name, "-passout", "env:STORE_PASSWORD"]
        openssl(self.folder, "pkcs12", "-export", "-nokeys", "-in", self.certificate, *output, password=password)
        return store
