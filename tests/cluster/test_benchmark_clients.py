"""The stock client cases of scripts/versus-kafka, and the fetch sessions of corelog-perf."""

import json
import pathlib
import subprocess

import pytest
from bench import client_cases
from bench.client_cases import Case
from bench.client_programs import CONSUMED, PRODUCE_ERROR, Programs
from bench.client_report import Comparison
from bench.client_run import Run, RunError, device_written_bytes, running
from bench.client_series import Series
from bench.client_warm_up import ROUND_S, WarmUp
from bench.clusters import Cluster
from harness.local_cluster import until

CASES = client_cases.built_in(1, "local")


def test_names_that_are_no_client_case_are_left_to_the_generator():
    assert client_cases.select(CASES, "light,java", has_tls=False) == (CASES[:1], ["light"])


def test_tls_skips_rdkafka_and_refuses_it_by_name():
    assert {case.client for case in client_cases.select(CASES, None, has_tls=True)[0]} == {"java"}
    with pytest.raises(ValueError, match="without TLS"):
        client_cases.select(CASES, "rdkafka", has_tls=True)


def test_the_last_flag_wins_and_unsupported_flags_are_returned():
    flags = "--duration 2s --duration=1m --warmup 0s --acks 1 --rate max,20%".split()
    (case,), ignored = client_cases.overridden(CASES[:1], flags)
    assert (case.duration_s, case.warmup_s, case.rates) == (60, 0, CASES[0].rates)
    assert ignored == ["--acks", "1", "--rate", "max,20%"]


def test_only_complete_counts_and_failed_deliveries_are_read_from_the_output():
    assert CONSUMED.findall("2026-01-01 00:00:00:001, 0, 1.5, 2.5, 1536, 9.0\n|  100 |  77 | 5\n|  200 |  9") == ["1536", "77"]
    assert not PRODUCE_ERROR.search("| 1 | 2 | 3 | 4 | 5 | 6 | 7.50 | 0 | 9 ")
    assert PRODUCE_ERROR.search("| 1 | 2 | 3 | 4 | 5 | 6 | 7.50 | 8 | 0 ")
    assert PRODUCE_ERROR.search("org.apache.kafka.common.errors.TimeoutException: Expiring 15 record(s)")


def test_a_report_names_the_runs_that_did_not_keep_up():
    good, slow = ({"throughput": rate, "consumed": consumed, "write-factor": 1} for rate, consumed in [(30, 30), (15, 5)])
    comparison = Comparison(CASES[0], "30MB/s", {"a": [good], "b": [slow]})
    assert comparison.ratios()["throughput"] == 0.5
    assert list(comparison.warnings()) == ["b-1: the producer did not reach the rate", "b-1: the consumer fell behind"]
    assert "FAILED why" in Comparison(CASES[0], "max", {"a": [good], "b": []}, ["why"]).text()


@pytest.mark.parametrize(
    ("metric", "values", "verdict"),
    [
        ("throughput", [20, 21, 22], "better"),
        ("broker-cpu", [20, 21, 22], "worse"),
        ("broker-cpu", [1, 12, 30], "within_spread"),
        ("broker-cpu", [0.1, 0.2, 0.9], "better"),
        ("broker-cpu", [1, 1], "spread_unknown"),
    ],
)
def test_a_difference_counts_only_beyond_the_spread_of_three_runs(metric, values, verdict):
    runs = {"a": [{metric: value} for value in (9, 10, 11)], "b": [{metric: value} for value in values]}
    assert Comparison(CASES[0], "max", runs).verdicts() == {metric: verdict}


def warmed_up(rate_of, cost_of, min_s=0, max_s=200):
    """Each load has five rounds. The functions get the number of a round."""
    warm_up, open_loads = WarmUp(), []

    def load():
        open_loads.append(None)
        try:
            for _ in range(5):
                yield {"throughput": rate_of(len(warm_up.rounds)), "broker-cpu": cost_of(len(warm_up.rounds))}
        finally:
            open_loads.pop()

    warm_up.run(load, min_s, max_s)
    assert not open_loads
    return warm_up


@pytest.mark.parametrize(
    ("rate_of", "cost_of"),
    [(lambda number: 100 + 3 * min(number, 20), lambda _: 4), (lambda _: 30, lambda number: 30 - min(number, 20))],
    ids=["throughput", "cpu"],
)
def test_a_warm_up_lasts_as_long_as_the_broker_improves(rate_of, cost_of):
    warm_up = warmed_up(rate_of, cost_of)
    assert warm_up.is_steady
    assert 20 < len(warm_up.rounds) < 40


@pytest.mark.parametrize("rates", [[50, 60, 70, 80, 90, 100, 95, 92, 5], [200] * 7 + [18]])
def test_a_stalled_round_does_not_end_a_warm_up(rates):
    assert not warmed_up(rates.__getitem__, lambda _: 4, max_s=len(rates) * ROUND_S).is_steady


def test_a_stalled_round_does_not_hide_a_falling_cpu_cost():
    assert not warmed_up(lambda number: 30 * (number != 6), lambda number: (30 - 2 * number) * (number != 6), max_s=8 * ROUND_S).is_steady


def test_noise_does_not_prolong_a_warm_up_beyond_its_minimum():
    assert warmed_up(lambda number: 100 + 20 * (number % 2), lambda _: 4, min_s=25 * ROUND_S).seconds() == 25 * ROUND_S


@pytest.mark.parametrize("rate_of", [lambda number: 100 + 3 * number, lambda _: 0], ids=["improving", "stalled"])
def test_a_report_flags_a_side_that_is_not_steady_at_the_limit(rate_of):
    comparison = Comparison(CASES[0], "max", {"a": [], "b": []}, warm_ups={"a": warmed_up(rate_of, lambda _: 4, max_s=40)})
    assert "a: warmed up for 40 s, NOT STEADY" in comparison.text()


def test_a_client_that_exits_fails_the_run(folder):
    with running(["echo", "reason"], folder / "producer.log") as client, pytest.raises(RunError, match="reason"):
        client.process.wait()
        client.check_deliveries()


@pytest.mark.long
@pytest.mark.parametrize("client", ["java", "rdkafka"])
def test_stock_clients_produce_and_consume(start_cluster, binary, folder, client):
    cluster = start_cluster(1)
    programs = Programs(folder / "clients", pathlib.Path(binary).parent)
    run = Run(programs, Cluster("corelog", cluster.bootstrap, [cluster.pids[1]]), folder)
    metrics = run.measure(Case("test", client, (), partitions=4, is_keyed=True, warmup_s=1, duration_s=3), "200msg/s")
    assert min(metrics["throughput"], metrics["consumed"], metrics["broker-cpu"]) > 0
    assert device_written_bytes(folder) is None or metrics["write-factor"] >= 1


@pytest.mark.long
def test_a_series_warms_up_before_its_runs_and_leaves_no_topic(start_cluster, binary, folder):
    cluster = start_cluster(1)
    programs, side = Programs(folder / "clients", pathlib.Path(binary).parent), Cluster("a", cluster.bootstrap, [cluster.pids[1]])
    series = Series(programs, [side, side._replace(name="b")], folder, pathlib.Path("true"), run_count=1, warm_max_s=ROUND_S, jit_s=0)
    assert series.run([Case("test", "rdkafka", ("200msg/s",), partitions=2, warmup_s=0, duration_s=2 * ROUND_S)], [], folder) == 0
    (case,) = json.loads((folder / "clients.json").read_text())["cases"]
    assert [(len(each["rounds"]), each["is_steady"]) for each in case["warm_ups"].values()] == [(1, False)] * 2
    assert "clients-" not in subprocess.check_output([binary, "topic", "list", "-b", cluster.bootstrap], text=True)


@pytest.mark.long
def test_the_generator_consumes_everything_through_sessions_and_a_leader_change(start_cluster, binary, folder):
    cluster = start_cluster(3)
    flags = "--rate 200msg/s --keys uniform --compression lz4 --replication-factor 3 --acks all --idempotence --group-assignment range"
    flags += " --warmup 0s --duration 10s --baseline-seconds 0s --read-duration 200ms"
    command = [f"{binary}-perf", "run", "1-topic-16-partitions-1kb", "-b", cluster.bootstrap, *flags.split()]
    with subprocess.Popen([*command, "--write-factor-dir", folder, "--json", folder / "report.json"]) as perf:
        until("each leader has a session", lambda: all(cluster.of_shards(node, "fetch_sessions") for node in cluster.clients))
        cluster.script("stop", 3)
    assert perf.returncode == 0
    report = json.loads((folder / "report.json").read_text())
    assert report["audit"]["outcome"] == "passed" and report["audit"]["consumption"]
    assert device_written_bytes(folder) is None or report["steps"][0]["write_factor"] > 0
