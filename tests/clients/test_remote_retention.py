"""When the segments of a tiered topic are uploaded, evicted and deleted. The store is a directory."""

import contextlib
import re
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import requests
from harness.group_wire import Wire
from harness.local_cluster import until
from harness.partition import Partition
from harness.replicated import Replicated
from harness.schema_wire import SchemaWire
from testkit.config_probe import BROKER, DELETE, SET, TOPIC, ConfigProbe

INVALID_CONFIG, INVALID_REQUEST = 40, 42
ENABLE = "remote.storage.enable"
# A segment holds one such record.
RECORD_BYTES = 600_000
SETTINGS = ["remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=100", "remote.log.sweep.interval.ms=2000"]


class Tiered(Replicated):
    """Keeps only its active segment on disk."""

    def __init__(self, cluster, topic, replicas=(1,), settings=("local.retention.bytes=1",), is_enabled=True):
        self.store = cluster.store
        common = ["segment.bytes=1048576", "file.delete.delay.ms=0"]
        super().__init__(cluster, topic, replicas, [f"{ENABLE}={str(is_enabled).lower()}", *common, *settings])
        self.topic_id = re.search(r"topic_id: (\S+)", until("it has an id", self._metadata_file).read_text())[1]
        self.replicas = replicas

    def _metadata_file(self):
        return min(self.cluster.folder.glob(f"node-*/data/{self.topic}-0/partition.metadata"), default=None)

    @property
    def leader(self):
        return self.state(self.replicas[-1]).leader

    def write(self, count):
        for _ in range(count):
            until("a record is acknowledged", lambda: self.produce(self.leader, requests.bulk_batch(RECORD_BYTES))[0] == 0)

    def alter(self, **configs):
        with SchemaWire(self.cluster.clients[self.leader]) as wire:
            changes = [{"Name": name.replace("_", "."), "ConfigOperation": SET, "Value": str(value)} for name, value in configs.items()]
            resources = [{"ResourceType": TOPIC, "ResourceName": self.topic, "Configs": changes}]
            assert wire.ask("IncrementalAlterConfigs", {"Resources": resources})["Responses"][0]["ErrorCode"] == 0

    def start(self):
        return requests.list_offset(self.cluster.clients[self.leader], Partition(self.topic, 0), requests.EARLIEST)

    def objects(self, pattern="*"):
        return list(self.store.glob(f"*/{self.topic_id}/0/*/{pattern}"))

    def await_tiers(self, remote, local):
        def tiers():
            in_store = sorted(int(path.name[:20]) for path in self.objects("*.log"))
            return [in_store, *([int(path.stem) for path in self.segments(node)] for node in self.replicas)]

        until(f"{remote} are in the store, and {local} on disk", lambda: tiers() == [list(remote), *[list(local)] * len(self.replicas)])

    def await_readable(self, start, end):
        until(f"the log starts at {start}", lambda: self.start() == start)
        with Wire(self.cluster.clients[self.leader]) as wire:
            for offset in range(start, end):
                batches = until("it is read", lambda: requests.fetch(wire, Partition(self.topic, 0), offset).batches)  # noqa: B023
                assert int.from_bytes(batches[:8]) == offset and len(batches) > RECORD_BYTES


def start_tiered(start_cluster, folder, count, *settings):
    cluster = start_cluster(count, [*SETTINGS, *settings, f"remote.storage.url={(folder / 'store').as_uri()}"])
    cluster.store = folder / "store"
    return cluster


class TestOneBroker:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster, folder):
        return start_tiered(start_cluster, folder, 1)

    def test_configs_that_contradict_tiering_are_refused(self, cluster):
        with SchemaWire(cluster.bootstrap) as wire:
            probe, topic = ConfigProbe(wire), (TOPIC, "configs")
            assert probe.create_topic("configs", {ENABLE: "true", "cleanup.policy": "compact"}) == INVALID_CONFIG
            assert probe.create_topic("configs", {ENABLE: "true"}) == 0
            for change in [("cleanup.policy", SET, "compact"), ("local.retention.ms", SET, "-1"), (ENABLE, DELETE, None)]:
                assert probe.alter(topic, [change]) == INVALID_CONFIG, change
            assert probe.replace(topic, {}) == INVALID_CONFIG
            assert probe.alter((BROKER, ""), [("log.cleanup.policy", SET, "compact")]) == INVALID_REQUEST

    def test_retention_and_delete_records_count_each_record_once_and_free_both_tiers(self, cluster):
        topic = Tiered(cluster, "retained", settings=[f"local.retention.bytes={2 * RECORD_BYTES}"])
        topic.write(7)
        topic.await_tiers(remote=range(6), local=[5, 6])
        topic.alter(retention_bytes=5 * RECORD_BYTES)
        topic.await_readable(2, 7)
        assert topic.delete_before(1, 3) == 0
        topic.await_tiers(remote=[3, 4, 5], local=[5, 6])
        until("the segments are counted", lambda: cluster.metric(1, 'topic_remote_segments{topic="retained"}') == 3)
        topic.alter(retention_ms=1)
        topic.await_tiers(remote=[], local=[7])

    @pytest.mark.long
    def test_an_idle_segment_is_rolled_and_uploaded(self, cluster):
        topic = Tiered(cluster, "idle", settings=["local.retention.ms=100"])
        topic.write(1)
        topic.await_tiers(remote=[0], local=[1])
        topic.await_readable(0, 1)

    @pytest.mark.long
    def test_a_copy_lag_holds_back_the_newest_segments(self, cluster):
        topic = Tiered(cluster, "lagging", settings=["remote.copy.lag.ms=-1", f"remote.copy.lag.bytes={2 * RECORD_BYTES}"])
        topic.write(4)
        topic.await_tiers(remote=[0, 1], local=range(4))
        time.sleep(1)
        assert len(topic.objects("*.log")) == 2
        until("no lag is reported", lambda: cluster.metric(1, 'topic_remote_upload_lag_bytes{topic="lagging"}') == 0)

    @pytest.mark.long
    def test_a_disabled_copy_keeps_both_tiers_and_resumes_without_a_gap(self, cluster):
        topic = Tiered(cluster, "paused")
        topic.write(3)
        topic.await_tiers(remote=[0, 1], local=[2])
        topic.alter(remote_log_copy_disable="true", local_retention_bytes=-2)
        topic.write(2)
        time.sleep(1)
        topic.await_tiers(remote=[0, 1], local=[2, 3, 4])
        topic.alter(remote_log_copy_disable="false", local_retention_bytes=1)
        topic.await_tiers(remote=range(4), local=[4])
        topic.await_readable(0, 5)

    @pytest.mark.long
    def test_the_sweep_deletes_only_what_no_manifest_refers_to(self, cluster):
        topic = Tiered(cluster, "swept")
        topic.write(2)
        topic.await_tiers(remote=[0], local=[1])
        (data,) = topic.objects("*.log")
        start, sequence, epoch, _ = data.stem.split("-")
        names = [f"{start}-{int(sequence) + ahead:012}-{epoch}-{7:016x}.log" for ahead in (0, 1)] + [f"{data.name}.{7:016x}.upload"]
        for name in [*names, "notes.txt"]:
            data.with_name(name).write_text("left over")
        until("the leftovers are gone", lambda: not any(data.with_name(name).exists() for name in names))
        assert data.with_name("notes.txt").exists()
        topic.await_readable(0, 2)

    @pytest.mark.long
    def test_a_manifest_that_cannot_be_rebuilt_stops_eviction_until_its_records_are_deleted(self, cluster):
        topic = Tiered(cluster, "lost")
        topic.write(2)
        topic.await_tiers(remote=[0], local=[1])
        for lost in [*topic.objects("*.log"), *topic.objects("*.mirror"), *topic.objects("*.manifest")]:
            lost.unlink()
        errors = cluster.of_shards(1, "remote_upload_errors_total")
        topic.write(1)
        until("the commit fails", lambda: cluster.of_shards(1, "remote_upload_errors_total") > errors)
        assert len(topic.segments(1)) == 2
        assert topic.delete_before(1, 1) == 0
        topic.await_tiers(remote=[1], local=[2])
        topic.await_readable(1, 3)

    @pytest.mark.long
    def test_an_outage_keeps_segments_on_disk_and_a_deletion_outlives_a_restart(self, cluster):
        kept, deleted = Tiered(cluster, "kept"), Tiered(cluster, "deleted")
        for topic in (kept, deleted):
            topic.write(2)
            topic.await_tiers(remote=[0], local=[1])
        away = cluster.store.rename(cluster.store.with_name("away"))
        kept.write(2)
        with SchemaWire(cluster.bootstrap) as wire:
            assert wire.ask("DeleteTopics", {"Topics": [{"Name": "deleted"}], "TimeoutMs": 30_000})["Responses"][0]["ErrorCode"] == 0
        until("the lag is reported", lambda: cluster.of_shards(1, "remote_upload_lag_bytes") > 2 * RECORD_BYTES)
        assert len(kept.segments(1)) == 3
        cluster.script("kill", 1)
        away.rename(cluster.store)
        cluster.script("restart", 1)
        kept.await_tiers(remote=range(3), local=[3])
        until("the deletion is finished", lambda: not deleted.objects() and cluster.of_shards(1, "remote_deletions_pending") == 0)
        kept.await_readable(0, 4)

    @pytest.mark.long
    def test_a_deletion_is_committed_while_uploads_fail(self, cluster):
        topic = Tiered(cluster, "refused")
        topic.write(3)
        topic.await_tiers(remote=[0, 1], local=[2])
        # Like a full store, a file in the folder's place refuses segments but accepts manifests.
        segments = topic.objects("*.log")[0].parent
        away = segments.rename(cluster.store.with_name("segments"))
        segments.touch()
        topic.write(1)
        until("the lag is reported", lambda: cluster.metric(1, 'topic_remote_upload_lag_bytes{topic="refused"}'))
        assert topic.delete_before(1, 1) == 0
        until("the segment has left the manifest", lambda: cluster.metric(1, 'topic_remote_segments{topic="refused"}') == 1)
        segments.unlink()
        away.rename(segments)
        topic.await_tiers(remote=[1, 2], local=[3])
        topic.await_readable(1, 4)

    @pytest.mark.long
    def test_a_broker_that_starts_without_the_directory_does_not_create_another(self, cluster):
        old, new = Tiered(cluster, "old"), Tiered(cluster, "new")
        old.write(2)
        old.await_tiers(remote=[0], local=[1])
        cluster.script("kill", 1)
        away = cluster.store.rename(cluster.store.with_name("away"))
        cluster.script("restart", 1)
        new.write(2)
        stall = "remote_upload_stall_seconds"
        until("the upload stalls or lands", lambda: cluster.of_shards(1, stall) >= 1 or cluster.store.exists())
        assert not cluster.store.exists() and len(new.segments(1)) == 2
        away.rename(cluster.store)
        new.await_tiers(remote=[0], local=[1])
        old.await_readable(0, 2)


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 3])
def test_switching_off_and_on_again_leaves_no_gap(start_cluster, folder, count):
    topic = Tiered(start_tiered(start_cluster, folder, count), "switched", tuple(range(1, count + 1)))
    topic.write(3)
    topic.await_tiers(remote=[0, 1], local=[2])
    topic.alter(remote_storage_enable="false", remote_log_delete_on_disable="true")
    topic.write(1)
    topic.alter(remote_storage_enable="true")
    topic.write(1)
    topic.await_tiers(remote=[2, 3], local=[4])
    topic.await_readable(2, 5)


@pytest.mark.long
def test_a_new_leader_continues_the_uploads_and_the_retention(start_cluster, folder):
    cluster = start_tiered(start_cluster, folder, 3)
    topic = Tiered(cluster, "failover", (1, 2, 3))
    topic.write(3)
    topic.await_tiers(remote=[0, 1], local=[2])
    cluster.script("kill", 1)
    topic.replicas = (2, 3)
    topic.await_isr(2, 3)
    topic.write(3)
    topic.alter(retention_bytes=5 * RECORD_BYTES)
    topic.await_tiers(remote=range(1, 5), local=[5])
    topic.await_readable(1, 6)


@pytest.mark.long
def test_a_topic_that_was_compacted_can_be_tiered(start_cluster, folder):
    cluster = start_tiered(start_cluster, folder, 1, "log.cleaner.backoff.ms=100")
    compaction = ["cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01"]
    topic = Tiered(cluster, "compacted", settings=compaction, is_enabled=False)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for key in "abbbcd":
        producer.produce(topic.topic, bytes(RECORD_BYTES), key)
        assert producer.flush(60) == 0
    until("the log is compacted", lambda: cluster.of_shards(1, "cleaner_records_removed_total") == 2)
    topic.alter(cleanup_policy="delete", remote_storage_enable="true", local_retention_bytes=1)
    until("the sealed segments are evicted", lambda: len(topic.segments(1)) == 1)
    with contextlib.closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "g"})) as consumer:
        consumer.assign([TopicPartition(topic.topic, 0, 0)])
        assert [record.offset() for record in consumer.consume(4, 60)] == [0, 3, 4, 5]
