"""Client properties, driver files and workload files on a real broker: every setting is applied or reported."""

import json
import subprocess

import pytest

BRIEFLY = ["--warmup=0s", "--duration=1s", "--baseline-seconds=0s"]
PRODUCER = {"acks": "all", "compression.type": "zstd", "batch.size": "65536", "linger.ms": "20"}
WORKLOAD = """topics: 1
partitionsPerTopic: 4
producersPerTopic: 2
subscriptionsPerTopic: 1
producerRate: 1000
useRandomizedPayloads: true
messageSizeDistribution: {"0-256": 70, "1KB-3KB": 28, "16KB-48KB": 2}
"""


def stderr_of(*command):
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "hunter2" not in done.stdout + done.stderr
    return done.stderr


class TestClientFiles:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster):
        return start_cluster(1, ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1"])

    @pytest.fixture
    def properties(self, cluster, folder):
        entries = PRODUCER | {"bootstrap.servers": cluster.bootstrap, "basic.auth.user.info": "a:hunter2"}
        (path := folder / "producer.properties").write_text("".join(f"{name}={value}\n" for name, value in entries.items()))
        return path

    def test_a_tool_names_the_properties_that_it_does_not_apply(self, cluster, properties):
        warning = stderr_of(cluster.binary, "topic", "list", "--command-config", properties)
        assert warning.endswith("does not apply: acks, basic.auth.user.info, batch.size, compression.type, linger.ms\n")

    def test_a_run_applies_and_records_a_producers_properties(self, cluster, properties, folder):
        path, load = folder / "run.json", ["--rate=1MB/s", "--read-duration=0s", *BRIEFLY]
        assert "basic.auth.user.info" in stderr_of(f"{cluster.binary}-perf", "run", *load, "--command-config", properties, "--json", path)
        assert "hunter2" not in path.read_text()
        report = json.loads(path.read_text())
        assert report["workload"]["commandProperties"] == PRODUCER
        assert report["workload"]["durability"]["acks"] == -1
        assert report["steps"][0]["wire_mb_per_s"] < 0.8 * report["steps"][0]["sent_mb_per_s"]

    def test_a_workload_of_mixed_sizes_passes_the_audit_and_is_read_back_with_its_mean_size(self, cluster, folder):
        workload, driver, path = folder / "mixed.yaml", folder / "driver.yaml", folder / "mixed.json"
        workload.write_text(WORKLOAD)
        driver.write_text("consumerConfig: |\n  enable.auto.commit=false\n  offsetCommitLingerMs=300\n")
        flags = ["--driver", driver, "--topic=mixed", "--read-duration=1s", *BRIEFLY]
        stderr_of(f"{cluster.binary}-perf", "run", workload, *flags, "--json", path, "-b", cluster.bootstrap)
        report = json.loads(path.read_text())
        assert report["workload"]["messageSize"] == 1318
        assert report["audit"]["outcome"] == "passed"
        consume = [cluster.binary, "consume", "mixed", "--until-end", "--json", "-b", cluster.bootstrap]
        assert len(subprocess.check_output(consume).splitlines()) == report["audit"]["records_acked"]
        (read,) = (read for read in report["reads"] if read["kind"] == "backlog")
        assert read["mb_per_s"] * read["seconds"] * 1e6 / read["records"] == pytest.approx(1318, rel=0.08)
