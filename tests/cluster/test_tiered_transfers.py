"""Transfers to and from a bucket that damages, throttles or denies requests, or lies behind a narrow link."""

import contextlib
import math
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.command_line import REFUSED
from harness.local_cluster import until
from harness.object_store import ENVIRONMENT, SeaweedFS, store_configs
from harness.suite import CHECKOUT
from harness.tiered_topic import QUICK, VALUE_BYTES, TieredTopic, directory_configs, log_of, preflight
from testkit.faulty_store import ABORT, BEGIN, COMPLETE, COPY, DELETE, LIST, PART, READ, FaultyStore
from testkit.other_clouds import Azurite, GoogleMock

pytestmark = pytest.mark.long


def put_of(suffix):
    return rf"^PUT \S*(\.|%2E){suffix} "


def topic_of(cluster, segment_records, flags="", name="orders"):
    return TieredTopic(cluster, name, f"--set segment.bytes={segment_records * (VALUE_BYTES + 200)} {flags}")


def await_while_bytes_move(proxy, up_bytes_max, holds):
    while not holds():
        before = proxy.moved_bytes.total()
        until("bytes move", lambda before=before: proxy.moved_bytes.total() > before + 500_000 or holds())
        assert proxy.moved_bytes["up"] < up_bytes_max


class BackEnd:
    """A subclass has the fixtures `server` and `proxy`. The proxy has the attribute `configs`."""

    @pytest.fixture
    def cluster(self, start_cluster, proxy):
        yield (cluster := start_cluster(1, [*proxy.configs, *QUICK]))
        cluster.script("stop")

    def test_a_flipped_bit_in_any_upload_is_sent_again(self, cluster, proxy):
        rules = [proxy.add("flip-bit", pattern, count=1) for pattern in (PART, *map(put_of, ["log", "index", "manifest", "upload"]))]
        topics = {count: topic_of(cluster, count, name=f"of-{count}") for count in (11, 100)}
        for count, topic in topics.items():
            topic.write(count + 1)
            topic.await_evicted(count)
        assert [rule.hit_count for rule in rules] == [1] * 5
        # Each damaged request was repeated. Azure's markers are empty, and its blocks get a new id for each attempt.
        assert (proxy.count(PART), proxy.count(put_of("log")), proxy.count(put_of("index"))) == (3, 2, 3)
        assert proxy.count(put_of("upload")) == (1 if isinstance(self, TestAzurite) else 2)
        cluster.script("restart", 1)
        for topic in topics.values():
            topic.expect_all()

    def test_a_copy_that_fails_with_status_200_is_repeated_or_reported(self, binary, folder, proxy):
        for fault in ("empty-200", "error-200"):
            proxy.add(fault, COPY)
            assert "cannot copy" in preflight(binary, folder, proxy.configs)["found"]
            proxy.clear()
        proxy.add("empty-200", COPY, count=1)
        assert preflight(binary, folder, proxy.configs)["status"] == "ok"


class TestSeaweedFS(BackEnd):
    @pytest.fixture(scope="class")
    @staticmethod
    def server(folder):
        os.environ.update(ENVIRONMENT)
        with SeaweedFS(folder / "seaweedfs") as running:
            yield running

    @pytest.fixture
    def proxy(self, server):
        with FaultyStore(server.port) as running:
            running.prefix = f"at-{running.port}"
            running.configs = store_configs(running.port, running.prefix)
            yield running

    def test_an_s3_checksum_that_the_server_ignores_is_backed_by_md5(self, binary, folder, proxy):
        proxy.add("flip-bit", PART, count=1)
        assert preflight(binary, folder, proxy.configs, AWS_CHECKSUM_ALGORITHM="crc64nvme")["status"] == "ok"
        assert proxy.count(PART) == 3

    def test_an_s3_checksum_that_the_server_confirms_replaces_md5(self, binary, folder, proxy):
        proxy.echoed_headers = {"x-amz-checksum-crc64nvme"}
        rule = proxy.add("deny", "content-md5")
        finding = preflight(binary, folder, proxy.configs, AWS_CHECKSUM_ALGORITHM="crc64nvme")
        # The proxy confirms the checksum without verifying it.
        assert (rule.hit_count, finding["status"]) == (0, "warn"), finding

    def test_preflight_finds_each_missing_permission(self, binary, folder, server, proxy):
        for pattern in (ABORT, BEGIN, PART, COMPLETE, COPY, LIST, READ, DELETE):
            assert not server.keys(proxy.prefix)
            proxy.add("deny", pattern)
            finding = preflight(binary, folder, proxy.configs)
            assert "access is denied" in finding["found"] and "s3:AbortMultipartUpload" in finding["fix"], pattern
            proxy.clear()

    @pytest.mark.parametrize(("bytes_per_second", "segment_records"), [(3e6, 1050), (2e5, 60)])
    def test_a_narrow_link_carries_each_byte_once(self, cluster, proxy, bytes_per_second, segment_records):
        proxy.bytes_per_second = bytes_per_second
        topic = topic_of(cluster, segment_records, "--partitions 2")
        for partition in (0, 1):
            topic.write(segment_records + 5, partition)
        bytes_max = 1.02 * 2 * segment_records * VALUE_BYTES
        await_while_bytes_move(proxy, bytes_max, lambda: cluster.of_shards(1, "remote_upload_bytes_total") > bytes_max / 1.02)
        for partition in (0, 1):
            topic.await_evicted(segment_records, partition)
        assert not cluster.of_shards(1, "remote_upload_errors_total")
        proxy.bytes_per_second = math.inf
        topic.expect_all()

    def test_a_download_over_a_narrow_link_continues_after_broken_connections(self, cluster, proxy):
        topic = topic_of(cluster, 11)
        topic.write(12)
        topic.await_evicted(11)
        cluster.script("restart", 1)
        proxy.bytes_per_second = 40_000
        proxy.moved_bytes.clear()
        rule = proxy.add("cut-answer", r"^GET \S*\.log ", count=6)
        topic.expect_all()
        assert rule.hit_count == 6 and proxy.moved_bytes["down"] < 13 * VALUE_BYTES
        assert not cluster.of_shards(1, "remote_read_errors_total")

    @pytest.mark.parametrize(
        "pattern", ["partNumber=3", COMPLETE, put_of("index"), put_of("manifest")], ids=["part", "end", "index", "commit"]
    )
    def test_throttling_of_all_requests_from_any_step_on_does_not_restart_the_segment(self, cluster, proxy, pattern):
        topic = topic_of(cluster, 200)
        rule = proxy.add("slow-down", pattern)
        topic.write(205)
        until("the step is reached", lambda: rule.hit_count)
        proxy.add("slow-down")
        until("the failure is reported", lambda: cluster.of_shards(1, "remote_upload_errors_total"))
        time.sleep(15)
        proxy.clear()
        topic.await_evicted(200)
        assert (proxy.count(BEGIN), proxy.count("partNumber=1")) == (1, 1)
        topic.expect_all()

    def test_a_restore_from_another_store_outlasts_throttling_without_a_new_start(self, start_cluster, folder, cluster, proxy):
        source = topic_of(start_cluster(1, directory_configs(folder / "source")), 100)
        source.write(105)
        source.await_evicted(100)
        source.cluster.script("stop")
        rule, copy = (proxy.add("slow-down", "partNumber=2", count=6), TieredTopic(cluster, "orders", None))
        copy.corelog.run(f"topic restore orders --from file://{folder / 'source'}")
        assert (rule.hit_count, proxy.count("partNumber=1")) == (6, 1)
        assert len(copy.read([0])[0]) == 100

    def test_a_hung_part_and_lost_answers_do_not_restart_the_segment(self, cluster, proxy):
        rules = [proxy.add("hang", "partNumber=2", 1), proxy.add("lose-answer", COMPLETE, 1), proxy.add("reset", put_of("upload"), 1)]
        topic = topic_of(cluster, 100)
        topic.write(105)
        topic.await_evicted(100)
        assert [rule.hit_count for rule in rules] == [1] * 3 and (proxy.count(BEGIN), proxy.count(PART)) == (1, 3)
        assert "has not answered" in log_of(cluster)
        topic.expect_all()

    def test_keys_that_cannot_be_deleted_keep_no_other_keys(self, cluster, server, proxy):
        def partitions_left():
            return {key.split("/")[-3] for key in server.keys(proxy.prefix) if "/segments/" in key}

        # Partition 0 is listed first, and has more objects than the broker deletes at once.
        topic = topic_of(cluster, 11, "--partitions 2")
        for partition, count in enumerate([110, 11]):
            topic.write(count + 1, partition)
            topic.await_evicted(count, partition)
        proxy.add("deny", r"^DELETE \S*/0/segments/")
        topic.corelog.run("topic delete orders")
        until("only the denied keys are left", lambda: partitions_left() == {"0"})
        proxy.clear()
        until("nothing is left", lambda: not partitions_left())

    def test_a_denied_abort_keeps_only_its_marker_until_it_is_allowed(self, cluster, server, proxy):
        def left():
            return [key.rpartition(".")[2] for key in server.keys(proxy.prefix) if "/segments/" in key or "/manifests/" in key]

        # The marker in partition 0 is listed before the many objects of partition 1.
        topic = topic_of(cluster, 11, "--partitions 2")
        topic.write(230, 1)
        topic.await_evicted(220, 1)
        topic.corelog.run("topic alter orders --set segment.bytes=10050000")
        proxy.add("deny", ABORT)
        rule = proxy.add("slow-down", "partNumber=2")
        topic.write(125, 0)
        until("an upload is unfinished", lambda: rule.hit_count)
        topic.corelog.run("topic delete orders")
        until("only markers are left", lambda: set(left()) == {"upload"})
        until("the denial is logged", lambda: "cannot abort the multipart upload" in log_of(cluster))
        proxy.clear()
        until("nothing is left", lambda: not left() and not [key for key in server.unfinished_uploads() if proxy.prefix in key])
        assert not proxy.count(COMPLETE)


class TestAzurite(BackEnd):
    @pytest.fixture(scope="class")
    @staticmethod
    def server(folder):
        subprocess.run([CHECKOUT / "scripts/install-test-peers", "--azurite"], check=True)
        with contextlib.closing(Azurite(folder)) as running:
            yield running

    @pytest.fixture
    def proxy(self, server):
        yield from proxy_before(server)

    def test_a_restore_waits_for_pending_copies_and_fails_with_them(self, cluster, proxy):
        topic = topic_of(cluster, 11)
        topic.write(12)
        topic.await_evicted(11)
        proxy.answer_headers = {"x-ms-copy-status": "pending"}
        before = proxy.count("^HEAD")
        with ThreadPoolExecutor() as pool:
            restore = pool.submit(topic.corelog.run, "topic restore orders --as copy")
            until("the copies are polled", lambda: proxy.count("^HEAD") > before + 10)
            assert not restore.done()
            proxy.answer_headers = {}
            restore.result()
        assert len(TieredTopic(cluster, "copy", None).read([0])[0]) == 11
        proxy.answer_headers = {"x-ms-copy-status": "failed"}
        topic.corelog.fails("topic restore orders --as failed", REFUSED, "the copy has failed")


class TestGoogleMock(BackEnd):
    @pytest.fixture(scope="class")
    @staticmethod
    def server(folder):
        with contextlib.closing(GoogleMock(folder)) as running:
            yield running

    @pytest.fixture
    def proxy(self, server):
        yield from proxy_before(server)

    def test_the_etag_reveals_damage_if_the_server_ignores_the_checksum(self, cluster, proxy):
        proxy.dropped_headers = {"content-md5"}
        proxy.add("flip-bit", put_of("log"))
        topic = topic_of(cluster, 11)
        topic.write(12)
        until("the upload fails", lambda: cluster.of_shards(1, "remote_upload_errors_total"))
        assert "other bytes than were sent" in log_of(cluster) and topic.describe()["remote_bytes"] == 0
        proxy.clear()
        topic.await_evicted(11)
        topic.expect_all()

    def test_preflight_accepts_opaque_etags_and_warns_if_nothing_is_verified(self, binary, folder, proxy):
        proxy.answer_headers = {"etag": f'"{"a" * 32}"'}
        assert preflight(binary, folder, proxy.configs)["status"] == "ok"
        proxy.answer_headers, proxy.dropped_headers = {"etag": '"1"'}, {"content-md5"}
        finding = preflight(binary, folder, proxy.configs)
        assert finding["status"] == "warn" and "checksum" in finding["found"]


def proxy_before(server):
    with FaultyStore(server.port) as proxy:
        os.environ.update({name: value.replace(f":{server.port}", f":{proxy.port}") for name, value in server.environment.items()})
        proxy.configs = ["remote.log.storage.system.enable=true", f"remote.storage.url={server.url}/at-{proxy.port}"]
        yield proxy
