"""`corelog topic hot` against loads whose keys the test has counted."""

import collections
import json
import os
import random
import re

from harness.command_line import REFUSED, CommandLine
from harness.local_cluster import LocalCluster, until

CORES = sorted(os.sched_getaffinity(0))[:2]
SETTINGS = [f"cores={','.join(map(str, CORES))}", "log.journal.bytes=4194304"]


def zipf_keys(count):
    ranks = range(1, 100_001)
    return [f"user-{rank}" for rank in random.Random(1).choices(ranks, [1 / rank for rank in ranks], k=count)]


def the_true_top_five_are_named(cli):
    """The records exceed the sample's budget, so most are not read."""
    keys = zipf_keys(150_000)
    cli.create_topic("zipf", "-p 4 -r 1")
    cli.run("produce zipf -k : -z lz4", "".join(f"{key}:{'x' * 1000}\n" for key in keys))
    hidden = cli.run("topic hot zipf --last 1h --sample-time 100ms --json").stdout
    assert "user-" not in hidden and not json.loads(hidden)["keys_visible"]
    assert len(json.loads(hidden)["keys"]) == 5

    cli.run("config alter --broker 1 --set hot.keys.visible=true")
    until("the keys are visible", lambda: cli.json("topic hot zipf --last 1h --sample-time 100ms")["keys_visible"])
    # Only the bytes may limit this sample, or its accuracy would depend on the machine's load.
    skew = cli.json("topic hot zipf --last 1h --sample-time 1h")
    assert skew["records"] == len(keys)
    assert 0 < sum(partition["sampled_records"] for partition in skew["partitions"]) < len(keys) / 2
    exact = collections.Counter(keys).most_common(5)
    assert [found["key"] for found in skew["keys"]] == [key for key, _ in exact], skew["keys"]
    for found, (_, count) in zip(skew["keys"], exact, strict=True):
        assert abs(found["topic_share"] * len(keys) / count - 1) < 0.2, (found, count)

    ends = {row["partition"]: row["end_offset"] for row in cli.json("topic describe zipf")[0]["partitions"]}
    assert [(row["partition"], row["records"]) for row in skew["partitions"]] == collections.Counter(ends).most_common()
    appended = re.findall(r'^corelog_records_appended_total{shard="(\d+)"} (\d+)$', cli.cluster.page(1, "/metrics"), re.MULTILINE)
    assert {row["shard"]: row["records"] for row in skew["shards"]} == {int(shard): int(count) for shard, count in appended}


def a_small_topic_is_counted_exactly(cli):
    cli.create_topic("small", "-p 2 -r 1")
    assert "--next" in cli.run("topic hot small").stdout
    cli.run("produce small -p 1 -k :", "a\x1b[2J:x\n" * 6 + "b:x\n" * 2)
    cli.run("produce small -p 1", "x\n" * 2)
    partition = cli.json("topic hot small --last 1h --sample-time 1h -p 1")["partitions"][0]
    assert [(key["key"], key["partition_share"]) for key in partition["keys"]] == [("a\x1b[2J", 0.6), ("b", 0.2)]
    assert partition["keyless_share"] == 0.2
    assert "\x1b" not in cli.run("topic hot small --last 1h").stdout
    assert cli.json("topic hot small --last 1h -p 0")["keys"] == []
    cli.fails("topic hot small -p 2", REFUSED, "no partition 2")
    cli.fails("topic hot absent", REFUSED, "absent")


def next_ignores_timestamps(cli):
    cli.create_topic("backfill", "-p 1 -r 1 --set retention.ms=-1")

    def measure():
        with cli.start("topic hot backfill --next 1s --json") as measuring:
            while measuring.poll() is None:
                cli.run("produce backfill --input-format json", '{"key": "old", "value": "x", "timestamp_ms": 1000}\n')
            return json.load(measuring.stdout)["keys"]

    assert until("a record arrives in the period", measure)[0]["key"] == "old"
    assert cli.json("topic hot backfill")["records"] == 0


def fetch_count(cli):
    return sum(map(int, re.findall(r'^corelog_requests_total{.*api="Fetch".*} (\d+)$', cli.cluster.page(1, "/metrics"), re.MULTILINE)))


def deleted_records_do_not_inflate_the_byte_rate_and_a_batch_is_fetched_once(cli):
    cli.create_topic("trimmed", "-p 1 -r 1")
    cli.run("produce trimmed -k :", f"a:{'x' * 500}\n" * 2000)
    cli.run("topic delete-records trimmed --before-offset 1800 --yes")
    before = fetch_count(cli)
    (partition,) = cli.json("topic hot trimmed --last 1h --sample-time 1h")["partitions"]
    assert partition["records"] == partition["sampled_records"] == 200
    assert 500 < partition["bytes_per_s"] / partition["records_per_s"] < 600, partition
    assert fetch_count(cli) - before < 50


def compacted_records_count_for_no_key(cli):
    cli.create_topic("compacted", "-p 1 -r 1 --set cleanup.policy=compact --set segment.ms=100 --set min.cleanable.dirty.ratio=0.01")
    cli.run("produce compacted -k :", "rare:x\n" + "hot:x\n" * 999)

    def compacted():
        # A new record rolls the segment.
        cli.run("produce compacted -k :", "hot:x\n")
        skew = cli.json("topic hot compacted --last 1h --sample-time 1h")
        return skew["partitions"][0]["missing_share"] > 0.5 and skew

    skew = until("the log is compacted", compacted)
    assert [round(key["topic_share"] * skew["records"]) for key in skew["keys"] if key["key"] == "rare"] == [1], skew
    assert "compaction" in cli.run("topic hot compacted --last 1h").stdout


def test_next_outlasts_idle_connections(binary, folder):
    with LocalCluster(binary, folder, 1, [*SETTINGS, "connections.max.idle.ms=3000"]) as cluster:
        cli = CommandLine(cluster)
        cli.create_topic("idle", "-p 1 -r 1")
        # A stalled machine can make any command's connection idle, so one success is enough.
        until("the command succeeds", lambda: cli.run("topic hot idle --next 5s", code=None).returncode == 0)


def test_hot_partitions_shards_and_keys_are_found(binary, folder):
    with LocalCluster(binary, folder, 1, [*SETTINGS, "log.cleaner.backoff.ms=200"]) as cluster:
        cli = CommandLine(cluster)
        the_true_top_five_are_named(cli)
        a_small_topic_is_counted_exactly(cli)
        next_ignores_timestamps(cli)
        deleted_records_do_not_inflate_the_byte_rate_and_a_batch_is_fetched_once(cli)
        compacted_records_count_for_no_key(cli)
        cli.fails("config alter --broker 1 --set shard.count=4", REFUSED, "shard.count")
