"""The remedies for damaged files and objects, a lost cluster, a wrong clock and clients."""

import json
import os
import shutil
import time

import pytest
from confluent_kafka import OFFSET_STORED, KafkaException
from harness.command_line import CHECK_FAILED, CommandLine
from harness.live_files import copy_if_present
from harness.local_cluster import WAIT_S, run, until
from harness.suite import CHECKOUT
from harness.tiered_topic import TieredTopic, log_of

from .audited import audited, broker_configs, restart_with

pytestmark = pytest.mark.long


def open_transaction(topic):
    """Returns the producer, and the offsets of its records."""
    producer = topic.producer(transactional_id=topic.name, transaction_timeout_ms=600_000)
    producer.init_transactions(WAIT_S)
    producer.begin_transaction()
    offsets = topic.write(2, producer=producer)
    topic.write(12)
    return producer, offsets


class TestRemediesOnOneBroker:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster, folder):
        return start_cluster(1, broker_configs(folder))

    def test_disk_errors_a_salvage_loses_only_the_damaged_batch_and_its_set_aside_file_can_be_deleted(self, cluster, folder):
        with audited(cluster, (1,)) as topics:
            for topic in topics:
                topic.hold_uploads()
                topic.write(30)
            cluster.script("stop", 1)
            for topic in topics:
                segment = topic.damage(1, 33)
                run(cluster.binary, "log", "verify", segment.parent, code=CHECK_FAILED)
                segment.with_suffix(".index").unlink()
                topic.forget([33])
            cluster.script("restart", 1)
            for topic in topics:
                topic.expect_all()
                topic.resume_uploads()
            files = [path for path in cluster.path(1, "data/__set_aside").rglob("*") if path.is_file()]
            assert len(files) >= len(topics)
            for file in files:
                assert file.name in log_of(cluster)
                run(cluster.binary, "log", "dump", shutil.copy(file, folder / segment.name), code=CHECK_FAILED)
                file.unlink()

    def test_disk_errors_a_salvage_loses_nothing_that_the_store_has(self, cluster):
        with audited(cluster, (1,)) as (_, tiered):
            tiered.set("local.retention.bytes=-2")
            tiered.write(30)
            until("it is uploaded", lambda: tiered.describe()["remote_bytes"] > 5_000_000)
            cluster.script("stop", 1)
            tiered.damage(1, 33).with_suffix(".index").unlink()
            cluster.script("restart", 1)
            tiered.expect_all()
            tiered.resume_uploads()

    def test_set_aside_files_a_stray_directory_that_is_moved_away_keeps_its_records(self, cluster, folder):
        with audited(cluster, (1,)) as topics:
            plain = topics.pop(0)
            cluster.script("restart", 1)
            saved = shutil.copytree(plain.partition.directory(1), folder / "saved", copy_function=copy_if_present)
            plain.corelog.run(f"topic delete {plain.name}")
            cluster.script("stop", 1)
            saved.rename(cluster.path(1, "data/unknown-0"))
            cluster.script("restart", 1)
            (stray,) = cluster.path(1, "data").glob("*-stray")
            dump = run(cluster.binary, "log", "dump", "--records", stray.rename(folder / "unknown-0"))
            assert all(key in dump for key in plain.keys[0].values())

    @pytest.mark.parametrize("remedy", ["restore it", "skip it", "delete the records"])
    def test_remote_store_a_missing_object_costs_what_the_runbook_says(self, cluster, folder, remedy):
        earlier = set(folder.glob("store/**/*.log"))
        with audited(cluster, (1,)) as (_, tiered):
            _, second = sorted(set(folder.glob("store/**/*.log")) - earlier)
            backup = second.rename(folder / "backup")
            name = str(second.relative_to(folder / "store"))
            until("the log names the object", lambda: tiered.partition.fetch(1, 10) and name in log_of(cluster))
            if remedy == "delete the records":
                said = tiered.corelog.run(f"topic delete-records {tiered.name} --before-offset 20 --yes").stderr
                assert "offsets 0 to 19" in said
                tiered.forget(range(20))
                return
            if remedy == "skip it":
                tiered.corelog.run(f"group reset-offsets skipping --topic {tiered.name}:0 --to-offset 20 --yes")
                assert list(tiered.read([0], OFFSET_STORED, group_id="skipping")[0]) == list(range(20, 25))
            backup.rename(second)

    def test_remote_store_a_higher_copy_rate_ends_the_lag(self, cluster):
        with audited(cluster, (1,)) as (_, tiered):
            tiered.corelog.run("config alter --broker 1 --set remote.log.manager.copy.max.bytes.per.second=1000")
            tiered.write(30)
            until("uploads lag", lambda: tiered.describe()["upload_lag_bytes"])
            tiered.corelog.run("config alter --broker 1 --unset remote.log.manager.copy.max.bytes.per.second")

    def test_restore_a_topic_loses_only_what_was_not_uploaded(self, cluster, start_cluster, folder):
        with audited(cluster, (1,)) as (plain, tiered):
            cluster.script("kill", 1)
            restored = TieredTopic(start_cluster(1, broker_configs(folder)), tiered.name, None)
            listed = restored.corelog.run("topic restore --list").stdout
            assert tiered.name in listed and plain.name not in listed
            restored.corelog.run(f"topic restore {tiered.name} --set retention.ms=-1")
            assert restored.read([0]) == {0: {offset: tiered.keys[0][offset] for offset in range(20)}}
            restored.cluster.script("stop")
            cluster.script("restart", 1)

    def test_missing_metrics_and_refused_clients_higher_limits_lose_nothing(self, cluster):
        with audited(cluster, (1,)):
            restart_with(cluster, 1, "metrics.series.max=100000", "max.connections=500", "max.connections.per.ip=500")

    def test_duplicates_and_consumer_lag_moving_or_deleting_a_group_deletes_no_record(self, cluster):
        with audited(cluster, (1,)) as topics:
            corelog = CommandLine(cluster)
            for topic in topics:
                assert corelog.lines(f"consume {topic.name} --key {topic.keys[0][17]} --until-end --format %p:%o") == ["0:17"]
                corelog.run(f"group reset-offsets billing --topic {topic.name}:0 --to-offset 18 --yes")
                assert list(topic.read([0], OFFSET_STORED, group_id="billing")[0]) == list(range(18, 25))
            corelog.run("group delete billing")

    @pytest.mark.parametrize("remedy", ["restart the producer", "abort"])
    def test_hanging_transaction_an_ongoing_one_loses_only_its_uncommitted_records(self, cluster, remedy):
        with audited(cluster, (1,)) as topics:
            for topic in topics:
                producer, offsets = open_transaction(topic)
                if remedy == "abort":
                    topic.corelog.run(f"transaction abort {topic.name} --yes")
                else:
                    topic.producer(transactional_id=topic.name).init_transactions(WAIT_S)
                with pytest.raises(KafkaException):
                    producer.commit_transaction(WAIT_S)
                topic.forget(offsets)

    def test_hanging_transaction_an_abort_in_the_partition_hides_only_the_saved_records(self, cluster):
        with audited(cluster, (1,)) as topics:
            corelog, hanging = CommandLine(cluster), [open_transaction(topic)[1] for topic in topics]
            cluster.script("stop", 1)
            shutil.rmtree(cluster.path(1, "data/__transaction_state-0"))
            cluster.script("restart", 1)
            corelog.run("cluster elect __transaction_state 0 --unclean", code=None)
            assert len(corelog.json("transaction list --hanging", code=CHECK_FAILED)) == len(topics)
            for topic, offsets in zip(topics, hanging, strict=True):
                saved = corelog.lines(f"consume {topic.name} --partition 0 --from {offsets[0]} --until-end --json")
                assert [json.loads(line)["offset"] for line in saved[:2]] == offsets
                corelog.run(f"transaction abort --topic {topic.name}:0 --start-offset {offsets[0]} --yes")
                topic.forget(offsets)


def test_wrong_clock_correcting_it_loses_nothing_and_ending_the_hold_applies_the_retention(start_cluster, folder):
    def jump(days):
        (folder / "next").write_text(str(days * 86_400))
        (folder / "next").rename(folder / "clock")

    def await_hold(is_held):
        until(f"the hold is {is_held}", lambda: bool(cluster.of_shards(1, "clock_held_seconds")) == is_held)

    run("cc", "-shared", "-fPIC", "-o", folder / "clock.so", CHECKOUT / "tests/adversity/wall_clock.c", "-ldl")
    jump(0)
    os.environ.update(LD_PRELOAD=str(folder / "clock.so"), CORELOG_TEST_CLOCK_FILE=str(folder / "clock"))
    cluster = start_cluster(1, broker_configs(folder))
    with audited(cluster, (1,)) as expiring, audited(cluster, (1,), {"retention.ms": -1}):
        jump(30)
        await_hold(True)
        # Several retention checks.
        time.sleep(2)
        jump(0)
        cluster.script("restart", 1)
        for topic in expiring:
            topic.expect_all()
        jump(30)
        await_hold(True)
        CommandLine(cluster).run("config alter --broker 1 --set log.retention.clock.jump.hold.ms=0")
        await_hold(False)
        CommandLine(cluster).run("config alter --broker 1 --unset log.retention.clock.jump.hold.ms")
        for topic in expiring:
            until("the records expire", lambda topic=topic: topic.describe()["start_offset"] == 25)
            topic.forget(range(25))
            topic.set("retention.ms=-1")
