"""Compares certificate verdicts and key stores with Kafka's own classes: `tests/cluster/run tls_parity`."""

import contextlib
import hashlib
import hmac
import pathlib
import re
import ssl
import subprocess

import pytest
from harness.broker import BrokerError
from harness.certificates import KEY_OPTIONS, openssl
from harness.group_wire import Mismatch, served
from harness.local_cluster import run
from harness.suite import CACHE

from scenarios.tls import PASSWORD, Node, TlsWire

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

CA = "basicConstraints=critical,CA:TRUE"
HOST = "subjectAltName=DNS:localhost"
POLICY = "certificatePolicies=critical,1.2.3.4"
DIRECTORY = "nameConstraints=critical,permitted;dirName:company\n[company]\nO=Example"
KEYS = KEY_OPTIONS | {"p384": ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-384"], "ed25519": ["-newkey", "ed25519"]}


class Certificate:
    """Writes NAME.key, NAME.crt and NAME.chain. Without extensions the certificate is of version 1."""

    def __init__(self, folder, name, issuer, *extensions, subject=None, key="ec", options=()):
        self.key, self.file, self.chain = (folder / f"{name}.{end}" for end in ("key", "crt", "chain"))
        if isinstance(key, Certificate):
            self.key = key.key
        source = ["-key", self.key] if self.key.exists() else [*KEYS[key], "-nodes", "-keyout", self.key]
        openssl(folder, "req", "-new", *source, "-subj", f"/O=Example/CN={subject or name}", "-out", "request")
        (folder / "extensions").write_text("\n".join(extensions) + "\n")
        signer = ["-CA", issuer.file, "-CAkey", issuer.key] if issuer else ["-signkey", self.key]
        signer += ["-extfile", "extensions"] if extensions else []
        openssl(folder, "x509", "-req", "-in", "request", *signer, "-days", "30", *options, "-out", self.file)
        self.chain.write_text(self.file.read_text() + (issuer.chain.read_text() if issuer else ""))


def ask_kafka(folder, questions):
    (folder / "questions").write_text("".join("\t".join(map(str, words)) + "\n" for words in questions))
    java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{CACHE}/kafka/libs/*"]
    command = [*java, pathlib.Path(__file__).with_name("TlsOracle.java"), folder / "questions"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=600)
    answers = done.stdout.splitlines()
    assert len(answers) == len(questions), done.stderr + done.stdout
    return answers


def shape(leaf=(), ca=(), root=(CA,), trusted="root", kafka="cs", corelog=None, logs="", **arguments):
    """`kafka` and `corelog` list the roles in which the leaf is accepted: c for client, s for server."""
    return leaf, ca, root, trusted, kafka, kafka if corelog is None else corelog, logs, arguments


# docs/security.md and src/io/tls/README.md list the shapes in which they differ. `leaf=None` has no extensions, and `ca=None` no issuer.
SHAPES = {
    # Only the broker names the reasons for these two. They come first, because it suppresses repeated log lines.
    "server-only": shape(["extendedKeyUsage=serverAuth"], kafka="s", logs="needs clientAuth"),
    "netscape": shape(["nsCertType=server"], kafka="s", logs="nsCertType"),
    "plain": shape(),
    "rsa": shape(["keyUsage=critical,digitalSignature,keyEncipherment"], key="rsa"),
    "p384": shape(key="p384"),
    "ed25519": shape(key="ed25519"),
    "no-signature": shape(["keyUsage=keyEncipherment"], key="rsa", kafka="", logs="without digitalSignature"),
    "non-repudiation": shape(["keyUsage=critical,nonRepudiation"], kafka="", logs="without digitalSignature"),
    "client-only": shape(["extendedKeyUsage=clientAuth"], kafka="c", logs="needs serverAuth"),
    "any-usage": shape(["extendedKeyUsage=anyExtendedKeyUsage"]),
    "any-critical": shape(["extendedKeyUsage=critical,codeSigning,anyExtendedKeyUsage"]),
    "gated": shape(["extendedKeyUsage=msSGC"], kafka="s"),
    "ca-any-usage": shape(ca=["extendedKeyUsage=anyExtendedKeyUsage"]),
    "ca-for-servers": shape(ca=["extendedKeyUsage=serverAuth"]),
    "ca-signs": shape(ca=["keyUsage=critical,keyCertSign"]),
    "ca-cannot-sign": shape(ca=["keyUsage=digitalSignature,cRLSign"], kafka="", logs="keyCertSign"),
    "root-cannot-sign": shape(root=[CA, "keyUsage=digitalSignature"], kafka="", logs="keyCertSign"),
    "root-no-ca": shape(root=["basicConstraints=CA:FALSE"], kafka="", logs="not a CA"),
    "root-version-1": shape(root=[], corelog="", logs="version 1"),
    "root-path-length": shape(root=[f"{CA},pathlen:0"]),
    "trusted-ca": shape(trusted="ca"),
    "expired": shape(options=["-days", "-1"], kafka="", logs="has expired"),
    "dns-inside": shape(ca=["nameConstraints=critical,permitted;DNS:localhost"]),
    "dns-outside": shape(ca=["nameConstraints=critical,permitted;DNS:example.com"], kafka="", logs="name constraints"),
    "dns-excluded": shape(ca=["nameConstraints=critical,excluded;DNS:localhost"], kafka="", logs="name constraints"),
    "ip-inside": shape([f"{HOST},IP:127.0.0.1"], ["nameConstraints=critical,permitted;IP:127.0.0.0/255.0.0.0"]),
    "ip-outside": shape([f"{HOST},IP:127.0.0.1"], ["nameConstraints=critical,permitted;IP:10.0.0.0/255.0.0.0"], kafka=""),
    "email-unused": shape(ca=["nameConstraints=critical,permitted;email:example.com"]),
    "email-inside": shape([f"{HOST},email:a@example.com"], ["nameConstraints=permitted;email:example.com"], corelog="", logs="DNS names"),
    "directory": shape(ca=[DIRECTORY], corelog="", logs="directoryName"),
    "root-directory": shape(root=[CA, DIRECTORY], corelog="", logs="directoryName"),
    "root-dns-outside": shape(root=[CA, "nameConstraints=critical,permitted;DNS:example.com"], corelog="", logs="name constraints"),
    "common-name-outside": shape(["subjectAltName=email:a@b.example"], ["nameConstraints=permitted;DNS:b.example"], kafka="", corelog="c"),
    "policy": shape(["certificatePolicies=1.2.3.4"], ["certificatePolicies=1.2.3.4"]),
    "policy-critical": shape([POLICY], corelog="", logs="2.5.29.32"),
    "policy-required": shape(ca=["policyConstraints=requireExplicitPolicy:0"], kafka="", corelog="cs"),
    "ca-policy": shape(ca=[POLICY], corelog="", logs="add that CA to the trust store"),
    "ca-policy-trusted": shape(ca=[POLICY], trusted="ca"),
    "root-policy": shape(root=[CA, POLICY]),
    "unknown-critical": shape(["1.2.3.4=critical,DER:0500"], kafka="", logs="1.2.3.4"),
    "sha1": shape(options=["-sha1"], corelog="", logs="signature algorithm"),
    "leaf-is-ca": shape([CA], corelog="", logs="is a CA certificate"),
    "version-1": shape(None, corelog="", logs="version 1"),
    "self-signed-ca": shape([CA], None, trusted="leaf"),
    "self-signed-version-1": shape(None, None, trusted="leaf", corelog="c"),
    "pinned-no-signature": shape(["keyUsage=keyEncipherment"], key="rsa", trusted="leaf"),
    "pinned-policy": shape([POLICY], trusted="leaf", corelog="c", logs="2.5.29.32"),
    "pinned-server-only": shape(["extendedKeyUsage=serverAuth"], trusted="leaf", corelog="s"),
    "pinned-expired": shape(options=["-days", "-1"], trusted="leaf", corelog=""),
}


def answers_a_client(port, certificate=None, version=ssl.TLSVersion.TLSv1_3):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    if certificate:
        context.load_cert_chain(certificate.chain, certificate.key)
    with contextlib.suppress(OSError, Mismatch), TlsWire(port, context) as wire:
        return bool(served(wire))
    return False


def test_certificates_get_the_verdicts_of_kafka_except_where_the_docs_differ(binary, folder):
    node, made = Node(binary, folder, [f"L{index}" for index in range(len(SHAPES))]), []
    node.settings += ["ssl.client.auth=requested"]
    for listener, (name, (leaf, ca, root, trusted, *_, arguments)) in zip(node.ports, SHAPES.items(), strict=True):
        links = {"root": Certificate(folder, f"{name}-root", None, *root)}
        links["ca"] = None if ca is None else Certificate(folder, f"{name}-ca", links["root"], CA, *ca)
        extensions = [] if leaf is None else [HOST, *leaf]
        own = links["leaf"] = Certificate(folder, name, links["ca"], *extensions, subject="localhost", **arguments)
        (store := folder / f"{name}.pem").write_text(own.key.read_text() + own.chain.read_text())
        prefix = f"listener.name.{listener.lower()}.ssl"
        node.settings += [f"{prefix}.keystore.location={store}", f"{prefix}.truststore.location={links[trusted].file}"]
        made.append((name, listener, own, links[trusted].file))
    answers = iter(ask_kafka(folder, [(role, own.chain, trusted) for *_, own, trusted in made for role in ("client", "server")]))
    wrong = {}
    with node:
        node.wait_until_ready()
        for name, listener, own, trusted in made:
            port, (kafka, corelog, logs) = node.ports[listener], SHAPES[name][4:7]
            of_kafka = "".join(role for role in "cs" if next(answers) == "accepted")
            as_client = answers_a_client(port, own)
            assert answers_a_client(port, own, ssl.TLSVersion.TLSv1_2) == as_client, name
            command = [binary, "topic", "list", "-b", f"localhost:{port}", "--tls-ca", trusted]
            tool = subprocess.run(command, capture_output=True, text=True, timeout=60)
            of_corelog = "c" * as_client + "s" * (tool.returncode == 0)
            said = "".join(re.findall(rf'.*listener="{listener}".*', node.log())) + tool.stderr
            if (of_kafka, of_corelog) != (kafka, corelog) or logs not in said:
                wrong[name] = of_kafka, of_corelog, said
    assert not wrong, "\n".join(map(str, wrong.items()))


def der_values(data):
    while data:
        start = 2 + (data[1] & 0x7F if data[1] > 0x7F else 0)
        end = start + (int.from_bytes(data[2:start], "big") if start > 2 else data[1])
        yield data[0], data[start:end], data[:end]
        data = data[end:]


def as_ber(store):
    """Rewrites a PKCS12 file with a SHA-1 MAC of one iteration as Bouncy Castle writes it: indefinite lengths, and octets in pieces."""

    def indefinite(tag, *parts):
        return bytes([tag, 0x80]) + b"".join(parts) + b"\0\0"

    def pieces(tag, octets):
        return indefinite(tag, *(bytes([4, len(octets[at : at + 100])]) + octets[at : at + 100] for at in range(0, len(octets), 100)))

    def convert(tag, content, whole):
        if tag in (0x04, 0x80):
            return pieces(tag | 0x20, content)
        is_kept = not tag & 0x20 or b"\x2a\x86\x48\x86\xf7\x0d\x01\x07" not in content
        return whole if is_kept else indefinite(tag, *(convert(*value) for value in der_values(content)))

    version, info, mac = der_values(next(der_values(store))[1])
    kind, wrapped = der_values(info[1])
    content = convert(*next(der_values(next(der_values(wrapped[1]))[1])))
    digest, salt, *_ = der_values(mac[1])
    password = (PASSWORD + "\0").encode("utf-16-be")
    key = hashlib.sha1(b"\3" * 64 + (salt[1] * 64)[:64] + (password * 64)[:64]).digest()
    new_mac = mac[2].replace(digest[1][-20:], hmac.digest(key, content, "sha1"))
    return indefinite(0x30, version[2], indefinite(0x30, kind[2], indefinite(0xA0, pieces(0x24, content))), new_mac)


def served_chain(port, *options):
    command = ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-showcerts", *options]
    shown = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60).stdout
    return ",".join("".join(block.split()) for block in re.findall(r"BEGIN CERTIFICATE-----(.*?)-----END", shown, re.S))


def test_key_stores_that_kafka_reads_give_the_same_chain(binary, folder):
    root, other = (Certificate(folder, name, None, CA) for name in ("root", "other"))
    old, new = (Certificate(folder, name, root, CA, subject="issuing") for name in ("old", "new"))
    crossed = Certificate(folder, "crossed", other, CA, subject="issuing", key=new)
    rolled = Certificate(folder, "rolled", root, CA, subject="root")
    own, rsa, edwards = (Certificate(folder, key, new, HOST, key=key) for key in ("ec", "rsa", "ed25519"))
    stores = {}

    def add(name, kind, password=PASSWORD, key_password=None):
        stores[name] = [f"ssl.keystore.location={folder / name}", f"ssl.keystore.type={kind}"]
        stores[name] += [f"ssl.keystore.password={password}"] * (kind != "PEM") + [f"ssl.key.password={key_password}"] * bool(key_password)

    def export(name, others, *options, leaf=own):
        (folder / "others").write_text("".join(certificate.file.read_text() for certificate in others))
        sources = ["-in", leaf.file, "-inkey", leaf.key, "-certfile", "others", "-passout", "env:STORE_PASSWORD"]
        openssl(folder, "pkcs12", "-export", *sources, *options, "-out", name, password=PASSWORD)
        add(name, "PKCS12")

    export("old-first", [old, new, root])
    export("new-first", [root, new, other, old])
    export("cross-signed", [crossed, new, root, other])
    export("root-rollover", [root, rolled], leaf=Certificate(folder, "below-rolled", rolled, HOST))
    export("legacy", [new], "-legacy")
    export("aes-128", [new], "-keypbe", "AES-128-CBC", "-certpbe", "AES-128-CBC", "-macalg", "sha512")
    export("open-certificates", [new], "-certpbe", "NONE", "-keypbe", "PBE-SHA1-3DES", "-macalg", "sha384")
    export("no-mac", [new], "-nomac")
    export("ber", [old, new], "-macalg", "sha1", "-nomaciter")
    (folder / "ber").write_bytes(as_ber((folder / "ber").read_bytes()))
    writes = []
    for kind in ("JKS", "PKCS12"):
        for name, password, key_password, entries in [
            ("plain", PASSWORD, None, [other.file, edwards.key]),
            ("key-password", PASSWORD, "of-the-key", [rsa.key]),
            ("two-keys", PASSWORD, None, [rsa.key, own.key]),
            *[("umlaut", "pässwört", None, [own.key])] * (kind == "JKS"),
        ]:
            writes.append((kind, folder / f"{kind}-{name}", password, key_password or password, *entries))
            add(f"{kind}-{name}", kind, password, key_password)
    writes.append(("JKS", folder / "trust.jks", PASSWORD, PASSWORD, other.file, root.file))
    for name, cipher in [("pem-3des", ["-v1", "PBE-SHA1-3DES"]), ("pem-rc2", ["-v1", "PBE-SHA1-RC2-40", "-provider", "legacy"])]:
        options = ["-provider", "default", "-passout", "env:STORE_PASSWORD"]
        openssl(folder, "pkcs8", "-topk8", *cipher, *options, "-in", rsa.key, "-out", name, password=PASSWORD)
        (folder / name).write_text(rsa.chain.read_text() + (folder / name).read_text())
        add(name, "PEM", key_password=PASSWORD)
    openssl(folder, "x509", "-in", new.file, "-addtrust", "serverAuth", "-out", "trusted")
    labelled = rsa.key.read_text().replace("PRIVATE", "RSA PRIVATE") + rsa.file.read_text() + (folder / "trusted").read_text()
    (folder / "pem-labels").write_text(labelled)
    add("pem-labels", "PEM")

    answers = ask_kafka(folder, writes + [("chains", *settings) for settings in stores.values()])
    assert answers[: len(writes)] == ["written"] * len(writes)
    chains = dict(zip(stores, answers[len(writes) :], strict=True))
    assert not {name: answer for name, answer in chains.items() if answer.startswith("refused")}
    node = Node(binary, folder, [f"L{index}" for index in range(len(stores))])
    node.settings += ["ssl.client.auth=requested", f"ssl.truststore.location={folder / 'trust.jks'}"]
    for listener, settings in zip(node.ports, stores.values(), strict=True):
        node.settings += [f"listener.name.{listener.lower()}.{setting}" for setting in settings]
    with node:
        node.wait_until_ready()
        for port, (name, expected) in zip(node.ports.values(), chains.items(), strict=True):
            offers = [["-sigalgs", "rsa_pss_rsae_sha256"], ["-sigalgs", "ECDSA+SHA256"]] if "two-keys" in name else [[]]
            assert {served_chain(port, *offer) for offer in offers} == set(expected.split()), name
            assert answers_a_client(port, own), name
        port = node.ports[f"L{list(stores).index('JKS-two-keys')}"]
        assert served_chain(port, "-tls1_2", "-cipher", "aRSA") != served_chain(port, "-tls1_2", "-cipher", "aECDSA")
        tool = ["security.protocol=SSL", f"ssl.truststore.location={folder / 'trust.jks'}", *stores["JKS-key-password"]]
        (folder / "tool.properties").write_text("\n".join(tool))
        run(binary, "topic", "list", "-b", f"localhost:{port}", "--command-config", folder / "tool.properties")
    for name in ("ber", "JKS-key-password", "PKCS12-key-password"):
        for config in ["ssl.keystore.password", "ssl.key.password"][: len(stores[name]) - 2]:
            node = Node(binary, folder / f"{name}-{config}")
            node.settings += [*stores[name], f"{config}=wrong"]
            with node, contextlib.suppress(BrokerError):
                node.wait_until_ready()
            assert f"the password in {config} is wrong" in node.log(), name
