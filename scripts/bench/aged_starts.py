"""The case `start` of scripts/bench-aged: one broker, Corelog or Apache Kafka, starts on an aged log."""

import contextlib
import pathlib
import resource
import time
import types
from collections.abc import Iterator

from harness import aged_log
from harness.aged_log import AgedLog
from harness.aged_topic import CONFIGS, SCRUB_RATE, TOPIC, wait
from harness.broker import BrokerError, Corelog, is_running, kill9, log_tail, stop
from harness.replicated import Replicated, batch

from . import brokers, fetch
from .aged_report import Report
from .aged_volume import Volume

# Reads that a start only postpones count too.
SETTLE_S = 1
KAFKA_SPARE_FILES = 1000


def kafka_segments_max() -> int:
    """Kafka keeps every segment open."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[1] - KAFKA_SPARE_FILES


def anonymous_mb(pid: int) -> float:
    """Unlike the whole RSS, this does not depend on which pages of the program are cached."""
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) * 1024 / 1e6


class Starts:
    def __init__(self, log: AgedLog, volume: Volume, report: Report, rounds: int, timeout_s: float) -> None:
        self._log, self._volume, self._report, self._rounds, self._timeout_s = log, volume, report, rounds, timeout_s

    def of_corelog(self, binary: pathlib.Path) -> pathlib.Path:
        """Returns the directory with the segments."""
        broker = Corelog(str(binary), self._folder("corelog"), [*CONFIGS, "cores.pinned=false", "node.id=1", f"{SCRUB_RATE}=0"])
        with self._empty_partition(broker) as (partition, directory):
            started = time.monotonic()
            self._log.fill(directory)
            self._report.add(self._log.segments, "generating the log", {"time, s": time.monotonic() - started})
            self._measure("first start", broker, partition)
            for _ in range(self._rounds):
                stop(broker)
                self._measure("clean start", broker, partition)
                kill9(broker)
                self._measure("start after a kill", broker, partition)
            stop(broker)
            aged_log.damage_checkpoint(directory)
            self._measure("start with a damaged checkpoint", broker, partition)
        return directory

    def of_kafka(self, reuse: pathlib.Path) -> pathlib.Path:
        """Takes the segments from `reuse`, and returns the directory that has them afterwards."""
        if (segments_max := kafka_segments_max()) < self._log.segments:
            self._report.note(f"Kafka was not measured at {self._log.segments} segments: 'ulimit -Hn' allows it only {segments_max}.")
            return reuse
        # After a kill, the broker cannot register until its former session has expired.
        configs = [*brokers.KAFKA_SETTINGS, "broker.session.timeout.ms=2000", "broker.heartbeat.interval.ms=500"]
        broker = brokers.BenchKafka(fetch.kafka_libs(), self._folder("kafka"), configs)
        with self._empty_partition(broker) as (partition, directory):
            self._log.fill_for_kafka(directory, reuse)
            for _ in range(self._rounds):
                if broker.process:
                    # Kafka syncs every segment as it stops, which can take longer than `stop` waits.
                    self._volume.lift_limits()
                    broker.process.terminate()
                    broker.process.wait(self._timeout_s)
                self._measure("Kafka, clean start", broker, partition)
                kill9(broker)
                self._measure("Kafka, start after a kill", broker, partition)
        return directory

    def _folder(self, name: str) -> pathlib.Path:
        (self._volume.path / name).mkdir()
        return self._volume.path / name

    @contextlib.contextmanager
    def _empty_partition(self, broker: Corelog | brokers.BenchKafka) -> Iterator[tuple[Replicated, pathlib.Path]]:
        """The broker is stopped before the block, and killed after it."""
        self._volume.lift_limits()
        broker.log_path = self._volume.path.with_name(f"{broker.name}.log")
        try:
            broker.start()  # type: ignore[no-untyped-call]
            partition = Replicated(types.SimpleNamespace(clients={1: broker.bootstrap}), TOPIC, (1,), [aged_log.INDEX_INTERVAL])
            wait("the partition is open", lambda: partition.latest(1) == (0, 0), self._timeout_s)
            stop(broker)
            yield partition, broker.data_dir / f"{TOPIC}-0"
        finally:
            if is_running(broker):
                kill9(broker)

    def _measure(self, event: str, broker: Corelog | brokers.BenchKafka, partition: Replicated) -> None:
        def try_produce() -> bool:
            if not is_running(broker):
                raise BrokerError(f"{broker.name} exited\n{log_tail(broker)}")
            error, offset = partition.produce(1, record)
            assert error or offset >= self._log.end_offset, f"{broker.name} has truncated the log to offset {offset}"
            return not error

        self._volume.remount()
        record, reads, started = batch("started"), self._volume.reads(), time.monotonic()
        broker.spawn()  # type: ignore[no-untyped-call]
        wait("the partition accepts a record", try_produce, self._timeout_s, interval_s=0.01)
        measured = {"until it serves, s": time.monotonic() - started}
        time.sleep(SETTLE_S)
        measured["disk reads"] = self._volume.reads() - reads
        if isinstance(broker, Corelog) and broker.process:
            measured["memory, MB"] = anonymous_mb(broker.process.pid)
        self._report.add(self._log.segments, event, measured)
        for offset in (0, self._log.end_offset // 2):
            assert partition.fetch(1, offset)[2][:1] == [aged_log.value_at(offset)], f"{broker.name} does not serve offset {offset}"
