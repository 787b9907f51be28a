"""The certificates, the first user and the configs of `scripts/cluster start --secure`."""

import pathlib
import secrets

from harness.certificates import Authority

USER = "admin"


def write_private(path: pathlib.Path, lines: list[str]) -> None:
    path.touch(0o600)
    path.write_text("".join(f"{line}\n" for line in lines))


def prepare(folder: pathlib.Path, node_count: int, bootstrap: str) -> list[str]:
    """Returns the configs of every node, with {id} for the node id. An existing cluster keeps its CA and its password."""
    authority = Authority(folder / "security")
    for node in range(1, node_count + 1):
        authority.issue(f"node-{node}")
    users = authority.folder / "users.properties"
    if not users.exists():
        write_private(users, [f"{USER}={secrets.token_urlsafe(18)}"])
    password = users.read_text().splitlines()[0].partition("=")[2]
    common = [f"bootstrap.servers={bootstrap}", "security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512"]
    trust = ["ssl.truststore.type=PEM", f"ssl.truststore.location={authority.certificate}"]
    module = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{USER}" password="{password}";'
    write_private(folder / "client.properties", [*common, *trust, f"sasl.jaas.config={module}"])
    login = [f"sasl.username={USER}", f"sasl.password={password}"]
    write_private(folder / "librdkafka.properties", [*common, f"ssl.ca.location={authority.certificate}", *login])
    return [
        "ssl.keystore.type=PEM",
        f"ssl.keystore.location={authority.folder}/node-{{id}}.pem",
        *trust,
        "peer.security.protocol=SSL",
        "peer.principals=User:CN=node-*",
        "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
        f"sasl.scram.initial.users.file={users}",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        f"admin.client.config={folder / 'client.properties'}",
        f"super.users=User:{USER}",
    ]
