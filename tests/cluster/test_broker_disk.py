"""The route of a batch and the rate of catch-up do not depend on the number of shards."""

import concurrent.futures
import pathlib
import time

import pytest
from harness import large_machine
from harness.clusters import StartCluster
from harness.group_wire import Wire
from harness.keyed_steps import Fetcher, await_acks, batch_of, send_batches
from harness.local_cluster import LocalCluster, run
from harness.replicated import Replicated

CHUNK_BYTES = 512 << 10
BATCH_COUNT = 32
CATCH_UP_BYTES_PER_S = 10_000_000
LONG = pytest.mark.long


def launcher(binary: str, folder: pathlib.Path, shard_count: int) -> str:
    return str(large_machine.launcher(binary, folder, [large_machine.cpu_count_for(shard_count)]))


def configs(*more: str) -> list[str]:
    """An ack buffer is no larger than its journal."""
    others = [config for config in large_machine.CONFIGS if not config.startswith("log.journal.bytes=")]
    return [*others, "cores=auto", "log.journal.bytes=8388608", "log.tail.cache.bytes=67108864", *more]


def write(cluster: LocalCluster, topic: str, partition_count: int, batch: bytes, batch_count: int) -> None:
    with Wire(cluster.clients[1], large_machine.TIMEOUT_S) as wire:
        for number in range(batch_count):
            send_batches(wire, topic, {number % partition_count: batch})
            await_acks(wire)


def record_count(cluster: LocalCluster, topic: str, partition_count: int, expected_count: int) -> int:
    large_machine.await_in_sync(cluster, topic)
    with Wire(cluster.clients[1], large_machine.TIMEOUT_S) as wire:
        fetcher, count = Fetcher(wire, topic, list(range(partition_count)), has_session=False), 0
        while count < expected_count and (received_count := fetcher.receive()):
            count += received_count
    return count


@pytest.mark.parametrize(
    ("shard_count", "log_dir_count"), [(15, 2), *(pytest.param(*case, marks=LONG) for case in [(2, 1), (32, 1), (63, 2)])]
)
def test_batches_below_256_kib_use_the_ack_buffer_and_survive_a_kill_and_a_new_shard_count(
    start_cluster: StartCluster, binary: str, folder: pathlib.Path, shard_count: int, log_dir_count: int
) -> None:
    log_dirs = ",".join(str(folder / f"disk-{number}") for number in range(log_dir_count))
    # Nothing is written because time has passed, so the counts repeat and the kill finds records in the ack buffers.
    more = configs(f"log.dirs={log_dirs}", "log.flush.interval.ms=600000", "log.flush.only.replica=false")
    cluster = start_cluster(1, more, binary=launcher(binary, folder, shard_count))
    topics = {f"t-{records}-{partitions}": (records, partitions) for records in (96, 240) for partitions in (1, 16)}
    for topic, (records, partition_count) in topics.items():
        large_machine.create_topic(cluster, topic, partition_count)
        batch, before_bytes = batch_of(records), cluster.of_shards(1, "ack_buffer_write_bytes_total")
        write(cluster, topic, partition_count, batch, BATCH_COUNT)
        # The write of a full chunk can overtake the buffer, which then takes only the rest of that batch.
        buffered_bytes = cluster.of_shards(1, "ack_buffer_write_bytes_total") - before_bytes
        assert buffered_bytes >= BATCH_COUNT * len(batch) * (1 - len(batch) / CHUNK_BYTES), topic
    cluster.script("kill", 1)
    launcher(binary, folder, 3)
    cluster.script("restart", 1)
    for topic, (records, partition_count) in topics.items():
        assert record_count(cluster, topic, partition_count, BATCH_COUNT * records) == BATCH_COUNT * records


@LONG
@pytest.mark.alone
@pytest.mark.parametrize("shard_count", [15, 63])
@pytest.mark.parametrize("client_node", [1, 2], ids=["leader", "follower"])
def test_a_client_of_one_shard_limits_the_catch_up_of_all_shards(
    start_cluster: StartCluster, binary: str, folder: pathlib.Path, shard_count: int, client_node: int
) -> None:
    more = configs(f"replica.catchup.busy.bytes.per.second={CATCH_UP_BYTES_PER_S}")
    cluster = start_cluster(2, more, binary=launcher(binary, folder, shard_count))
    Replicated(cluster, "backlog", replicas=(1,), partitions=2 * shard_count)
    Replicated(cluster, "live", replicas=(client_node,))
    write(cluster, "backlog", 2 * shard_count, batch_of(240), 1_000)
    with Wire(cluster.clients[client_node]) as wire, concurrent.futures.ThreadPoolExecutor(1) as beside:

        def copied_bytes_after(seconds: float) -> float:
            deadline, batch = time.monotonic() + seconds, batch_of(1)
            while time.monotonic() < deadline:
                send_batches(wire, "live", {0: batch})
                await_acks(wire)
                time.sleep(0.01)
            return cluster.of_shards(2, "disk_write_bytes_total")

        # The limit also holds in the first moments of each connection.
        before_bytes, started = copied_bytes_after(0.5), time.monotonic()
        beside.submit(run, cluster.binary, "topic", "alter", "backlog", "-r", 2, "--yes", "--no-wait", "-b", cluster.bootstrap)
        copied_bytes = copied_bytes_after(5) - before_bytes
        assert 0 < copied_bytes <= 1.2 * CATCH_UP_BYTES_PER_S * (time.monotonic() - started)
