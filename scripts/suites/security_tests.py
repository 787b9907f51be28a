"""librdkafka's security tests, with the listener, credentials and files that each expects."""

import pathlib
import shutil
import sys
import tempfile

from bench import CACHE
from harness.broker import free_ports
from harness.broker_group import BrokerGroup
from harness.certificates import Authority, openssl
from harness.secured import AUTHORIZER, KEY_PASSWORD, SecuredBroker
from test_runner import Outcome, TestRunner

# The protocol and the mechanism of each test. Those that call kafka-acls.sh insist on a plaintext listener.
TESTS = {
    "0097": ("SASL_SSL", "PLAIN"),
    "0109": ("PLAINTEXT", ""),
    "0115": ("PLAINTEXT", ""),
    "0119": ("PLAINTEXT", ""),
    "0126": ("SASL_SSL", "OAUTHBEARER"),
    "0135": ("SASL_PLAINTEXT", "SCRAM-SHA-256"),
    "0142": ("SASL_SSL", "SCRAM-SHA-512"),
}
SETTINGS = [AUTHORIZER, "allow.everyone.if.no.acl.found=true", "connections.max.reauth.ms=5000", "broker.session.timeout.ms=10000"]
# The other parts of 0126 test how the client obtains a token from other kinds of provider, which does not involve the broker.
OIDC_PARTS = ["client_credentials", "OAUTHBEARER/OIDC failing"]
# Test 0097 has this password built in.
UNTRUSTED_KEY_PASSWORD = "use_strong_password_keystore_client2"


class SecuredGroup(BrokerGroup):
    """Three brokers, because 0126 and 0142 ask for replication factor 3. The tests bootstrap from `first`."""

    def __init__(self, binary: str, folder: pathlib.Path, settings: list[str]) -> None:
        peers = dict(enumerate((f"127.0.0.1:{port}" for port in free_ports(3)), 1))
        voters = ",".join(f"{node}@{address}" for node, address in peers.items())
        brokers: list[SecuredBroker] = []
        for node, address in peers.items():
            (folder / f"node-{node}").mkdir()
            quorum = [f"node.id={node}", f"peer.listener={address}", f"controller.quorum.voters={voters}"]
            quorum.append("peer.security.protocol=PLAINTEXT")
            brokers.append(SecuredBroker(binary, folder / f"node-{node}", [*settings, *quorum], brokers[0] if brokers else None))
        self.first, self.members = brokers[0], [*brokers]
        self.name, self.bootstrap = self.first.name, self.first.bootstrap


class SecurityRunner:
    def __init__(self, binary: pathlib.Path, broker: SecuredBroker, kafka_libs: pathlib.Path) -> None:
        self.binary, self.broker, self.kafka_libs = binary, broker, kafka_libs

    def run(self, number: str, limit_s: int) -> Outcome:
        broker = self.broker
        folder = pathlib.Path(tempfile.mkdtemp(prefix=f"{number}.", dir=broker.folder))
        properties = broker.librdkafka_properties(*TESTS[number])
        runner = TestRunner(self.binary, folder, properties["bootstrap.servers"], self.kafka_libs, whole=True)
        if number == "0097":
            properties |= prepare_certificates(broker, runner)
        # Three tests start JVMs, which takes longer than their time limits on a busy machine.
        properties["test.timeout.multiplier"] = "5"
        runner.config.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        outcome: Outcome
        if number != "0126":
            outcome = runner.run(number, limit_s)
            return outcome
        # The suite's own library is built without curl, which OIDC needs. confluent-kafka's has it.
        library = next(CACHE.glob("python/lib/*/site-packages/confluent_kafka.libs/librdkafka-*"), None)
        (folder / "librdkafka.so.1").symlink_to(library or sys.exit("confluent-kafka is missing: run scripts/install-test-peers"))
        urls = {"VALID": "token", "INVALID": "invalid", "EXPIRED_TOKEN": "expired"}
        runner.environment = {f"{name}_OIDC_URL": f"{broker.issuer.url}/{path}" for name, path in urls.items()}
        runner.environment["LD_LIBRARY_PATH"] = f"{folder}:{self.binary.parent}"
        for part in OIDC_PARTS:
            runner.environment["SUBTESTS"] = part
            outcome = runner.run(number, limit_s)
            if outcome.result != "passed":
                break
        return outcome


def prepare_certificates(broker: SecuredBroker, runner: TestRunner) -> dict[str, str]:
    """Writes the client's certificate in every format, and two that the broker does not trust. Returns the client's properties."""
    identity, folder = broker.identity, runner.folder
    for name, certificate in [("pub", identity.certificate), ("ca", identity.authority)]:
        openssl(folder, "x509", "-in", certificate, "-outform", "DER", "-out", f"{name}.der")
    openssl(folder, "pkey", "-in", identity.key, "-outform", "DER", "-out", "priv.der")
    files = {f"{name}_der": folder / f"{name}.der" for name in ("pub", "priv", "ca")}
    files |= {"pkcs": identity.pkcs12(KEY_PASSWORD), "pub_pem": identity.certificate, "priv_pem": identity.key}
    runner.environment = {f"SSL_{name}": str(path) for name, path in files.items()}
    runner.environment |= {"SSL_all_cas_pem": str(identity.authority), "SSL_password": KEY_PASSWORD}
    runner.fixtures = folder / "fixtures"
    other = Authority(runner.fixtures / "ssl", name="Untrusted CA")
    for infix in ("", ".intermediate"):
        untrusted = other.issue("untrusted")
        shutil.copy(untrusted.certificate, other.folder / f"client2.certificate{infix}.pem")
        shutil.copy(untrusted.encrypted_key(UNTRUSTED_KEY_PASSWORD), other.folder / f"client2{infix}.key")
    return {"ssl.certificate.location": str(identity.certificate), "ssl.key.location": str(identity.key), "ssl.key.password": KEY_PASSWORD}
