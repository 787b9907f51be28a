"""The command lines of the programs that generate a case's load. Each program runs until it is killed."""

import os
import pathlib
import random
import re
from typing import NamedTuple

from . import fetch
from .client_cases import KEY_COUNT, RECORD_BYTES, Case, records_per_s

PAYLOAD_COUNT = 10_000
# corelog-perf overwrites the start of each value with a stamp, of which about 8 bytes vary.
STAMP_BYTES, STAMP_RANDOM_BYTES = 32, 8
# As hexadecimal digits. zstd shrinks such records to about a fifth.
RANDOM_BYTES = 192
ENDLESS_RECORDS = 10**12
PROGRESS_INTERVAL_MS = 100

# rdkafka_performance replaces these defaults of its library, for example with a linger of a whole second.
RDKAFKA_PRODUCER_DEFAULTS = ["linger.ms=5", "message.send.max.retries=2147483647", "retry.backoff.ms=100"]
RDKAFKA_CONSUMER_DEFAULTS = ["queued.min.messages=100000", "session.timeout.ms=45000"]
# It sends only one key. A random partition for each record gives the batches that uniform keys would.
RDKAFKA_KEYED = ["partitioner=random", "sticky.partitioning.linger.ms=0"]

# With a driver file, corelog-perf has the Java client's defaults.
DRIVER = """name: java-defaults
driverClass: io.openmessaging.benchmark.driver.kafka.KafkaBenchmarkDriver
replicationFactor: 1
consumerConfig: enable.auto.commit=true
"""

# Records so far: the fifth column of ConsumerPerformance, or the second of rdkafka_performance.
CONSUMED = re.compile(r"^(?:\d{4}-(?:[^,\n]+, ){4}|\| +\d+ \| +)(\d+)[, ]", re.MULTILINE)
# A Java stack trace, or a row of rdkafka_performance whose eighth column, dr_err, is not 0.
PRODUCE_ERROR = re.compile(r"^[\w.]+Exception\b.*|^(?:\| +[\d.]+ ){7}\| +[1-9].*", re.MULTILINE)


class Commands(NamedTuple):
    producer: list[object]
    # None: the producer's process also consumes.
    consumer: list[object] | None


class Programs:
    def __init__(self, folder: pathlib.Path, binaries: pathlib.Path) -> None:
        self.folder, self.binaries = folder, binaries
        source = random.Random(0)
        payloads = [
            (source.randbytes(STAMP_RANDOM_BYTES).hex().ljust(STAMP_BYTES) + source.randbytes(RANDOM_BYTES).hex()).ljust(RECORD_BYTES)
            for _ in range(PAYLOAD_COUNT)
        ]
        folder.mkdir()
        (folder / "payload-lines").write_text("\n".join(payloads))
        (folder / "payload-slices").write_text("".join(payloads))
        (folder / "driver.yaml").write_text(DRIVER)

    def commands(self, case: Case, rate: str, bootstrap: str, topic: str) -> Commands:
        return {"java": self.java, "rdkafka": self.rdkafka, "generator": self.generator}[case.client](case, rate, bootstrap, topic)

    def java(self, case: Case, rate: str, bootstrap: str, topic: str) -> Commands:
        # The heap and the collector are those of Kafka's start scripts.
        java = ["java", "-Xmx512m", "-XX:+UseG1GC", "-Duser.language=en", "-Duser.country=US", "-cp", f"{fetch.kafka_libs()}/*"]
        common = ["--bootstrap-server", bootstrap, "--topic", topic, "--num-records", ENDLESS_RECORDS]
        if properties := os.environ.get("CORELOG_COMMAND_CONFIG"):
            common += ["--command-config", properties]
        producer = [*java, "org.apache.kafka.tools.ProducerPerformance", *common, "--throughput", records_per_s(rate) or -1]
        producer += ["--payload-file", self.folder / "payload-lines", "--command-property", f"compression.type={case.compression}"]
        if case.is_keyed:
            producer += ["--key-distribution", "random", "--record-key-range", KEY_COUNT]
        consumer = [*java, "org.apache.kafka.tools.ConsumerPerformance", *common, "--group", topic, "--timeout", 600_000]
        return Commands(producer, [*consumer, "--show-detailed-stats", "--reporting-interval", PROGRESS_INTERVAL_MS])

    def rdkafka(self, case: Case, rate: str, bootstrap: str, topic: str) -> Commands:
        common = ["stdbuf", "-oL", fetch.rdkafka_performance(), "-b", bootstrap, "-t", topic, "-u", "-i", PROGRESS_INTERVAL_MS]
        producer = [*common, "-P", "-s", RECORD_BYTES, "-z", case.compression, *(f"-X{config}" for config in RDKAFKA_PRODUCER_DEFAULTS)]
        if case.is_keyed:
            producer += ["-k", "1234", *(f"-X{config}" for config in RDKAFKA_KEYED)]
        if limit := records_per_s(rate):
            producer += ["-r", limit]
        return Commands(producer, [*common, "-G", topic, *(f"-X{config}" for config in RDKAFKA_CONSUMER_DEFAULTS)])

    def generator(self, case: Case, rate: str, bootstrap: str, topic: str) -> Commands:
        command = [self.binaries / "corelog-perf", "run", "1-topic-16-partitions-1kb", "-b", bootstrap, "--topic", topic, "--rate", rate]
        command += ["--driver", self.folder / "driver.yaml", "--partitions", case.partitions, "--compression", case.compression]
        command += ["--payload-file", self.folder / "payload-slices", "--json", self.folder / "generator.json", "--baseline-seconds", "0s"]
        command += ["--duration", f"{case.warmup_s + case.duration_s + 60:.0f}s"]
        if case.is_keyed:
            command += ["--keys", "uniform", "--key-count", KEY_COUNT]
        return Commands(command, None)
