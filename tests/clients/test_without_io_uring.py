"""Brokers and corelog-perf work under a seccomp filter that denies io_uring. scripts/test runs the unit tests of src/io that way too."""

import json
import subprocess
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.broker import Corelog
from harness.local_cluster import until
from harness.suite import CHECKOUT

DENY = "scripts/without-io-uring"


def test_a_real_client_passes_its_suite(run_command):
    run_command(DENY, CHECKOUT / "tests/clients/run", "--only", "franz-go")


@pytest.mark.early
def test_a_crash_loses_no_acknowledged_record(run_command):
    run_command(DENY, CHECKOUT / "tests/clients/crash", "--rounds", 4, "--seed", 2)


@pytest.fixture
def denied_binary(binary, folder):
    path = folder / "denied"
    path.write_text(f'#!/bin/sh\nexec "{CHECKOUT / DENY}" "{binary}" "$@"\n')
    path.chmod(0o755)
    return str(path)


def test_a_broker_changes_its_backend_after_each_kill_and_names_it(binary, denied_binary, folder):
    acknowledged = {}
    starts = [(binary, "auto", "io_uring", 0), (denied_binary, "auto", "epoll", 1), (binary, "io_uring", "io_uring", 0)]
    for program, config, backend, warning_count in [*starts, (denied_binary, "epoll", "epoll", 0), (binary, "epoll", "epoll", 0)]:
        broker = Corelog(program, folder, [f"io.backend={config}", "auto.create.topics.enable=true"])
        broker.log_path.write_text("")
        broker.start()
        producer = Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True})
        expected_count = len(acknowledged) + 3
        for size_bytes in (10, 300_000, 100):
            value = f"{expected_count} ".encode().ljust(size_bytes, b".")
            producer.produce(
                "events", value, partition=0, on_delivery=lambda _, record: acknowledged.update({record.offset(): record.value()})
            )
            producer.flush()
        assert list(acknowledged) == list(range(expected_count))
        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "unused", "enable.auto.commit": False})
        consumer.assign([TopicPartition("events", 0, 0)])
        assert {record.offset(): record.value() for record in consumer.consume(expected_count, 120)} == acknowledged
        consumer.close()
        metrics = urllib.request.urlopen(f"http://127.0.0.1:{broker.admin_port}/metrics").read().decode()
        assert f'corelog_io_backend_info{{backend="{backend}"}} 1' in metrics
        until("the broker logs that it is ready", lambda broker=broker: "ready: " in broker.log_path.read_text())
        broker.kill9()
        log = broker.log_path.read_text()
        warnings = [line for line in log.splitlines() if "WARN" in line and "io_uring" in line]
        assert f"io_backend={backend}" in log
        assert len(warnings) == warning_count and all("seccomp" in line for line in warnings)


def test_a_broker_that_is_set_to_io_uring_does_not_fall_back(denied_binary, folder):
    command = [denied_binary, "broker", "--data", folder / "data", "--set=io.backend=io_uring"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode != 0 and "seccomp" in done.stderr and "io.backend=auto" in done.stderr


@pytest.mark.long
def test_a_benchmark_measures_the_disk_and_names_the_backend(binary, folder):
    load = ["1-topic-16-partitions-1kb", "--rate=1MB/s", "--duration=1s", "--warmup=0s", f"--dir={folder}", f"--out={folder / 'out'}"]
    summary = subprocess.run([CHECKOUT / DENY, f"{binary}-perf", "local", *load], stdout=subprocess.PIPE, text=True, check=True).stdout
    report = json.loads((folder / "out/report.json").read_text())
    assert report["provenance"]["broker"]["io_backend"] == "epoll"
    assert report["baseline_before"]["disk"]["measured"]["method"] == "threads"
    assert "epoll" in summary and "I/O backend: epoll" in (folder / "out/report.html").read_text()
