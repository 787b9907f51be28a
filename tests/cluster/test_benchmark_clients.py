"""corelog-perf as a client of other people's clusters: their topics, quotas, limits and API versions."""

import asyncio
import json
import struct
import threading

import pytest
from confluent_kafka import Producer
from harness.local_cluster import run
from testkit.cluster import has

QUICK = "--warmup 0s --baseline-seconds 0s --read-duration 0s"
API_VERSIONS, FETCH = 18, 1
LOAD_FILE = """
topics:
  - {name: orders, rate: 200KB/s, messageSize: 500B, partitions: 3, keys: uniform, replicas: 1, retention: 2h, readers: 2}
  - {name: logs, rate: 100msg/s, messageSize: 1KB, partitions: 2, replicas: 1, retention: 3d, readers: 0}
"""


@pytest.fixture(scope="class")
def cluster(start_cluster):
    return start_cluster(1, ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=2"])


@pytest.fixture
def perf(binary, folder):
    def perf(bootstrap, flags, code=0):
        report = folder / "report.json"
        report.unlink(missing_ok=True)
        flags += "" if "--duration" in flags else " --duration 500ms"
        output = run(f"{binary}-perf", "run", *f"{QUICK} {flags}".split(), "-b", bootstrap, "--json", report, code=code)
        return json.loads(report.read_text()) if report.exists() else None, " ".join(output.split())

    return perf


def driver(folder, text):
    (folder / "driver.yaml").write_text(text)
    return f"--driver {folder}/driver.yaml"


@pytest.mark.parametrize(("topic", "written", "flags"), [("orders", "orders", ""), ("shop", "shop-1", "--topics 2")])
def test_a_topic_with_an_applications_records_needs_a_flag(cluster, binary, perf, topic, written, flags):
    load = f"--topic {topic} --partitions 2 --rate 100KB/s --compression lz4 {flags}"
    perf(cluster.bootstrap, load)
    perf(cluster.bootstrap, load)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    producer.produce(written, b"an order", partition=1)
    assert producer.flush(30) == 0
    before = run(binary, "topic", "describe", written, "-b", cluster.bootstrap)
    has(perf(cluster.bootstrap, load, code=2)[1], f"topic '{written}' has records that corelog-perf did not write", "--allow-data-loss")
    sides = ["--a", f"a={cluster.bootstrap}", "--b", f"b={cluster.bootstrap}"]
    has(run(f"{binary}-perf", "versus", *sides, "--", *load.split(), code=2), "--allow-data-loss")
    assert run(binary, "topic", "describe", written, "-b", cluster.bootstrap) == before
    perf(cluster.bootstrap, f"{load} --allow-data-loss")


def test_the_quota_of_a_drivers_client_id_applies(cluster, binary, perf, folder):
    run(binary, "quota", "set", "--client-id=tenant", "--producer-byte-rate", 200_000, "-b", cluster.bootstrap)
    report, output = perf(cluster.bootstrap, f"--rate 2MB/s {driver(folder, 'commonConfig: client.id=tenant')} --duration=3s")
    assert report["limit"]["kind"] == "quota"
    assert report["steps"][0]["sustainability"]["sustainable_mb_per_s"] == pytest.approx(0.2, rel=0.1)
    assert "does not depend on" not in output


def test_a_batch_size_above_the_topics_limit_works(cluster, perf, folder):
    flags = driver(folder, "producerConfig: {batch.size: 2097152, linger.ms: 500}\ntopicPrefix: team\nresetToLatest: true")
    report, _ = perf(cluster.bootstrap, f"--rate 6MB/s {flags}")
    assert (report["audit"]["outcome"], report["audit"]["records_acked"]) == ("passed", pytest.approx(2930, abs=1))
    assert report["workload"]["topic"].startswith("team-")


def test_a_rate_below_one_record_per_second_is_kept(cluster, perf):
    report, _ = perf(cluster.bootstrap, "--rate 0.5msg/s --duration=3s")
    assert report["audit"]["records_acked"] == 2


def test_a_load_file_is_run_with_its_topics_and_sized(cluster, binary, perf, folder):
    (folder / "load.yaml").write_text(LOAD_FILE)
    report, _ = perf(cluster.bootstrap, f"{folder}/load.yaml --out {folder}/run")
    classes = [(each["name"], each["partitionsPerTopic"], each["subscriptionsPerTopic"]) for each in report["workload"]["classes"]]
    assert (classes, report["audit"]["outcome"]) == ([("orders", 3, 2), ("logs", 2, 0)], "passed")
    has(run(f"{binary}-perf", "size", "--load", folder / "load.yaml", "--from", folder / "run", "--disk-space", "1TB"), "in 2 topics")


async def forward_with_old_fetch(port, version_max, client_reader, client_writer):
    """Passes frames on, and lowers the highest Fetch version in ApiVersions responses."""
    broker_reader, broker_writer = await asyncio.open_connection("127.0.0.1", port)
    asked = {}

    async def pump(reader, writer, change):
        try:
            while size := await reader.readexactly(4):
                writer.write(size + change(await reader.readexactly(int.from_bytes(size))))
        except (EOFError, ConnectionError):
            writer.close()

    def request(frame):
        key, version, correlation_id = struct.unpack_from(">hhi", frame)
        asked[correlation_id] = key
        assert key != FETCH or version <= version_max
        return frame

    def response(frame):
        if asked.pop(int.from_bytes(frame[:4])) != API_VERSIONS:
            return frame
        at = frame.index(struct.pack(">hh", FETCH, 4), 10) + 4
        return frame[:at] + struct.pack(">h", version_max) + frame[at + 2 :]

    await asyncio.gather(pump(client_reader, broker_writer, request), pump(broker_reader, client_writer, response))


@pytest.mark.parametrize("version_max", [4, 6])
def test_a_broker_without_fetch_sessions_is_read(start_cluster, perf, version_max):
    loop, ports = asyncio.new_event_loop(), []
    serving = asyncio.start_server(lambda *streams: forward_with_old_fetch(ports[0], version_max, *streams), "127.0.0.1", 0)
    server = loop.run_until_complete(serving)
    proxy = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    threading.Thread(target=loop.run_forever, daemon=True).start()
    ports.append(int(start_cluster(1, [f"advertised.listeners=PLAINTEXT://{proxy}"]).bootstrap.rpartition(":")[2]))
    report, _ = perf(proxy, "--rate 200KB/s --consumers 1")
    assert report["audit"]["outcome"] == "passed" and report["steps"][0]["consumed_mb_per_s"] > 0
    has(perf(proxy, "--rate 200KB/s --compression zstd", code=1)[1], "Fetch")
    loop.call_soon_threadsafe(server.close)
