"""The arithmetic, the schedules and the delaying proxy of `scripts/benchmark server`."""

import collections
import contextlib
import itertools
import os
import socket
import threading
import time

import pytest
from bench.server_bed import schedule, stalls
from bench.server_bed.counts import DiskCounts, Usage, percentile, share_of_broker
from bench.server_bed.distance import Distance


def until_s(arrivals, end_s):
    return list(itertools.takewhile(lambda arrival: arrival[0] < end_s, arrivals))


def test_a_window_counts_the_mean_disk_from_its_start():
    start = DiskCounts.parse("10 1 80 5  100 7 2000 50  0 9 55  3 0 64 1  20 4")
    assert start == DiskCounts(reads=10, read_bytes=80 * 512, writes=100, written_bytes=2000 * 512, flushes=20)
    ends = [DiskCounts(30, 40_960, 300, 5_024_000, 60), DiskCounts(10, 40_960, 500, 9_024_000, 100)]
    figures = Usage(seconds=2, disk=DiskCounts.mean(ends).since(start), cpu_s=0.5).figures()
    assert figures == {"disk operations/s": 155, "flushes/s": 30, "written MB/s": 3, "read MB/s": 0, "CPU, % of a core": 25}


def test_a_broker_stores_its_share_of_all_replicas():
    assert [share_of_broker(600, replicas, brokers) for replicas, brokers in [(1, 1), (3, 3), (3, 5)]] == [600, 600, 360]


def test_a_percentile_is_the_value_at_its_nearest_rank():
    assert [percentile(range(200, 0, -1), percent) for percent in (0, 50, 99, 100)] == [1, 100, 198, 200]
    assert percentile([7], 99) == 7


def test_a_quiet_partition_gets_one_record_in_each_gap():
    records = until_s(schedule.Topic("quiet", 300, 12).arrivals(first_within_s=16), 59.99)
    assert collections.Counter(partition for _, partition in records) == dict.fromkeys(range(300), 5)
    assert [time_s for time_s, partition in records if partition == 150] == pytest.approx([6, 18, 30, 42, 54])


@pytest.mark.parametrize("partitions", [14, 333, 2000])
def test_the_main_load_reaches_every_partition_in_the_warm_up_and_then_keeps_its_rates(partitions):
    topics = schedule.main_load(partitions, hot_records_per_s=20, gap_s=partitions / 400)
    assert sum(topic.partitions for topic in topics) == partitions
    for topic in topics:
        records = until_s(topic.arrivals(first_within_s=10), 410)
        assert records == sorted(records)
        assert {partition for time_s, partition in records if time_s < 10} == set(range(topic.partitions))
        assert sum(time_s >= 10 for time_s, _ in records) == pytest.approx(400 * topic.records_per_s, rel=0.1)


def test_a_sleep_is_named_by_its_kernel_stack():
    stacks = ["blk_mq_get_tag submit_bio jbd2_write_superblock", "do_get_write_access jbd2_journal_get_write_access", "xlog_wait", ""]
    assert [stalls.wait_in(stack) for stack in stacks] == [stalls.QUEUE, stalls.JOURNAL, stalls.JOURNAL, stalls.OTHER]


def test_the_proxy_forwards_every_byte_and_the_end_no_sooner_than_the_round_trip(tmp_path):
    sent = os.urandom(5 << 20)
    with socket.create_server(("127.0.0.1", 0)) as server, contextlib.ExitStack() as undo:
        port = Distance(tmp_path, 200, undo).port_to(server.getsockname()[1])
        near = undo.enter_context(socket.create_connection(("127.0.0.1", port), timeout=60))
        far = undo.enter_context(server.accept()[0])
        start_s = time.monotonic()
        near.sendall(b"?")
        far.sendall(far.recv(1))
        assert near.recv(1) == b"?"
        assert time.monotonic() - start_s >= 0.2
        threading.Thread(target=lambda: (far.sendall(sent), far.close())).start()
        with near.makefile("rb") as received:
            assert received.read() == sent
