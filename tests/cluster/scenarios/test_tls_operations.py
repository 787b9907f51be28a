"""The TLS procedures of docs/security.md that are too slow for every run: `tests/cluster/run tls_operations`."""

import contextlib
import re
import shutil

import pytest
from harness.broker import BrokerError
from harness.certificates import Authority
from harness.local_cluster import run, until

from scenarios.tls import PASSWORD, Node, TlsWire, client_context, peer_tls, served_name, three_nodes, write_to_all_replicas

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]


def test_a_running_cluster_turns_on_tls_between_nodes_by_rolling_restarts(binary, folder):
    authority = Authority(folder / "ca")
    nodes, _ = three_nodes(binary, folder)
    with contextlib.ExitStack() as stack:
        for node in nodes:
            stack.enter_context(node)
        for number, node in enumerate(nodes, 1):
            node.wait_until_ready()
            node.settings += peer_tls(authority.issue(f"node-{number}"))
        nodes[0].cli("topic", "create", "t", "-p", 3, "-r", 3, "--set", "min.insync.replicas=2")
        written = []
        for step in ("accept", "connect", "none"):
            for index, node in enumerate(nodes):
                node.stop()
                written.append(f"{step}-{index}")
                write_to_all_replicas(nodes[index - 1], "t", written[-1])
                node.settings.append(f"peer.tls.migration={step}")
                node.start()
                node.cli("cluster", "health", "--wait")
            assert (nodes[0].metric("handshakes_total", listener="peer") > 0) == (step != "accept")
        assert sorted(re.findall(r"^\w+-\d$", nodes[0].cli("consume", "t", "-e"), re.M)) == sorted(written)
        assert not any("does not use TLS" in node.log() or "refused a peer" in node.log() for node in nodes)


def test_jks_stores_load_and_the_printed_keytool_command_converts_jceks(binary, folder):
    authority, keytool = Authority(folder / "ca"), shutil.which("keytool")
    own, trust = authority.issue("node", key_type="rsa").pkcs12(PASSWORD), folder / "trust.jks"
    passwords = ["-srcstorepass", PASSWORD, "-deststorepass", PASSWORD]
    for kind in ("JKS", "JCEKS"):
        run(keytool, "-importkeystore", "-srckeystore", own, "-destkeystore", folder / kind, "-deststoretype", kind, *passwords)
    into_trust_store = ["-keystore", trust, "-storetype", "JKS", "-storepass", PASSWORD]
    run(keytool, "-importcert", "-noprompt", "-file", authority.certificate, *into_trust_store)
    node = Node(binary, folder)
    node.settings += [f"ssl.keystore.location={folder / 'JCEKS'}", f"ssl.truststore.location={trust}", "ssl.client.auth=required"]
    node.settings += [f"ssl.keystore.password={PASSWORD}", f"ssl.truststore.password={PASSWORD}"]
    with node, contextlib.suppress(BrokerError):
        node.wait_until_ready()
    run(keytool, *re.search(r"keytool (.*PKCS12)", node.log())[1].split(), *passwords)
    for store in ("JCEKS.p12", "JKS"):
        node.settings.append(f"ssl.keystore.location={folder / store}")
        with node:
            node.wait_until_ready()
            assert served_name(node.ports["SSL"], client_context(authority, authority.issue("alice"))) == "node"


def test_nodes_form_a_cluster_with_server_certificates_and_refuse_a_client_certificate_as_their_own(binary, folder):
    authority = Authority(folder / "ca")
    nodes, _ = three_nodes(binary, folder)
    with contextlib.ExitStack() as stack:
        for number, node in enumerate(nodes, 1):
            node.settings += peer_tls(authority.issue(f"node-{number}", purposes="serverAuth"))
            stack.enter_context(node)
        for node in nodes:
            node.wait_until_ready()
        first, _, third = nodes
        first.cli("topic", "create", "t", "-r", 3, "--set", "min.insync.replicas=3")
        write_to_all_replicas(first, "t", "before")

        authority.issue("node-3", purposes="clientAuth")
        third.await_log("it needs serverAuth")
        until("the failed reload is reported", lambda: third.metric("reload_failed", listener="peer") == 1)
        first.stop()
        first.start()
        first.cli("cluster", "health", "--wait")
        write_to_all_replicas(first, "t", "after")

        third.stop()
        third.log_path.write_text("")
        third.spawn()
        assert third.process.wait(60) != 0 and "it needs serverAuth" in third.log()


def test_the_admin_listener_follows_a_new_store_of_its_listener(binary, folder):
    authority, node = Authority(folder / "ca"), Node(binary, folder)
    context = client_context(authority)
    node.settings += [f"ssl.keystore.location={authority.issue('first').keystore}"]
    node.settings += ["admin.security.protocol=SSL", "admin.listener.name=SSL"]
    with node:
        node.await_log("ready: Kafka clients")
        node.cli("config", "alter", "--broker", 1, "--set", f"listener.name.ssl.ssl.keystore.location={authority.issue('second').keystore}")

        def admin_name():
            with TlsWire(node.admin_port, context) as wire:
                return wire.socket.getpeercert()["subject"][-1][0][1]

        until("the admin listener has the new certificate", lambda: admin_name() == "second")
