"""Connection limits, JAAS files, key sets over HTTPS and long sessions. These checks wait for timers, so they run only when named."""

import contextlib
import json
import os
import pty
import select
import struct
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer
from harness.certificates import Authority
from harness.group_wire import array, string
from harness.local_cluster import LocalCluster, run, until
from testkit.sasl_wire import OAUTHBEARER, PLAIN, PLAIN_USERS, SECRET, SHA_256, SaslBroker, SaslWire, bearer, plain, sasl_broker
from testkit.token_issuer import TokenIssuer

from scenarios.authentication import ENABLE_ALL, librdkafka_config, logged

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

ALTER_CLIENT_QUOTAS = 49


def is_served(address):
    with SaslWire(address) as wire:
        return wire.is_served()


def test_idle_sockets_cannot_lock_out_a_client_that_logs_in(binary, folder):
    with sasl_broker(binary, folder, "max.connections=100") as broker, contextlib.ExitStack() as stack:
        established = stack.enter_context(broker.connect())
        established.start(PLAIN, plain("bob"))
        for _ in range(150):
            stack.enter_context(broker.connect()).handshake(PLAIN)
        assert broker.accepts(SHA_256, "alice") and established.is_served()
        logged(broker, "this was the oldest")


def test_the_connection_limits_count_connections_that_have_not_logged_in(binary, folder):
    for limit in ["max.connections", "max.connections.per.ip", "listener.name.sasl_plaintext.max.connections"]:
        with sasl_broker(binary, folder, f"{limit}=3") as broker, contextlib.ExitStack() as stack:
            wires = [stack.enter_context(broker.connect()) for _ in range(3)]
            assert [wire.handshake(PLAIN)[0] for wire in wires] == [0] * 3
            assert stack.enter_context(broker.connect()).is_closed(), limit
            assert is_served(broker.bootstrap) == limit.startswith("listener")
            wires[0].close()
            until("a place is free", lambda: not select.select([stack.enter_context(broker.connect()).socket], [], [], 0.3)[0])


def test_connections_beyond_the_creation_rate_wait(binary, folder):
    for limit in ["max.connection.creation.rate", "listener.name.sasl_plaintext.max.connection.creation.rate"]:
        with sasl_broker(binary, folder, f"{limit}=10") as broker:
            assert all(is_served(broker.bootstrap) for _ in range(30))
            assert broker.count("connections_throttled") == 0, "the inter-broker listener is exempt"
            started = time.monotonic()
            assert all(broker.accepts(PLAIN, "bob") for _ in range(30))
            assert time.monotonic() - started >= 1.9, "10 connections pass at once, and the other 20 at 10 a second"
            run(binary, "config", "alter", "--broker", "1", "--set", f"{limit}=1000", "-b", broker.bootstrap)
            time.sleep(1.2)
            throttled_count = broker.count("connections_throttled")
            assert all(broker.accepts(PLAIN, "bob") for _ in range(30)) and broker.count("connections_throttled") == throttled_count


def test_an_address_over_its_rate_quota_is_disconnected(binary, folder):
    with sasl_broker(binary, folder) as broker, SaslWire(broker.bootstrap) as admin:

        def set_quota(address, rate):
            entry = array([string("ip") + string(address)]) + array([string("connection_creation_rate") + struct.pack(">d?", rate, False)])
            reader = admin.ask(ALTER_CLIENT_QUOTAS, 0, array([entry]) + b"\0")
            assert reader.take(">iih") == (0, 1, 0)

        def served_of_20():
            with contextlib.ExitStack() as stack:
                return sum(wire.is_served() for wire in [stack.enter_context(SaslWire(broker.bootstrap)) for _ in range(20)])

        set_quota(None, 5)
        assert 5 <= served_of_20() < 20 and admin.is_served()
        logged(broker, "connection_creation_rate")
        set_quota("127.0.0.1", 1000)
        time.sleep(1)
        assert served_of_20() == 20


def test_plain_users_come_from_the_jaas_file_in_kafka_opts(binary, folder):
    jaas = folder / "jaas.conf"
    jaas.write_text(f"KafkaServer {{ {PLAIN_USERS} }};\nsasl_plaintext.KafkaServer {{ {PLAIN_USERS.replace('eve', 'ann')} }};\n")
    broker = SaslBroker(binary, folder, [])
    command = [binary, "broker", "--config-from-env", "--data", broker.data_dir]
    command += [f"--set={setting}" for setting in broker.settings if "jaas" not in setting]
    refused = subprocess.run(command + ["--set=sasl.enabled.mechanisms=PLAIN"], capture_output=True, text=True, timeout=60)
    assert refused.returncode == 1 and "PLAIN has no users" in refused.stderr, refused
    with open(broker.log_path, "wb") as log:
        environment = os.environ | {"KAFKA_OPTS": f"-Xmx1g -Djava.security.auth.login.config={jaas}"}
        broker.process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
    try:
        broker.wait_until_ready()
        assert [broker.accepts(PLAIN, user) for user in ("bob", "ann", "eve")] == [True, True, False]
    finally:
        broker.stop()


def test_keys_come_only_from_a_trusted_https_server_and_outlast_its_outage(binary, folder):
    authority, other = Authority(folder / "ca"), Authority(folder / "other", name="Other CA")

    def settings(trusted):
        module = f'OAuthBearerLoginModule required ssl.truststore.type="PEM" ssl.truststore.location="{trusted.certificate}";'
        jaas = f"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config={module}"
        return [ENABLE_ALL, *issuer.settings, jaas, "sasl.oauthbearer.jwks.endpoint.refresh.ms=200"]

    def accepts(broker):
        return accepts_token(broker, issuer.token())

    with TokenIssuer(folder, authority.issue("issuer").keystore) as issuer:
        with sasl_broker(binary, folder, *settings(other)) as broker:
            assert not accepts(broker) and broker.accepts(PLAIN, "bob")
            logged(broker, "the certificate is not signed by a CA in the trust store")
        issuer.is_down = True
        with sasl_broker(binary, folder, *settings(authority)) as broker:
            assert not accepts(broker)
            logged(broker, "503")
            issuer.is_down = False
            until("the keys are loaded", lambda: accepts(broker))
            issuer.is_down, count = True, issuer.request_count
            until("two refreshes fail", lambda: issuer.request_count > count + 2)
            assert accepts(broker)


def accepts_token(broker, token):
    with broker.connect() as wire:
        return wire.start(OAUTHBEARER, bearer(token))[:3] == (0, None, b"")


def test_a_login_with_a_rotated_key_waits_for_a_slow_issuer_and_other_logins_do_not(binary, folder):
    with TokenIssuer(folder) as issuer, sasl_broker(binary, folder, ENABLE_ALL, *issuer.settings) as broker, ThreadPoolExecutor() as pool:
        old = issuer.token()
        issuer.rotate()
        issuer.may_answer.clear()
        rotated = pool.submit(accepts_token, broker, issuer.token())
        until("the reload starts", lambda: issuer.request_count == 2)
        threading.Timer(3, issuer.may_answer.set).start()
        assert accepts_token(broker, old) and not rotated.done()
        assert rotated.result() and issuer.request_count == 2


def test_a_reload_outlasts_the_login_that_caused_it_and_is_retried(binary, folder):
    with TokenIssuer(folder) as issuer, sasl_broker(binary, folder, ENABLE_ALL, *issuer.settings) as broker:
        old = issuer.token()
        issuer.rotate()
        issuer.may_answer.clear()
        assert not accepts_token(broker, issuer.token())
        issuer.is_down = True
        issuer.may_answer.set()
        until("the reload is retried", lambda: issuer.request_count >= 4)
        assert accepts_token(broker, old)
        issuer.is_down = False
        # A token with a known key causes no reload, so only a retry can remove that key.
        until("the old key is gone", lambda: not accepts_token(broker, old))
        assert accepts_token(broker, issuer.token())


def test_librdkafka_reauthenticates_while_it_produces(binary, folder):
    settings = [ENABLE_ALL, "connections.max.reauth.ms=2000"]
    with TokenIssuer(folder) as issuer, sasl_broker(binary, folder, *settings, *issuer.settings) as broker:
        errors = []
        configs = [librdkafka_config(broker, mechanism, token=issuer.token()) for mechanism in (PLAIN, SHA_256, OAUTHBEARER)]
        producers = [Producer(config | {"error_cb": errors.append}) for config in configs]

        def produce():
            for producer in producers:
                producer.produce("renewed", b"record", on_delivery=lambda error, _: error and errors.append(error))
                producer.poll(0)
            return broker.count("reauthentications") >= 3 * len(producers)

        until("three re-authentications each", produce)
        assert [producer.flush(20) for producer in producers] == [0] * len(producers)
        assert errors == [] and broker.count("sessions_expired") == broker.count("logins_failed") == 0, errors


def test_a_password_typed_at_the_prompt_is_not_shown(binary, folder):
    with sasl_broker(binary, folder) as broker:
        terminal, device = pty.openpty()
        command = [binary, "user", "create", "typed", "-b", broker.bootstrap]
        with subprocess.Popen(command, stdin=device, stdout=device, stderr=device) as process:
            shown = b""
            for prompt in (b"New password: ", b"Repeat it: ", b"SCRAM-SHA-512 password set"):
                while prompt not in shown:
                    assert select.select([terminal], [], [], 20)[0], shown
                    shown += os.read(terminal, 1000)
                if prompt.endswith(b": "):
                    os.write(terminal, f"{SECRET}\n".encode())
        os.close(terminal)
        os.close(device)
        assert process.returncode == 0 and SECRET.encode() not in shown and broker.accepts(SHA_256, "typed")


def test_three_nodes_create_the_initial_users_once(binary, folder):
    (folder / "users").write_text(f"alice={SECRET}\nbob={SECRET}\n")
    with LocalCluster(binary, folder / "cluster", 3, [f"sasl.scram.initial.users.file={folder / 'users'}"]) as cluster:

        def users(node):
            return {entry["user"] for entry in json.loads(run(binary, "user", "list", "--json", "-b", cluster.clients[node]))}

        assert [users(node) for node in cluster.clients] == [{"alice", "bob"}] * 3
        run(binary, "user", "delete", "alice", "-b", cluster.bootstrap)
        (folder / "users").unlink()
        cluster.script("kill", 1)
        cluster.script("restart", 1)
        until("every node has only bob", lambda: [users(node) for node in cluster.clients] == [{"bob"}] * 3)
