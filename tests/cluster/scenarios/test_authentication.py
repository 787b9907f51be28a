"""SASL logins on one broker: what is accepted, what is refused, and what is logged."""

import contextlib
import json
import subprocess
import time

from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka import admin as kafka_admin
from harness.group_wire import API_VERSIONS, METADATA, blob, int32
from harness.local_cluster import until
from testkit.sasl_wire import (
    ILLEGAL_SASL_STATE,
    OAUTHBEARER,
    PLAIN,
    SASL_AUTHENTICATE,
    SASL_AUTHENTICATION_FAILED,
    SECRET,
    SHA_256,
    SHA_512,
    UNSUPPORTED_SASL_MECHANISM,
    SaslWire,
    Scram,
    bearer,
    plain,
    sasl_broker,
)
from testkit.token_issuer import TokenIssuer

from .authentication import ALL, ENABLE_ALL, librdkafka_config, logged


def first_outcome(config):
    """The error of one produced record, or the first error of its connection."""
    outcomes = []
    producer = Producer(config | {"error_cb": outcomes.append})
    producer.produce("logins", b"record", on_delivery=lambda error, _: outcomes.append(error))
    until("a delivery or an error", lambda: producer.poll(0.02) is not None and outcomes)
    producer.purge()
    return outcomes[0]


def test_librdkafka_logs_in_with_each_mechanism_and_learns_of_a_refusal(binary, folder):
    with TokenIssuer(folder) as issuer, sasl_broker(binary, folder, ENABLE_ALL, *issuer.settings) as broker:
        subprocess.run([binary, "topic", "create", "logins", "-b", broker.bootstrap], check=True, capture_output=True)
        for mechanism in ALL:
            assert first_outcome(librdkafka_config(broker, mechanism, token=issuer.token())) is None, mechanism
            error = first_outcome(librdkafka_config(broker, mechanism, password="wrong", token=issuer.token(aud="other")))
            assert error.code() == KafkaError._AUTHENTICATION, (mechanism, error)
        assert broker.count("logins") >= len(ALL) and broker.count("logins_failed") >= len(ALL)
        logged(broker, "wrong password for user")


def test_nothing_is_served_before_a_login(binary, folder):
    with sasl_broker(binary, folder, "sasl.server.login.timeout.ms=1000") as broker:
        silent = broker.connect()
        with broker.connect() as wire:
            assert wire.ask(API_VERSIONS, 99, b"\0").int16() == 35
            assert wire.ask(API_VERSIONS, 0, b"").int16() == 0
            assert not wire.is_served()
        logged(broker, "Metadata arrived before a login")
        with broker.connect() as wire:
            assert wire.handshake("GSSAPI") == (UNSUPPORTED_SASL_MECHANISM, ALL[:3]) and wire.is_closed()
        with broker.connect() as wire:
            assert wire.authenticate(plain("bob")).error == ILLEGAL_SASL_STATE and wire.is_closed()
        with broker.connect() as wire:
            assert [wire.handshake(PLAIN)[0], wire.handshake(PLAIN)[0]] == [0, ILLEGAL_SASL_STATE] and wire.is_closed()
        with broker.connect() as wire:
            assert [wire.handshake(PLAIN)[0], wire.ask(API_VERSIONS, 0, b"").int16()] == [0, ILLEGAL_SASL_STATE] and wire.is_closed()
        with broker.connect() as wire:
            wire.socket.sendall(int32(600_000))
            assert wire.is_closed()
        logged(broker, "a frame of 600000 bytes")
        with broker.connect() as wire:
            assert wire.start(PLAIN, plain("bob", acting_as="eve")).error == SASL_AUTHENTICATION_FAILED
        with broker.connect() as wire:
            # A request that follows the last login message at once is served.
            wire.handshake(PLAIN)
            wire.send(SASL_AUTHENTICATE, 0, blob(plain("bob")))
            wire.send(METADATA, 1, int32(0))
            assert wire.receive().int16() == 0 and wire.receive().int32() == 1
            assert wire.handshake(PLAIN) == (ILLEGAL_SASL_STATE, []) and wire.is_served()
        with SaslWire(broker.bootstrap) as wire:
            assert wire.handshake(PLAIN) == (ILLEGAL_SASL_STATE, [])
            assert wire.authenticate(plain("bob")).error == ILLEGAL_SASL_STATE and wire.is_served()
        bare_frames_follow_handshake_0(broker)
        with silent:
            assert silent.is_closed()
        logged(broker, "no login within sasl.server.login.timeout.ms")


def bare_frames_follow_handshake_0(broker):
    with broker.connect() as wire:
        assert wire.handshake(PLAIN, 0)[0] == 0 and wire.bare(plain("bob")) == b"" and wire.is_served()
    with broker.connect() as wire:
        assert wire.handshake(PLAIN, 0)[0] == 0 and wire.bare(plain("bob", "wrong")) is None
    with broker.connect() as wire:
        exchange = Scram(SHA_512, "alice", SECRET)
        wire.handshake(SHA_512, 0)
        assert wire.bare(exchange.final(wire.bare(exchange.first))).startswith(b"v=") and wire.is_served()


def test_a_replayed_or_incomplete_scram_exchange_is_refused(binary, folder):
    with sasl_broker(binary, folder) as broker:
        exchange = Scram(SHA_256, "alice", SECRET)
        with broker.connect() as wire:
            recorded = exchange.final(wire.start(SHA_256, exchange.first).message)
            assert wire.authenticate(recorded).error == 0

        def with_nonce(prefix, suffix=b""):
            return lambda challenge: exchange.final(challenge, nonce=prefix + challenge.split(b",")[0].removeprefix(b"r=") + suffix)

        # librdkafka before 2.6.1 repeats its own nonce.
        with broker.connect() as wire:
            repeated = with_nonce(exchange.nonce)(wire.start(SHA_256, exchange.first).message)
            assert wire.authenticate(repeated).error == 0 and wire.is_served()
        for final in [
            lambda _: recorded,
            lambda _: repeated,
            with_nonce(b"x"),
            with_nonce(exchange.nonce * 2),
            with_nonce(b"", exchange.nonce),
            lambda challenge: exchange.final(challenge, nonce=exchange.nonce),
            lambda challenge: exchange.final(challenge)[:-4],
            lambda challenge: exchange.final(challenge).split(b",p=")[0],
            lambda _: b"",
        ]:
            with broker.connect() as wire:
                answer = wire.authenticate(final(wire.start(SHA_256, exchange.first).message))
                assert answer.error == SASL_AUTHENTICATION_FAILED and wire.is_closed()
        logged(broker, "wrong nonce")
        with broker.connect() as wire:
            assert wire.start(SHA_256, exchange.first).error == 0 and not wire.is_served()

        def seen_by(user):
            with broker.connect() as wire:
                guess = Scram(SHA_256, user, "wrong")
                challenge = wire.start(SHA_256, guess.first).message
                return challenge.split(b",", 1)[1], wire.authenticate(guess.final(challenge))

        known, unknown = seen_by("alice"), seen_by("nobody")
        assert unknown == seen_by("nobody") and unknown[0] != seen_by("other")[0]
        assert (len(known[0]), known[1]) == (len(unknown[0]), unknown[1]), "a client cannot tell whether a user exists"


def test_only_a_signed_current_token_for_this_audience_logs_in(binary, folder):
    with TokenIssuer(folder) as issuer, sasl_broker(binary, folder, ENABLE_ALL, *issuer.settings) as broker:
        header, _, signature = issuer.token().split(".")
        for token, cause in [
            (issuer.token("none"), "unsigned"),
            (issuer.token(exp=time.time() - 60), "expired"),
            (issuer.token(aud="other"), "expected.audience"),
            (issuer.token(iss="other"), "expected.issuer"),
            (f"{header}.{issuer.token(sub='admin').split('.')[1]}.{signature}", "signature is wrong"),
        ]:
            with broker.connect() as wire:
                assert json.loads(wire.start(OAUTHBEARER, bearer(token)).message) == {"status": "invalid_token"}
                assert wire.authenticate(bearer(issuer.token())).error == SASL_AUTHENTICATION_FAILED and wire.is_closed()
            logged(broker, cause)
            assert token not in broker.log_path.read_text()
        with broker.connect() as wire:
            assert wire.start(OAUTHBEARER, bearer(issuer.token(), "admin")).error == SASL_AUTHENTICATION_FAILED
        issuer.rotate()
        with broker.connect() as wire:
            answer = wire.start(OAUTHBEARER, bearer(issuer.token(groups="g" * 30_000), "carol"))
            assert answer[:3] == (0, None, b"") and 0 < answer.lifetime_ms <= 600_000 and wire.is_served()
        with broker.connect() as wire:
            assert wire.start(OAUTHBEARER, bearer(issuer.token(key_id="unknown"))).message and not wire.is_served()
        assert issuer.request_count == 2, "one load at start, and one for the first unknown key"


def test_a_session_ends_unless_the_same_user_logs_in_again(binary, folder):
    with sasl_broker(binary, folder, "connections.max.reauth.ms=1500") as broker, contextlib.ExitStack() as stack:
        renewed, expired, other_user, other_mechanism, wrong = wires = [stack.enter_context(broker.connect()) for _ in range(5)]
        assert [wire.start(PLAIN, plain("bob")).lifetime_ms for wire in wires] == [1500] * len(wires)
        attempts = [(other_user, PLAIN, plain("eve")), (other_mechanism, SHA_256, b""), (wrong, PLAIN, plain("bob", "x"))]
        for wire, mechanism, message in attempts:
            assert wire.start(mechanism, message).error == SASL_AUTHENTICATION_FAILED and wire.is_closed()
        time.sleep(1.5)
        assert not expired.is_served()
        assert renewed.start(PLAIN, plain("bob")).lifetime_ms == 1500
        assert renewed.handshake(PLAIN)[0] == ILLEGAL_SASL_STATE, "at most one re-authentication a second"
        assert renewed.is_served()
        assert (broker.count("reauthentications"), broker.count("sessions_expired")) == (1, 1)


def test_users_are_managed_online_and_a_deleted_initial_user_stays_deleted(binary, folder):
    with sasl_broker(binary, folder) as broker:

        def user(*arguments, stdin="", code=0):
            done = subprocess.run([binary, "user", *arguments, "-b", broker.bootstrap], input=stdin, capture_output=True, text=True)
            assert done.returncode == code and SECRET not in done.stdout + done.stderr, done
            return done.stdout + done.stderr

        user("create", "dave", "--mechanism", SHA_512, "--iterations", "5000", stdin=f"{SECRET} ä\n")
        assert [broker.accepts(mechanism, "dave", f"{SECRET} ä") for mechanism in ALL[:3]] == [True, False, True]
        assert {"user": "dave", "mechanism": SHA_512, "iterations": 5000} in json.loads(user("list", "--json"))
        assert "already exists" in user("create", "dave", stdin="x", code=1)
        assert "does not exist" in user("alter", "nobody", stdin="x", code=1)
        assert "expected one line" in user("create", "empty", code=1)
        (folder / "password").write_text(f"new-{SECRET}\n")
        user("alter", "alice", "--password-file", folder / "password")
        broker.kill9()
        broker.start()
        for mechanism in ALL[:3]:
            assert broker.accepts(mechanism, "alice", f"new-{SECRET}") and not broker.accepts(mechanism, "alice")
        librdkafka_manages_credentials(broker)
        user("delete", "alice")
        user("delete", "dave")
        broker.stop()
        broker.start()
        assert json.loads(user("list", "--json")) == [] and not broker.accepts(SHA_256, "alice")


def librdkafka_manages_credentials(broker):
    admin = kafka_admin.AdminClient(librdkafka_config(broker, PLAIN, "bob"))
    sha_256 = kafka_admin.ScramMechanism.SCRAM_SHA_256

    def code(futures):
        try:
            [future.result(20) for future in futures.values()]
        except KafkaException as error:
            return error.args[0].code()
        return 0

    def upsertion(iterations):
        return kafka_admin.UserScramCredentialUpsertion("frank", kafka_admin.ScramCredentialInfo(sha_256, iterations), SECRET.encode())

    alter, deletion = admin.alter_user_scram_credentials, kafka_admin.UserScramCredentialDeletion("frank", sha_256)
    assert [code(alter([upsertion(count)])) for count in (4095, 16385)] == [KafkaError.UNACCEPTABLE_CREDENTIAL] * 2
    assert code(alter([upsertion(4096), deletion])) == KafkaError.DUPLICATE_RESOURCE
    assert code(alter([deletion])) == code(admin.describe_user_scram_credentials(["frank"])) == KafkaError.RESOURCE_NOT_FOUND
    assert code(alter([upsertion(4096)])) == 0 and broker.accepts(SHA_256, "frank")
    assert sorted(admin.describe_user_scram_credentials().result(20)) == ["alice", "dave", "frank"]
    assert code(alter([deletion])) == 0 and not broker.accepts(SHA_256, "frank")
