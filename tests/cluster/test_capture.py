"""corelog-perf capture, and the sizing and the replay of what it wrote."""

import json
import signal
import subprocess
import time

import pytest
from confluent_kafka import Producer
from harness.local_cluster import run
from harness.secured import AUTHORIZER, PASSWORD, USER, SecuredBroker
from known_load import SECRET, WAIT_S, Stream, capture, create_topics, loaded
from pytest import approx
from testkit.cluster import has

BROKER = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2"]
ORDERS = Stream("orders", 4, 400, 500, is_keyed=True, hot_key_share=0.6, groups=2)
LOGS = Stream("logs", 2, 400, 1000, codec="zstd", linger_ms=50)
PAYMENTS = Stream("payments", 1, 40, 200, transaction_records=4)
SHORT = "--warmup 0s --duration 2s --baseline-seconds 0s --read-duration 0s".split()
READS = {"Metadata", "ListOffsets", "Fetch", "ListGroups", "OffsetFetch", "ConsumerGroupDescribe"}


def assert_absent(folder, *words):
    assert not [(path.name, word) for path in folder.iterdir() for word in words if word in path.read_text()]


def test_a_capture_describes_the_load_without_its_contents_and_is_sized_and_replayed(start_cluster, binary, folder):
    bootstrap, perf, out = start_cluster(1, BROKER).bootstrap, f"{binary}-perf", folder / "capture"
    create_topics(bootstrap, {"idle": 3})
    with loaded(bootstrap, [ORDERS, LOGS, PAYMENTS], folder, commit_ms=200):
        found = capture(binary, out, "-b", bootstrap, "--duration", "3s")
    idle, logs, orders, payments = found["topics"].values()
    assert (idle["partitions"], idle["stored_bytes_per_s"], idle["retention_ms"]) == (3, 0, 604_800_000)
    assert (logs["codec"], logs["readers"], logs["record_bytes"]) == ("zstd", 0, approx(1000))
    assert (orders["record_bytes"], orders["keyed_share"], round(orders["readers"])) == (approx(510), 1, 2)
    assert orders["hottest_partition_share"] == approx(0.7, abs=0.1)
    assert payments["records_per_s"] / payments["transactions_per_s"] == approx(4, abs=1)
    assert all(api in READS or api.startswith("Describe") for api in found["cost"]["requests"])
    assert_absent(out, SECRET, "127.0.0.1")

    has(run(perf, "size", "--load", out, "--disk-space", "1TB"), "You need 1 broker", "Topics: orders has", "peak of 3 topics is unknown")
    has(run(perf, "size", "--load", out / "workload.yaml", "--disk-space", "1TB"), "You need 1 broker", "Topics: orders has")
    has(run("env", f"CORELOG_BOOTSTRAP={bootstrap}", perf, "run", out / "workload.yaml", code=2), "needs --bootstrap")
    has(run(perf, "run", out / "workload.yaml", "-b", bootstrap, *SHORT, "--out", folder / "replay"), "Audit: passed", "class payments")
    has(run(perf, "size", "--load", out, "--from", folder / "replay", "--disk-space", "1TB"), "measured: ")


def test_a_missing_right_gives_unknown_with_its_remedy_over_tls_and_sasl(binary, folder):
    with SecuredBroker(binary, folder, [AUTHORIZER, "super.users=User:ANONYMOUS"]) as broker:
        plain = broker.addresses["PLAINTEXT"]
        run(binary, "acl", "add", "--principal", f"User:{USER}", "--topic", "logs", "--operation", "Describe", "-b", plain)
        create_topics(plain, {"invisible": 1})
        properties = broker.write_properties("client", broker.java_properties("SASL_SSL", "PLAIN"))
        with loaded(plain, [LOGS], folder):
            found = capture(binary, folder / "capture", "--command-config", properties, "--duration", "2s", "--anonymize")
    (logs,) = found["topics"].values()
    assert logs["offsets_per_s"] > 0
    assert {logs[field] for field in ["stored_bytes_per_s", "transactions_per_s", "size_bytes", "retention_ms", "readers"]} == {None}
    has(str(logs["unknown"]), "allow Read on the topic", "allow DescribeConfigs", "allow Describe on the cluster")
    assert_absent(folder / "capture", PASSWORD, "logs")


@pytest.mark.long
def test_the_budget_holds_and_the_history_gives_the_peak(start_cluster, binary, folder):
    bootstrap = start_cluster(1, BROKER).bootstrap
    create_topics(bootstrap, {"hourly": 1, "backfill": 1})
    producer = Producer({"bootstrap.servers": bootstrap})

    def send(topic, count, hours_ago):
        for _ in range(count):
            producer.produce(topic, b"x", timestamp=int((time.time() - hours_ago * 3600) * 1000))
        producer.flush(WAIT_S)

    for topic in ("hourly", "backfill"):
        for count, hours_ago in [(10, 3.5), (360, 2.5), (7200, 1.5)]:
            send(topic, count, hours_ago)
    command = [f"{binary}-perf", "capture", "-b", bootstrap, "--duration", "6s", "--budget", "100KB/s", "--out", folder / "capture"]
    with loaded(bootstrap, [Stream("bulk", 4, 1000, 2000)], folder), subprocess.Popen(command) as process:
        while process.poll() is None:
            send("hourly", 1, 0)
            send("backfill", 1, 1.2)
            time.sleep(0.1)
    found = json.loads((folder / "capture/capture.json").read_text())
    backfill, bulk, hourly = found["topics"].values()
    assert found["cost"]["fetched_bytes"] <= 100_000 * found["seconds"] + 10 * bulk["batch_bytes"]
    assert bulk["record_bytes"] == approx(2000) and bulk["sampled_share"] < 0.1
    assert hourly["history"]["hourly_offsets_per_s"][1:] == [2, 0.1]
    assert backfill["records_per_s"] > 0 and backfill["history"] is None


@pytest.mark.long
def test_a_capture_outlasts_a_broker_and_a_topic_and_ctrl_c_keeps_it(start_cluster, binary, folder):
    cluster, out = start_cluster(3, BROKER), folder / "capture"
    survivor = cluster.clients[2]
    create_topics(survivor, {"deleted": 1}, 3)
    command = [f"{binary}-perf", "capture", "-b", cluster.clients[1], "--duration", "10m", "--out", out]
    with (
        loaded(survivor, [ORDERS], folder, commit_ms=200, replicas=3),
        subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process,
    ):
        has(process.stderr.readline(), "capturing")
        run(binary, "topic", "delete", "deleted", "-b", survivor)
        cluster.script("kill", 1)
        for _ in range(3):
            has(process.stderr.readline(), r"\d+ s: ")
        process.send_signal(signal.SIGINT)
        assert process.wait() == 0
    found = json.loads((out / "capture.json").read_text())
    assert not found["complete"] and list(found["topics"]) == ["orders"]
    assert all(found["topics"]["orders"]["partition_offsets_per_s"])

    sides = [f"--{side}={side}={start_cluster(1, BROKER).bootstrap}" for side in "ab"]
    flags = ["--runs", 1, "--warm", "0s", "--out", folder / "versus", "--", out / "workload.yaml", "--rate", "max,10%", *SHORT]
    has(run(f"{binary}-perf", "versus", *sides, *flags), "too small for the workload's replication factor", "throughput")
