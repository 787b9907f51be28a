"""Tiered storage as a whole, with librdkafka and Kafka's tools, on a directory and on SeaweedFS."""

import contextlib
import json
import os
import shutil
import time

import pytest
from confluent_kafka import TopicPartition
from harness.local_cluster import WAIT_S, until
from harness.object_store import ACCESS_KEY, BUCKET, ENVIRONMENT, SECRET_KEY, Proxy, SeaweedFS, store_configs
from harness.schema_wire import SchemaWire
from harness.suite import CACHE
from harness.tiered_topic import QUICK, TieredTopic, directory_configs, log_of, preflight
from suites.java_tools import ToolProcess


@pytest.fixture(scope="class")
def server(folder):
    os.environ.update(ENVIRONMENT)
    with SeaweedFS(folder / "seaweedfs") as running:
        yield running


@pytest.fixture
def proxy(server):
    with Proxy(server.port) as running:
        yield running


@pytest.mark.long
def test_records_pass_through_an_s3_server_and_leave_it_with_their_topic(start_cluster, binary, folder, server):
    assert preflight(binary, folder, store_configs(server.port))["status"] == "ok"
    cluster = start_cluster(1, [*store_configs(server.port), *QUICK])
    topic = TieredTopic(cluster, "orders", "--partitions 2")
    for partition in (0, 1):
        topic.write(25, partition)
    for partition in (0, 1):
        topic.await_evicted(20, partition)
    topic.expect_all()
    topic.corelog.run("topic delete orders")
    until("only the identity is left", lambda: all("/identity/" in key for key in list(server.keys())))


@pytest.mark.long
class TestSeaweedFS:
    def test_preflight_names_a_wrong_key_and_a_closed_port(self, binary, folder, server, proxy):
        configs = store_configs(proxy.port, "preflight")
        denied = preflight(binary, folder, configs, AWS_SECRET_ACCESS_KEY="wrong-secret")
        assert "denied" in denied["found"] and f"s3://{BUCKET}/preflight/" in denied["found"]
        assert "wrong-secret" not in str(denied) and ACCESS_KEY not in str(denied)
        assert "AWS_ACCESS_KEY_ID" in preflight(binary, folder, configs, AWS_ACCESS_KEY_ID=f"{ACCESS_KEY}\n")["found"]
        proxy.close()
        assert "refused" in preflight(binary, folder, configs)["found"]
        assert not server.keys("preflight/")

    def test_a_wrong_key_evicts_nothing_and_is_never_shown(self, start_cluster, server):
        os.environ["AWS_SECRET_ACCESS_KEY"] = "wrong-secret"
        try:
            cluster = start_cluster(1, [*store_configs(server.port, "keys"), *QUICK])
        finally:
            os.environ.update(ENVIRONMENT)
        topic = TieredTopic(cluster, "orders")
        topic.write(25)
        until("the denial is logged", lambda: "access is denied" in log_of(cluster))
        assert topic.describe()["local_start_offset"] == 0
        cluster.script("restart", 1)
        topic.await_evicted(20)
        topic.expect_all()
        shown = log_of(cluster) + topic.corelog.run("config describe --broker 1 --all").stdout + cluster.page(1, "/metrics")
        assert "remote.storage.endpoint" in shown
        assert not [secret for secret in ("wrong-secret", ACCESS_KEY, SECRET_KEY) if secret in shown]

    @pytest.mark.parametrize("fault", ["error", "hang", "lose-answer"])
    def test_an_outage_loses_nothing_and_stops_neither_local_traffic_nor_a_restart(self, start_cluster, proxy, fault):
        cluster = start_cluster(1, [*store_configs(proxy.port, fault), *QUICK])
        topic = TieredTopic(cluster, "orders")
        topic.write(25)
        topic.await_evicted(20)
        proxy.fault = fault
        topic.write(20)
        until("an upload meets the fault", lambda: proxy.fault_count)
        with contextlib.closing(topic.consumer()) as stalled:
            stalled.assign([TopicPartition("orders", 0, 0)])
            assert stalled.poll(1) is None
            assert list(topic.read([0], 20)[0]) == list(range(20, 45))
        cluster.script("stop", 1)
        assert "stopped cleanly" in log_of(cluster)
        cluster.script("restart", 1)
        topic.write(10)
        assert topic.describe()["local_start_offset"] == 20
        proxy.fault = None
        topic.await_evicted(50)
        topic.expect_all()

    def test_a_kill_during_a_multipart_upload_leaves_no_parts(self, start_cluster, server, proxy):
        cluster = start_cluster(1, [*store_configs(proxy.port, "parts"), *QUICK])
        topic = TieredTopic(cluster, "large", "--set segment.bytes=20000000")
        proxy.pattern, proxy.fault = "partNumber=2", "hang"
        topic.write(210)
        until("the second part hangs", lambda: proxy.fault_count)
        cluster.script("kill", 1)
        assert server.unfinished_uploads()
        proxy.fault = None
        cluster.script("restart", 1)
        topic.await_evicted(190)
        topic.expect_all()
        until("the parts are gone", lambda: not server.unfinished_uploads())
        until("the marker is gone", lambda: not [key for key in server.keys("parts/") if key.endswith(".upload")])

    def test_a_missing_or_damaged_object_is_named_and_never_skipped(self, start_cluster, server):
        cluster = start_cluster(1, [*store_configs(server.port, "damage"), *QUICK])
        topic = TieredTopic(cluster, "orders")
        topic.write(45)
        topic.await_evicted(40)
        segments = [key for key in server.keys("damage/") if key.endswith(".log")]
        originals = {key: server.get(key) for key in segments[:3]}
        missing, flipped, short = originals
        server.delete(missing)
        server.put(flipped, originals[flipped][:1000] + bytes([originals[flipped][1000] ^ 1]) + originals[flipped][1001:])
        server.put(short, originals[short][:1000])
        for offset, key in zip((0, 10, 20), originals, strict=True):
            with contextlib.closing(topic.consumer()) as consumer:
                consumer.assign([TopicPartition("orders", 0, offset)])
                until(f"{key} is named", lambda key=key: key in log_of(cluster))
                message = consumer.poll(1)
                assert message is None or message.error(), message.offset()
        assert list(topic.read([0], 30)[0]) == list(range(30, 45))
        for key, content in originals.items():
            server.put(key, content)
        cluster.script("restart", 1)
        topic.expect_all()

    def test_two_clusters_with_one_prefix_keep_their_own_objects(self, start_cluster, server):
        first, second = (TieredTopic(start_cluster(1, [*store_configs(server.port, "shared"), *QUICK]), "orders") for _ in range(2))
        for topic in (first, second):
            topic.write(25)
            topic.await_evicted(20)
        first.corelog.run("topic delete orders")
        until("one topic is left", lambda: len({key.split("/")[2] for key in server.keys("shared/")} - {"identity"}) == 1)
        time.sleep(3)
        second.expect_all()


@pytest.mark.long
def test_a_replaced_replica_copies_only_the_local_tier_and_knows_the_producers(start_cluster, folder):
    cluster = start_cluster(3, directory_configs(folder / "store"))
    topic = TieredTopic(cluster, "orders", "-r 3 --set local.retention.bytes=1200000")
    producer = topic.producer()
    topic.write(60, producer=producer)
    topic.write(15)
    until("the sealed segments are uploaded", lambda: topic.describe()["remote_bytes"] > 7_000_000)
    topic.await_evicted(60)
    replaced = next(node for node in cluster.clients if node != topic.describe()["leader"])
    cluster.script("kill", replaced)
    shutil.rmtree(cluster.path(replaced, "data/orders-0"))
    cluster.script("restart", replaced)
    until("it has reset", lambda: cluster.of_shards(replaced, "remote_resets_total"))
    until("it is in sync", lambda: replaced in topic.describe()["in_sync"])
    assert [int(path.stem) for path in cluster.path(replaced, "data/orders-0").glob("*.log")] == [70]
    topic.corelog.run(f"partition move orders 0 --to {replaced} --yes")
    until("it leads", lambda: topic.describe()["leader"] == replaced)
    with SchemaWire(cluster.clients[replaced]) as wire:
        described = wire.ask("DescribeProducers", {"Topics": [{"Name": "orders", "PartitionIndexes": [0]}]})
    assert sorted(active["LastSequence"] for active in described["Topics"][0]["Partitions"][0]["ActiveProducers"]) == [14, 59]
    assert topic.write(1, producer=producer) == [75]
    topic.expect_all()


@pytest.mark.long
def test_kills_of_leaders_during_uploads_lose_nothing_and_leave_no_garbage(start_cluster, folder):
    cluster = start_cluster(3, [*directory_configs(folder / "store"), "min.insync.replicas=2"])
    topic = TieredTopic(cluster, "orders", "-r 3")
    producer = topic.producer()
    for _ in range(4):
        leader = until("there is a leader", lambda: topic.describe()["leader"])
        topic.write(22, producer=producer)
        cluster.script("kill", leader)
        topic.write(5, producer=producer)
        cluster.script("restart", leader)
        until("all are in sync", lambda: len(topic.describe()["in_sync"]) == 3)
    topic.await_evicted(95)
    topic.expect_all()

    def stored_bytes():
        with contextlib.suppress(FileNotFoundError):
            return sum(path.stat().st_size for path in (folder / "store").rglob("*.log*"))

    until("the store has only the committed segments", lambda: stored_bytes() == topic.describe()["remote_bytes"])


@pytest.mark.long
def test_kafkas_tools_see_both_tiers(start_cluster, folder):
    os.environ.update(CORELOG_KAFKA_LIBS=str(CACHE / "kafka/libs"), CORELOG_KAFKA_CLASSES=str(CACHE / "kafka/classes"))
    cluster = start_cluster(1, directory_configs(folder / "store"))
    with contextlib.closing(ToolProcess()) as tools:

        def tool(name, line):
            done = tools.call(f"org.apache.kafka.tools.{name}", ["--bootstrap-server", cluster.bootstrap, *line.split()], "")
            assert done.returncode == 0, done
            return done.stdout

        def offset_at(time):
            return tool("GetOffsetShell", f"--topic orders --time {time}").strip().removeprefix("orders:0:")

        configs = ["remote.storage.enable=true", "segment.bytes=1048576", "local.retention.bytes=1"]
        tool("TopicCommand", "--create --topic orders " + " ".join(f"--config {config}" for config in configs))
        topic, now_ms = TieredTopic(cluster, "orders", None), int(time.time() * 1000)
        for count, age_ms in ((12, 9000), (1, 1000), (12, 5000)):
            topic.write(count, timestamp=now_ms - age_ms)
        topic.await_evicted(20)
        times = ["earliest", "latest", "max-timestamp", "earliest-local", "latest-tiered", "earliest-pending-upload", now_ms - 8000]
        assert [offset_at(time) for time in times] == ["0", "25", "12", "20", "19", "20", "12"]
        options = f"--topic orders --partition 0 --offset earliest --max-messages 25 --timeout-ms {WAIT_S}000"
        printed = tool("consumer.ConsoleConsumer", f"{options} --formatter-property print.key=true --formatter-property print.value=false")
        assert printed.split() == list(topic.keys[0].values())
        request = folder / "delete.json"
        request.write_text(json.dumps({"version": 1, "partitions": [{"topic": "orders", "partition": 0, "offset": 15}]}))
        assert "low_watermark: 15" in tool("DeleteRecordsCommand", f"--offset-json-file {request}")
        topic.forget(range(15))
        topic.expect_all()
