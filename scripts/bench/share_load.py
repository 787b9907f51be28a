"""Java's share consumers on a backlog (ShareLoad.java), and what they measure of a broker or a cluster."""

import contextlib
import itertools
import pathlib
import subprocess
import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from harness import procfs, replicated
from harness.broker_group import BrokerGroup
from harness.local_cluster import until

SOURCE = pathlib.Path(__file__).with_name("ShareLoad.java")
SAMPLE_INTERVAL_S = 0.05
# Only Kafka has the second.
STATE_TOPICS = ["__consumer_offsets", "__share_group_state"]
# A failover is over when the consumers have processed this many further records.
RESUMED_RECORD_COUNT = 500


class Sample(NamedTuple):
    record_count: int
    # Between two deliveries to any consumers, of the pauses that have ended since the previous sample.
    longest_pause_ms: int


class Throughput(NamedTuple):
    records_per_s: float
    broker_cpu_us_per_record: float


class ShareLoad:
    def __init__(self, kafka_libs: pathlib.Path, folder: pathlib.Path) -> None:
        classpath = f"{folder}:{kafka_libs}/*"
        subprocess.run(["javac", "-proc:none", "-d", str(folder), "-cp", classpath, str(SOURCE)], check=True)
        command = ["java", "-Xms1g", "-Xmx1g", "-XX:+UseParallelGC", "-cp", classpath, SOURCE.stem]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._group_count = 0

    def _ask(self, *words: object) -> Sample:
        assert self._process.stdin and self._process.stdout
        print(*words, file=self._process.stdin, flush=True)
        if not (answer := self._process.stdout.readline()):
            raise RuntimeError(f"the Java clients exited with {self._process.wait()}")
        return Sample(*map(int, answer.split()))

    def fill(self, bootstrap: str, topic: str, partition_count: int, replica_count: int, record_count: int, value_bytes: int) -> None:
        self._ask("fill", bootstrap, topic, partition_count, replica_count, record_count, value_bytes)

    @contextlib.contextmanager
    def consuming(self, bootstrap: str, topic: str, consumer_count: int, work_ms: int, configs: Sequence[str] = ()) -> Iterator[None]:
        """A new group reads the topic from its start, with implicit acknowledgement."""
        self._group_count += 1
        self._ask("start", bootstrap, topic, f"group-{self._group_count}", consumer_count, work_ms, *configs)
        yield
        self._ask("stop")

    def throughput(self, broker_pid: int, duration_s: float, record_count_max: float) -> Throughput:
        """Ends early when the group has processed `record_count_max` records."""
        first, cpu_before_s, began_s = self._ask("sample"), procfs.cpu_seconds(broker_pid), time.monotonic()
        while True:
            time.sleep(SAMPLE_INTERVAL_S)
            last, elapsed_s = self._ask("sample"), time.monotonic() - began_s
            if elapsed_s >= duration_s or last.record_count >= record_count_max:
                break
        if not (count := last.record_count - first.record_count):
            raise RuntimeError(f"the consumers processed no record in {elapsed_s:.1f} s")
        return Throughput(round(count / elapsed_s), round(1e6 * (procfs.cpu_seconds(broker_pid) - cpu_before_s) / count, 3))

    def _longest_pause_ms(self) -> int:
        samples = [self._ask("sample")]

        def has_resumed() -> bool:
            samples.append(self._ask("sample"))
            return samples[-1].record_count >= samples[0].record_count + RESUMED_RECORD_COUNT

        until("the consumers get records", has_resumed)
        return max(sample.longest_pause_ms for sample in samples[1:])

    def failover_pause_ms(self, cluster: BrokerGroup, topic: str) -> int:
        """Kills the leader of the topic's only partition, and restarts it after the deliveries have resumed."""

        def are_in_sync() -> bool:
            with contextlib.suppress(OSError):
                asked = itertools.product(cluster.members, [topic, *STATE_TOPICS])
                found = [state for member, name in asked for state in replicated.states(member.bootstrap, name)]
                return all(len(state.isr) == len(cluster.members) for state in found)
            return False

        until("all replicas are in sync", are_in_sync)
        self._longest_pause_ms()
        leader = cluster.members[replicated.states(cluster.members[0].bootstrap, topic)[0].leader - 1]
        leader.kill9()
        pause_ms = self._longest_pause_ms()
        leader.start()
        return pause_ms
