"""`capture`, `run` and `migrate check` against the Kafka releases that people migrate from."""

import json
import subprocess

import pytest
from harness.local_cluster import run
from harness.old_kafka import VERSIONS, OldKafka
from known_load import Stream, capture, loaded
from pytest import approx
from testkit.cluster import has

pytestmark = pytest.mark.long

ORDERS = Stream("orders", 2, 200, 500, is_keyed=True, groups=1)
LOGS = Stream("logs", 1, 200, 1000, codec="lz4", linger_ms=50)
SHORT = "--warmup 0s --duration 3s --baseline-seconds 0s --read-duration 0s".split()
SAMPLED = "bytes, batches and markers"
# The rights in perf/CAPTURE.md.
RIGHTS = [("--topic", "*", "Read"), ("--topic", "*", "DescribeConfigs"), ("--group", "*", "Describe"), ("--cluster", "Describe")]


def findings(binary, file):
    command = [binary, "migrate", "check", "--json", "--command-config", file]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)


@pytest.mark.parametrize("version", VERSIONS)
def test_a_release_is_captured_with_the_documented_rights_replayed_and_checked(binary, folder, version):
    with OldKafka(version, folder / "kafka", users=["capture"]) as kafka:
        admin = kafka.client_properties("admin")
        for *resource, operation in RIGHTS:
            acl = [*resource, "--operation", operation]
            if version == "1.1":
                place = ["--authorizer-properties", f"zookeeper.connect=127.0.0.1:{kafka.zookeeper.port}"]
                kafka.tool("kafka.admin.AclCommand", *place, "--add", "--allow-principal", "User:capture", *acl)
            else:
                run(binary, "acl", "add", "--principal", "User:capture", *acl, "--command-config", admin)
        run(binary, "topic", "create", "idle", "--command-config", admin)
        with loaded(kafka.bootstrap, [ORDERS, LOGS], folder, commit_ms=200):
            found = capture(binary, folder / "capture", "--command-config", kafka.client_properties("capture"), "--duration", "6s")
        idle, logs, orders = found["topics"].values()
        assert (idle["partitions"], idle["size_bytes"], idle["retention_ms"]) == (1, 0, 604_800_000)
        assert (logs["codec"], logs["readers"], logs["record_bytes"]) == ("lz4", 0, approx(1000))
        # On a busy machine the consumer lags, so its share is not asserted.
        assert orders["record_bytes"] == approx(510) and orders["readers"] > 0 and orders["size_bytes"] > 0

        replay = [folder / "capture/workload.yaml", "-b", kafka.secure_bootstrap, "--command-config", admin, *SHORT]
        has(run(f"{binary}-perf", "run", *replay, "--out", folder / "replay"), "Audit: passed", "class orders")

        checked = findings(binary, admin)
        assert (checked["unread"], checked["checked"]["acls"]) == (0, len(RIGHTS)), checked
        has(str(checked), "set log.message.timestamp.after.max.ms=9223372036854775807")
        lacking = {finding["area"] for finding in checked["findings"] if "this Kafka lacks" in finding["problem"]}
        assert lacking == ({"users", "quotas"} if version in ("1.1", "2.3") else set())


def test_corelog_produce_keeps_to_the_topics_limit_on_a_release_that_lists_no_rights(binary, folder):
    (folder / "lines").write_text(f"{'x' * 99}\n" * 1000)
    with OldKafka("1.1", folder / "kafka", settings=["message.max.bytes=10000"]) as kafka:
        run(binary, "topic", "create", "small", "-b", kafka.bootstrap)
        run(binary, "produce", "small", "--file", folder / "lines", "-b", kafka.bootstrap)
        assert run(binary, "consume", "small", "--until-end", "-b", kafka.bootstrap).count("x" * 99) == 1000


def test_a_pinned_message_format_is_named_and_costs_few_bytes(binary, folder):
    with OldKafka("2.3", folder / "kafka", settings=["log.message.format.version=0.10.2"]) as kafka:
        with loaded(kafka.bootstrap, [Stream("old", 1, 500, 1000)], folder):
            found = capture(binary, folder / "capture", "-b", kafka.bootstrap, "--duration", "6s")
        refused = [finding for finding in findings(binary, kafka.client_properties())["findings"] if finding["verdict"] == "refused"]
    old = found["topics"]["old"]
    has(old["unknown"][SAMPLED], "message format v1")
    assert old["offsets_per_s"] > 0 and found["cost"]["requests"]["Fetch"] == 1
    assert [finding["subjects"] for finding in refused if "format v1" in finding["problem"]] == [["broker 1"], ["old"]]


@pytest.mark.parametrize("version", ["2.3", "3.9"])
def test_a_capture_samples_within_a_consumer_quota_and_says_so(binary, folder, version):
    with OldKafka(version, folder / "kafka") as kafka:
        kafka.set_quota("consumer_byte_rate=30000")
        with loaded(kafka.bootstrap, [Stream("bulk", 2, 1000, 1000)], folder):
            found = capture(binary, folder / "capture", "-b", kafka.bootstrap, "--duration", "18s")
    assert found["complete"] and found["topics"]["bulk"]["record_bytes"] == approx(1000)
    has(str(found["warnings"]), "enforced a quota.*consumer_byte_rate")
    assert "did not answer" not in str(found)


def test_offsets_are_set_for_a_new_group_where_the_new_group_protocol_is_advertised_but_off(binary, folder):
    with OldKafka("3.9", folder / "kafka") as kafka:
        run(binary, "topic", "create", "orders", "-b", kafka.bootstrap)
        run(binary, "group", "reset-offsets", "new", "--topic", "orders", "--to-earliest", "--yes", "-b", kafka.bootstrap)
        has(run(binary, "group", "describe", "new", "-b", kafka.bootstrap), "orders")
