"""The series by topic and by consumer group on /metrics, summed over a cluster of three brokers."""

import collections
import os
import pathlib
import re
import signal

import pytest
from harness import group_wire
from harness.group_wire import NONE, Wire, array, int16, int32, string
from harness.local_cluster import LocalCluster, until
from harness.replicated import Replicated, batch, elect_preferred, states

DELETE_TOPICS, INCREMENTAL_ALTER_CONFIGS = 20, 44
BROKER_RESOURCE, SET = b"\4", b"\0"
NODES = (1, 2, 3)
SETTINGS = [
    f"cores={min(os.sched_getaffinity(0))}",
    "log.journal.bytes=4194304",
    "offsets.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "auto.leader.rebalance.enable=false",
    # Neither a busy machine nor the freeze below may fence a broker.
    "broker.session.timeout.ms=120000",
    "replica.lag.time.max.ms=120000",
]
BATCH_BYTES = len(batch("v"))
ODD_GROUP, ODD_LABEL = 'a"b\\c\nd', r"a\"b\\c\nd"
UNKNOWN = "consumer_group_lags_unknown"

Expected = dict[str, float | None]


def of_topic(topic: str, **values: float | None) -> Expected:
    return {f'topic_{name}{{topic="{topic}"}}': value for name, value in values.items()}


def lag(group: str, topic: str) -> str:
    return f'consumer_group_lag_records{{group="{group}",topic="{topic}"}}'


def members(group: str) -> str:
    return f'consumer_group_members{{group="{group}"}}'


def summed(cluster: LocalCluster, nodes: list[int]) -> dict[str, float]:
    sums: dict[str, float] = collections.defaultdict(float)
    for node in nodes:
        found = re.findall(r"^corelog_((?:topic|consumer_group|series)_.*) (\S+)$", cluster.page(node, "/metrics"), re.M)
        assert len(dict(found)) == len(found), f"a series appears twice: {found}"
        for series, value in found:
            sums[series] += float(value)
    return dict(sums)


def expect(cluster: LocalCluster, expected: Expected, without: int | None = None) -> dict[str, float]:
    """Waits for these sums over all nodes, including the controller. None means that the series is absent."""
    nodes = [node for node in cluster.admins if node != without]
    seen: list[dict[str, float]] = [{}]

    def differences() -> Expected:
        return {series: seen[0].get(series) for series, value in expected.items() if seen[0].get(series) != value}

    def matches() -> bool:
        seen[0] = summed(cluster, nodes)
        return not differences()

    try:
        until(f"the sums are {expected}", matches)
    except AssertionError as error:
        raise AssertionError(f"found {differences()}") from error
    return seen[0]


def commit(cluster: LocalCluster, group: str, offsets: dict[str, int]) -> None:
    def is_committed(node: int) -> bool:
        with Wire(cluster.clients[node]) as wire:
            errors = group_wire.commit(wire, group, {topic: [(0, offset, -1, "")] for topic, offset in offsets.items()})
        return set(errors.values()) == {NONE}

    until("the offsets are committed", lambda: any(map(is_committed, NODES)))


def limit_series(cluster: LocalCluster, limit: int) -> None:
    change = string("metrics.series.max") + SET + string(str(limit))
    with Wire(cluster.clients[1]) as wire:
        response = wire.ask(INCREMENTAL_ALTER_CONFIGS, 0, array([BROKER_RESOURCE + string("") + array([change])]) + b"\0")
    assert response.take(">iih")[2] == NONE


@pytest.mark.long
def test_series_match_the_traffic_through_failures_a_deletion_and_the_limit(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        with Wire(cluster.clients[1]) as wire:
            until("a coordinator is found", lambda: group_wire.find_coordinator(wire, "g")[0] == NONE)
        until("its replicas are in sync", lambda: [len(state.isr) for state in states(cluster.clients[1], "__consumer_offsets")] == [3])
        coordinator = states(cluster.clients[1], "__consumer_offsets")[0].leader
        first, second = (node for node in NODES if node != coordinator)
        far = Replicated(cluster, "far", replicas=(first, second), settings=["min.insync.replicas=1"])
        near = Replicated(cluster, "near", replicas=(coordinator,))
        Replicated(cluster, "single", replicas=(second,))
        Replicated(cluster, "strict", replicas=(first, second), settings=["min.insync.replicas=2"], partitions=2)

        far.confirm(first, "v" * 10)
        near.confirm(coordinator, "v" * 5)
        assert len(far.fetch(first, 6)[2]) == 4
        commit(cluster, "g", {"far": 3, "near": 1})
        commit(cluster, ODD_GROUP, {"near": 5})
        commit(cluster, "x" * 1024, {"near": 2})
        with Wire(cluster.clients[coordinator]) as wire:
            assert group_wire.join(wire, "joined", session_ms=600_000, rebalance_ms=600_000).error == NONE
        sums = expect(
            cluster,
            of_topic("far", records_in_total=10, bytes_in_total=10 * BATCH_BYTES, bytes_out_total=4 * BATCH_BYTES)
            | of_topic("far", size_bytes=10 * BATCH_BYTES, disk_bytes=20 * BATCH_BYTES, partitions=1, under_replicated_partitions=0)
            | {lag("g", "far"): 7, lag("g", "near"): 4, lag(ODD_LABEL, "near"): 0, UNKNOWN: 0, members("g"): 0, members("joined"): 1},
        )
        assert [value for series, value in sums.items() if re.fullmatch(r'.*lag_records{group="x{255}~\w{8}",topic="near"}', series)] == [3]

        # A hung leader costs only the lag that depends on it.
        cluster.freeze(first)
        try:
            expect(cluster, {lag("g", "far"): None, lag("g", "near"): 4, UNKNOWN: 1}, without=first)
        finally:
            os.kill(cluster.pids[first], signal.SIGCONT)

        cluster.script("stop", first)
        assert far.await_isr(second) == second
        far.confirm(second, "v" * 2)
        degraded = of_topic("strict", under_replicated_partitions=2, under_min_isr_partitions=2)
        degraded |= of_topic("far", records_in_total=2, under_replicated_partitions=1, under_min_isr_partitions=0)
        expect(cluster, degraded | {lag("g", "far"): 9}, without=first)

        # The previous leader keeps its counters as a follower.
        cluster.script("restart", first)
        far.await_isr(first, second)
        until("the preferred leader is back", lambda: elect_preferred(cluster.clients[first]) or far.state(first).leader == first)
        far.confirm(first, "v")
        expect(cluster, of_topic("far", records_in_total=3, size_bytes=13 * BATCH_BYTES, partitions=1) | {lag("g", "far"): 10})

        # 18 series are two topics: __consumer_offsets and far. Omitted are near, single and both replicas of strict.
        limit_series(cluster, 18)
        expect(cluster, of_topic("far", partitions=1) | of_topic("near", partitions=None) | {'series_omitted{kind="topic"}': 4 * 8})
        limit_series(cluster, 3)
        # One omitted series names the member of "joined", which never sends its SyncGroup.
        expect(cluster, {members(ODD_LABEL): 0, members("g"): None, members("joined"): 1, 'series_omitted{kind="group"}': 10})
        limit_series(cluster, 10_000)

        assert far.ask(coordinator, DELETE_TOPICS, 1, array([string("far")]) + int32(30_000)).content.endswith(int16(NONE))
        cluster.script("stop", second)
        deleted = of_topic("far", records_in_total=None, disk_bytes=None) | {lag("g", "far"): None, lag("g", "near"): 4, UNKNOWN: 0}
        expect(cluster, deleted | of_topic("single", offline_partitions=1), without=second)
