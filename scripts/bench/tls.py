"""Mutual TLS between brokers and TLS for clients, with the same certificate and configs for Corelog and Apache Kafka."""

import dataclasses
import pathlib

from harness.certificates import Authority


@dataclasses.dataclass(frozen=True)
class Tls:
    corelog: list[str]
    kafka: list[str]
    client_properties: pathlib.Path


def prepare(folder: pathlib.Path) -> Tls:
    """The listeners keep their names, so the brokers are started as they are without TLS."""
    authority = Authority(folder)
    trust = ["ssl.truststore.type=PEM", f"ssl.truststore.location={authority.certificate}"]
    stores = ["ssl.keystore.type=PEM", f"ssl.keystore.location={authority.issue('broker').keystore}", *trust]
    common = [*stores, "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL", "inter.broker.listener.name=PLAINTEXT"]
    client = folder / "client.properties"
    client.write_text("\n".join(["security.protocol=SSL", *trust, ""]))
    return Tls(common, [*common, "listener.name.controller.ssl.client.auth=required"], client)
