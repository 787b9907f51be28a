"""The measurements. Each gets new brokers, and returns its figures by label. Disk and CPU figures are those of the mean broker."""

import concurrent.futures
import dataclasses
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Sequence

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from harness import procfs
from harness.failure import LabError

from .. import fetch
from . import clients, generator, schedule, stalls
from .cluster import WAIT_S, Cluster, Meter, await_true
from .counts import percentile, share_of_broker
from .setup import CORELOG, KAFKA, Setup

Figures = dict[str, float]

# For the clients' processes to start.
START_DELAY_S = 2
# Fewer producers have too few batches in flight to fill the disk's queue.
BUSY_PRODUCERS = 8
FILL_RECORD_BYTES = 256 << 10
# The backlog of a catch-up, in multiples of Corelog's cache.
BACKLOG_CACHES = 6


# The loads of the case `loads`: flags of corelog-perf, partitions, and the share of the limit for which a JVM warms up at least. Its cost
# has plateaus while it compiles, so a load that reaches new code gets a minimum.
LOADS = {
    "30 MB/s": ("--rate 30MB/s", 16, 0.5),
    "10 MB/s with keys": ("--rate 10MB/s --keys uniform", 100, 0),
    "10 MB/s in transactions": ("--rate 10MB/s --transaction-duration 100ms", 16, 0.15),
    "1 MB/s": ("--rate 1MB/s", 16, 0),
}


def latency(label: str, values_ms: Sequence[float]) -> Figures:
    return {f"{label} p50, ms": percentile(values_ms, 50), f"{label} p99, ms": percentile(values_ms, 99)}


def begin(cluster: Cluster, topics: Sequence[schedule.Topic]) -> clients.Timing:
    for topic in topics:
        cluster.create_topic(topic.name, topic.partitions)
    return clients.Timing(time.monotonic() + START_DELAY_S, cluster.setup.warmup_s, cluster.setup.seconds)


def main(cluster: Cluster) -> Figures:
    setup = cluster.setup
    topics = schedule.main_load(setup.partitions, setup.mb_per_s * 1e6 / setup.record_bytes, setup.gap_s)
    timing = begin(cluster, topics)
    with clients.processes() as pool:
        producers = [pool.submit(clients.produce, cluster.bootstrap, topic, setup.record_bytes, timing) for topic in topics]
        live = [pool.submit(clients.consume, cluster.bootstrap, topic.name, timing, lags=False) for topic in topics]
        lagging = [pool.submit(clients.consume, cluster.bootstrap, topic.name, timing, lags=True) for topic in topics[:2]]
        timing.await_window()
        usage = cluster.measure(setup.seconds)
        acks_ms = [producer.result() for producer in producers]
        deliveries_ms = [group.result() for group in live]
        for group in lagging:
            group.result()
    records = share_of_broker(sum(map(len, acks_ms)), setup.replicas, setup.brokers)
    return {
        **usage.figures(),
        "write factor": usage.disk.written_bytes / (records * setup.record_bytes),
        **latency("hot ack", acks_ms[0]),
        **latency("quiet ack", [value for values in acks_ms[1:] for value in values]),
        **latency("hot end-to-end", deliveries_ms[0]),
        **latency("quiet end-to-end", [value for values in deliveries_ms[1:] for value in values]),
    }


def loads(cluster: Cluster) -> Figures:
    setup = cluster.setup
    figures: Figures = {}
    for number, (name, (flags, partitions, jit_share_min)) in enumerate(LOADS.items()):
        load = generator.Load(cluster, f"{flags} --acks all --idempotence --linger-ms 5", f"load-{number}", partitions)
        own: Figures = {}
        if setup.product == KAFKA and setup.jit_s_max:
            warm_up = load.warm_up(jit_share_min * setup.jit_s_max, setup.jit_s_max)
            own |= {"warm-up, s": warm_up.seconds(), "steady": int(warm_up.is_steady)}
        with load.running() as step:
            usage = cluster.measure(setup.seconds)
        # After a slow sync, the window outlasts the load.
        payload_bytes = step["acked_mb_per_s"] * 1e6 * min(usage.seconds, setup.seconds + generator.MARGIN_S)
        own |= {
            "acknowledged MB/s": step["acked_mb_per_s"],
            "CPU-s/GB of all brokers": usage.cpu_s * setup.brokers / (payload_bytes / 1e9),
            "write factor": usage.disk.written_bytes / share_of_broker(payload_bytes, setup.replicas, setup.brokers),
            "disk operations/s": usage.disk.operations / usage.seconds,
        }
        latencies = {"ack": step["publish_latency"], "end-to-end": step["end_to_end_latency"]}
        if transactions := step.get("transactions"):
            latencies["commit"] = transactions["commit_latency"]
        own |= {f"{kind} {rank}, ms": summary[f"{rank}_ms"] for kind, summary in latencies.items() for rank in ("p50", "p99")}
        figures |= {f"{name}: {label}": value for label, value in own.items()}
    return figures


def quiet(cluster: Cluster) -> Figures:
    setup = cluster.setup
    topic = schedule.Topic("quiet", setup.partitions, setup.gap_s)
    timing = begin(cluster, [topic])
    with clients.processes() as pool:
        producer = pool.submit(clients.produce, cluster.bootstrap, topic, setup.record_bytes, timing)
        timing.await_window()
        usage = cluster.measure(setup.seconds)
        acks_ms = producer.result()
    records = share_of_broker(len(acks_ms), setup.replicas, setup.brokers)
    return {
        "writes per record": usage.disk.writes / records,
        "flushes per record": usage.disk.flushes / records,
        "KiB per record": usage.disk.written_bytes / 1024 / records,
        **usage.figures(),
        **latency("ack", acks_ms),
    }


def write_factor(cluster: Cluster) -> Figures:
    setup = cluster.setup
    # A single broker syncs acks=all before the ack, which is another promise than Kafka's.
    acks = "all" if setup.replicas > 1 else "1"
    with generator.Load(cluster, f"--rate {setup.mb_per_s}MB/s --acks {acks} --linger-ms 5").running() as step:
        usage = cluster.measure(setup.seconds)
    payload_bytes = share_of_broker(step["acked_mb_per_s"] * 1e6 * usage.seconds, setup.replicas, setup.brokers)
    return {"write factor": usage.disk.written_bytes / payload_bytes, **usage.figures(), "ack p99, ms": step["publish_latency"]["p99_ms"]}


def commits(cluster: Cluster) -> Figures:
    setup = cluster.setup
    flags = f"--rate {setup.mb_per_s}MB/s --acks all --idempotence --transaction-duration {setup.transaction_ms}ms"
    with generator.Load(cluster, flags).running() as step:
        usage = cluster.measure(setup.seconds)
    transactions = step["transactions"]
    commits_per_s = transactions["commits_per_s"]
    return {
        "commits/s": commits_per_s,
        "flushes per commit": usage.disk.flushes / usage.seconds / commits_per_s,
        "writes per commit": usage.disk.writes / usage.seconds / commits_per_s,
        "commit p50, ms": transactions["commit_latency"]["p50_ms"],
        "commit p99, ms": transactions["commit_latency"]["p99_ms"],
        **usage.figures(),
    }


def busy_disk(cluster: Cluster) -> Figures:
    setup = cluster.setup
    # A fixed rate above the disk's would build up a backlog without end.
    rate = "max" if 0 < setup.disk_mb_per_s <= setup.mb_per_s else f"{setup.mb_per_s}MB/s"
    flags = f"--rate {rate} --batch-bytes {setup.batch_bytes}B --acks 1 --producers {BUSY_PRODUCERS}"
    with generator.Load(cluster, flags).running() as step, concurrent.futures.ThreadPoolExecutor(1) as pool:
        meter = Meter(cluster)
        probe = pool.submit(stalls.api_versions_ms, cluster.members[0].bootstrap, 2 * setup.shards, setup.seconds)
        sleeps = stalls.sample_sleeps(cluster.pids[0], setup.seconds) if setup.product == CORELOG else {}
        round_trips_ms, usage = probe.result(), meter.read()
    return {**sleeps, "slowest ApiVersions, ms": max(round_trips_ms), "acknowledged MB/s": step["acked_mb_per_s"], **usage.figures()}


def fill(cluster: Cluster) -> Figures:
    setup, path = cluster.setup, cluster.disks[0].path
    cluster.create_topic("fill", setup.partitions)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": 1, "retries": 0, "linger.ms": 0, "log_level": 0})
    errors: list[KafkaError | None] = []
    value, fullest, free_bytes = os.urandom(FILL_RECORD_BYTES), 0.0, shutil.disk_usage(path).free
    while not errors or errors[-1] is None:
        producer.produce("fill", value, partition=len(errors) % setup.partitions, on_delivery=lambda error, _: errors.append(error))
        if producer.flush(WAIT_S):
            raise LabError(f"a batch got no response within {WAIT_S} s")
        space = shutil.disk_usage(path)
        fullest = max(fullest, space.used / (space.used + space.free))
        time.sleep(FILL_RECORD_BYTES / 1e6 / setup.mb_per_s)
    if errors[-1].code() != KafkaError.KAFKA_STORAGE_ERROR:
        raise LabError(f"a batch failed for another reason than a full disk: {errors[-1]}")
    stored_bytes = (len(errors) - 1) * FILL_RECORD_BYTES
    return {
        "disk used at the first refusal, %": 100 * fullest,
        "records, % of the free space at the start": 100 * stored_bytes / free_bytes,
        "records, MiB": stored_bytes / 2**20,
    }


def only_replica(cluster: Cluster) -> Figures:
    """The window has no syncs, which would slow down Kafka."""
    setup = cluster.setup
    cluster.create_topic("java", setup.partitions)
    command = ["java", "-Xmx512m", "-XX:+UseG1GC", "-cp", f"{fetch.kafka_libs()}/*", "org.apache.kafka.tools.ProducerPerformance"]
    command += f"--bootstrap-server {cluster.bootstrap} --topic java --record-size {setup.record_bytes} --throughput -1".split()
    command += ["--num-records", str((setup.disk_mib << 20) // 2 // setup.record_bytes)]
    with (cluster.folder / "java.log").open("w+") as log, subprocess.Popen(command, stdout=log, stderr=log) as producer:
        try:
            await_true("the producer starts", lambda: producer.poll() is not None or cluster.record_count("java", setup.partitions) > 0)
            time.sleep(setup.warmup_s)
            before, meter = cluster.record_count("java", setup.partitions), Meter(cluster)
            time.sleep(setup.seconds)
            records, usage = cluster.record_count("java", setup.partitions) - before, meter.read()
            if producer.poll() is not None:
                log.seek(0)
                raise LabError(f"the producer failed, or has filled half of the disk:\n{log.read()}")
        finally:
            producer.kill()
    return {"acknowledged MB/s": records * setup.record_bytes / 1e6 / usage.seconds, **usage.figures()}


def catch_up(cluster: Cluster) -> Figures:
    setup = cluster.setup
    cluster.create_topic("backlog", setup.partitions)
    record_count = BACKLOG_CACHES * (setup.cache_mib << 20) // setup.record_bytes
    batching = {"batch.size": setup.batch_bytes, "linger.ms": 100}
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": 1, "log_level": 0, **batching})
    value = os.urandom(setup.record_bytes)
    for number in range(record_count):
        producer.produce("backlog", value, partition=number % setup.partitions)
        if len(producer) * setup.record_bytes > 16 << 20:
            producer.flush(WAIT_S)
    producer.flush(WAIT_S)
    await_true("the backlog is complete", lambda: cluster.record_count("backlog", setup.partitions) >= record_count)
    for disk in cluster.disks:
        procfs.drop_cached_pages(disk.path)
    configs = {"group.id": "catch-up", "enable.auto.commit": False, "max.partition.fetch.bytes": setup.fetch_bytes, "log_level": 0}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "fetch.queue.backoff.ms": 10, **configs})
    meter, delivered = Meter(cluster), 0
    consumer.assign([TopicPartition("backlog", index, OFFSET_BEGINNING) for index in range(setup.partitions)])
    while delivered < record_count:
        if not (messages := consumer.consume(min(10_000, record_count - delivered), WAIT_S)):
            raise LabError(f"the consumer got only {delivered} of {record_count} records")
        delivered += sum(message.error() is None for message in messages)
    usage = meter.read()
    consumer.close()
    delivered_bytes = delivered * setup.record_bytes
    return {
        "disk bytes per delivered byte": usage.disk.read_bytes * setup.brokers / delivered_bytes,
        "delivered MB/s": delivered_bytes / 1e6 / usage.seconds,
        **usage.figures(),
    }


@dataclasses.dataclass(frozen=True)
class Case:
    measure: Callable[[Cluster], Figures]
    setup: Setup
    products: tuple[str, ...] = (CORELOG, KAFKA)


# The windows of the first two cover a whole checkpoint interval.
CASES = {
    "main": Case(main, Setup(brokers=3, partitions=2000, mb_per_s=2, gap_s=5, warmup_s=60, seconds=60)),
    "quiet": Case(quiet, Setup(partitions=300, warmup_s=20, seconds=60)),
    "loads": Case(loads, Setup(brokers=3, warmup_s=5)),
    "write-factor": Case(write_factor, Setup(warmup_s=5)),
    "commits": Case(commits, Setup(brokers=3, mb_per_s=10, warmup_s=20)),
    "busy-disk": Case(busy_disk, Setup(partitions=100, disk_mb_per_s=12, mb_per_s=12, disk_mib=8 << 10, seconds=20)),
    # Kafka exits when its disk is full.
    "fill": Case(fill, Setup(partitions=1, disk_mib=400, mb_per_s=40), products=(CORELOG,)),
    "only-replica": Case(only_replica, Setup(warmup_s=20, seconds=15)),
    "catch-up": Case(catch_up, Setup(partitions=60, cache_mib=64, batch_bytes=128 << 10)),
}
