"""Runs a client with each way to log in."""

import json
import pathlib
import subprocess
from collections.abc import Callable

import kafka
from harness.local_cluster import run
from harness.secured import PASSWORD, USER, WAYS, SecuredBroker
from harness.suite import CACHE, HERE
from kafka.net.sasl.oauth import AbstractTokenProvider

TIMEOUT_S = 60

# Gets the broker, the protocol, the mechanism and a topic, whose name is also the record's value. Returns the value that it read.
Client = Callable[[SecuredBroker, str, str, str], str]


def with_kafka_python(broker: SecuredBroker, protocol: str, mechanism: str, topic: str) -> str:
    class Tokens(AbstractTokenProvider):
        def token(self) -> str:
            return broker.issuer.token()

    options = {"bootstrap_servers": broker.addresses[protocol], "security_protocol": protocol}
    options["ssl_cafile"] = str(broker.authority.certificate)
    if mechanism:
        options |= {"sasl_mechanism": mechanism, "sasl_plain_username": USER, "sasl_plain_password": PASSWORD}
        options["sasl_oauth_token_provider"] = Tokens()
    else:
        options |= {"ssl_certfile": str(broker.identity.certificate), "ssl_keyfile": str(broker.identity.key)}
    producer = kafka.KafkaProducer(**options)
    producer.send(topic, topic.encode()).get(TIMEOUT_S)
    producer.close()
    consumer = kafka.KafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", consumer_timeout_ms=1000 * TIMEOUT_S, **options)
    value = next(consumer).value
    consumer.close()
    return value.decode()


def with_program(*command: str | pathlib.Path) -> Client:
    """The program reads its settings as JSON from stdin, and prints the value."""

    def client(broker: SecuredBroker, protocol: str, mechanism: str, topic: str) -> str:
        settings = {"address": broker.addresses[protocol], "topic": topic, "mechanism": mechanism}
        settings |= {"user": USER, "password": PASSWORD, "token": broker.issuer.token(), "modules": str(CACHE / "node/node_modules")}
        settings["ca"] = broker.authority.certificate.read_text() if protocol.endswith("SSL") else ""
        settings["identity"] = "" if mechanism else broker.identity.keystore.read_text()
        done = subprocess.run(command, input=json.dumps(settings), capture_output=True, text=True, timeout=TIMEOUT_S)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    return client


def check_every_way(broker: SecuredBroker, name: str, client: Client) -> None:
    administrator = broker.write_properties("administrator", broker.librdkafka_properties("SSL"))
    for protocol, mechanism in WAYS:
        topic = f"{name}.{protocol}.{mechanism or 'certificate'}".replace("_", "-")
        run(broker.binary, "topic", "create", topic, "--partitions", 1, "--command-config", administrator)
        assert client(broker, protocol, mechanism, topic) == topic


with_kafkajs = with_program("node", HERE / "kafkajs/secure.js")
