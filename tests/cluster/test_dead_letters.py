"""No dead letter of a share group (KIP-1191) is lost. `clients/test_share_groups.py` compares their format with Kafka's."""

import contextlib
import random
import subprocess
import threading
import time

import pytest
from confluent_kafka import Producer
from harness.local_cluster import until
from harness.replicated import states
from harness.schema_wire import SchemaWire
from harness.suite import CACHE
from suites.java_tools import JVM_OPTIONS
from testkit.dead_letters import COPY, ENABLE, TOPIC_NAME, await_letters, create_topic
from testkit.share_wire import ACCEPT, FROM_EARLIEST, REJECT, Queue, ShareMember, acquired, deliveries

TOPIC_RESOURCE, BROKER_RESOURCE = 2, 4
SETTINGS = ["offsets.topic.num.partitions=1"]
DLQ = "dlq.jobs"
GROUP_CONFIGS = FROM_EARLIEST | {TOPIC_NAME: DLQ, COPY: "true"}
ENABLED = {ENABLE: "true"}


@pytest.fixture
def start(start_cluster):
    """Starts one broker. Returns the cluster, the queue and a member."""
    with contextlib.ExitStack() as connections:

        def start(*settings):
            cluster = start_cluster(1, [*SETTINGS, *settings])
            queue = Queue(connections.enter_context(SchemaWire(cluster.bootstrap)), "jobs", configs=GROUP_CONFIGS)
            return cluster, queue, connections.enter_context(ShareMember(cluster.bootstrap, queue, "member")).join()

        yield start


def alter(queue, resource_type, name, configs):
    changes = [{"Name": config, "Value": str(value)} for config, value in configs.items()]
    queue.must("IncrementalAlterConfigs", {"Resources": [{"ResourceType": resource_type, "ResourceName": name, "Configs": changes}]})


def produce(bootstrap, values, codec="none"):
    producer = Producer({"bootstrap.servers": bootstrap, "compression.type": codec, "linger.ms": 100, "enable.idempotence": True})
    for number, value in enumerate(values):
        producer.produce("jobs", value, str(number), partition=0)
    assert producer.flush(60) == 0


def reject(member, count):
    while count > 0:
        offsets = sorted(member.acquire())
        assert not member.acknowledge((offsets[0], offsets[-1], REJECT))
        count -= len(offsets)


def await_metrics(cluster, **expected):
    until(f"the metrics are {expected}", lambda: {name: cluster.of_shards(1, f"share_{name}") for name in expected} == expected)


def contents(letters):
    return {letter.source_offset: (letter.key, letter.value) for letter in letters}


def numbered(values):
    return {number: (str(number).encode(), value) for number, value in enumerate(values)}


def test_a_rejected_record_outlasts_a_kill_and_gets_its_dead_letter_without_a_member(start):
    cluster, queue, member = start()
    queue.append(4, value=b"job")
    assert member.acquire() == deliveries(range(4))
    assert not member.acknowledge((0, 3, ACCEPT, REJECT, ACCEPT, REJECT))
    await_metrics(cluster, records_archiving=2)
    assert (acquired(member.fetch()), queue.offsets()) == ({}, {0: (1, 2)})
    cluster.script("kill", 1)
    cluster.script("restart", 1)
    cluster.await_whole()
    with SchemaWire(cluster.bootstrap) as queue.wire:
        create_topic(queue, DLQ, ENABLED)
        assert contents(await_letters(cluster.bootstrap, DLQ, 2)) == {1: (None, b"job"), 3: (None, b"job")}
        queue.await_lag(0)
    await_metrics(cluster, records_archiving=0, dead_letters_total=2)


@pytest.mark.long
def test_dead_letters_wait_for_a_topic_that_may_take_them(start):
    cluster, queue, member = start("errors.deadletterqueue.topic.name.prefix=other.")
    create_topic(queue, DLQ, {})
    queue.append(1)
    reject(member, 1)

    def await_failures():
        before = cluster.of_shards(1, "share_dead_letter_failures_total")
        until("the write keeps failing", lambda: cluster.of_shards(1, "share_dead_letter_failures_total") > before + 1)
        assert queue.offsets() == {0: (0, 1)}

    await_failures()
    assert "must start with errors.deadletterqueue.topic.name.prefix=other." in cluster.path(1, "broker.log").read_text()
    alter(queue, BROKER_RESOURCE, "", {"errors.deadletterqueue.topic.name.prefix": ""})
    await_failures()
    alter(queue, TOPIC_RESOURCE, DLQ, ENABLED)
    queue.await_lag(0)
    assert contents(await_letters(cluster.bootstrap, DLQ, 1)) == {0: (None, b"x")}


def test_a_missing_or_deleted_topic_is_created_if_the_broker_allows_it(start):
    cluster, queue, member = start()
    alter(queue, BROKER_RESOURCE, "", {"errors.deadletterqueue.auto.create.topics.enable": "true"})
    for offset in range(2):
        queue.append(1)
        reject(member, 1)
        queue.await_lag(0)
        assert contents(await_letters(cluster.bootstrap, DLQ, 1)) == {offset: (None, b"x")}
        queue.must("DeleteTopics", {"Topics": [{"Name": DLQ}], "TimeoutMs": 30_000})


def test_removing_the_group_config_finishes_the_waiting_records(start):
    cluster, queue, member = start()
    queue.append(3)
    reject(member, 3)
    await_metrics(cluster, records_archiving=3)
    queue.configure({TOPIC_NAME: ""})
    queue.await_lag(0)


def test_a_deleted_or_oversized_record_gets_a_dead_letter_with_only_headers(start):
    cluster, queue, member = start()
    values = [b"deleted", b"a" * 1_500, b"b" * 5_000, b"c" * 1_500, None]
    produce(cluster.bootstrap, values, "zstd")
    reject(member, len(values))
    queue.must("DeleteRecords", {"Topics": [{"Name": "jobs", "Partitions": [{"Offset": 1}]}], "TimeoutMs": 30_000})
    create_topic(queue, DLQ, ENABLED | {"max.message.bytes": 2_000})
    assert contents(await_letters(cluster.bootstrap, DLQ, len(values))) == numbered(values) | {0: (None, None), 2: (None, None)}
    queue.await_lag(0)
    await_metrics(cluster, dead_letters_total=len(values), dead_letters_uncopied_total=2)


def test_a_record_that_the_topics_codec_grows_beyond_the_limit_gets_a_dead_letter_with_only_headers(start):
    cluster, queue, member = start()
    create_topic(queue, DLQ, ENABLED | {"compression.type": "snappy", "max.message.bytes": 900_280})
    values = [random.Random(0).randbytes(900_000), b"next"]
    produce(cluster.bootstrap, values)
    reject(member, len(values))
    assert contents(await_letters(cluster.bootstrap, DLQ, len(values))) == numbered(values) | {0: (None, None)}


def test_a_compacted_topic_gets_dead_letters_that_compaction_keeps(start):
    cluster, queue, member = start()
    create_topic(queue, DLQ, ENABLED | {"cleanup.policy": "compact"})
    queue.append(1, value=b"job")
    produce(cluster.bootstrap, [None])
    reject(member, 2)
    assert contents(await_letters(cluster.bootstrap, DLQ, 2)) == {0: (b"jobs:jobs:0:0", b"job"), 1: (b"0", b"")}
    queue.await_lag(0)


@pytest.mark.long
@pytest.mark.parametrize(
    "configs",
    [None, {}, ENABLED | {"max.message.bytes": 100}, ENABLED | {"message.timestamp.before.max.ms": 0}],
    ids=["missing", "not-enabled", "too-small", "timestamps"],
)
def test_a_permanent_refusal_stops_no_group_and_names_the_records_without_a_letter(start, configs):
    cluster, queue, member = start()
    queue.configure({"share.partition.max.record.locks": 100})
    if configs is not None:
        create_topic(queue, DLQ, configs)
    for _ in range(3):
        queue.append(100)
    reject(member, 300)
    queue.await_lag(0)
    dropped, written = (cluster.of_shards(1, f"share_dead_letters{name}_total") for name in ("_dropped", ""))
    assert dropped + written == 300
    assert not dropped or "dropped dead letters" in cluster.path(1, "broker.log").read_text()


@pytest.mark.long
def test_a_topic_below_its_minimum_isr_gets_no_batches_and_loses_no_letter(start_cluster):
    cluster = start_cluster(3, SETTINGS)
    values = [random.Random(number).randbytes(300_000) for number in range(3)]
    with SchemaWire(cluster.clients[1]) as wire:
        queue = Queue(wire, "jobs", configs=GROUP_CONFIGS)
        source = states(cluster.clients[1], "jobs")[0].leader
        leader, follower = (node for node in cluster.clients if node != source)
        create_topic(queue, DLQ, ENABLED | {"min.insync.replicas": 2}, (leader, follower))
    with ShareMember(cluster.clients[states(cluster.clients[1], "__consumer_offsets")[0].leader], queue, "member") as member:
        member.join()
    produce(cluster.bootstrap, values)
    cluster.script("stop", follower)
    until("the ISR has shrunk", lambda: len(states(cluster.clients[source], DLQ)[0].isr) == 1)
    with ShareMember(cluster.clients[source], queue, "member") as member:
        reject(member, len(values))
    time.sleep(3)
    read_bytes = cluster.metric(source, 'topic_bytes_out_total{topic="jobs"}')
    failures = cluster.of_shards(source, "share_dead_letter_failures_total")
    until("the write keeps failing", lambda: cluster.of_shards(source, "share_dead_letter_failures_total") > failures + 3)
    assert cluster.metric(source, 'topic_bytes_out_total{topic="jobs"}') == read_bytes
    cluster.script("restart", follower)
    assert contents(await_letters(cluster.bootstrap, DLQ, len(values))) == numbered(values)


@pytest.mark.long
@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_records_are_copied_from_compressed_batches(codec, start):
    cluster, queue, member = start()
    create_topic(queue, DLQ, ENABLED)
    values = [f"{number} ".encode() * 2_000 for number in range(300)]
    produce(cluster.bootstrap, values, codec)
    reject(member, len(values))
    assert contents(await_letters(cluster.bootstrap, DLQ, len(values))) == numbered(values)


@pytest.mark.long
def test_records_are_copied_from_the_remote_store(start, folder):
    store = ["remote.log.storage.system.enable=true", f"remote.storage.url={(folder / 'store').as_uri()}"]
    cluster, queue, member = start(*store, "remote.log.manager.task.interval.ms=100", "log.retention.check.interval.ms=100")
    values = [random.Random(number).randbytes(700_000) for number in range(4)]
    alter(queue, TOPIC_RESOURCE, "jobs", {"segment.bytes": 1 << 20, "file.delete.delay.ms": 0})
    produce(cluster.bootstrap, values)
    reject(member, len(values))
    (first_segment,) = cluster.path(1, "").glob(f"**/jobs-0/{0:020}.log")
    alter(queue, TOPIC_RESOURCE, "jobs", {"remote.storage.enable": "true", "local.retention.bytes": 1})
    until("the first segment is only in the store", lambda: not first_segment.exists())
    create_topic(queue, DLQ, ENABLED)
    assert contents(await_letters(cluster.bootstrap, DLQ, len(values))) == numbered(values)


@pytest.mark.long
def test_large_dead_letters_wait_for_a_leader_on_another_broker(start_cluster):
    cluster = start_cluster(3, SETTINGS)
    with SchemaWire(cluster.clients[1]) as wire:
        queue = Queue(wire, "jobs", configs=GROUP_CONFIGS)
        source = states(cluster.clients[1], "jobs")[0].leader
        other = source % 3 + 1
        create_topic(queue, DLQ, ENABLED, (other,))
    with ShareMember(cluster.clients[states(cluster.clients[1], "__consumer_offsets")[0].leader], queue, "member") as member:
        member.join()
    values = [random.Random(number).randbytes(size) for number, size in enumerate([900_000, 10, 61_440, 300_000, 900_000])]
    produce(cluster.bootstrap, values)
    cluster.script("kill", other)
    until("the topic has no leader", lambda: states(cluster.clients[source], DLQ)[0].leader != other)
    with ShareMember(cluster.clients[source], queue, "member") as member:
        reject(member, len(values))
    until("the write keeps failing", lambda: cluster.of_shards(source, "share_dead_letter_failures_total"))
    cluster.script("restart", other)
    assert contents(await_letters(cluster.bootstrap, DLQ, len(values))) == numbered(values)


@pytest.mark.long
def test_dead_letters_that_have_waited_adapt_to_a_lower_limit_of_their_leader(start_cluster):
    cluster = start_cluster(3, SETTINGS)
    values = [b"a" * 1_500, b"b" * 1_500, b"c" * 1_500]
    with SchemaWire(cluster.clients[1]) as wire:
        queue = Queue(wire, "jobs", configs=GROUP_CONFIGS)
        source = states(cluster.clients[1], "jobs")[0].leader
        other = source % 3 + 1
        alter(queue, BROKER_RESOURCE, str(other), {"message.max.bytes": 2_000})
        with ShareMember(cluster.clients[states(cluster.clients[1], "__consumer_offsets")[0].leader], queue, "member") as member:
            member.join()
        produce(cluster.bootstrap, values)
        with ShareMember(cluster.clients[source], queue, "member") as member:
            reject(member, len(values))
        until("the write keeps failing", lambda: cluster.of_shards(source, "share_dead_letter_failures_total"))
        create_topic(queue, DLQ, ENABLED, (other,))
    assert contents(await_letters(cluster.bootstrap, DLQ, len(values))) == numbered(values)


@contextlib.contextmanager
def steady_jobs(bootstrap):
    """Produces until the block ends. Yields the growing list of values."""
    values, is_over = [], threading.Event()
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})

    def run():
        while not is_over.wait(0.005):
            value = f"job {len(values)}".encode()
            producer.produce("jobs", value, str(len(values)), partition=0)
            values.append(value)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield values
    finally:
        is_over.set()
        thread.join()
    assert producer.flush(60) == 0


@pytest.mark.long
@pytest.mark.parametrize("verdict", ["reject", "release"])
def test_kills_lose_no_dead_letter_of_the_java_client(verdict, start_cluster):
    cluster = start_cluster(3, SETTINGS)
    with SchemaWire(cluster.clients[1]) as wire:
        queue = Queue(wire, "jobs", configs=GROUP_CONFIGS | {"share.delivery.count.limit": 2}, replication_factor=3)
        create_topic(queue, DLQ, ENABLED, (2, 3, 1))
    command = ["java", *JVM_OPTIONS, "-cp", f"{CACHE}/kafka/libs/*", "org.apache.kafka.tools.consumer.ConsoleShareConsumer"]
    command += ["--bootstrap-server", cluster.bootstrap, "--topic", "jobs", "--group", "jobs", f"--{verdict}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as consumer:
        try:
            with steady_jobs(cluster.bootstrap) as values:
                for topic in ("jobs", DLQ, "__consumer_offsets"):
                    await_letters(cluster.bootstrap, DLQ, len(values) + 1)
                    victim = until("there is a leader", lambda topic=topic: max(states(cluster.clients[1], topic)[0].leader, 0))
                    cluster.script("kill", victim)
                    cluster.script("restart", victim)
                    cluster.await_whole()
            letters = await_letters(cluster.bootstrap, DLQ, len(values))
        finally:
            consumer.kill()
    assert contents(letters) == numbered(values)
    assert {letter.headers["delivery.count"] for letter in letters} <= ({"2"} if verdict == "release" else {"1", "2"})
