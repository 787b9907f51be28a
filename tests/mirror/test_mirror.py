"""The rules of `corelog mirror`, with one broker on each side. The source is Corelog, and in the long tier also Apache Kafka."""

import itertools
import json
import os
import shutil
import struct
import subprocess
import time
import zlib

import pytest
from confluent_kafka import TopicPartition
from harness import registry
from harness.apache_kafka import ApacheKafka
from harness.broker import Corelog
from harness.local_cluster import OPENER, WAIT_S, until
from harness.ports import reserve
from harness.suite import CACHE
from mirror_sides import COMPACTED, CORELOG, SMALL, Pair, Side, compact, send, transact

SOURCE_DEFAULTS = ["log.retention.hours=1000"]


class Rules:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster):
        return start_cluster(1, [*CORELOG, registry.ON])

    @pytest.fixture(scope="class")
    @classmethod
    def pair(cls, binary, folder, broker, cluster):
        broker.start()
        return Pair(folder, Side(binary, broker.bootstrap), Side(binary, cluster.bootstrap))

    def test_producers_whose_ids_match_copied_batches_lose_nothing(self, pair, binary, folder):
        # Only a cluster that never had a mirror topic gives out low producer ids.
        (folder / "fresh").mkdir()
        fresh = Corelog(binary, folder / "fresh", CORELOG)
        fresh.start()
        source, target = pair.source, Side(binary, fresh.bootstrap)
        pair, last_id = Pair(folder, source, target), source.take_producer_id()
        while target.take_producer_id() < last_id:
            pass

        def start_producers(side, topic, label):
            idempotent = side.producer()
            send(idempotent, topic, [label])
            transactional = side.producer(transactional_id=label)
            transact(transactional, topic, [label])
            return idempotent, transactional

        source.create("ids")
        target.create("earlier")
        for number in range(3):
            start_producers(source, "ids", f"copied-{number}")
        idempotent, transactional = start_producers(target, "earlier", "running")
        pair.copy("ids")
        copied = target.batches("ids")
        pair.promote("ids")
        send(idempotent, "ids", ["running"])
        transact(transactional, "ids", ["running"])
        start_producers(target, "ids", "new")
        expected = [*source.values("ids"), "running", "running", "new", "new"]
        assert [record["value"] for record in target.records("ids")] == expected
        # A commit is acknowledged before its marker is written.
        until("the last transaction is committed", lambda: target.values("ids") == expected)
        old, new = ({struct.unpack_from(">q", batch, 39) for batch in part} for part in (copied, target.batches("ids")[len(copied) :]))
        assert len(new & old) >= 2, "the running producers' ids did not collide"
        fresh.stop()

    def test_batches_markers_and_timestamps_are_equal_and_producers_are_refused(self, pair):
        source, target = pair.source, pair.target
        source.create("same", f"message.timestamp.after.max.ms={1 << 60}")
        for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
            source.write("same", range(50), f"-z {codec} -H codec={codec}")
        source.write("same", [os.urandom(100_000).hex()])
        send(source.producer(), "same", ["future"], timestamp=int(time.time() + 86400) * 1000)
        producer = source.producer(transactional_id="same")
        for end in ("commit", "abort", None):
            transact(producer, "same", [end], end)
        source.run("config alter --topic same --set message.timestamp.after.max.ms=1 --set max.message.bytes=1000")
        (port,) = reserve(1)
        with pair.mirroring("same", f"--metrics 127.0.0.1:{port}"):
            pair.await_copy("same")
            line = b'corelog_mirror_lag_offsets{topic="same"} 0\n'
            until("the metrics show no lag", lambda: line in OPENER.open(f"http://127.0.0.1:{port}/metrics", timeout=WAIT_S).read())
            assert "open transaction" in target.refusal("mirror promote --topics same --timeout 2s")
        assert target.batches("same") == source.batches("same")
        assert target.values("same") == source.values("same")
        assert "corelog mirror promote" in target.refusal("produce same", "a\n")
        assert target.json("transaction list --hanging") == []
        assert "corelog.mirror" not in target.run("migrate script").stdout

        end = source.bounds("same")[1]
        for _ in range(2):
            promoted = pair.promote("same", "--force")
            assert [row["start_offset"] for row in promoted["aborted_transactions"]] == [end - 1]
            assert promoted["topics"][0]["copied_ends"] == [end]
        target.write("same", ["later"])
        assert target.values("same")[-2:] == ["commit", "later"]

    def test_topics_partitions_configs_and_log_starts_follow(self, pair):
        source, target = pair.source, pair.target
        source.create("follow-a", "segment.ms=7777777", "min.insync.replicas=2")
        source.write("follow-a", range(10))
        source.write("follow-a", range(10))
        source.run("topic delete-records follow-a --before-offset 13 --yes")
        source.create("follow-empty")
        source.write("follow-empty", range(5))
        source.run("topic delete-records follow-empty --all --yes")
        with pair.mirroring("follow-.*"):
            assert not any(row["lost_range"] for row in pair.await_copy("follow-.*", 2))
            until("the starts follow", lambda: (target.bounds("follow-a"), target.bounds("follow-empty")) == ((13, 20), (5, 5)))
            configs = target.configs("follow-a")
            assert [configs.get(name) for name in ("retention.ms", "segment.ms", "min.insync.replicas")] == ["3600000000", "7777777", None]
            source.run("topic delete-records follow-a --before-offset 17 --yes")
            source.run("topic alter follow-a --partitions 2")
            source.run("config alter --topic follow-a --set retention.ms=-1 --unset segment.ms")
            source.create("follow-new")
            pair.await_copy("follow-.*", 4)
            until("the configs follow", lambda: target.configs("follow-a")["retention.ms"] == "-1")
            assert "segment.ms" not in target.configs("follow-a")
            until("the idle partition's start follows", lambda: target.bounds("follow-a") == (17, 20))

    def test_a_range_that_retention_took_first_is_reported_and_leaves_no_transaction_open(self, pair):
        source = pair.source
        source.create("overtaken")
        producer = source.producer(transactional_id="overtaken")
        transact(producer, "overtaken", ["open"], None)
        pair.copy("overtaken")
        producer.commit_transaction(WAIT_S)
        until("the marker is written", lambda: source.bounds("overtaken") == (0, 2))
        source.write("overtaken", "abc")
        source.run("topic delete-records overtaken --before-offset 3 --yes")
        with pair.mirroring("overtaken"):
            pair.await_rows("overtaken", "the loss is reported", lambda row: (row["lost_range"], row["lag"]) == ([1, 3], 0))
            until("the start follows", lambda: pair.target.bounds("overtaken") == (3, 5))
        assert pair.target.values("overtaken") == ["b", "c"]

    def test_gaps_are_copied_but_a_pause_that_hides_a_tombstone_demands_a_new_copy(self, pair):
        source, target = pair.source, pair.target
        source.create("table", *COMPACTED, "delete.retention.ms=1")
        for values in (["a:1"], ["a:2", "b:1", "gone:1"], ["b:2"]):
            source.write("table", values, "-k : -z lz4")
        compact(source, "table", lambda keys: keys[:3] == ["a", "gone", "b"])
        pair.copy("table")
        assert target.records("table")[:3] == source.records("table")[:3]
        source.write("table", ["gone:null"], "-k : --null-marker null")
        compact(source, "table", lambda keys: "gone" not in keys)
        with pair.mirroring("table"):
            pair.await_stop("table", "missed_tombstones")
            assert "delete.retention.ms" in target.refusal("mirror promote --topics table")
            target.run("topic delete table")
            pair.await_copy("table")
        assert target.records("table")[:2] == source.records("table")[:2]

    def test_group_offsets_follow_until_a_consumer_moves(self, pair):
        source, target = pair.source, pair.target
        source.create("read")
        source.write("read", range(10))
        for group, offset in {"lagging": 4, "ahead": 15, "moved": 2}.items():
            source.commit(group, "read", offset, f"of {group}")
        source.run("group reset-offsets queue --share --topic read --to-offset 7 --yes")
        with pair.mirroring("read"):
            pair.await_copy("read")
            for group, offset in {"lagging": 4, "ahead": 10, "moved": 2}.items():
                pair.await_commit(group, "read", offset)
            copied = target.committed("lagging", "read")
            assert (copied.metadata, copied.leader_epoch) == ("of lagging", None)
        target.commit("moved", "read", 9)
        source.commit("lagging", "read", 1)
        source.write("read", range(10, 20))
        with pair.mirroring("read"):
            pair.await_commit("lagging", "read", 1)
            pair.await_commit("ahead", "read", 15)
        with source.consumer("lagging", "consumer") as consumer:
            consumer.subscribe(["read"])
            consumer.commit(consumer.consume(5, WAIT_S)[-1], asynchronous=False)
        promoted = pair.promote("read")
        assert promoted["group_count"] == 4 and any(warning.endswith(": moved") for warning in promoted["warnings"])
        assert target.committed("moved", "read").offset == 9
        with target.consumer("lagging", "consumer") as consumer:
            consumer.subscribe(["read"])
            assert consumer.poll(WAIT_S).value() == b"6"
        assert target.run("consume read --share-group queue --max-messages 1").stdout == "7\n"

    def test_a_promotion_needs_a_complete_copy_and_can_be_partial_or_repeated(self, pair):
        source, target = pair.source, pair.target
        for topic in ("cut-a", "cut-b"):
            source.create(topic)
        pair.copy("cut-.*", 2)
        source.write("cut-a", ["uncopied"])
        row = target.json("mirror status --topics cut-a", code=3)["partitions"][0]
        assert (row["state"], row["lag"]) == ("unattended", 1)
        assert "lags by 1 offset, and no `corelog mirror run`" in target.refusal("mirror promote --topics cut-.* --timeout 2s")
        # An application that is still running on the other topic.
        source.commit("staying", "cut-b", 0)
        producer = source.producer(transactional_id="staying")
        producer.begin_transaction()
        with source.consumer("staying") as consumer:
            producer.send_offsets_to_transaction([TopicPartition("cut-b", 0, 0)], consumer.consumer_group_metadata(), WAIT_S)
        with pair.mirroring("cut-.*"):
            pair.promote("cut-a")
            producer.commit_transaction(WAIT_S)
            for topic in ("cut-a", "cut-b"):
                source.write(topic, ["late"])
            pair.await_copy("cut-b")
            assert target.json("mirror status --topics cut-a", code=3)["partitions"][0]["late_offsets"] == 1
            assert "not at the recorded 1" in target.refusal("mirror back --topics cut-a")
            # As if a promotion had been killed after its fence.
            fenced = target.configs("cut-b")["corelog.mirror"].replace("copying", "fenced")
            target.run(f"config alter --topic cut-b --set corelog.mirror={fenced}")
            assert [row["was_promoted"] for row in pair.promote("cut-.*")["topics"]] == [True, False]
        target.write("cut-b", ["own"])
        assert (target.values("cut-a"), target.values("cut-b")) == (["uncopied"], ["late", "own"])

    def test_a_deleted_recreated_or_existing_topic_stops_only_itself(self, pair, cluster):
        source, target = pair.source, pair.target
        target.create("stop-taken")
        for topic in ("stop-taken", "stop-again", "stop-not"):
            source.create(topic)
            source.write(topic, ["first"])
        with pair.mirroring("stop-.*"):
            pair.await_copy("stop-.*", 2)
            source.run("topic delete stop-again")
            pair.await_stop("stop-again", "source_deleted")
            source.create("stop-again", "retention.ms=99999")
            for topic in ("stop-again", "stop-again", "stop-not"):
                source.write(topic, ["second"])
            pair.await_stop("stop-again", "source_recreated")
            pair.await_copy("stop-not")
            page = until("the console answers", lambda: json.loads(cluster.page(1, "/api/mirrors?q=stop-"))["unmirrored_topics"])
            assert [(row["topic"], row["problem"]["kind"]) for row in page] == [("stop-taken", "name_taken")]
            assert "the copy is kept" in cluster.page(1, "/mirrors")
        assert (target.values("stop-again"), target.values("stop-taken")) == (["first"], [])
        assert target.configs("stop-again")["retention.ms"] == "3600000000"
        assert "recreated" in target.refusal("mirror promote --topics stop-.*")

    def test_a_wrong_source_is_refused_before_anything_changes(self, pair):
        source, target = pair.source, pair.target
        assert "the same cluster" in target.refusal(f"mirror run --source {target.bootstrap}")
        assert "cannot read the source" in target.refusal(f"mirror run --source 127.0.0.1:{reserve(1)[0]} --timeout 200ms")
        target.create("foreign", "corelog.mirror=copying:10000000:topic:another")
        assert "mirrors cluster another" in target.refusal(f"mirror run --source {source.bootstrap}")

    def test_the_registry_serves_mirrored_schemas_and_accepts_new_ones_after_the_promotion(self, pair, cluster):
        pair.source.create("_schemas", "cleanup.policy=compact")
        registry.write_topic(pair.source, [registry.schema_record("orders-value", 1, 41, registry.avro())])
        pair.copy("_schemas")
        served = registry.Registry(cluster)
        until("the schema is served", lambda: served.send("GET", "/schemas/ids/41")[0] == 200)
        served.error("POST", "/subjects/other/versions", {"schema": registry.avro("Other")})
        pair.promote("_schemas")
        assert served.register("other", registry.avro("Other")) == 42

    def test_back_returns_committed_records_and_translates_groups(self, pair):
        source, target = pair.source, pair.target
        source.create("home")
        source.write("home", "ab")
        source.commit("stayed", "home", 1)
        pair.copy("home")
        pair.promote("home")
        source.commit("stayed", "home", 2)
        target.write("home", "c", "-z lz4 -H from=target")
        assert target.json("mirror back --topics home")["partitions"][0]["has_equal_offsets"]
        assert source.records("home") == target.records("home")
        producer = target.producer(transactional_id="home")
        for values, end in (("xx", "abort"), ("de", "commit"), ("fg", "commit")):
            transact(producer, "home", values, end)
        until("the last transaction is committed", lambda: target.values("home") == list("abcdefg"))
        target.run("topic alter home --partitions 2")
        target.write("home", "h", "-p 1")
        # The second commit is made after its record was returned.
        for value in "eg":
            target.commit("returning", "home", next(record["offset"] for record in target.records("home") if record["value"] == value))
            assert "translated" in target.run("mirror back --topics home").stdout
            assert source.values("home") == list("abcdefgh")
            assert source.committed("returning", "home").offset == "abcdefgh".index(value)
        assert source.committed("stayed", "home").offset == 2
        target.run("mirror status --topics home")

    @pytest.mark.long
    def test_back_repeats_nothing_after_kills_or_beside_a_second_command(self, pair):
        source, target = pair.source, pair.target
        source.create("killed", "max.message.bytes=2000")
        pair.copy("killed")
        pair.promote("killed")
        values = [f"{number:0200}" for number in range(3000)]
        send(target.producer(batch_size=1500), "killed", values)
        for _ in range(8):
            end = min(source.bounds("killed")[1], len(values) - 1)
            processes = [subprocess.Popen(target.command("mirror back --topics killed")) for _ in range(2)]
            until("more records arrive", lambda end=end: source.bounds("killed")[1] > end)
            for process in processes:
                process.kill()
                process.wait()
        target.run("mirror back --topics killed")
        assert source.values("killed") == values

    @pytest.mark.long
    def test_under_a_rate_limit_every_partition_advances_before_any_is_done(self, pair):
        pair.source.create("fair", partitions=4)
        producer = pair.source.producer(batch_size=4000)
        for partition in range(4):
            send(producer, "fair", ["x" * 1000] * 2000, partition=partition)
        with pair.mirroring("fair", "--rate 50kB/s"):
            pair.await_rows("fair", "all partitions have begun", lambda row: row["copied_end"] and row["lag"], 4)

    @pytest.mark.long
    def test_a_backlog_of_more_batches_than_a_request_takes_is_copied(self, pair):
        pair.source.create("tiny", partitions=2)
        producer = pair.source.producer(batch_num_messages=1, enable_idempotence=False, acks=1)
        # Each batch is a request. On a busy machine, Kafka does not answer them all within one wait.
        for values in itertools.batched(range(17_000), 1_000, strict=True):
            send(producer, "tiny", values, partition=0)
        send(producer, "tiny", range(100), partition=1)
        pair.copy("tiny", 2)
        assert pair.target.records("tiny") == pair.source.records("tiny")

    def test_a_source_that_lost_its_tail_stops_the_copy_and_deletes_nothing(self, pair, broker, folder):
        source, target = pair.source, pair.target
        topics = ("tail-short", "tail-regrown", "tail-watched")
        for topic in topics:
            source.create(topic)
            source.write(topic, ["kept"])
        broker.stop()
        subprocess.run(["cp", "-a", "--sparse=always", broker.data_dir, folder / "backup"], check=True)
        broker.start()
        for topic in topics:
            source.write(topic, ["lost"])
        pair.copy("tail-.*", 3)
        with pair.mirroring("tail-watched"):
            pair.await_copy("tail-watched")
            broker.kill9()
            shutil.rmtree(broker.data_dir)
            (folder / "backup").rename(broker.data_dir)
            broker.start()
            source.write("tail-watched", ["other", "more"])
            pair.await_stop("tail-watched", "source_truncated")
        source.write("tail-regrown", ["other"])
        assert "truncated" in target.refusal("mirror promote --topics tail-regrown")
        source.run("topic delete-records tail-regrown --before-offset 1 --yes")
        source.run("topic delete-records tail-watched --all --yes")
        with pair.mirroring("tail-.*"):
            for topic in topics:
                pair.await_stop(topic, "source_truncated")
        assert all(target.values(topic) == ["kept", "lost"] for topic in topics)


class TestFromCorelog(Rules):
    @pytest.fixture(scope="class")
    @classmethod
    def broker(cls, binary, folder):
        return Corelog(binary, folder, [*CORELOG, *SOURCE_DEFAULTS])


@pytest.mark.long
class TestFromKafka(Rules):
    @pytest.fixture(scope="class")
    @classmethod
    def broker(cls, folder):
        shares = [f"share.coordinator.state.topic.{name}=1" for name in ("replication.factor", "min.isr", "num.partitions")]
        return ApacheKafka(CACHE / "kafka/libs", folder, [*SMALL, *SOURCE_DEFAULTS, *shares, "log.cleaner.dedupe.buffer.size=2097152"])

    def test_swapped_addresses_write_nothing_to_kafka(self, pair):
        assert "does not accept mirror topics" in pair.source.refusal(f"mirror run --source {pair.target.bootstrap}")
        assert "__corelog_mirror" not in pair.source.run("topic list").stdout

    def test_high_offsets_and_a_trailing_gap_are_copied_and_an_old_format_stops_only_its_partition(self, pair, broker):
        source, target, high = pair.source, pair.target, 5 << 31
        source.create("aged-high")
        source.create("aged-v1")
        source.create("aged-gap", "cleanup.policy=compact")
        source.write("aged-gap", ["a:1"], "-k :")
        broker.stop()
        for path in broker.data_dir.glob("aged-high-0/0*"):
            path.unlink()
        (broker.data_dir / f"aged-high-0/{high:020}.log").touch()
        (broker.data_dir / f"aged-gap-0/{9:020}.log").touch()
        message = struct.pack(">bbqii1s", 1, 0, int(time.time() * 1000), -1, 1, b"x")
        (broker.data_dir / f"aged-v1-0/{0:020}.log").write_bytes(struct.pack(">qiI", 0, len(message) + 4, zlib.crc32(message)) + message)
        broker.start()
        source.write("aged-high", "ab")
        with pair.mirroring("aged-.*"):
            assert "format v1" in pair.await_stop("aged-v1", "old_format")["problem"]["message"]
            assert not any(row["lost_range"] for row in pair.await_copy("aged-(gap|high)", 2))
            promoted = pair.promote("aged-(gap|high)")
        assert [row["copied_ends"] for row in promoted["topics"]] == [[9], [high + 2]]
        assert target.bounds("aged-high") == (high, high + 2)
        assert target.records("aged-high") == source.records("aged-high")
