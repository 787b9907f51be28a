"""What Corelog costs a server's disk, counted by `scripts/benchmark server` on journaled file systems with a bounded queue."""

import json
import subprocess

import pytest
from harness.many_cpus import cpu_count_for
from harness.suite import CHECKOUT
from scenarios.disks import AS_ROOT

# On busy cores, a load falls behind its schedule, and the broker's periodic writes weigh more.
pytestmark = [pytest.mark.long, pytest.mark.alone]

FILE_SYSTEMS = ["ext4", "xfs"]


@pytest.fixture
def measure(optimized_binary, folder):
    subprocess.run([CHECKOUT / "scripts/install-test-hosts", "platform", "file-systems"], check=True)

    def measure(case, file_system, options="--shards 2"):
        # The directory is the test's own, so that it can remove the files that root writes there.
        (out := folder / "report").mkdir(exist_ok=True)
        command = [*AS_ROOT, CHECKOUT / "scripts/benchmark", "server", "--binary", optimized_binary, "--data", folder, "--out", out]
        subprocess.run([*command, *f"--products corelog --cases {case} --file-systems {file_system} {options}".split()], check=True)
        [run] = json.loads((out / "report.json").read_text())["runs"]
        return run["figures"]

    return measure


@pytest.mark.parametrize(("file_system", "gap_s"), [("ext4", 12), ("xfs", 12), ("ext4", 20)])
def test_a_record_in_a_quiet_partition_costs_at_most_three_writes(measure, file_system, gap_s):
    assert measure("quiet", file_system, f"--shards 2 --gap {gap_s} --warmup {gap_s + 10}")["writes per record"] <= 3


def test_a_quiet_record_costs_at_most_three_writes_with_15_shards_too(measure):
    assert measure("quiet", "ext4", "--shards 15")["writes per record"] <= 3


@pytest.mark.parametrize("partitions", [1, 8])
def test_xfs_takes_batches_until_it_is_as_full_as_ext4(measure, partitions):
    for file_system in FILE_SYSTEMS:
        figures = measure("fill", file_system, f"--shards 2 --partitions {partitions}")
        # The broker refuses the batch that would pass 95 %.
        assert figures["disk used at the first refusal, %"] >= 94.5
        assert figures["records, % of the free space at the start"] >= 90


# The journal of ext4 adds about 0.14, because each sync of a growing segment commits its inode.
@pytest.mark.parametrize(("file_system", "factor_max"), [("ext4", 1.4), ("xfs", 1.25)])
def test_a_megabyte_a_second_keeps_its_write_factor(measure, file_system, factor_max):
    assert measure("write-factor", file_system)["write factor"] <= factor_max


def test_a_commit_over_16_partitions_flushes_a_disk_at_most_22_times(measure):
    assert measure("commits", "ext4")["flushes per commit"] <= 22


@pytest.mark.parametrize(("file_system", "mb_per_s"), [("ext4", 12), ("ext4", 6), ("xfs", 12)])
def test_no_shard_waits_for_the_queue_or_the_file_systems_journal_of_a_busy_disk(measure, file_system, mb_per_s):
    figures = measure("busy-disk", file_system, f"--shards 2 --mb-per-s {mb_per_s}")
    assert figures["written MB/s"] >= 0.8 * mb_per_s
    assert figures["shard waits for a queue slot, %"] == figures["shard waits for the file system's journal, %"] == 0


@pytest.mark.parametrize("batch_bytes", [16 << 10, 128 << 10])
def test_a_consumer_that_catches_up_with_small_fetches_reads_each_byte_about_once(measure, batch_bytes):
    assert measure("catch-up", "ext4", f"--shards 2 --batch-bytes {batch_bytes}")["disk bytes per delivered byte"] <= 1.5


@pytest.mark.parametrize(
    ("file_system", "shards", "partitions", "mb_per_s"), [("ext4", 2, 2000, 2), ("xfs", 15, 2000, 2), ("xfs", 2, 500, 8)]
)
def test_size_predicts_the_disk_operations_of_the_main_load_within_a_quarter(
    measure, optimized_binary, file_system, shards, partitions, mb_per_s
):
    counted = measure("main", file_system, f"--shards {shards} --partitions {partitions} --mb-per-s {mb_per_s}")["disk operations/s"]
    quiet_count, mean_gap_s = partitions - 8, 15
    ingest = round(mb_per_s * 1e6 + quiet_count * 1024 / mean_gap_s)
    size = f"size --brokers 3 --cores {cpu_count_for(shards)} --disk-iops 3000 --disk-space 10TB --retention 1h --json"
    size += f" --ingest {ingest}B/s --message-size 1KiB --batch-bytes 2KiB"
    size += f" --partitions {partitions} --quiet-partitions {quiet_count} --quiet-gap {mean_gap_s}s"
    plan = json.loads(subprocess.run([f"{optimized_binary}-perf", *size.split()], check=True, stdout=subprocess.PIPE).stdout)
    [needs] = [constraint["cluster_needs"] for constraint in plan["constraints"] if constraint["resource"] == "disk_iops"]
    assert needs / 3 == pytest.approx(counted, rel=0.25)
