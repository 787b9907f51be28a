"""The schema registry on three nodes: races, failover and security."""

import concurrent.futures
import http.client
import itertools
import json
import os
import signal
import ssl
import threading

import pytest
from confluent_kafka.admin import AdminClient
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from harness.certificates import Authority
from harness.local_cluster import WAIT_S, LocalCluster, run, until
from harness.registry import ON, TOPIC, Registry, avro, read_topic, schema_record, write_topic


def partition(cluster, node):
    return AdminClient({"bootstrap.servers": cluster.clients[node]}).list_topics(TOPIC, WAIT_S).topics[TOPIC].partitions[0]


def test_every_node_reads_what_another_has_just_written(start_cluster):
    cluster = start_cluster(3, [ON])
    nodes = [Registry(cluster, node) for node in cluster.clients]
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        ids = list(pool.map(lambda number: nodes[number % 3].register(f"s{number}", avro(f"R{number // 2}")), range(12)))
    assert ids[::2] == ids[1::2] and sorted(ids[::2]) == [1, 2, 3, 4, 5, 6]
    for number, (writer, reader) in enumerate(itertools.permutations(nodes, 2)):
        schema_id = writer.register("moving", avro("Moving", f"f{number}"))
        assert reader.get("/subjects/moving/versions/latest")["id"] == schema_id
        writer.call("DELETE", "/subjects/moving")
        assert "moving" not in reader.get("/subjects")
        writer.call("DELETE", "/subjects/moving?permanent=true")
        assert reader.error("GET", f"/schemas/ids/{schema_id}") == 40403
    assert len(partition(cluster, 1).replicas) == 3


@pytest.mark.long
def test_racing_identical_registrations_all_succeed_with_the_id_and_version_that_they_name(start_cluster):
    cluster = start_cluster(2, [ON])
    fast, slow = (Registry(cluster, node) for node in cluster.clients)
    fast.call("PUT", "/mode/imported", {"mode": "IMPORT"})
    fields = [f"field{number}" for number in range(100)]
    for subject, first_id, named in [("imported", 0, {"id": 1000}), ("numbered", 2000, {"version": 101})]:
        # A node's first request prints these texts again, and meanwhile the node learns of the rival's registration.
        write_topic(cluster, (schema_record(subject, n, first_id + n, avro(subject, *fields, f"f{n}")) for n in range(1, 101)))
        text = avro(subject, *fields)
        assert fast.error("POST", f"/subjects/{subject}", {"schema": text}) == 40403
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            answers = [pool.submit(node.register, subject, text, **named) for node in (slow, fast, slow, fast)]
            answers[1].result()
            slow.get("/config")
        assert {answer.result() for answer in answers} == {named.get("id", first_id + 101)}
        assert slow.get(f"/subjects/{subject}/versions") == list(range(1, 102))


@pytest.mark.long
def test_no_id_is_given_twice_and_none_is_lost_through_kills_and_a_paused_leader(start_cluster):
    cluster = start_cluster(3, [ON])
    nodes = {node: Registry(cluster, node) for node in cluster.clients}
    acknowledged, is_over = {}, threading.Event()

    def register_on(node, writer):
        for number in itertools.count():
            name = f"R{node}_{writer}_{number}"
            try:
                status, answer = nodes[node].send("POST", f"/subjects/{name}/versions", {"schema": avro(name)})
                assert status in (200, 500, 503), answer
                if status == 200:
                    acknowledged[name] = answer["id"]
            except (OSError, http.client.HTTPException):
                pass
            if is_over.wait(0.02):
                return

    def await_progress(without=None):
        before = set(acknowledged)
        for node in set(nodes) - {without}:
            until(f"node {node} registers", lambda node=node: sum(name[1] == str(node) for name in set(acknowledged) - before) >= 5)

    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        writers = [pool.submit(register_on, node, writer) for node in nodes for writer in range(2)]
        try:
            for fault in ("kill", "pause", "kill"):
                await_progress()
                until("all replicas are in sync", lambda: len(partition(cluster, 1).isrs) == 3)
                leader = partition(cluster, 1).leader
                if fault == "kill":
                    cluster.script("kill", leader)
                    await_progress(without=leader)
                    cluster.script("restart", leader)
                    nodes[leader] = Registry(cluster, leader)
                else:
                    cluster.freeze(leader)
                    await_progress(without=leader)
                    os.kill(cluster.pids[leader], signal.SIGCONT)
            await_progress()
        finally:
            is_over.set()
        for writer in writers:
            writer.result()
    stored = [json.loads(value) for _, value in read_topic(cluster)]
    assert len({value["id"] for value in stored}) == len(stored)
    for registry in nodes.values():
        assert {version["subject"]: version["id"] for version in registry.get("/schemas")}.items() >= acknowledged.items()


@pytest.mark.long
def test_the_topic_gains_replicas_and_ids_resolve_while_it_is_offline(start_cluster):
    cluster = start_cluster(3, [ON], controllers=1)
    run(cluster.binary, "topic", "create", TOPIC, "-p1", "-r1", "--set=cleanup.policy=compact", "-b", cluster.bootstrap)
    on_controller = Registry(cluster, 4)
    schema_id = on_controller.register("orders", '"int"')
    until("the topic has three replicas", lambda: len(partition(cluster, 1).isrs) == 3)
    assert on_controller.get("/subjects") == ["orders"]
    for node in cluster.clients:
        cluster.script("kill", node)
    assert on_controller.get(f"/schemas/ids/{schema_id}")["schema"] == '"int"'
    assert on_controller.error("GET", "/subjects") == 50002


def test_one_config_gives_a_secured_cluster_a_secured_registry(binary, folder):
    with LocalCluster(binary, folder, 1, ["schema.registry.listener=0.0.0.0:0"], flags=["--secure"]) as cluster:
        authority = folder / "security/ca.crt"
        tls = ssl.create_default_context(cafile=authority)

        def corelog(*arguments):
            run(binary, *arguments, "--command-config", folder / "client.properties", "-b", cluster.bootstrap)

        def set_password(action, password):
            (folder / "password").write_text(password)
            corelog("user", action, "alice", "--password-file", folder / "password")

        def allow(operation, *resource):
            corelog("acl", "add", "--principal", "User:alice", "--operation", operation, *resource)

        admin = Registry(cluster, login=(folder / "security/users.properties").read_text().strip().replace("=", ":", 1), tls=tls)
        alice = Registry(cluster, login="alice:first", tls=tls)
        secret = admin.call("POST", "/subjects/secret/versions", {"schema": avro("Secret")})
        assert Registry(cluster, tls=tls).error("GET", "/schemas/types") == alice.error("GET", "/subjects") == 401
        set_password("create", "first")
        allow("Write", "--topic", "orders")
        client = SchemaRegistryClient({"url": alice.url, "ssl.ca.location": str(authority), "basic.auth.user.info": alice.login})
        own_id = client.register_schema("orders-value", Schema(avro()))
        admin.register("hidden", avro())
        assert alice.get("/subjects") == alice.get(f"/schemas/ids/{own_id}/subjects") == ["orders-value"]
        assert [version["subject"] for version in alice.get("/schemas")] == ["orders-value"]
        referring = {"schema": '"Secret"', "references": [{"name": "Secret", "subject": "secret", "version": 1}]}
        for request in [
            ("GET", f"/schemas/ids/{secret['id']}"),
            ("GET", f"/schemas/guids/{secret['guid']}"),
            ("GET", "/subjects/secret/versions/1"),
            ("GET", "/subjects/absent/versions"),
            ("POST", "/subjects/secret", {"schema": avro("Secret")}),
            ("POST", "/compatibility/subjects/secret/versions", {"schema": avro()}),
            ("POST", "/subjects/other/versions", {"schema": avro()}),
            ("POST", "/subjects/orders-key/versions", referring),
            ("DELETE", "/subjects/orders-value"),
            ("PUT", "/config/orders-value", {"compatibility": "NONE"}),
            ("PUT", "/mode", {"mode": "READONLY"}),
        ]:
            assert alice.error(*request) == 40301, request
        allow("All", "--topic", ":.__GLOBAL:")
        assert alice.error("PUT", "/mode/:.__GLOBAL:", {"mode": "READONLY"}) == 40301
        allow("All", "--topic", "orders-value")
        assert alice.error("PUT", "/config/orders-value", {"alias": "secret"}) == 40301
        admin.call("PUT", "/config/orders-value", {"alias": "secret"})
        assert alice.error("GET", "/subjects/orders-value/versions/1") == 40301
        assert alice.error("PUT", "/mode/orders-value?force=true", {"mode": "IMPORT"}) == 40301
        set_password("alter", "second")
        assert alice.error("GET", "/subjects") == 401


def test_acls_apply_in_contexts_and_through_aliases_and_references(binary, folder):
    with LocalCluster(binary, folder, 1, [ON], flags=["--secure"]) as cluster:
        tls = ssl.create_default_context(cafile=folder / "security/ca.crt")
        flags = ["--command-config", folder / "client.properties", "-b", cluster.bootstrap]
        (folder / "password").write_text("secret")

        def user(name, *acls):
            run(binary, "user", "create", name, "--password-file", folder / "password", *flags)
            for acl in acls:
                run(binary, "acl", "add", "--principal", f"User:{name}", "--operation", "All", "--topic", *acl.split(), *flags)
            return Registry(cluster, login=f"{name}:secret", tls=tls)

        admin = Registry(cluster, login=(folder / "security/users.properties").read_text().strip().replace("=", ":", 1), tls=tls)
        most, owner = user("most", "*", "salaries --deny"), user("owner", "orders", ":.test:orders --deny")
        salary = admin.call("POST", "/subjects/:.prod:salaries-value/versions", {"schema": avro("Salary")})
        references = [{"name": "Salary", "subject": "salaries-value", "version": 1}]
        admin.register(":.prod:report", avro("Report", {"name": "salary", "type": "Salary"}), references=references)
        owner.register(":.prod:orders-value", avro())
        assert owner.error("POST", "/subjects/:.test:orders-value/versions", {"schema": avro()}) == 40301
        assert most.get("/subjects") == [":.prod:orders-value", ":.prod:report"]
        for request in [
            ("GET", "/subjects/:.prod:salaries-value/versions/1"),
            ("GET", "/schemas/ids/1?subject=:.prod:"),
            ("GET", f"/schemas/guids/{salary['guid']}"),
            ("GET", "/subjects/:.prod:report/versions/1?format=resolved"),
            ("POST", "/contexts/.prod/subjects/salaries-value/versions", {"schema": avro("Salary", "a")}),
            ("DELETE", "/subjects/:.prod:salaries-value"),
            ("PUT", "/config/:.prod:", {"compatibility": "NONE"}),
            ("PUT", "/config/:.prod:orders-key", {"alias": "salaries-value"}),
        ]:
            assert most.error(*request) == owner.error(*request) == 40301, request
        most.call("PUT", "/config/:.test:", {"compatibility": "NONE"})
        owner.call("PUT", "/config/orders-key", {"alias": ":.prod:orders-value"})
        assert admin.error("DELETE", "/subjects/orders-key") == admin.error("DELETE", "/subjects/orders-key/versions/1") == 40401
        assert owner.get("/subjects/orders-key/versions") == [1]


@pytest.mark.long
def test_a_client_certificate_is_a_login(start_cluster, folder):
    authority = Authority(folder / "ca")
    stores = [f"ssl.keystore.location={authority.issue('node').keystore}", f"ssl.truststore.location={authority.certificate}"]
    acls = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS;User:CN=ops"]
    types = ["ssl.keystore.type=PEM", "ssl.truststore.type=PEM"]
    cluster = start_cluster(1, [ON, "schema.registry.security.protocol=SSL", "ssl.client.auth=required", *stores, *types, *acls])
    for name, status in [(None, 401), ("stranger", 403), ("ops", 200)]:
        tls = ssl.create_default_context(cafile=authority.certificate)
        if name:
            tls.load_cert_chain(authority.issue(name).keystore)
        assert Registry(cluster, tls=tls).send("POST", "/subjects/a/versions", {"schema": '"int"'})[0] == status
