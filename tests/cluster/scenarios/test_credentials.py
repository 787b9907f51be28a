"""Where the commands send a password, and that they never print or store one."""

import base64
import contextlib
import http.server
import json
import os
import runpy
import socket
import subprocess
import tempfile
import threading

import pytest

from harness.broker import Corelog, free_ports
from harness.local_cluster import run
from harness.secured import PASSWORD, USER, SecuredBroker
from harness.suite import CHECKOUT
from testkit.cluster import has

SHORT_LOAD = "--rate 1MB/s --partitions 1 --warmup 0s --duration 200ms --read-duration 0s --baseline-seconds 0s".split()
SECRET = "s3cr3t"
# The wildcard address leads to this machine, but is no loopback address.
NOT_LOOPBACK = "0.0.0.0"


def basic(login):
    return "Basic " + base64.b64encode(login.encode()).decode()


@contextlib.contextmanager
def server(without_login=401, location=None):
    """A registry and a metrics page. Yields its port and the Authorization header of each request."""
    logins = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            logins.append(self.headers["Authorization"])
            body = b"process_cpu_seconds_total 1\n" if self.path == "/metrics" else b"[]"
            self.send_response((307 if location else 200) if logins[-1] else without_login)
            self.send_header("Location", location)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.do_GET()

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as listener:
        threading.Thread(target=listener.serve_forever, args=[0.02], daemon=True).start()
        yield listener.server_port, logins
        listener.shutdown()


@pytest.fixture
def broker(binary, folder):
    registry = f"127.0.0.1:{free_ports(1)[0]}"
    settings = ["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0", f"schema.registry.listener={registry}"]
    with SecuredBroker(binary, folder, [*settings, "schema.registry.listener.name=SASL_SSL"]) as broker:
        broker.config, broker.registry = broker.write_properties("client", broker.java_properties("SASL_SSL", "PLAIN")), registry
        yield broker


@contextlib.contextmanager
def worker(binary, *flags):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    with subprocess.Popen([f"{binary}-perf", "worker", "--listen", address, *flags], stdout=subprocess.PIPE) as process:
        try:
            assert b"listening" in process.stdout.readline()
            yield address
        finally:
            process.kill()


def test_the_kafka_login_goes_only_to_a_registry_that_asks_and_never_unencrypted_over_a_network(binary, broker):
    def subjects(url, code=0):
        return run(binary, "schema", "list", "--registry", url, "--command-config", broker.config, code=code)

    with server(without_login=200) as (port, logins):
        subjects(f"http://{NOT_LOOPBACK}:{port}")
        subjects(f"http://127.0.0.1:{port}")
        assert logins == [None, None]
    with server() as (port, logins):
        has(subjects(f"http://{NOT_LOOPBACK}:{port}", code=1), "only over https")
        subjects(f"http://127.0.0.1:{port}")
        subjects(f"http://own:a%40b@{NOT_LOOPBACK}:{port}")
        assert logins == [None, None, basic(f"{USER}:{PASSWORD}"), basic("own:a@b")]
    with server() as (other, redirected), server(location=f"http://127.0.0.1:{other}/subjects") as (port, _):
        subjects(f"http://127.0.0.1:{port}", code=1)
        assert redirected == []
    # The registry asks for the login before it has read a large request.
    schema = broker.write("large.avsc", json.dumps({"type": "record", "name": "Large", "doc": "d" * 900_000, "fields": []}))
    run(binary, "schema", "register", "large", schema, "--registry", broker.registry, "--command-config", broker.config)


def test_a_worker_lends_its_credentials_neither_to_another_cluster_nor_to_other_topics(binary, broker, folder):
    load = [f"{binary}-perf", "run", *SHORT_LOAD, "--json", folder / "report.json"]
    with worker(binary, "--command-config", broker.config, "--topic", "allowed") as address:
        own = [*load, "--workers", address, "--command-config", broker.config]
        has(run(*own, "--topic", "salaries", code=1), "only for temporary topics")
        run(*own, "--topic", "reproduce-light")
        alias = broker.addresses["SASL_SSL"].replace("127.0.0.1", "localhost")
        run(*own, "--topic", "allowed", "-b", alias, "--group-assignment", "range")
        (folder / "other").mkdir()
        with SecuredBroker(binary, folder / "other", like=broker) as other:
            has(run(*own, "-b", other.addresses["SASL_SSL"], code=1), "not a broker of the worker's --bootstrap")
            # As for `versus`. The run names a broker that only the second server lists.
            both = f"{broker.addresses['SASL_SSL']},{other.addresses['SASL_SSL'].replace('127.0.0.1', 'localhost')}"
            with worker(binary, "--command-config", broker.config, "-b", both) as shared:
                run(*load, "--workers", shared, "--command-config", broker.config, "-b", other.addresses["SASL_SSL"])
    login = ["--sasl-username", USER, "--sasl-password-file", broker.write("password", PASSWORD)]
    has(run(f"{binary}-perf", "worker", "--listen", "127.0.0.1:0", *login, code=2), "pass --bootstrap")


def test_a_rerun_logs_in_only_where_its_own_flags_say(binary, broker, folder):
    perf, address = f"{binary}-perf", broker.addresses["SASL_SSL"]
    run(perf, "run", *SHORT_LOAD, "--command-config", broker.config, "--json", path := folder / "report.json")
    report = json.loads(path.read_text())

    def rerun(argv, *flags, code):
        report["provenance"]["argv"] = ["corelog-perf", "run", *SHORT_LOAD, *argv]
        path.write_text(json.dumps(report))
        return run(perf, "rerun", path, "--out", tempfile.mkdtemp(dir=folder), *flags, code=code)

    login = ["--command-config", str(broker.config)]
    with socket.create_server(("127.0.0.1", 0)) as stranger, server() as (port, logins):
        stranger.setblocking(False)
        elsewhere, metrics = ["-b", f"127.0.0.1:{stranger.getsockname()[1]}"], [f"--broker-metrics=http://127.0.0.1:{port}"]
        for servers, code in ((elsewhere, 1), (metrics, 2)):
            has(rerun(servers, *login, code=code), "pass --bootstrap")
            has(rerun(servers + login, code=code), "pass --bootstrap")
        rerun(elsewhere + metrics + login, "-b", address, code=0)
        assert not any(logins)
        with pytest.raises(BlockingIOError):
            stranger.accept()
    rerun(["-b", broker.bootstrap], code=0)


def test_a_stored_report_cannot_drive_the_terminal(binary, folder):
    (folder / "report.json").write_text(json.dumps({"argv": ["scripts/\x1b[2J"]}))
    (folder / "report.txt").write_text("\x1b[2J\n")
    for command, code in (("show", 0), ("rerun", 2)):
        assert r"\u{1b}[2J" in run(f"{binary}-perf", command, folder / "report.json", code=code)


def test_a_client_secret_crosses_a_network_unencrypted_only_if_the_operator_says_so(binary, broker):
    def log_in(host, **variables):
        properties = broker.librdkafka_properties("SASL_SSL", "OAUTHBEARER")
        properties["sasl.oauthbearer.token.endpoint.url"] = f"http://{host}:{port}/token"
        command = [binary, "topic", "list", "--timeout=1s", "--command-config", broker.write_properties("oauth", properties)]
        return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=60).stderr

    with server() as (port, logins):
        has(log_in(NOT_LOOPBACK), "CORELOG_ALLOW_HTTP_TOKEN_ENDPOINT=true")
        assert logins == []
        for host, variables in ((NOT_LOOPBACK, {"CORELOG_ALLOW_HTTP_TOKEN_ENDPOINT": "true"}), ("127.0.0.1", {})):
            has(log_in(host, **variables), "access_token")


def test_the_coordinator_of_a_chart_with_logins_but_no_tls_reads_the_metrics(binary, broker, folder):
    password = "a b,c@/%$ü'\\"
    with server() as (port, logins):
        chart = {"broker_metrics": [f"http://{NOT_LOOPBACK}:{port}"], "metrics_user": "ad@min"}
        command = runpy.run_path(str(CHECKOUT / "scripts/kubernetes-perf"))["coordinator_command"](chart, ["run", *SHORT_LOAD])
        variables = {"PATH": f"{os.path.dirname(binary)}:{os.environ['PATH']}", "CORELOG_SASL_PASSWORD": password}
        subprocess.run(command, cwd=folder, env=variables | {"CORELOG_BOOTSTRAP": broker.bootstrap}, check=True, timeout=60)
    assert set(logins) == {basic(f"ad@min:{password}")}


def test_a_password_in_a_url_is_sent_but_is_in_no_report(binary, folder):
    broker = Corelog(binary, folder, [f"sasl.oauthbearer.jwks.endpoint.url=https://me:{SECRET}@127.0.0.1/unused"])
    broker.start()
    try:
        with server() as (port, logins):
            metrics = ["-b", broker.bootstrap, "--broker-metrics", f"http://me:{SECRET}@127.0.0.1:{port}"]
            output = run(f"{binary}-perf", "run", *SHORT_LOAD, *metrics, "--out", folder / "out")
        assert set(logins) == {basic(f"me:{SECRET}")}
    finally:
        broker.kill9()
    reports = [path.read_text() for path in (folder / "out").glob("report.*")]
    assert len(reports) == 3 and not [text for text in [output, broker.log_path.read_text(), *reports] if SECRET in text]
    has(run(f"{binary}-perf", "rerun", folder / "out", code=2), "omits a secret")


def test_no_error_quotes_a_password(binary, broker):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        host = f"127.0.0.1:{closed.getsockname()[1]}"
        urls = [f"http://me:{SECRET}@{host}", f"ftp://me:{SECRET}@{host}", f"me:{SECRET}@{host}", f"http://{host}/m?token={SECRET}"]
        urls += [f"http://me:{SECRET}/1@{host}", f"http://me:{SECRET},{SECRET}@{host}"]
        perf = [f"{binary}-perf", "run", *SHORT_LOAD, "-b", broker.bootstrap]
        commands = [[*perf, "--broker-metrics", url] for url in urls] + [[binary, "schema", "list", "--registry", url] for url in urls]
        commands += [[*start, "-b", f"me:{SECRET}@{host}"] for start in ([binary, "topic", "list"], perf[:2])]
        commands += [[*perf, "--command-property", f"sasl.password={SECRET}"], [*perf, urls[0], urls[0]]]
        commands += [[binary, "topic", "list", urls[0]]]
        commands += [[binary, "topic", "list", "--command-config", broker.write("servers", f"bootstrap.servers=me:{SECRET}@{host}")]]
        commands += [[binary, "mirror", "status", "--source", f"me:{SECRET}@{host}", "-b", broker.bootstrap]]
        for command in commands:
            done = subprocess.run(command, capture_output=True, text=True, timeout=60)
            assert done.returncode in (1, 2) and SECRET not in done.stdout + done.stderr, done
