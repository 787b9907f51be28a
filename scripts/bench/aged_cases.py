"""The cases of scripts/bench-aged that share a cluster of three brokers and one controller."""

import contextlib
import dataclasses
import functools
import pathlib
import shutil
import tempfile
import time
from collections.abc import Iterator

from harness import aged_log
from harness.aged_log import RECORDS_PER_SEGMENT, SEGMENT_BYTES, AgedLog
from harness.aged_topic import CONFIGS, SCRUB_RATE, TOPIC, AgedTopic, wait
from harness.local_cluster import LocalCluster
from harness.produce_probe import producing
from harness.replicated import Replicated
from harness.schema_wire import values_of

from .aged_report import LONGEST_PRODUCE, Report
from .aged_volume import Volume

BROKERS = (1, 2, 3)
PROBE_INTERVAL_S = 0.002
# A broker writes its segment table about a second after a log has changed.
SETTLE_S, SETTLE_AFTER_CHANGE_S = 0.3, 1.5
DELETION_WATCH_S = 20
MOVE_S_PER_SEGMENT_MAX = 0.1
DAMAGED_SEGMENTS_PER_ROUND = 1 + len(BROKERS)
MAX_TIMESTAMP = -3


@dataclasses.dataclass(frozen=True)
class Plan:
    binary: pathlib.Path
    rounds: int
    scrub_s: float
    timeout_s: float
    repair_timeout_s: float
    drops_caches: bool


class Cases:
    def __init__(self, plan: Plan, log: AgedLog, volumes: list[Volume], report: Report) -> None:
        """Broker N has the volume at `volume-N`. The last volume has each broker's second log directory."""
        self._plan, self._log, self._volumes = plan, log, volumes
        self._add = functools.partial(report.add, log.segments)
        self._cluster: LocalCluster | None = None
        # Set once the logs are no longer the generated ones, so that the next case needs a new cluster.
        self.is_spoiled = False

    def start(self, reuse: pathlib.Path | None) -> None:
        parent = self._volumes[0].path.parent
        for volume in self._volumes:
            volume.lift_limits()
            shutil.rmtree(volume.path / "cluster", ignore_errors=True)
        log_dirs = f"log.dirs={parent}/volume-{{id}}/cluster/data,{self._volumes[-1].path}/cluster/second-{{id}}"
        configs = [*CONFIGS, log_dirs, f"{SCRUB_RATE}=0", "log.segment.delete.delay.ms=0"]
        self._cluster = LocalCluster(self._plan.binary, tempfile.mkdtemp(dir=parent), len(BROKERS), configs, controllers=1)
        self._cluster.await_whole()
        self._topic = AgedTopic(self._cluster, self._log, self._plan.timeout_s)
        self._other = Replicated(self._cluster, "other")
        for partition in (self._topic.partition, self._other):
            self._await_replicas(partition.topic)
        for node, volume in zip(BROKERS, self._volumes, strict=False):
            self._topic.directories[node] = self._move(node, TOPIC, volume.path / "cluster/data")
            self._move(node, self._other.topic, volume.path / "cluster/data")
        self._topic.fill(reuse)
        # The first start reads every index. Only the case `start` measures it, so here it has warm caches.
        self._topic.start()
        time.sleep(SETTLE_AFTER_CHANGE_S)
        self._restart(scrub_rate=0)
        self.is_spoiled = False

    def close(self) -> None:
        cluster, self._cluster = self._cluster, None
        if cluster:
            for node in cluster.pids:
                cluster.script("kill", node)

    def failover(self) -> None:
        topic, survivors = self._topic, self._volumes[1:3]
        for _ in range(self._plan.rounds):
            truncations = topic.total("log_truncations_total", 3)
            topic.diverge()
            self._cool()
            reads, started = sum(map(Volume.reads, survivors)), time.monotonic()
            topic.fail_over()
            pause_ms, pause_reads = 1000 * (time.monotonic() - started), sum(map(Volume.reads, survivors)) - reads
            time.sleep(SETTLE_AFTER_CHANGE_S)
            reads = sum(map(Volume.reads, survivors)) - reads
            assert topic.total("log_truncations_total", 3) > truncations, "broker 3 did not truncate"
            self._add("failover", {"pause, ms": pause_ms, "disk reads in the pause": pause_reads, "disk reads": reads})
            topic.start(1)

    def scrub(self) -> None:
        for _ in range(self._plan.rounds):
            for event, rate in (("with scrubbing", None), ("without scrubbing", 0)):
                self._restart(rate)
                scrubbed_bytes = self._topic.total("scrubbed_bytes_total")
                with producing(self._topic.partition, PROBE_INTERVAL_S) as produces:
                    time.sleep(self._plan.scrub_s)
                scrubbed_bytes = self._topic.total("scrubbed_bytes_total") - scrubbed_bytes
                count = len(produces.latencies_ms)
                p99_ms = sorted(produces.latencies_ms)[count * 99 // 100]
                self._add(event, {"p99, ms": p99_ms, "produces": count, "bytes scrubbed": scrubbed_bytes})

    def repair(self) -> None:
        # Downwards, so that no earlier fetch has read ahead into the next damaged segment and cached it.
        first = max(self._log.segments // 2, DAMAGED_SEGMENTS_PER_ROUND * self._plan.rounds)
        offsets = iter(range(first * RECORDS_PER_SEGMENT + 1, 0, -RECORDS_PER_SEGMENT))
        for _ in range(self._plan.rounds):
            self._repair("one bad bit", {3: next(offsets)})
            self._repair("three bad bits", {node: next(offsets) for node in reversed(BROKERS)})
            if self.is_spoiled:
                return

    def _repair(self, event: str, offsets: dict[int, int]) -> None:
        def read_damaged() -> int:
            """A replica finds its damage through these fetches. Returns the number of replicas that are still damaged."""
            served = [node for node, offset in offsets.items() if topic.fetch(node, offset) == (0, [aged_log.value_at(offset)])]
            return len(offsets) - sum(bits[node].is_repaired() for node in served)

        topic = self._topic
        bits = {node: aged_log.flip_bit(topic.directories[node], offset) for node, offset in offsets.items()}
        before = {name: topic.total(name) for name in ("repair_fetched_bytes_total", "log_truncations_total", "isr_shrinks_total")}
        self._cool()
        with producing(topic.partition, PROBE_INTERVAL_S) as produces:
            started = time.monotonic()
            with contextlib.suppress(TimeoutError):
                wait("the damage is repaired", lambda: not read_damaged() and topic.is_in_sync(), self._plan.repair_timeout_s)
            measured = {"time, s": time.monotonic() - started, "not repaired": read_damaged()}
            time.sleep(SETTLE_AFTER_CHANGE_S)
        copied_bytes, truncations, shrinks = (topic.total(name) - count for name, count in before.items())
        if truncations:
            # A replica that truncates at its damage copies at least the rest of the history, which no metric counts.
            copied_bytes += (self._log.segments - max(offsets.values()) // RECORDS_PER_SEGMENT) * SEGMENT_BYTES
        measured |= {"bytes copied": copied_bytes, "segments copied": copied_bytes / SEGMENT_BYTES, "truncations": truncations}
        measured |= {"ISR shrinks": shrinks, "failed produces": len(produces.errors), LONGEST_PRODUCE: max(produces.latencies_ms)}
        self._add(event, measured)
        self.is_spoiled |= bool(truncations or measured["not repaired"])

    def admin(self) -> None:
        topic = self._topic
        for number in range(self._plan.rounds):
            with self._beside_producer("no operation", SETTLE_AFTER_CHANGE_S):
                pass
            with self._beside_producer("admin, config change"):
                topic.set_config("retention.ms", str((8 + number) * 86_400_000))
            with self._beside_producer("admin, describe log dirs"):
                for node in BROKERS:
                    topic.ask("DescribeLogDirs", {}, node)
            with self._beside_producer("admin, offset by time"):
                offset = self._log.end_offset - (number + 2) * RECORDS_PER_SEGMENT
                assert self._list_offset(self._log.timestamp_ms(offset)) == offset
            with self._beside_producer("admin, offset of the max timestamp"):
                assert self._list_offset(MAX_TIMESTAMP) >= self._log.end_offset
            for replicas in ([2, 1, 3], [1, 2, 3]):
                topic.ask("AlterPartitionReassignments", {"Topics": [{"Name": TOPIC, "Partitions": [{"Replicas": replicas}]}]})
                with self._beside_producer("admin, preferred election"):
                    topic.elect(replicas[0])

    def move(self) -> None:
        with self._beside_producer("admin, move between disks", SETTLE_AFTER_CHANGE_S):
            self._topic.directories[1] = self._move(1, TOPIC, self._volumes[-1].path / "cluster/second-1")

    def deletions(self) -> None:
        topic, timeout_ms = self._topic, int(1000 * self._plan.timeout_s)
        directories, offset = topic.directories.values(), self._log.segments // 2 * RECORDS_PER_SEGMENT
        # Listing the directories would disturb the brokers, so watch only the ends of the deleted range.
        names = [aged_log.segment_file(base, suffix) for base in (0, offset - RECORDS_PER_SEGMENT) for suffix in (".log", ".log.deleted")]
        self.is_spoiled = True
        with self._beside_producer("admin, delete half the records", SETTLE_AFTER_CHANGE_S):
            topic.ask("DeleteRecords", {"Topics": [{"Name": TOPIC, "Partitions": [{"Offset": offset}]}], "TimeoutMs": timeout_ms})
            self._watch_deletion([directory / name for directory in directories for name in names])
        with self._beside_producer("admin, delete the topic", SETTLE_AFTER_CHANGE_S, self._other):
            topic.ask("DeleteTopics", {"Topics": [{"Name": TOPIC}], "TopicNames": [TOPIC], "TimeoutMs": timeout_ms})
            self._watch_deletion([directory.with_name(f"{TOPIC}-0*") for directory in directories])

    @staticmethod
    def _watch_deletion(patterns: list[pathlib.Path]) -> None:
        def exists(pattern: pathlib.Path) -> bool:
            return any(pattern.parent.glob(pattern.name)) if "*" in pattern.name else pattern.exists()

        with contextlib.suppress(TimeoutError):
            wait("the files are removed", lambda: not any(map(exists, patterns)), DELETION_WATCH_S)

    @contextlib.contextmanager
    def _beside_producer(self, event: str, settle_s: float = SETTLE_S, partition: Replicated | None = None) -> Iterator[None]:
        self._cool()
        with producing(partition or self._topic.partition, PROBE_INTERVAL_S) as produces:
            started = time.monotonic()
            yield
            duration_s = time.monotonic() - started
            time.sleep(settle_s)
        self._add(event, {LONGEST_PRODUCE: max(produces.latencies_ms), "time, s": duration_s})

    def _list_offset(self, timestamp: int) -> int:
        request = {"ReplicaId": -1, "Topics": [{"Name": TOPIC, "Partitions": [{"Timestamp": timestamp}]}]}
        return int(values_of(self._topic.ask("ListOffsets", request), "Offset")[0])

    def _await_replicas(self, topic: str) -> None:
        parent = self._volumes[0].path.parent
        self._topic.wait("the replicas exist", lambda: len(list(parent.glob(f"volume-?/cluster/*/{topic}-0"))) == len(BROKERS))

    def _move(self, node: int, topic: str, log_dir: pathlib.Path) -> pathlib.Path:
        directory = log_dir / f"{topic}-0"
        if not directory.exists():
            self._topic.ask("AlterReplicaLogDirs", {"Dirs": [{"Path": str(log_dir), "Topics": [{"Name": topic, "Partitions": [0]}]}]}, node)
            wait(f"{directory} exists", directory.exists, self._plan.timeout_s + MOVE_S_PER_SEGMENT_MAX * self._log.segments)
        return directory

    def _restart(self, scrub_rate: int | None) -> None:
        self._topic.cluster.script("stop")
        self._topic.set_scrub_rate(scrub_rate)
        for volume in self._volumes:
            volume.remount()
        self._topic.start()

    def _cool(self) -> None:
        """Linux cannot drop the cached inodes of one file system while it is in use."""
        for volume in self._volumes:
            volume.sync()
        if self._plan.drops_caches:
            pathlib.Path("/proc/sys/vm/drop_caches").write_text("3")
            # Only the data should be cold, not the code that a broker has yet to run.
            with self._plan.binary.open("rb") as program:
                while program.read(1 << 20):
                    pass
