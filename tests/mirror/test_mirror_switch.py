"""What `promote` and `back` must refuse or name, so that nothing stays behind unnoticed."""

import os
import signal

import pytest
from harness.broker import Corelog
from harness.command_line import CommandLine
from harness.local_cluster import until
from harness.ports import reserve
from harness.schema_wire import SchemaWire
from mirror_sides import COMPACTED, CORELOG, Pair, Side, compact, send


class TestSwitch:
    @pytest.fixture(scope="class")
    @classmethod
    def pair(cls, binary, folder, start_cluster):
        broker = Corelog(binary, folder, CORELOG)
        broker.start()
        return Pair(folder, Side(binary, broker.bootstrap), Side(binary, start_cluster(1, CORELOG).bootstrap))

    def test_a_topic_that_an_early_client_created_prevents_the_promotion_until_it_is_left_out(self, pair):
        pair.target.create("early-taken")
        for topic in ("early-taken", "early-copied", "early-unselected"):
            pair.source.create(topic)
            pair.source.write(topic, ["a"])
        pair.copy("early-(taken|copied)")
        assert "'early-taken' has no mirror topic" in pair.target.refusal("mirror promote --topics early-.* --timeout 2s")
        promoted = pair.promote("early-(copied|unselected)")
        assert "early-unselected" in str(promoted["warnings"])
        assert "early-copied" not in str(pair.status("!early-.*")["partitions"])

    def test_the_group_with_the_empty_id_moves_like_any_other(self, pair):
        pair.source.create("nameless")
        pair.source.write("nameless", "ab")
        pair.source.commit("named", "nameless", 0)
        topics = [{"Name": "nameless", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 1}]}]
        with SchemaWire(pair.source.bootstrap) as wire:
            request = {"GroupId": "", "GenerationIdOrMemberEpoch": -1, "MemberId": "", "Topics": topics}
            until("it commits", lambda: wire.ask("OffsetCommit", request, version=5)["Topics"][0]["Partitions"][0]["ErrorCode"] == 0)
        pair.copy("nameless")
        assert pair.promote("nameless")["group_count"] == 2
        with SchemaWire(pair.target.bootstrap) as wire:
            response = wire.ask("OffsetFetch", {"GroupId": "", "Topics": [{"Name": "nameless", "PartitionIndexes": [0]}]}, version=5)
        assert response["Topics"][0]["Partitions"][0]["CommittedOffset"] == 1

    def test_back_writes_nothing_if_the_source_would_refuse_any_record(self, pair):
        source, target = pair.source, pair.target
        limits = {"limit-key": "cleanup.policy=compact", "limit-size": "max.message.bytes=500"}
        limits["limit-time"] = "message.timestamp.before.max.ms=1"
        for topic in ("limit-a", *limits):
            source.create(topic)
        pair.copy("limit-.*", 4)
        pair.promote("limit-.*")
        for topic in ("limit-a", *limits):
            send(target.producer(), topic, [os.urandom(1000).hex()])
        for topic, config in limits.items():
            source.run(f"config alter --topic {topic} --set {config}")
        refusal = target.refusal("mirror back --topics limit-.*")
        assert all(f"change {config.partition('=')[0]} on the source" in refusal for config in limits.values())
        assert source.values("limit-a") == []

    def test_a_lost_range_outlasts_a_kill_and_the_promotion_names_it(self, pair):
        pair.source.create("lost")
        pair.source.write("lost", "a")
        pair.copy("lost")
        pair.source.write("lost", "bcd")
        pair.source.run("topic delete-records lost --before-offset 3 --yes")
        process = pair.start("lost")
        until("the copy continues", lambda: pair.target.bounds("lost")[1] == 4)
        process.kill()
        assert pair.status("lost")["partitions"][0]["lost_range"] == [1, 3]
        assert "lost-0 from 1 to 2" in str(pair.promote("lost")["warnings"])

    def test_an_interrupted_promotion_leaves_no_commit_behind_without_force(self, pair):
        source, target = pair.source, pair.target
        source.create("resumed")
        source.write("resumed", "abc")
        pair.copy("resumed")
        fenced = target.configs("resumed")["corelog.mirror"].replace("copying", "fenced")
        target.run(f"config alter --topic resumed --set corelog.mirror={fenced}")
        source.commit("resumed", "resumed", 2)
        assert "--force" in target.refusal(f"mirror promote --topics resumed --source 127.0.0.1:{reserve(1)[0]}")
        pair.promote("resumed")
        assert target.committed("resumed", "resumed").offset == 2

    def test_a_forced_promotion_names_stopped_and_unmirrored_topics(self, pair):
        pair.target.create("forced-taken")
        for topic in ("forced-taken", "forced-gone"):
            pair.source.create(topic)
        with pair.mirroring("forced-.*"):
            pair.await_copy("forced-gone")
            pair.source.run("topic delete forced-gone")
            pair.await_stop("forced-gone", "source_deleted")
        warnings = str(pair.promote("forced-.*", "--force")["warnings"])
        assert "forced-taken" in warnings and "forced-gone" in warnings

    def test_a_mirror_says_why_it_copies_nothing(self, pair):
        pair.source.create("again")
        with pair.mirroring("again,other"), pair.mirroring("again"):
            until("the list is named", lambda: "matches 'again,other'" in str(pair.status("again").get("warnings")))
            pair.await_copy("again")
            pair.promote("again", "--force")
            until("the mirror sees the promotion", lambda: any("(1 promoted)" in log.read_text() for log in pair.folder.glob("mirror-*")))
            pair.target.run("topic delete again")
            until("the topic is named", lambda: "after a restart: again" in str(pair.status("again")["warnings"]))

    def test_back_names_what_it_cannot_return(self, pair):
        source, target = pair.source, pair.target
        source.create("home-input")
        source.create("home-table", *COMPACTED, "delete.retention.ms=1")
        source.write("home-table", ["gone:1"], "-k :")
        pair.copy("home-.*", 2)
        pair.promote("home-table", "--force")
        target.create("home-new")
        target.write("home-table", ["gone:null"], "-k : --null-marker null")
        compact(target, "home-table", lambda keys: "gone" not in keys)
        warnings = target.json("mirror back --topics home-.* --allow-deleted-keys")["warnings"]
        assert sorted(warning.split(": ")[-1] for warning in warnings) == ["home-input", "home-new"]

    def test_back_writes_nothing_while_a_deleted_key_would_stay_on_the_source(self, pair):
        source, target = pair.source, pair.target
        source.create("keys-a")
        source.create("keys-table", *COMPACTED, "delete.retention.ms=1")
        source.write("keys-table", ["gone:1", "stays:1", "earlier:1", "earlier:null"], "-k : --null-marker null")
        pair.copy("keys-.*", 2)
        pair.promote("keys-.*")
        target.write("keys-a", "a")
        target.write("keys-table", ["gone:null"], "-k : --null-marker null")
        compact(target, "keys-table", lambda keys: "gone" not in keys)
        # The present config does not show that a tombstone is missing.
        target.run("config alter --topic keys-table --set delete.retention.ms=86400000")
        assert "would keep 1 key that the target has deleted, the first at its offset 0" in target.refusal("mirror back --topics keys-.*")
        assert (source.bounds("keys-a"), source.bounds("keys-table")) == ((0, 0), (0, 4))
        target.write("keys-table", ["gone:null"], "-k : --null-marker null")
        target.run("mirror back --topics keys-.*")
        newest = {record["key"]: record["value"] for record in source.records("keys-table")}
        assert (newest.get("gone"), newest["stays"], source.values("keys-a")) == (None, "1", ["a"])

    def test_back_restores_an_idle_commit_that_the_source_has_dropped(self, pair):
        pair.source.create("idle")
        pair.source.write("idle", "abc")
        pair.source.commit("expired", "idle", 3)
        pair.copy("idle")
        pair.promote("idle")
        pair.source.run("group delete expired")
        pair.target.run("mirror back --topics idle")
        assert pair.source.committed("expired", "idle").offset == 3

    @pytest.mark.long
    def test_a_mirror_that_has_missed_the_promotion_does_not_follow_a_purge_of_the_source(self, pair):
        source, target = pair.source, pair.target
        topics = [f"purged-{number}" for number in range(12)]
        for topic in topics:
            source.create(topic)
            source.write(topic, "ab")
        with pair.mirroring("purged-.*") as process:
            pair.await_copy("purged-.*", len(topics))
            for topic in topics:
                process.send_signal(signal.SIGSTOP)
                pair.promote(topic, "--force")
                source.run(f"topic delete-records {topic} --all --yes")
                process.send_signal(signal.SIGCONT)
                source.write(topics[-1], "c")
            source.create("purged-last")
            pair.await_copy("purged-last")
        assert [target.bounds(topic)[0] for topic in topics] == [0] * len(topics)


@pytest.mark.long
def test_a_state_topic_that_is_created_while_a_broker_is_away_gets_three_replicas(binary, folder, start_cluster):
    target = start_cluster(3, CORELOG)
    corelog = CommandLine(target)
    pair = Pair(folder, Side(binary, start_cluster(1, CORELOG).bootstrap), Side(binary, target.bootstrap))
    pair.source.create("t")
    target.script("stop", 3)
    pair.copy("t")
    target.script("restart", 3)
    until("three replicas are in sync", lambda: len(corelog.json("topic describe __corelog_mirror")[0]["partitions"][0]["in_sync"]) == 3)
