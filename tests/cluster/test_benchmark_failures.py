"""The exit code of corelog-perf if the broker refuses its records."""

import json

from harness.local_cluster import run

LOAD = "--rate 1MB/s --warmup 0s --duration 500ms --baseline-seconds 0s --read-duration 0s --topic-config max.message.bytes=500"


def test_a_run_without_an_acknowledged_record_fails_and_names_the_error(start_cluster, binary, folder):
    cluster, report = start_cluster(1, []), folder / "report.json"
    output = run(f"{binary}-perf", "run", *LOAD.split(), "-b", cluster.bootstrap, "--json", report, code=1)
    assert "no record was acknowledged" in output
    assert "MESSAGE_TOO_LARGE" in json.loads(report.read_text())["failure"]
