"""What clients with few or no rights get from a broker with an authorizer."""

import json
import re

from harness.local_cluster import OPENER, run, until
from harness.schema_wire import SchemaWire, error_codes, values_of
from testkit.acl_requests import AUTHORIZER, CLIENT_HOST, FIRST_VERSIONS, SETTINGS, TOPIC_DENIED, Admin, Target, acl, api_of, requests

from .authorization import started

NEEDS_NO_RIGHT = {"ApiVersions", "SaslHandshake", "SaslAuthenticate"}
INVALID_REQUEST, UNKNOWN_TOPIC_ID = 42, 100


def metric(broker, name):
    with OPENER.open(f"http://127.0.0.1:{broker.admin_port}/metrics", timeout=10) as page:
        return sum(map(float, re.findall(rf"^corelog_{name}{{\S+ (\S+)$", page.read().decode(), re.M)))


def expected_codes(case, version, code):
    # DescribeLogDirs has a top-level error code from version 3 on.
    return set() if code is None or (case == "DescribeLogDirs" and version < 3) else {code}


def test_a_client_without_rights_is_denied_every_version_of_every_api(binary, folder):
    with started(binary, folder, SETTINGS) as broker, Admin(broker.bootstrap) as admin, SchemaWire(broker.bootstrap, CLIENT_HOST) as client:
        secret = admin.create("secret")
        present, absent = requests(secret), requests(Target("absent"))
        untested = set(client.versions) - NEEDS_NO_RIGHT - set(map(api_of, present))
        assert not untested, f"these APIs need a rule in the gate and a request in acl_requests.py: {untested}"

        def state():
            cases = ("Metadata of all", "ListOffsets", "OffsetFetch of all", "DescribeGroups")
            return [admin.must(api_of(case), present[case][1]) for case in cases], admin.acl_count()

        before = state()
        for case, (code, body) in present.items():
            api = api_of(case)
            for version in client.versions.get(api, []):
                if version < FIRST_VERSIONS.get(case, 0):
                    continue
                response = client.ask(api, body, version)
                assert error_codes(response) == expected_codes(case, version, code), (case, version, response)
                if code is None or "by id" in case or "of all" in case:
                    assert not {"secret"} & set(values_of(response, "Name")), (case, version, response)
                    assert code or "secret" not in repr(response), (case, version, response)
                of_absent = client.ask(api, absent[case][1], version)
                if "by id" in case or (case in ("Produce", "Fetch") and version >= 13):
                    assert error_codes(of_absent) == {UNKNOWN_TOPIC_ID}, (case, version, of_absent)
                elif not (api == "Produce" and version >= 13):
                    assert repr(of_absent).replace("absent", "secret") == repr(response), (case, version, response, of_absent)
        assert state() == before

        until("a denial is logged", lambda: re.search("access denied.*Write.*Topic.*secret", broker.log_path.read_text()))
        denial_count, log = metric(broker, "authorization_denials_total"), broker.log_path.read_text()
        assert denial_count > 400, denial_count
        assert 0 < log.count("access denied") < 20, log
        assert re.search(r"access denied.*User:ANONYMOUS.*127\.0\.0\.2.*Write.*Topic.*secret", log), log


def test_corelog_produce_causes_no_denial_for_a_user_who_may_not_describe_configs(binary, folder):
    with started(binary, folder, SETTINGS) as broker, Admin(broker.bootstrap) as admin:
        admin.create("orders")
        admin.grant(acl("Topic", "DescribeConfigs", "orders", host="*", allows=False))
        (folder / "lines").write_text("a\n")
        run(binary, "produce", "orders", "--file", folder / "lines", "--bootstrap", broker.bootstrap)
        assert metric(broker, "authorization_denials_total") == 0


def test_a_removed_acl_holds_for_open_connections_long_polls_and_fetch_sessions(binary, folder):
    with started(binary, folder, SETTINGS) as broker, Admin(broker.bootstrap) as admin, SchemaWire(broker.bootstrap, CLIENT_HOST) as client:
        target, kept = admin.create("orders"), admin.create("kept")
        produce, fetch = (requests(target)[case][1] for case in ("Produce", "Fetch"))
        admin.grant(acl("Topic", "Read", "kept", host="127.0.0.2/32"))

        def fetch_from_end():
            end = values_of(admin.must("ListOffsets", fetch), "Offset")[0]
            topic = fetch["Topics"][0]
            return fetch | {"MinBytes": 1, "Topics": [topic | {"Partitions": [topic["Partitions"][0] | {"FetchOffset": end}]}]}

        admin.grant(acl("Topic", "Write", "ord", is_prefixed=True))
        assert not error_codes(client.ask("Produce", produce))
        assert error_codes(client.ask("Fetch", fetch)) == {TOPIC_DENIED}
        admin.revoke()
        assert error_codes(client.ask("Produce", produce)) == {TOPIC_DENIED}

        for version in (12, 18):
            admin.grant(acl("Topic", "Read", "orders"))
            assert values_of(client.ask("Fetch", fetch, version), "Records")[0]
            client.send("Fetch", fetch_from_end() | {"MaxWaitMs": 50_000}, version)
            until("the fetch waits", lambda: metric(broker, "fetches_waiting") == 1)
            admin.revoke()
            admin.must("Produce", produce)
            response = client.receive("Fetch", version)
            assert error_codes(response) == {TOPIC_DENIED} and not any(values_of(response, "Records")), response

            admin.grant(acl("Topic", "Read", "orders"))
            session = {"SessionId": client.ask("Fetch", fetch_from_end() | {"SessionEpoch": 0}, version)["SessionId"]}
            assert session["SessionId"]
            for epoch in (1, 2):
                assert client.ask("Fetch", session | {"SessionEpoch": epoch}, version)["Responses"] == []
            admin.revoke()
            assert error_codes(client.ask("Fetch", session | {"SessionEpoch": 3}, version)) == {TOPIC_DENIED}
            assert error_codes(client.ask("Fetch", fetch | {"ReplicaId": 1}, 12)) == {INVALID_REQUEST}
        assert values_of(client.ask("Fetch", requests(kept)["Fetch"][1]), "Records")[0]


def test_corelog_acl_adds_lists_and_removes_acls_that_outlast_a_kill(binary, folder):
    with started(binary, folder, [AUTHORIZER, "super.users=User:ANONYMOUS"]) as broker:

        def command(*arguments, code=0):
            return run(binary, "acl", *arguments, "-b", broker.bootstrap, code=code)

        def listed(*arguments):
            return [" ".join(found.values()) for found in json.loads(command("list", "--json", *arguments))]

        command("add", "--principal", "User:ann", "--topic", "orders", "--group", "billing", "--consumer")
        command("add", "--principal", "User:bob", "--topic", "ord", "--prefixed", "--operation", "write", "--deny", "--host", "10.0.0.0/8")
        command("add", "--principal", "User:bob", "--cluster", "--operation", "describe-configs")
        broker.kill9()
        broker.start()
        denial, group = "Topic Prefixed ord User:bob 10.0.0.0/8 Write Deny", "Group Literal billing User:ann * Read Allow"
        of_topic = ["Topic Literal orders User:ann * Read Allow", "Topic Literal orders User:ann * Describe Allow"]
        assert listed("--topic", "orders") == [*of_topic, denial]
        assert "dry run" in command("remove", "--topic", "orders") and len(listed()) == 5
        command("remove", "--topic", "orders", "--yes")
        assert listed() == [denial, group, "Cluster Literal kafka-cluster User:bob * DescribeConfigs Allow"]
        command("remove", "--principal", "User:bob", "--yes")
        assert listed() == [group]

        assert "User:NAME" in command("add", "--principal", "ann", "--topic", "t", "--producer", code=2)
        assert "no operation" in command("add", "--principal", "User:ann", "--topic", "t", code=2)
        assert "host names" in command("add", "--principal", "User:ann", "--topic", "t", "--producer", "--host", "localhost", code=2)
        assert "--principal" in command("remove", "--yes", code=2)
        assert "must not be empty" in command("add", "--principal", "User:ann", "--topic", "", "--producer", code=1)
        assert "limit of 4096" in command("add", "--principal", "User:ann", "--group", "g" * 5000, "--operation", "Read", code=1)
        assert listed() == [group]
