"""`corelog schema`, `produce --encode`, `consume --decode` and the console with Confluent's Python serializers; the worker process."""

import base64
import http.server
import json
import signal
import socket
import ssl
import subprocess
import threading
import urllib.error
import urllib.request

import psutil
import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import header_schema_id_serializer
from confluent_kafka.serialization import MessageField, SerializationContext
from harness.local_cluster import WAIT_S, LocalCluster, run, until
from harness.registry import ON, Registry, avro
from test_registry_serializers import ORDER, deserialize, serialize

VISIBLE = "admin.records.visible=true"


def corelog(cluster, *arguments, stdin="", code=0, url=None):
    environment = {"CORELOG_BOOTSTRAP": cluster.bootstrap, "CORELOG_SCHEMA_REGISTRY": url or Registry(cluster).url}
    command = [cluster.binary, *map(str, arguments)]
    done = subprocess.run(command, input=stdin, env=environment, capture_output=True, text=True, timeout=WAIT_S, check=False)
    assert done.returncode == code, f"{arguments}: {done.stdout}{done.stderr}"
    return done


def consumed(cluster, topic, *flags, code=0):
    return [json.loads(line) for line in corelog(cluster, "consume", topic, "-e", "--json", *flags, code=code).stdout.splitlines()]


def raw(field):
    return base64.b64decode(field["base64"]) if isinstance(field, dict) else field.encode()


def page(cluster, path, login=None, tls=None):
    request = urllib.request.Request(f"{'https' if tls else 'http'}://{cluster.admins[1]}{path}")
    if login:
        request.add_header("Authorization", "Basic " + base64.b64encode(login.encode()).decode())
    with urllib.request.urlopen(request, timeout=WAIT_S, context=tls) as response:
        text = response.read().decode()
    return json.loads(text) if path.startswith("/api/") else text


def workers(cluster):
    return [child for child in psutil.Process(cluster.pids[1]).children() if child.status() != psutil.STATUS_ZOMBIE]


class TestRegistryTools:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster):
        return start_cluster(1, [ON, VISIBLE, "num.partitions=1"])

    @pytest.mark.parametrize("kind", ["AVRO", "JSON", "PROTOBUF"])
    def test_the_tools_and_python_read_each_other(self, cluster, kind):
        url, producer = Registry(cluster).url, Producer({"bootstrap.servers": cluster.bootstrap})
        for conf in ({}, {"schema.id.serializer": header_schema_id_serializer}):
            context = SerializationContext(kind, MessageField.VALUE, {})
            producer.produce(kind, serialize(url, kind, context, conf), b"plain", headers=context.headers)
        assert producer.flush(WAIT_S) == 0
        flags = ["--encode", *(["--value-message", "Order"] if kind == "PROTOBUF" else [])]
        copied = corelog(cluster, "consume", kind, "-e", "--json", "--decode").stdout
        corelog(cluster, "produce", kind, "--json", *flags, stdin=copied)
        corelog(cluster, "produce", kind, "-k", "|", *flags, stdin=f"plain|{json.dumps(ORDER)}\n")

        assert [(record["key"], record["value"]) for record in consumed(cluster, kind, "--decode")] == [("plain", ORDER)] * 5
        for record in consumed(cluster, kind, "--from", "2"):
            assert record["headers"] == [] and "value_schema_id" not in record
            assert deserialize(url, kind, raw(record["value"]), SerializationContext(kind, MessageField.VALUE)) == ORDER
        shown = page(cluster, f"/api/topics/{kind}/records")["records"]
        assert [(json.loads(record["value"]["text"]), record["value"]["schema"]["type"]) for record in shown] == [(ORDER, kind)] * 5

    def test_exit_codes_tell_a_bad_schema_from_a_missing_registry(self, cluster, folder):
        def submit(action, text, **options):
            (folder / "s.avsc").write_text(text)
            return json.loads(corelog(cluster, "schema", action, "a/b", folder / "s.avsc", "--json", **options).stdout or "null")

        assert submit("check", avro())["result"] == "compatible"
        assert submit("register", avro())["version"] == 1
        breaking = avro("Order", {"name": "size", "type": "int"})
        for action in ("check", "register"):
            report = submit(action, breaking, code=3)
            assert report["result"] == "incompatible" and "READER_FIELD_MISSING_DEFAULT_VALUE at Order.size" in report["messages"][0]
            assert submit(action, "{", code=3)["result"] == "invalid"
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            nowhere = f"127.0.0.1:{closed.getsockname()[1]}"
            assert submit("check", avro(), code=1, url=nowhere) is None
            assert submit("check", avro(), url=f"{nowhere},{Registry(cluster).url}")["result"] == "compatible"
        corelog(cluster, "schema", "check", "a/b", "-", stdin='"int"', code=2)
        corelog(cluster, "schema", "compatibility", "a/b", "--set", "none")
        assert submit("register", breaking)["version"] == 2
        assert corelog(cluster, "schema", "compatibility", "a/b", "--reset").stdout == "BACKWARD\n"

    def test_schemas_are_listed_shown_and_deleted(self, cluster):
        def schema(*arguments, **options):
            return corelog(cluster, "schema", *arguments, **options).stdout

        schema("register", "list-money", "-", "--type", "protobuf", stdin='syntax = "proto3"; message Money {}')
        text = 'syntax = "proto3";\n\nimport "m.proto";\n\nmessage Bill {\n  .Money sum = 1;\n}\n'
        schema("register", "list-bill", "-", "--type", "protobuf", "--reference", "m.proto=list-money", stdin=text)
        assert schema("list", "--prefix", "list-") == "list-bill\nlist-money\n"
        [version] = json.loads(schema("list", "list-bill", "--json"))
        assert version["references"] == [{"name": "m.proto", "subject": "list-money", "version": 1}]
        assert schema("show", "list-bill") == schema("show", "--id", version["id"]) == schema("show", "--id", version["guid"]) == text
        schema("delete", "list-money", code=1)
        schema("delete", "list-bill", "--version", 1)
        assert "deleted" in schema("list", "list-bill", "--deleted")
        assert schema("delete", "list-bill", "--version", 1, "--permanent") == "list-bill: permanently deleted version 1\n"
        schema("delete", "list-money", "--permanent")
        assert schema("list", "--prefix", "list-", "--deleted") == ""

    def test_bad_lines_and_undecodable_records_are_named(self, cluster):
        registry = Registry(cluster)
        assert "bad-value" in corelog(cluster, "produce", "bad", "--create", "--encode", code=1).stderr
        schema_id = registry.register("bad-value", avro("Order", "size"))
        registry.register("bad-key", '"string"')
        lines = '"k"|{"size":1}\n"k"|gone\n"k"|{"size":"x"}\n"k"|{}\n'
        failed = corelog(cluster, "produce", "bad", "--create", "--encode=both", "-k", "|", "--null-marker", "gone", stdin=lines, code=1)
        assert f"line 3 has a value that does not match schema {schema_id}: at size: expected int" in failed.stderr
        corelog(cluster, "produce", "bad", stdin=f"text\n\0\0\0\x7f\x7fx\n\0\0\0\0{chr(schema_id)}\n")
        done = corelog(cluster, "consume", "bad", "-e", "--decode", "-f", "%k %v", code=3)
        assert done.stdout.splitlines()[:3] == ['"k" {"size":1}', '"k" null', "null text"]
        for offset, reason in [(2, "it does not start with a schema id"), (3, "Schema 32639 not found"), (4, "it does not match schema")]:
            assert f"cannot decode the value at offset {offset} of bad-0: {reason}" in done.stderr
        errors = [record["value"]["schema"]["error"] for record in page(cluster, "/api/topics/bad/records?offset=3")["records"]]
        assert "not found" in errors[0] and "at size" in errors[1]

    def test_check_accepts_an_earlier_version_as_register_does(self, cluster):
        def submit(action, text, *flags, code=0):
            corelog(cluster, "schema", action, "widened", "-", "--type", "avro", *flags, stdin=text, code=code)

        for action, text in [("register", '"int"'), ("register", '"long"'), ("check", '"int"'), ("register", '"int"')]:
            submit(action, text)
        submit("check", '"int"', "--version", 2, code=3)

    def test_the_console_lists_subjects_and_escapes_their_text(self, cluster):
        name = "<script>&x=1"
        for doc in ("first", "<script>"):
            Registry(cluster).register(name, json.dumps({"type": "string", "doc": doc}))
        [row] = page(cluster, "/api/subjects?q=script")["subjects"]["rows"]
        assert (row["subject"], row["version_count"], row["latest"]["type"]) == (name, 2, "AVRO")
        path = "/subject?name=%3Cscript%3E%26x%3D1"
        assert "first" in page(cluster, f"/api{path}&version=1")["schema"]
        for html in (page(cluster, "/subjects"), page(cluster, path)):
            assert "<script" not in html and "&lt;script&gt;" in html and path in html


def nested_in_strings(levels):
    """JSON that `serde_json::Value` would parse to a depth of 100 for each level."""
    text = "1"
    for _ in range(levels):
        escaped = text.replace("\\", "\\u005c").replace('"', "\\u0022")
        text = "[" * 100 + f'{{"$serde_json::private::RawValue":"{escaped}"}}' + "]" * 100
    return text


@pytest.mark.long
def test_json_that_is_nested_inside_strings_does_not_crash_the_tools(binary, folder):
    nested = nested_in_strings(280).encode()

    class Server(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(401 if self.path.startswith("/asks") else 200)
            self.end_headers()
            self.wfile.write(nested)

        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.do_GET()

    (folder / "schema.txt").write_bytes(nested)
    with http.server.HTTPServer(("127.0.0.1", 0), Server) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        flags = ["--registry", f"http://127.0.0.1:{server.server_port}"]
        assert "not a schema registry's" in run(binary, "schema", "list", *flags, code=1)
        assert "--type" in run(binary, "schema", "check", "a", folder / "schema.txt", *flags, code=2)
        login = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER", f"sasl.oauthbearer.token.endpoint.url={flags[1]}"]
        (folder / "login").write_text("\n".join([*login, "sasl.oauthbearer.client.id=a", "sasl.oauthbearer.client.secret=b"]))
        flags[1] += "/asks"
        assert "access_token" in run(binary, "schema", "list", *flags, "--command-config", folder / "login", code=1)
        server.shutdown()


def test_the_worker_is_confined_restarts_and_ends_with_the_broker(start_cluster):
    cluster = start_cluster(1, [ON])
    registry = Registry(cluster)
    assert workers(cluster) == []
    registry.register("a", '"int"')
    [worker] = workers(cluster)
    score_files = [file for file in worker.open_files() if file.path.endswith("/oom_score_adj")]
    assert worker.rlimit(psutil.RLIMIT_NOFILE) == (0, 0) and len(score_files) <= 1 and worker.num_fds() - len(score_files) == 5
    worker.kill()
    until("the worker has ended", lambda: not workers(cluster))
    registry.register("b", '"long"')
    # The parser keeps the path of each of these subschemas, which is gigabytes in all.
    greedy = {"properties": {"x" * 400_000: {"allOf": [{}] * 10_000}}}
    status, answer = registry.send("POST", "/subjects/c/versions", {"schema": json.dumps(greedy), "schemaType": "JSON"})
    assert (status, answer["error_code"]) == (422, 42201) and "memory" in answer["message"], answer
    registry.register("c", '"float"')
    [worker] = workers(cluster)
    psutil.Process(cluster.pids[1]).send_signal(signal.SIGKILL)
    until("the worker has ended", lambda: not worker.is_running() or worker.status() == psutil.STATUS_ZOMBIE)


@pytest.mark.long
def test_a_schema_that_needs_too_much_time_is_refused(start_cluster):
    registry = Registry(start_cluster(1, [ON]))
    # Each branch of one union is tried against each branch of the other.
    for doc, status in [("old", 200), ("new", 422)]:
        union = [{"type": "fixed", "name": f"F{number}", "size": 1} for number in range(20_000)]
        union[0]["doc"] = doc
        answer = registry.send("POST", "/subjects/a/versions", {"schema": json.dumps(union)})
        assert answer[0] == status, answer
    assert "CPU-seconds" in answer[1]["message"]
    registry.register("b", '"int"')


@pytest.mark.long
def test_the_tools_log_in_and_the_console_hides_the_schemas_of_others(binary, folder):
    with LocalCluster(binary, folder, 1, [ON, VISIBLE], flags=["--secure"]) as cluster:
        authority, password = folder / "security/ca.crt", folder / "password"
        password.write_text("secret")
        admin = ["--command-config", folder / "client.properties"]
        alice = ["--tls-ca", authority, "--sasl-username", "alice", "--sasl-password-file", password]
        corelog(cluster, "user", "create", "alice", "--password-file", password, *admin)
        corelog(cluster, "acl", "add", "--principal", "User:alice", "--operation", "Read", "--topic", "orders", *admin)
        corelog(cluster, "acl", "add", "--principal", "User:alice", "--operation", "Describe", "--cluster", *admin)
        for subject, name in [("orders-value", "Open"), ("hidden", "Hidden")]:
            corelog(cluster, "schema", "register", subject, "-", *admin, stdin=avro(name, name))
            corelog(cluster, "produce", "orders", "--create", "-p", 0, "--value-schema", f"{subject}@1", *admin, stdin="{}\n")

        corelog(cluster, "schema", "list", "--tls-ca", authority, code=1)
        assert "https://" in corelog(cluster, "schema", "list", url=Registry(cluster).url.replace("https:", "http:"), code=1).stderr
        assert corelog(cluster, "schema", "list", *alice).stdout == "orders-value\n"
        corelog(cluster, "schema", "check", "hidden", "-", *alice, stdin=avro(), code=1)
        assert corelog(cluster, "consume", "orders", "-e", "--decode", *alice, code=1).stdout == '{"Open":0}\n'

        viewer = {"login": "alice:secret", "tls": ssl.create_default_context(cafile=authority)}
        assert [row["subject"] for row in page(cluster, "/api/subjects", **viewer)["subjects"]["rows"]] == ["orders-value"]
        with pytest.raises(urllib.error.HTTPError, match="403"):
            page(cluster, "/subject?name=hidden", **viewer)
        records = page(cluster, "/topics/orders/records", **viewer)
        assert "Open" in records and "Hidden" not in records and "not decoded" in records
