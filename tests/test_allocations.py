"""The allocations of a request do not grow back. `scripts/benchmark requests` prints the counts."""

import os
import pathlib

import pytest
from harness.batch_counts import BatchCounts
from harness.request_counts import SINGLE_RECORDS, RequestCounts


# On a busy machine the producer sends fewer requests, each with a larger part of the broker's background work.
@pytest.mark.alone
@pytest.mark.parametrize(("subscriptions", "allocations_max"), [(0, 12), (1, 35)])
def test_a_produce_request_with_one_record_allocates_little(binary, folder, subscriptions, allocations_max):
    cores = ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))
    broker, load = pathlib.Path(binary).absolute(), f"{SINGLE_RECORDS} --subscriptions {subscriptions}"
    counts = RequestCounts(broker, broker.with_name("corelog-perf"), load, 5, [f"cores={cores}"]).calls(folder)
    assert 1 < counts["allocations"] <= allocations_max


@pytest.mark.alone
def test_a_small_batch_is_appended_and_delivered_with_about_two_allocations(optimized_binary, folder):
    counts = BatchCounts(pathlib.Path(optimized_binary).absolute(), step_count=150).calls(folder)
    assert 1 <= counts["allocations"] <= 2.5
