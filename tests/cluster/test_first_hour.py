"""What a new user meets: a broker with default configs, its disk use, its addresses and its console."""

import json
import os
import subprocess
import time
import urllib.error
import urllib.request

import pytest
from confluent_kafka import Producer
from harness.command_line import CommandLine
from harness.local_cluster import OPENER, run, until
from harness.replicated import Replicated
from scenarios.disks import AS_ROOT

MIB = 1 << 20
FREE_PORTS = ["listeners=PLAINTEXT://127.0.0.1:0", "admin.listener=127.0.0.1:0", "peer.listener=127.0.0.1:0"]


def allocated_bytes(path):
    return sum(file.stat().st_blocks * 512 for file in [path, *path.rglob("*")])


def test_an_empty_broker_on_free_ports_prints_its_addresses_and_takes_little_space(binary, folder):
    configs = [*FREE_PORTS, "schema.registry.listener=127.0.0.1:0", f"cores={min(os.sched_getaffinity(0))}"]
    command = [binary, "broker", "--data", folder / "data", "--print-addresses", *(f"--set={config}" for config in configs)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as broker:
        try:
            addresses = json.loads(broker.stdout.readline())
            assert addresses["listeners"] == {"PLAINTEXT": addresses["bootstrap"]}
            run(binary, "cluster", "health", "-b", addresses["bootstrap"])
            for url in (f"http://{addresses['admin']}/readyz", addresses["console"]):
                with OPENER.open(url) as page:
                    assert page.status == 200
            assert not addresses["schema_registry"].endswith(":0")
            assert allocated_bytes(folder / "data/__journal") < 20 * MIB
        finally:
            broker.terminate()


@pytest.mark.long
def test_a_journal_that_cannot_grow_keeps_its_disk_online_and_loses_nothing(start_cluster, folder):
    """The journal has a small file system of its own, so only its allocations fail."""
    journal = folder / "cluster/node-1/data/__journal"
    configs = [f"log.journal.bytes={256 * MIB}", "log.ack.buffer.bytes=0", f"cores={min(os.sched_getaffinity(0))}"]
    cluster = start_cluster(1, configs, folder=folder / "cluster")
    topic = Replicated(cluster, "t", replicas=(1,))
    cluster.script("stop", 1)
    run(*AS_ROOT, "mount", "-t", "tmpfs", "-o", "size=5m,mode=0777", "tmpfs", journal)
    try:
        cluster.script("restart", 1)
        values = [f"{number:04}" for number in range(3000)]
        topic.confirm(1, values)
        assert cluster.of_shards(1, "journal_write_bytes_total") > 10 * MIB
        assert allocated_bytes(journal / "0.ring") == 4 * MIB
        cluster.script("kill", 1)
        cluster.script("restart", 1)
        until("all records are served", lambda: topic.shown(1) == values)
    finally:
        cluster.script("kill", 1)
        run(*AS_ROOT, "umount", "--lazy", journal)


class TestRecords:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster):
        cluster = start_cluster(1)
        CommandLine(cluster).create_topic("t", "-p 2")
        producer, cls.now_s = Producer({"bootstrap.servers": cluster.bootstrap}), int(time.time())
        for number in range(2400):
            producer.produce("t", b"x", f"key-{number // 2 % 500}", partition=number % 2, timestamp=(cls.now_s - 1200 + number // 2) * 1000)
        assert producer.flush(60) == 0
        CommandLine(cluster).run("topic delete-records t --before-offset 10 --yes")
        return cluster

    @staticmethod
    def page(cluster, query):
        page = json.loads(cluster.page(1, f"/api/topics/t/records{query}"))
        return [record["offset"] for record in page["records"]], page

    def test_a_number_from_a_table_is_one_offset_and_the_form_keeps_its_input(self, cluster):
        offsets, page = self.page(cluster, "?offset=1,160&limit=2")
        assert (offsets, page["notices"]) == ([1160, 1160], [])
        assert self.page(cluster, page["newer"])[0] == [1161, 1161]
        form = cluster.page(1, "/topics/t/records?offset=1,160&time=15m&key=key-1")
        assert all(f'name="{name}" value="{value}"' in form for name, value in [("offset", "1,160"), ("time", "15m"), ("key", "key-1")])

    def test_an_offset_without_a_record_gets_a_notice(self, cluster):
        offsets, page = self.page(cluster, "?partition=0&offset=3&limit=1")
        assert offsets == [10] and "no record at offset 3: it was deleted" in page["notices"][0]
        assert "the log ends before offset 1200" in cluster.page(1, "/topics/t/records?partition=0&offset=5000")

    def test_a_time_may_be_in_seconds(self, cluster):
        for time_text in (self.now_s - 100, (self.now_s - 100) * 1000):
            assert self.page(cluster, f"?time={time_text}&limit=1")[0] == [1100]

    def test_a_search_finds_exactly_the_key_and_its_links_keep_it(self, cluster):
        offsets, page = self.page(cluster, "?key=key-12&limit=4")
        assert offsets == [1012, 1012, 512, 512] and self.page(cluster, page["older"])[0] == [12, 12]


def test_the_config_can_hide_records_on_loopback(start_cluster):
    cluster = start_cluster(1, ["admin.records.visible=false"])
    CommandLine(cluster).create_topic("t", "-p 1")
    with pytest.raises(urllib.error.HTTPError, match="403"):
        cluster.page(1, "/topics/t/records")


@pytest.mark.parametrize(
    ("configs", "direct", "forwarded"),
    [([], 200, 403), (["admin.allowed.hosts=proxy"], 403, 403), (["admin.allowed.hosts=proxy", "admin.records.visible=true"], 200, 200)],
)
def test_the_loopback_default_shows_no_records_through_a_proxy(binary, folder, configs, direct, forwarded):
    configs = [*FREE_PORTS, *configs, f"cores={min(os.sched_getaffinity(0))}"]
    command = [binary, "broker", "--data", folder / "data", "--print-addresses", *(f"--set={config}" for config in configs)]

    def status(headers):
        try:
            with OPENER.open(urllib.request.Request(f"http://{addresses['admin']}/topics/t/records", headers=headers)) as page:
                return page.status
        except urllib.error.HTTPError as error:
            return error.code

    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as broker:
        try:
            addresses = json.loads(broker.stdout.readline())
            run(binary, "topic", "create", "t", "-b", addresses["bootstrap"])
            until("the console knows the topic", lambda: status({}) == direct)
            for header in ("Forwarded", "X-Forwarded-For", "X-Forwarded-Proto"):
                assert status({header: "unknown"}) == forwarded
        finally:
            broker.terminate()


def test_without_a_controller_only_brokers_that_answer_count_as_serving(start_cluster):
    cluster = start_cluster(3)
    assert "3 of 3" in cluster.page(1, "/")
    for node in (2, 3):
        cluster.script("kill", node)
    until("the controller is missed", lambda: json.loads(cluster.page(1, "/api/overview"))["controller"] is None)
    assert "1 of 3" in cluster.page(1, "/")
    assert CommandLine(cluster).json("cluster health", code=None)["serving_broker_count"] == 1
