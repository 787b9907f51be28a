"""Logins and ACLs cannot be bypassed: not through the peer listener, a broker's configs, an open connection or the files."""

import contextlib
import os
import pathlib
import socket
import stat
import subprocess
import urllib.error

import pytest
from harness import releases
from harness.broker import BrokerError, Corelog
from harness.certificates import Authority
from harness.command_line import CommandLine, kinds
from harness.group_wire import array, int32, int64, string
from harness.local_cluster import WAIT_S, LocalCluster, run, until
from harness.ports import reserve
from harness.registry import ON, Registry
from harness.schema_wire import SchemaWire, error_codes
from testkit.acl_requests import AUTHORIZER, TOPIC_DENIED
from testkit.sasl_wire import PLAIN, PLAIN_USERS, SECRET, SHA_256, SHA_512, SaslBroker, SaslWire, plain

SMALL = ["log.journal.bytes=4194304"]
PEER_REMEDY, OPEN_PEERS = "set peer.security.protocol=SSL", "peer.security.protocol=PLAINTEXT"
FETCH = 1


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def running(broker):
    try:
        broker.start()
        yield broker
    finally:
        broker.kill9()


def refusal(broker):
    broker.log_path.unlink(missing_ok=True)
    with pytest.raises(BrokerError) as refused, running(broker):
        pass
    return str(refused.value)


def test_a_node_with_logins_has_a_peer_port_only_if_it_is_opened_by_name(binary, folder):
    first_port, second_port = reserve(2)
    voters = f"controller.quorum.voters=1@127.0.0.1:{first_port}"
    first = SaslBroker(binary, folder, [*SMALL, f"peer.listener=127.0.0.1:{first_port}", voters])
    with running(first):
        assert first.accepts(SHA_256, "alice")
        assert not is_listening(first_port)
    (folder / "second").mkdir()
    second = Corelog(binary, folder / "second", [*SMALL, "node.id=2", f"peer.listener=127.0.0.1:{second_port}", voters])
    first.settings.append(OPEN_PEERS)
    with running(first), running(second):
        assert is_listening(first_port)
    # Only the metadata says that the first node has a peer.
    first.settings.pop()
    assert PEER_REMEDY in refusal(first)


@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", "SSL"])
def test_a_kafka_file_with_logins_and_a_plaintext_controller_is_refused_with_the_remedy(binary, folder, protocol):
    client, controller = reserve(2)
    authority = Authority(folder / "ca")
    settings = [
        "process.roles=broker",
        f"listeners=CLIENT://127.0.0.1:{client}",
        "controller.listener.names=CONTROLLER",
        f"listener.security.protocol.map=CLIENT:{protocol},CONTROLLER:PLAINTEXT",
        f"controller.quorum.voters=9@127.0.0.1:{controller}",
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
        f"ssl.keystore.location={authority.issue('broker').keystore}",
        f"ssl.truststore.location={authority.certificate}",
        "ssl.client.auth=required",
    ]
    for command in ("preflight", "broker"):
        line = [binary, command, "--data", folder / "data", *(f"--set={setting}" for setting in settings)]
        done = subprocess.run(line, capture_output=True, text=True, timeout=WAIT_S, check=False)
        assert done.returncode != 0 and PEER_REMEDY in done.stderr and OPEN_PEERS in done.stderr, done.stderr


def restart_with(cluster, node, *lines, flags=()):
    """Replaces the node's authorizer configs."""
    file = cluster.path(node, "server.properties")
    kept = [line for line in file.read_text().splitlines() if not line.startswith(("authorizer.", "super.users", "allow.everyone"))]
    file.write_text("\n".join([*kept, *lines, ""]))
    cluster.script("restart", node, *flags)


def is_denied(wire):
    return TOPIC_DENIED in error_codes(wire.ask("Metadata", {"Topics": [{"Name": "orders"}], "AllowAutoTopicCreation": False}))


def denials(cluster):
    with contextlib.ExitStack() as stack:
        return [is_denied(stack.enter_context(SchemaWire(address))) for address in cluster.clients.values()]


def http_status(cluster, node, path):
    try:
        cluster.page(node, path)
    except urllib.error.HTTPError as error:
        return error.code
    return 200


@pytest.mark.parametrize("level", [10, pytest.param(9, marks=pytest.mark.long)])
def test_acls_apply_on_every_broker_from_the_first_authorizer_until_all_are_turned_off_by_name(start_cluster, level):
    cluster = start_cluster(2, [*SMALL, f"cluster.level.pin={level}"], controllers=1)
    CommandLine(cluster).create_topic("orders", "-r 1")
    with SchemaWire(cluster.clients[2]) as opened_before:
        assert not is_denied(opened_before)
        restart_with(cluster, 1, AUTHORIZER, "super.users=User:root")
        until("the broker without an authorizer denies", lambda: is_denied(opened_before))
    for node in (2, 3):
        until("the console denies", lambda node=node: http_status(cluster, node, "/api/topics") == 403)
    restart_with(cluster, 2, AUTHORIZER, "allow.everyone.if.no.acl.found=true")
    assert denials(cluster) == [True, True]
    restart_with(cluster, 2, "authorizer.class.name=")
    restart_with(cluster, 1)
    assert denials(cluster) == [True, True]
    restart_with(cluster, 1, "authorizer.class.name=")
    until("ACLs are off", lambda: denials(cluster) == [False, False])


def test_replacing_the_brokers_keeps_the_policy_of_the_last_one_that_had_authorizer_configs(start_cluster):
    cluster = start_cluster(3, SMALL, controllers=1)
    corelog = CommandLine(cluster)

    def remove(node):
        cluster.script("stop", node)
        del cluster.clients[node]
        until("the broker is removed", lambda: corelog.run(f"cluster unregister {node} --yes", code=None).returncode == 0)

    restart_with(cluster, 1, AUTHORIZER, "super.users=User:ANONYMOUS")
    remove(1)
    # Only a super user may do this, and only while ACLs apply.
    corelog.run("acl add --principal User:bob --topic orders --operation Read")
    assert "User:bob" in corelog.run("acl list").stdout
    restart_with(cluster, 2, "authorizer.class.name=")
    remove(2)
    corelog.fails("acl list", 1, "SECURITY_DISABLED")


def test_a_controller_closes_its_console_and_its_registry_once_a_broker_asks_for_any_login(start_cluster):
    cluster = start_cluster(1, [*SMALL, ON], controllers=1)

    def statuses():
        return http_status(cluster, 2, "/api/topics"), Registry(cluster, 2).send("GET", "/subjects")[0]

    until("a plain cluster's controller serves", lambda: statuses() == (200, 200))
    listeners = f"listeners=PLAINTEXT://{cluster.clients[1]},SASL_PLAINTEXT://127.0.0.1:{reserve(1)[0]}"
    restart_with(cluster, 1, listeners, f"sasl.enabled.mechanisms={PLAIN}", f"sasl.jaas.config={PLAIN_USERS}", OPEN_PEERS)
    until("the controller refuses", lambda: statuses() == (403, 403))
    assert "schema.registry.security.protocol" in Registry(cluster, 2).send("GET", "/subjects")[1]["message"]
    restart_with(cluster, 2, "admin.security.protocol=PLAINTEXT", "schema.registry.security.protocol=PLAINTEXT")
    until("both are opened by name", lambda: statuses() == (200, 200))


def test_a_client_listener_named_admin_does_not_open_the_admin_listener(start_cluster):
    cluster = start_cluster(1, SMALL)
    listeners = f"listeners=ADMIN://{cluster.clients[1]},CLIENT://127.0.0.1:{reserve(1)[0]}"
    protocols = "listener.security.protocol.map=ADMIN:PLAINTEXT,CLIENT:SASL_PLAINTEXT"
    login = [f"sasl.enabled.mechanisms={PLAIN}", f"sasl.jaas.config={PLAIN_USERS}"]
    restart_with(cluster, 1, listeners, protocols, *login, "listener.name.admin.sasl.server.login.timeout.ms=5000")
    assert http_status(cluster, 1, "/api/topics") == 401


def test_a_registry_without_a_login_refuses_a_foreign_host_on_every_address(start_cluster):
    registry = Registry(start_cluster(1, [*SMALL, "schema.registry.listener=0.0.0.0:0", "admin.allowed.hosts=schemas.example.com"]))
    for host in ("10.1.2.3:8081", "corelog:8081", "corelog.shop.svc.cluster.local", "schemas.example.com"):
        assert registry.send("GET", "/subjects", headers={"Host": host})[0] == 200, host
    status, answer = registry.send("GET", "/subjects", headers={"Host": "other.example.com"})
    assert status == 403 and "admin.allowed.hosts" in answer["message"]


@pytest.mark.parametrize("url", ["http://issuer:{secret}@{address}/keys", "http://{address}/keys?token={secret}"])
def test_the_secret_in_a_jwks_url_is_neither_described_nor_logged(binary, folder, url):
    name, address = "sasl.oauthbearer.jwks.endpoint.url", f"127.0.0.1:{reserve(1)[0]}"
    url = url.format(secret=SECRET, address=address)
    configs = [f"{name}={url}", f"listener.name.sasl_plaintext.oauthbearer.{name}={url}", "sasl.enabled.mechanisms=OAUTHBEARER"]
    configs += ["sasl.oauthbearer.expected.issuer=issuer", "sasl.oauthbearer.expected.audience=corelog"]
    with running(SaslBroker(binary, folder, [*SMALL, *configs])) as broker, SchemaWire(broker.bootstrap) as wire:
        request = {"Resources": [{"ResourceType": 4, "ResourceName": "1", "ConfigurationKeys": None}], "IncludeSynonyms": True}
        described = str(wire.ask("DescribeConfigs", request))
        assert f"{address}/keys" in described and SECRET not in described
        until("the failed load is logged", lambda: "cannot load the key set" in broker.log_path.read_text())
    assert SECRET not in broker.log_path.read_text()
    assert SECRET not in run(binary, "preflight", "--data", folder / "data", f"--set={name} {url}", code=2)


@pytest.mark.long
def test_an_upgraded_broker_without_an_authorizer_does_not_serve_a_cluster_that_stores_acls(binary, folder):
    configs, upgrade = [AUTHORIZER, "super.users=User:ANONYMOUS"], ["--binary", binary]
    with LocalCluster(str(releases.build("0a0d097a")), folder, 3, [*SMALL, *configs]) as cluster:
        corelog = CommandLine(cluster)
        corelog.run("acl add --principal User:bob --topic orders --operation Read")
        with pytest.raises(AssertionError):
            restart_with(cluster, 3, flags=upgrade)
        assert f"set {AUTHORIZER}" in cluster.path(3, "broker.log").read_text()
        # The older nodes store the declaration, and the node can roll back.
        for flags in (upgrade, []):
            restart_with(cluster, 3, *configs, flags=flags)
            assert corelog.json("cluster health --wait")["problems"] == []


def test_health_names_each_broker_whose_authorizer_configs_differ(start_cluster):
    common = [AUTHORIZER, "super.users=User:ANONYMOUS"]
    cluster = start_cluster(2, [*SMALL, *common])
    corelog = CommandLine(cluster)
    assert "authorizer_mismatch" not in kinds(corelog.json("cluster health", code=None))
    for name, lines in {
        "authorizer.class.name": [],
        "super.users": [AUTHORIZER, "super.users=User:ANONYMOUS;User:eve"],
        "allow.everyone.if.no.acl.found": [*common, "allow.everyone.if.no.acl.found=true"],
    }.items():
        restart_with(cluster, 2, *lines)
        (problem,) = corelog.json("cluster health --wait")["problems"]
        assert (problem["kind"], problem["nodes"]) == ("authorizer_mismatch", [2]) and name in problem["summary"]


def test_a_deleted_user_loses_open_connections_on_every_broker_but_a_new_password_keeps_them(start_cluster, folder):
    cluster = start_cluster(2, [*SMALL, f"sasl.enabled.mechanisms={PLAIN},{SHA_512}", "admin.security.protocol=PLAINTEXT"], sasl=True)
    corelog = CommandLine(cluster)
    corelog.create_topic("orders", "-p 1 -r 2")
    password = folder / "password"
    password.write_text(SECRET)

    def log_in(address, mechanism, user):
        wire = stack.enter_context(SaslWire(address, timeout_s=WAIT_S))
        answer = wire.start(PLAIN, plain(user)) if mechanism == PLAIN else wire.scram(mechanism, user, SECRET)
        return wire if answer.error == 0 else None

    def sessions(user):
        ways = [(address, mechanism) for address in cluster.sasl_bootstrap.split(",") for mechanism in (PLAIN, SHA_512)]
        return [until("the broker knows the user", lambda way=way: log_in(*way, user)) for way in ways]

    with contextlib.ExitStack() as stack:
        for user in ("ann", "bob"):
            corelog.run(f"user create {user} --password-file {password}")
        idle, polling, others = sessions("ann"), sessions("ann"), sessions("bob")
        password.write_text("another-password")
        corelog.run(f"user alter ann --password-file {password}")
        assert all(wire.is_served() for wire in idle + polling)
        partitions = array([string("orders") + array([int32(0) + int64(0) + int32(1 << 20)])])
        for wire in polling:
            wire.send(FETCH, 4, int32(-1) + int32(10 * WAIT_S * 1000) + int32(1) + int32(1 << 20) + b"\0" + partitions)
        corelog.run("user delete ann")
        corelog.run(f"user create ann --password-file {password}")
        corelog.run("produce orders", stdin="after-the-deletion\n")
        for wire in idle + polling:
            assert b"after-the-deletion" not in wire.file.read()
        assert all(wire.is_served() for wire in others)
    login = ["-b", cluster.sasl_bootstrap, "--sasl-username", "ann"]
    run(cluster.binary, "user", "delete", "ann", *login, "--sasl-password-file", password)


def open_to_others(directory):
    return [path for path in [directory, *directory.rglob("*")] if path.stat().st_mode & stat.S_IRWXO]


def test_new_and_existing_data_is_closed_to_other_users(binary, folder):
    store = folder / "store"
    store.mkdir()
    store.chmod(0o755)
    broker = Corelog(binary, folder, [*SMALL, "remote.log.storage.system.enable=true", f"remote.storage.url={store.as_uri()}"])
    umask = os.umask(0o022)
    try:
        broker.start()
        run(binary, "topic", "create", "orders", "--set=remote.storage.enable=true", "-b", broker.bootstrap)
        subprocess.run([binary, "produce", "orders", "-b", broker.bootstrap], input=b"secret\n", check=True, timeout=WAIT_S)
        until("the cluster claims the store", lambda: list(store.glob("*/identity/*")))
        broker.stop()
        assert open_to_others(broker.data_dir) + open_to_others(store) == []
        notes = pathlib.Path(broker.data_dir, "notes.txt")
        notes.touch()
        for path in [broker.data_dir, *broker.data_dir.rglob("*")]:
            path.chmod(0o755 if path.is_dir() else 0o644)
        # A shared store keeps its mode, so the cluster's directory in it must be closed.
        [objects] = store.iterdir()
        store.chmod(0o1777)
        objects.chmod(0o755)
        broker.start()
        broker.stop()
        assert open_to_others(store) == [store]
        assert open_to_others(broker.data_dir) == [notes]
        assert stat.S_IMODE(broker.data_dir.stat().st_mode) == 0o750
    finally:
        os.umask(umask)
        broker.kill9()
