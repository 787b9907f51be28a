"""corelog and corelog-perf with TLS and SASL, and the secured cluster of scripts/cluster."""

import json
import pathlib
import subprocess

from harness.broker import Corelog, free_ports
from harness.certificates import Authority
from harness.local_cluster import SCRIPT, LocalCluster, run
from harness.secured import CLIENT_SECRET, ONLY_THE_USER, PASSWORD, USER, WAYS, SecuredBroker
from testkit.cluster import has

SHORT_LOAD = "--rate 2MB/s --partitions 2 --warmup 0s --read-duration 0s --baseline-seconds 0s".split()


def test_corelog_connects_in_every_way_and_names_each_misconfiguration(binary: str, folder: pathlib.Path) -> None:
    with SecuredBroker(binary, folder, ONLY_THE_USER) as broker:
        for number, way in enumerate(WAYS):
            java, librdkafka = broker.java_properties(*way), broker.librdkafka_properties(*way)
            run(binary, "topic", "create", f"t{number}", "--command-config", broker.write_properties("java", java))
            has(run(binary, "topic", "list", "--command-config", broker.write_properties("librdkafka", librdkafka)), f"t{number}")

        plain, ssl, sasl, both = (["-b", address] for address in broker.addresses.values())
        ca, other = ["--tls-ca", broker.authority.certificate], Authority(folder / "other", name="Other CA")
        login = ["--sasl-username", USER, "--sasl-password-file", broker.write("password", PASSWORD)]
        token = ["--sasl-token-file", broker.write("token", broker.issuer.token())]
        for flags in ([*both, *ca, *login], [*sasl, *token], [*ssl, *ca, "--tls-cert", broker.identity.keystore]):
            has(run(binary, "topic", "list", *flags), "t0")

        wrong_secret = broker.librdkafka_properties("SASL_SSL", "OAUTHBEARER") | {"sasl.oauthbearer.client.secret": f"{CLIENT_SECRET}!"}
        for flags, cause in [
            (ssl, "the listener uses TLS"),
            ([*plain, *ca], "check that the listener uses TLS"),
            ([*sasl, *ca], "check that the listener uses TLS"),
            ([*both, *ca], "requires a SASL login with PLAIN or SCRAM-SHA-256"),
            ([*plain, *login], "does not use SASL"),
            ([*both, "--tls-ca", other.certificate, *login], "not signed by a CA in the trust store"),
            ([*ssl, *ca], "requires a client certificate"),
            ([*ssl, *ca, "--tls-cert", other.issue(USER).keystore], "does not trust the CA of our certificate"),
            ([*ssl, *ca, "--tls-cert", broker.authority.issue("old", expired=True).keystore], "has expired"),
            ([*sasl, *login[:3], broker.write("wrong", f"{PASSWORD}!")], "the SASL login failed"),
            ([*sasl, "--sasl-token-file", broker.write("expired", broker.issuer.token(-3600))], "the SASL login failed"),
            (["--command-config", broker.write_properties("wrong-secret", wrong_secret)], "HTTP 401.*invalid_client"),
        ]:
            # consume retries an outage, so it would report a wait if it took the failure for one.
            output = run(binary, "consume", "t0", *flags, code=1)
            has(output, cause)
            assert len(output.splitlines()) == 1 and PASSWORD not in output and CLIENT_SECRET not in output, output
        has(run(binary, "topic", "list", "--command-config", folder / "absent", code=2), "cannot read .*absent")


def test_a_certificate_for_another_host_is_refused_unless_the_check_is_off(binary: str, folder: pathlib.Path) -> None:
    authority = Authority(folder / "ca")
    store = authority.issue("elsewhere", hosts=["other.example"]).keystore
    broker = Corelog(binary, folder, [f"ssl.keystore.location={store}"])
    broker.settings[0] = f"listeners=SSL://{broker.bootstrap}"
    broker.start()
    try:
        command = [binary, "topic", "list", "-b", broker.bootstrap, "--tls-ca", authority.certificate]
        has(run(*command, code=1), "is for another host")
        (folder / "unchecked").write_text("ssl.endpoint.identification.algorithm=\n")
        run(*command, "--command-config", folder / "unchecked")
    finally:
        broker.kill9()


def test_loads_outlast_their_sessions_and_their_reports_hold_no_secret(binary: str, folder: pathlib.Path) -> None:
    perf = f"{binary}-perf"
    with SecuredBroker(binary, folder, [*ONLY_THE_USER, "connections.max.reauth.ms=2000"]) as broker:
        properties = broker.java_properties("SASL_SSL", "PLAIN")
        config = broker.write_properties("client", properties)
        driver = broker.write("driver.yaml", json.dumps({"commonConfig": properties}))
        address = f"127.0.0.1:{free_ports(1)[0]}"
        with subprocess.Popen([perf, "worker", "--listen", address, "--command-config", config], stdout=subprocess.PIPE) as worker:
            try:
                assert b"listening" in worker.stdout.readline()
                flags = ["--duration=2500ms", "--driver", driver, "--workers", address, "--out", folder / "out"]
                output = run(perf, "run", *SHORT_LOAD, *flags)
            finally:
                worker.kill()
        has(output, "over SASL_SSL")
        report = json.loads((folder / "out/report.json").read_text())
        assert report["audit"]["outcome"] == "passed" and "CONNECTION_LOST" not in output, output
        assert not [path for path in (folder / "out").rglob("*.*") if PASSWORD.encode() in path.read_bytes()]
        # The commits are pipelined, so responses arrive during the new login.
        commits = "--groups 8 --connections 1 --in-flight 8 --warmup 0s --duration 2500ms".split()
        run(perf, "commits", *commits, "-b", broker.addresses["SASL_SSL"], "--command-config", config)


def test_metrics_are_scraped_over_https_with_the_login_of_the_load(binary: str, folder: pathlib.Path) -> None:
    with SecuredBroker(binary, folder, ["admin.listener.name=SASL_SSL"]) as broker:
        load = [f"{binary}-perf", "run", *SHORT_LOAD, "--duration=200ms", "--json", folder / "report.json"]
        load += ["--broker-metrics", f"https://127.0.0.1:{broker.admin_port}"]

        def config(*way: str) -> str:
            return f"--command-config={broker.write_properties('client', broker.java_properties(*way))}"

        run(*load, config("SASL_SSL", "SCRAM-SHA-256"))
        # A command line from before the admin listener inherited TLS still works.
        run(*load[:-1], f"http://127.0.0.1:{broker.admin_port}", config("SASL_SSL", "OAUTHBEARER"))
        assert "requires a login" in subprocess.run([*load, config("SSL")], capture_output=True, text=True).stderr


def test_the_cluster_script_writes_the_only_way_into_a_secure_cluster(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 2, flags=["--secure"]) as cluster:
        for name in ("client.properties", "librdkafka.properties"):
            assert (folder / name).stat().st_mode & 0o077 == 0
            has(run(binary, "topic", "create", name, "--replication-factor", 2, "--command-config", folder / name), name)
        has(run(binary, "topic", "list", "-b", cluster.bootstrap, "--tls-ca", folder / "security/ca.crt", code=1), "requires a SASL login")
    has(run(SCRIPT, "start", folder, 2, "--binary", binary, code=1), "was started with --secure")
