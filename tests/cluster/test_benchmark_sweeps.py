"""`--sweep` of corelog-perf's run, local and versus, against real brokers."""

import json
import signal
import subprocess

import pytest
from harness.local_cluster import until

LOAD = "1-topic-1-partition-1kb --rate 1MB/s --warmup 0s --baseline-seconds 0s --read-duration 0s"
SHORT = f"{LOAD} --duration 300ms"


def perf(binary, folder, line, code=0):
    done = subprocess.run([f"{binary}-perf", *line.split()], cwd=folder, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def report_in(directory):
    return json.loads((directory / "report.json").read_text())


def outcomes(directory):
    return [(*row["values"], row["outcome"]) for row in report_in(directory)["sweep"]["rows"]]


def test_each_point_runs_with_its_values_and_can_be_repeated_alone(start_cluster, binary, folder):
    load = f"run {SHORT} -b {start_cluster(1).bootstrap}"
    for wrong in ("replication-factor=1,2", "topic-config=retention.ms=1000,soon"):
        assert "--sweep" in perf(binary, folder, f"{load} --sweep {wrong} --out out", code=2)
        assert not (folder / "out").exists()

    said = perf(binary, folder, f"{load} --sweep partitions=1,3 --sweep acks=1,all --fail-on below:1GB/s --out out", code=3)
    assert said.count("FAILED --fail-on") == 4
    assert outcomes(folder / "out") == [(count, acks, "measured") for count in "13" for acks in ("1", "all")]
    perf(binary, folder, "rerun out/partitions-3_acks-all/run-1 --out again", code=3)
    workload = report_in(folder / "again")["workload"]
    assert (workload["partitionsPerTopic"], workload["durability"]["acks"]) == (3, -1)


@pytest.mark.long
def test_ctrl_c_keeps_the_points_that_have_finished(start_cluster, binary, folder):
    line = f"run {LOAD} -b {start_cluster(1).bootstrap} --sweep duration=300ms,100s,200s --out out"
    log = folder / "sweep.log"
    with log.open("w") as output, subprocess.Popen([f"{binary}-perf", *line.split()], cwd=folder, stderr=output) as sweep:
        try:
            until("the second point starts", lambda: "case 2 of 3" in log.read_text())
        finally:
            sweep.send_signal(signal.SIGINT)
    assert outcomes(folder / "out") == [("300ms", "measured"), ("100s", "interrupted"), ("200s", "not_run")]


@pytest.mark.long
def test_versus_has_a_row_for_each_cluster_at_each_point(start_cluster, binary, folder):
    address = start_cluster(1).bootstrap
    perf(binary, folder, f"versus --a a={address} --b b={address} --runs 1 --warm 0s --sweep acks=1,all --out out -- {SHORT}")
    rows = report_in(folder / "out")["sweep"]["rows"]
    assert [(row["case"], row["cluster"]) for row in rows] == [(case, name) for case in ("acks-1", "acks-all") for name in "ab"]
    assert "ratio" in rows[1]["results"]["throughput"]["against_first"]


@pytest.mark.long
def test_local_starts_brokers_for_each_point_and_continues_after_one_fails(binary, folder):
    perf(binary, folder, f"local {SHORT} --set log.journal.bytes=8388608 --sweep set=num.partitions=none,2 --out out", code=1)
    perf(binary, folder, "rerun out --out again", code=1)
    assert outcomes(folder / "out") == outcomes(folder / "again") == [("none", "failed"), ("2", "measured")]
    perf(binary, folder, "rerun out/num.partitions-2/run-1 --out one")
    assert report_in(folder / "one")["provenance"]["broker"]["settings"]["num.partitions"] == "2"
    assert not list(folder.glob("corelog-local-*"))
