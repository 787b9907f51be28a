"""Transactional workloads of corelog-perf."""

import json

from harness.local_cluster import LocalCluster, run

LOAD = "1-topic-16-partitions-1kb --partitions 4 --producers 2 --rate 1MB/s --batch-bytes 4KiB --warmup 0s --duration 1500ms".split()
LOAD += "--read-duration 0s --baseline-seconds 0s".split()


def test_the_audit_finds_committed_records_and_no_aborted_ones(binary, folder):
    for version, limit in ((2, "--transaction-records=10 --keys=zipf"), (0, "--transaction-duration=50ms")):
        settings = [f"transaction.version={version}", "transaction.state.log.num.partitions=2"]
        with LocalCluster(binary, folder / str(version), 1, settings) as cluster:
            path = folder / f"{version}.json"
            output = run(f"{binary}-perf", "run", *LOAD, *limit.split(), "--abort-every=3", "-b", cluster.bootstrap, "--json", path)
            report = json.loads(path.read_text())
            step, findings = report["steps"][0], report["audit"]["findings"]
            assert report["audit"]["outcome"] == "passed" and not step["errors"], output
            assert step["transactions"]["commits_per_s"] > 0 and cluster.of_shards(1, "transaction_aborts_total") > 0, output
            assert 0 < findings["records_read"] == findings["records_acked"] < findings["records_sent"], findings
