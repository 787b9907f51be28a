"""The audit of corelog-perf on topics whose records are deleted during the run."""

import json
import subprocess

import pytest
from harness.local_cluster import run, until

BROKER = ["log.retention.check.interval.ms=100", "log.segment.bytes=1048576", "transaction.state.log.num.partitions=2"]
LOAD = "1-topic-1-partition-1kb --topic t --producers 2 --rate 2MB/s --batch-bytes 16KiB --warmup 0s --duration 3s --baseline-seconds 0s"
LOAD += " --read-duration 100ms"
SMALL = "--topic-config retention.bytes=2000000"


def command(cluster, binary, folder, flags):
    return [f"{binary}-perf", "run", *f"{LOAD} {flags}".split(), "-b", cluster.bootstrap, "--json", folder / "report.json"]


def report_in(folder):
    return json.loads((folder / "report.json").read_text())


@pytest.mark.parametrize(
    ("defaults", "flags", "verifier"),
    [
        ([], f"{SMALL} --consumers 1", "consumers"),
        pytest.param(["log.retention.ms=1500"], "--consumers 0", "extra_reader", marks=pytest.mark.long),
        pytest.param(
            ["log.retention.bytes=2000000"],
            "--consumers 2 --group-assignment range --transaction-records 100 --abort-every 3",
            "consumers",
            marks=pytest.mark.long,
        ),
    ],
)
def test_records_are_verified_before_retention_deletes_them(start_cluster, binary, folder, defaults, flags, verifier):
    run(*command(start_cluster(1, BROKER + defaults), binary, folder, flags))
    report = report_in(folder)
    audit, findings = report["audit"], report["audit"]["findings"]
    assert (audit["outcome"], audit["verified_during_load_by"]) == ("passed", verifier)
    assert findings["records_verified_before_deletion"] > 0
    missed = report["steps"][0]["consumer_missed_records"]
    assert findings["records_verified"] + findings["records_deleted_unverified"] == audit["records_acked"]
    assert verifier == "extra_reader" or findings["records_deleted_unverified"] <= missed
    assert not any("failure" in read for read in report["reads"])


@pytest.mark.long
def test_a_backlog_beyond_retention_ends_and_counts_what_was_deleted(start_cluster, binary, folder):
    output = run(*command(start_cluster(1, BROKER), binary, folder, f"{SMALL} --consumers 1 --backlog 8MB"))
    report = report_in(folder)
    assert report["audit"]["outcome"] == "passed" and "NOT VERIFIED" in output
    assert 0 < report["steps"][0]["consumer_missed_records"] == report["audit"]["findings"]["records_deleted_unverified"]


@pytest.mark.long
def test_a_deletion_that_retention_does_not_explain_fails_the_audit_under_its_own_name(start_cluster, binary, folder):
    cluster = start_cluster(1, BROKER)
    delete = [binary, "topic", "delete-records", "t", "--before-offset", "1001", "--yes", "-b", cluster.bootstrap]
    with subprocess.Popen(command(cluster, binary, folder, "--consumers 1")) as perf:
        until("the records are deleted", lambda: subprocess.run(delete, capture_output=True, check=False).returncode == 0)
    findings = report_in(folder)["audit"]["findings"]
    assert perf.returncode == 3
    assert findings["anomalies"] == {"deleted_early": 1001} and findings["records_deleted_unverified"] == 1001
