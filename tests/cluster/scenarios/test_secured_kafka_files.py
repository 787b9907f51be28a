"""Whole properties files of secured Kafka brokers and clients, in the styles of Strimzi, Bitnami and Kafka's documentation."""

import contextlib
import os
import pathlib
import subprocess
from collections.abc import Iterator

from harness.broker import TEST_CACHE_BYTES, Corelog, free_ports
from harness.certificates import Authority
from harness.local_cluster import run, until
from harness.secured import AUDIENCE, AUTHORIZER, CLIENT_SECRET, ISSUER, USER, TokenIssuer
from testkit.sasl_wire import SECRET

PROVIDER, SECURITY = "org.apache.kafka.common.config.provider", "org.apache.kafka.common.security"


def write(path: pathlib.Path, text: str) -> pathlib.Path:
    """Saves the text as a Windows editor does."""
    path.write_text(text, encoding="utf-8-sig", newline="\r\n")
    return path


def inline(pem: pathlib.Path) -> str:
    return " \\\n".join(pem.read_text().splitlines())


@contextlib.contextmanager
def broker_with(binary: str, file: pathlib.Path, admin_port: int, **variables: str) -> Iterator[Corelog]:
    broker = Corelog(binary, file.parent)
    broker.admin_port = admin_port
    own = [f"--set=admin.listener=127.0.0.1:{admin_port}", f"--set=log.tail.cache.bytes={TEST_CACHE_BYTES}"]
    with broker.log_path.open("ab") as log:
        broker.process = subprocess.Popen([binary, "broker", "--config", file, *own], env=os.environ | variables, stdout=log, stderr=log)
    try:
        broker.wait_until_ready()
        yield broker
    finally:
        broker.kill9()
    assert SECRET not in broker.log_path.read_text()


def test_a_strimzi_file_takes_its_secrets_from_config_providers(binary: str, folder: pathlib.Path) -> None:
    authority, (controller, replication, tls, admin) = Authority(folder / "ca"), free_ports(4)
    key_store, trust_store = authority.issue("node", subject="/O=io.strimzi/CN=my-kafka").pkcs12(SECRET), authority.pkcs12(SECRET)
    operator = authority.issue("operator", hosts=(), subject="/O=io.strimzi/CN=cluster-operator").pkcs12(SECRET)
    (folder / "password").write_text(SECRET)
    (folder / "user.properties").write_text(f"password={SECRET}\nrack=zone-a")
    stores = "".join(
        f"""
        listener.name.{name}.ssl.keystore.location={key_store}
        listener.name.{name}.ssl.keystore.password=${{strimzienv:CERTS_STORE_PASSWORD}}
        listener.name.{name}.ssl.keystore.type=PKCS12
        listener.name.{name}.ssl.truststore.location={trust_store}
        listener.name.{name}.ssl.truststore.password=${{strimzidir:{folder}:password}}
        listener.name.{name}.ssl.truststore.type=PKCS12"""
        for name in ("controlplane-9090", "replication-9091", "tls-9093")
    )
    server = f"""
        node.id=0
        broker.rack=${{strimzifile:{folder}/user.properties:rack}}
        process.roles=broker,controller
        controller.listener.names=CONTROLPLANE-9090
        controller.quorum.voters=0@localhost:{controller}
        metadata.log.dir={folder}/kafka-log0
        log.dirs={folder}/kafka-log0
        {stores}
        listener.name.controlplane-9090.ssl.client.auth=required
        listener.name.replication-9091.ssl.client.auth=required
        listener.name.tls-9093.scram-sha-512.sasl.jaas.config={SECURITY}.scram.ScramLoginModule required;
        listener.name.tls-9093.sasl.enabled.mechanisms=SCRAM-SHA-512
        listener.security.protocol.map=CONTROLPLANE-9090:SSL,REPLICATION-9091:SSL,TLS-9093:SASL_SSL
        listeners=CONTROLPLANE-9090://127.0.0.1:{controller},REPLICATION-9091://127.0.0.1:{replication},TLS-9093://127.0.0.1:{tls}
        inter.broker.listener.name=REPLICATION-9091
        sasl.enabled.mechanisms=
        ssl.endpoint.identification.algorithm=HTTPS
        {AUTHORIZER}
        super.users=User:CN=my-kafka,O=io.strimzi;User:CN=cluster-operator,O=io.strimzi
        config.providers=strimzienv,strimzisecrets,strimzifile,strimzidir
        config.providers.strimzienv.class={PROVIDER}.EnvVarConfigProvider
        config.providers.strimzienv.param.allowlist.pattern=.*
        config.providers.strimzisecrets.class=io.strimzi.kafka.KubernetesSecretConfigProvider
        config.providers.strimzifile.class={PROVIDER}.FileConfigProvider
        config.providers.strimzifile.param.allowed.paths={folder}
        config.providers.strimzidir.class={PROVIDER}.DirectoryConfigProvider
        config.providers.strimzidir.param.allowed.paths={folder}"""
    password = f"${{file:{folder}/user.properties:password}}"
    client = f"""
        config.providers=file
        config.providers.file.class={PROVIDER}.FileConfigProvider
        ssl.truststore.location={trust_store}
        ssl.truststore.password={password}
        ssl.keystore.location={operator}
        ssl.keystore.password={password}
        sasl.mechanism=SCRAM-SHA-512
        sasl.jaas.config={SECURITY}.scram.ScramLoginModule required username="app" password="{password}";
        security.protocol="""
    as_operator = ["-b", f"localhost:{replication}", "--command-config", write(folder / "operator", client + "SSL")]
    as_app = ["-b", f"localhost:{tls}", "--command-config", write(folder / "app", client + "SASL_SSL")]
    file = write(folder / "server.properties", server)
    assert "${strimzienv:CERTS_STORE_PASSWORD}: the variable is not set" in run(binary, "broker", "--config", file, code=2)
    with broker_with(binary, file, admin, CERTS_STORE_PASSWORD=SECRET) as broker:
        until("the broker logs its warning", lambda: "the cluster has no SCRAM user" in broker.log_path.read_text())
        run(binary, "user", "create", "app", "--password-file", folder / "password", *as_operator)
        run(binary, "acl", "add", "--principal", "User:app", "--topic", "orders", "--operation", "All", *as_operator)
        run(binary, "topic", "create", "orders", *as_app)
        # Java does not trust the issuers of a key either.
        key_as_trust = write(folder / "key-as-trust", f"{client}SSL\nssl.truststore.location={operator}")
        assert "not signed by a CA" in run(binary, "topic", "list", *as_operator[:-1], key_as_trust, code=1)
        described = run(binary, "config", "describe", "--broker", 0, "--all", *as_operator)
        assert "zone-a" in described and SECRET not in described
        placeholder = "log.cleanup.policy=${strimzienv:CERTS_STORE_PASSWORD}"
        assert SECRET not in run(binary, "config", "alter", "--broker", 0, "--set", placeholder, *as_operator, code=1)


def test_a_file_with_sasl_between_nodes_works_with_the_line_that_its_refusal_names(binary: str, folder: pathlib.Path) -> None:
    authority, issuer = Authority(folder / "ca"), TokenIssuer(folder)
    node, (controller, internal, external, admin) = authority.issue("node"), free_ports(4)
    plain = f'{SECURITY}.plain.PlainLoginModule required \\\n username="admin" \\\n password="{SECRET}" \\\n user_admin="{SECRET}";'
    oauth = f"{SECURITY}.oauthbearer"
    trust = f"ssl.truststore.type=PEM\nssl.truststore.certificates={inline(authority.certificate)}"
    server = f"""
        node.id=1
        process.roles=controller,broker
        log.dirs={folder}/data
        listeners=CLIENT://127.0.0.1:{external},INTERNAL://127.0.0.1:{internal},CONTROLLER://127.0.0.1:{controller}
        listener.security.protocol.map=CLIENT:SASL_SSL,INTERNAL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT
        controller.listener.names=CONTROLLER
        controller.quorum.bootstrap.servers=localhost:{controller}
        inter.broker.listener.name=INTERNAL
        sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
        sasl.mechanism.controller.protocol=PLAIN
        sasl.mechanism.inter.broker.protocol=PLAIN
        listener.name.controller.sasl.enabled.mechanisms=PLAIN
        listener.name.controller.plain.sasl.jaas.config={plain}
        listener.name.internal.plain.sasl.jaas.config={plain}
        listener.name.internal.scram-sha-256.sasl.jaas.config={SECURITY}.scram.ScramLoginModule required;
        listener.name.client.sasl.enabled.mechanisms=OAUTHBEARER
        listener.name.client.oauthbearer.sasl.jaas.config={oauth}.OAuthBearerLoginModule required ;
        listener.name.client.oauthbearer.sasl.login.callback.handler.class={oauth}.OAuthBearerLoginCallbackHandler
        listener.name.client.oauthbearer.sasl.server.callback.handler.class={oauth}.OAuthBearerValidatorCallbackHandler
        listener.name.client.oauthbearer.sasl.oauthbearer.jwks.endpoint.url={issuer.key_set.as_uri()}
        listener.name.client.oauthbearer.connections.max.reauth.ms=3600000
        listener.name.client.sasl.oauthbearer.expected.audience={AUDIENCE}
        sasl.oauthbearer.expected.issuer={ISSUER}
        ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1
        ssl.secure.random.implementation=SHA1PRNG
        ssl.client.auth=required
        ssl.keystore.type=PEM
        ssl.keystore.certificate.chain={inline(node.certificate)}
        ssl.keystore.key={inline(node.encrypted_key(SECRET))}
        ssl.key.password={SECRET}
        {trust}
        {AUTHORIZER}
        allow.everyone.if.no.acl.found=false
        super.users=User:admin;User:{USER}
        """
    with_password = f"""
        bootstrap.servers=SASL_SSL://localhost:{internal}
        ssl.client.auth=required
        ssl.engine.factory.class=
        sasl.mechanism.inter.broker.protocol=PLAIN
        sasl.mechanism=PLAIN
        sasl.jaas.config={plain}"""
    with_token = f"""
        bootstrap.servers=localhost:{external}
        sasl.mechanism=OAUTHBEARER
        sasl.jaas.config={oauth}.OAuthBearerLoginModule required ;
        sasl.login.callback.handler.class={oauth}.OAuthBearerLoginCallbackHandler
        sasl.oauthbearer.jwt.retriever.class={oauth}.ClientCredentialsJwtRetriever
        sasl.oauthbearer.client.credentials.client.id={USER}
        sasl.oauthbearer.client.credentials.client.secret={CLIENT_SECRET}
        sasl.oauthbearer.token.endpoint.url={issuer.url}/token"""
    file, remedy = folder / "server.properties", "peer.security.protocol=SSL"
    assert remedy in run(binary, "broker", "--config", write(file, server), code=2)
    with broker_with(binary, write(file, server + remedy), admin):
        for topic, login in [("password", with_password), ("token", with_token)]:
            client = write(folder / topic, f"security.protocol=SASL_SSL\n{trust}{login}")
            run(binary, "topic", "create", topic, "--command-config", client)
    issuer.server.shutdown()
