"""The wake-ups of a keyed request do not grow back. `scripts/benchmark cores --cases steps` prints the counts."""

import pytest
from harness import keyed_steps, large_machine
from harness.cluster_work import Meter

TOPIC = "keyed"
SHARD_COUNT = 32
WAKE_UPS_MAX = 50
# A window lasts about as long as flush.ms, so its share of the flushes varies. The median needs many windows.
WINDOW_COUNT, STEPS_PER_WINDOW = 15, 40


# On a busy machine the steps are slower, so each has a larger part of the broker's background work.
@pytest.mark.alone
def test_a_keyed_request_with_four_consumers_wakes_32_shards_at_most_50_times(start_cluster, optimized_binary, folder):
    launcher = large_machine.launcher(optimized_binary, folder, [large_machine.cpu_count_for(SHARD_COUNT)])
    # As on a replicated topic, no ack waits for the disk.
    cluster = start_cluster(1, [*large_machine.CONFIGS, "log.flush.only.replica=false"], binary=launcher)
    assert cluster.metric(1, "shards") == SHARD_COUNT
    large_machine.create_topic(cluster, TOPIC, keyed_steps.PARTITION_COUNT)
    with keyed_steps.connected(cluster, TOPIC) as steps:
        meter = Meter(cluster)
        meter.measure_idle(1)
        windows = [meter.measure(lambda: steps.run(STEPS_PER_WINDOW)) for _ in range(WINDOW_COUNT)]
    wake_ups = sorted(counts["wake_ups"] / counts["produce_requests"] for counts in windows)
    assert 1 < wake_ups[WINDOW_COUNT // 2] <= WAKE_UPS_MAX, wake_ups
