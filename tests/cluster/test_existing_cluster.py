"""`corelog-perf reproduce` and `unit-costs` against a cluster that they did not start, through its admin endpoints."""

import contextlib
import json
import pathlib
import shlex
import signal
import subprocess
import sys

import pytest
from harness.local_cluster import SCRIPT, LocalCluster, run
from harness.ports import reserve


@pytest.fixture
def perf(optimized_binary):
    return pathlib.Path(optimized_binary).with_name("corelog-perf")


@pytest.fixture
def cluster(optimized_binary, folder):
    settings = ["auto.leader.rebalance.enable=false", "replica.scrub.bytes.per.second=0"]
    with LocalCluster(optimized_binary, folder / "cluster", 3, settings, racks=3) as started:
        started.await_whole()
        yield started


@contextlib.contextmanager
def workers(perf, count):
    addresses = [f"127.0.0.1:{port}" for port in reserve(count)]
    with contextlib.ExitStack() as stack:
        for address in addresses:
            worker = stack.enter_context(subprocess.Popen([perf, "worker", "--listen", address], stdout=subprocess.PIPE, text=True))
            stack.callback(worker.kill)
            assert "listening" in worker.stdout.readline()
        yield ",".join(addresses)


def flags(cluster, nodes=(3, 1, 2)):
    return ["-b", cluster.bootstrap, "--broker-metrics", ",".join(f"http://{cluster.admins[node]}" for node in nodes)]


def topics(cluster):
    return run(cluster.binary, "topic", "list", "-b", cluster.bootstrap)


def test_reproduce_lists_every_problem_and_changes_nothing(perf, cluster, folder):
    assert "NOT RUN: killing" in run(perf, "reproduce", *flags(cluster), "--rate", "1MB/s", "--check")
    run(cluster.binary, "topic", "create", "reproduce-logs", "-b", cluster.bootstrap)
    before, worker, out = topics(cluster), f"127.0.0.1:{reserve(1)[0]}", folder / "report"
    said = run(perf, "reproduce", *flags(cluster, (1, 2)), "--workers", worker, "--rate", "9000GB/s", "--out", out, code=2)
    for problem in (worker, "broker 3 at", "topic reproduce-logs exists", "broker 1 has", "GB are needed"):
        assert problem in said
    said = run(perf, "reproduce", *flags(cluster), "--full-load-from", folder, "--out", out, code=2)
    assert f"--full-load-from {folder}: " in said
    assert "the cluster has 3, but 2" in run(perf, "unit-costs", *flags(cluster, (1, 2)), code=2)
    assert topics(cluster) == before and not out.exists()


@pytest.mark.parametrize(("interval_ms", "code"), [(500, 0), (86_400_000, 2)])
def test_a_long_full_load_fits_on_the_disk_only_if_the_brokers_check_retention_often(perf, optimized_binary, folder, interval_ms, code):
    with LocalCluster(optimized_binary, folder / "cluster", 3, [f"log.retention.check.interval.ms={interval_ms}"]) as cluster:
        cluster.await_whole()
        said = run(perf, "reproduce", *flags(cluster), "--full-load", "only", "--full-load-duration", "24h", "--check", code=code)
    assert ("log.retention.check.interval.ms" in said) == (code == 2)


@pytest.mark.long
@pytest.mark.alone
def test_reproduce_kills_only_through_commands_and_cleans_up_after_an_interruption(perf, cluster, folder):
    run(cluster.binary, "topic", "create", "other", "-b", cluster.bootstrap)
    before, first, second = topics(cluster), folder / "first", folder / "second"
    with workers(perf, 2) as addresses:
        command = [perf, "reproduce", *flags(cluster), "--workers", addresses, "--rate", "4MB/s", "--duration", "20s"]
        assert subprocess.run([*command, "--out", first], check=False).returncode == 0
        report = json.loads((first / "report.json").read_text())
        assert list(report["stretches"]) == ["whole"] and "--kill-command" in report["not_run"][0]
        assert all(load["audit"]["outcome"] == "passed" and load["end_to_end_uncertainty_ms"] > 0 for load in report["loads"].values())
        assert [worker["clock"]["uncertainty_ms"] > 0 for worker in report["workers"]] == [True, True]
        costs = json.loads((first / "unit-costs.json").read_text())
        assert all(cost["written_per_byte"] >= 1 for cost in costs["replication"]["costs"])
        assert costs["replication"]["brokers"] == 3 and not costs["provenance"]["broker"]["processes"]
        assert [machine["node_id"] for machine in costs["provenance"]["broker"]["machines"]] == [3, 1, 2]
        assert topics(cluster) == before

        for action in ("kill", "restart"):
            command += [f"--{action}-command", shlex.join([sys.executable, str(SCRIPT), action, str(cluster.folder)]) + " {brokers}"]
        command += ["--unit-costs", first / "unit-costs.json", "--out", second]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
            next(line for line in process.stderr if "one broker killed" in line)
            process.send_signal(signal.SIGINT)
            process.communicate()
    assert process.returncode == 1 and json.loads((second / "report.json").read_text())["partial"] == "interrupted"
    cluster.await_whole()
    assert topics(cluster) == before
