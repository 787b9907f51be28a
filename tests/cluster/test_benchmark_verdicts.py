"""What a report of corelog-perf says about its topic and about whether its rate lasts. scripts/bench-verdicts checks the rates."""

import json
import os
import signal
import subprocess

import pytest
from harness.local_cluster import run, until
from harness.replicated import states

QUICK = "--warmup 0s --baseline-seconds 0s --read-duration 0s --audit off"


@pytest.fixture
def perf(binary, folder):
    def perf(cluster, flags, code=0):
        report = folder / "report.json"
        report.unlink(missing_ok=True)
        output = run(f"{binary}-perf", "run", *QUICK.split(), *flags.split(), "-b", cluster.bootstrap, "--json", report, code=code)
        return json.loads(report.read_text()), " ".join(output.split())

    return perf


def reasons(report):
    return [reason["kind"] for reason in report["steps"][0]["sustainability"]["reasons"]]


class TestThreeBrokers:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster):
        # A frozen follower must stay in the ISR, like one that is only slow.
        return start_cluster(3, ["broker.session.timeout.ms=60000"])

    def test_a_report_has_the_replicas_partitions_and_configs_of_an_existing_topic(self, cluster, binary, perf):
        run(binary, "topic", "create", "old", "--partitions", 4, "--replication-factor", 3, "-b", cluster.bootstrap)
        run(binary, "topic", "alter", "old", "--set", "retention.ms=86400000", "-b", cluster.bootstrap)
        report, output = perf(cluster, "--topic old --partitions 9 --topic-config flush.messages=1 --rate 100KB/s --duration 500ms")
        load = report["workload"]
        assert (load["partitionsPerTopic"], load["replicationFactor"], load["durability"]["replication_factor"]) == (4, 3, 3)
        assert load["topicConfig"] == {"retention.ms": "86400000"}
        assert "keeps its 4 partitions" in output
        assert "does not apply these topic configs: flush.messages" in output

    def test_the_cpu_of_one_broker_is_not_reported_as_that_of_the_cluster(self, cluster, perf):
        report, output = perf(cluster, f"--rate 100KB/s --duration 500ms --broker-pid {cluster.pids[1]}")
        assert report["steps"][0]["cpu"]["broker_cpu_s_per_gb"] is None
        assert "Only 1 of 3 brokers" in output

    def test_a_follower_that_stands_still_is_blamed_and_the_consumers_are_not(self, cluster, binary, folder):
        run(binary, "topic", "create", "lag", "--partitions", 1, "--replication-factor", 3, "-b", cluster.bootstrap)
        leader = until("a leader", lambda: next((state.leader for state in states(cluster.clients[1], "lag") if state.leader > 0), None))
        follower, report = next(node for node in cluster.pids if node != leader), folder / "lag.json"
        flags = f"{QUICK} --topic lag --acks 1 --consumers 1 --rate 200KB/s --duration 8s --fail-on unsustainable --json {report}"
        command = [f"{binary}-perf", "run", *flags.split(), "-b", cluster.clients[leader]]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as load:
            assert any(line.startswith("load ") for line in load.stderr)
            cluster.freeze(follower)
            try:
                load.communicate(timeout=120)
            finally:
                os.kill(cluster.pids[follower], signal.SIGCONT)
        assert load.returncode == 3
        assert "replication_behind" in reasons(json.loads(report.read_text()))
        assert "consumers_behind" not in reasons(json.loads(report.read_text()))


class TestOneBroker:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster):
        return start_cluster(1, [])

    def test_a_rate_above_the_quota_is_not_sustainable_before_the_broker_throttles_it(self, cluster, binary, perf):
        for entity, rate in (("--client-defaults", 10_000), ("--client-id=corelog-perf", 200_000), ("--user=other", 10_000)):
            run(binary, "quota", "set", entity, "--producer-byte-rate", rate, "-b", cluster.bootstrap)
        report, output = perf(cluster, "--rate 400KB/s --duration 500ms")
        assert reasons(report)[0] == report["limit"]["kind"] == "quota"
        assert report["steps"][0]["sustainability"]["sustainable_mb_per_s"] == pytest.approx(0.2, rel=0.1)
        assert "producer_byte_rate of 0.200 MB/s" in output

    @pytest.mark.long
    def test_after_a_quota_drops_only_the_later_rate_lasts(self, cluster, binary, folder):
        quota = [binary, "quota", "set", "--client-id=corelog-perf", "-b", cluster.bootstrap, "--producer-byte-rate"]
        run(*quota, 600_000)
        report = folder / "drop.json"
        flags = f"{QUICK} --rate max --batch-bytes 16KiB --duration 12s --json {report} -b {cluster.bootstrap}"
        command = [f"{binary}-perf", "run", *flags.split()]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as load:
            assert any(" s: " in line for line in load.stderr)
            run(*quota, 150_000)
            load.communicate(timeout=120)
        verdict = json.loads(report.read_text())["steps"][0]["sustainability"]
        assert verdict["sustainable_mb_per_s"] == pytest.approx(0.15, rel=0.1)
        assert "changed from 0.600 MB/s to 0.150 MB/s after" in verdict["reasons"][0]["text"]

    @pytest.mark.parametrize(("condition", "code"), [("errors,p50:60s", 0), ("p50:0.001ms", 3), ("below:1GB/s", 3)])
    def test_a_condition_sets_the_exit_code(self, cluster, perf, condition, code):
        report, output = perf(cluster, f"--rate 20KB/s --duration 500ms --fail-on {condition}", code=code)
        assert ("failed_conditions" in report) == ("FAILED (--fail-on)" in output) == (code == 3)


@pytest.mark.parametrize(
    ("condition", "message"), [("slow", "use unsustainable"), ("p98:1ms", "use p50"), ("p99:1ms", "needs a fixed --rate")]
)
def test_a_condition_that_cannot_be_checked_is_refused_before_the_run(binary, condition, message):
    assert message in run(f"{binary}-perf", "run", "--rate", "max", "--fail-on", condition, "-b", "127.0.0.1:1", code=2)
