"""Records, sizes and lag through the command line, on one broker."""

import base64
import json
import pathlib
import time
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.command_line import CHECK_FAILED, REFUSED, USAGE, CommandLine, kinds
from harness.local_cluster import WAIT_S, LocalCluster, run, until
from testkit.cluster import QUIET

SETTINGS = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1", "log.retention.ms=-1", "log.journal.bytes=4194304"]


def jsonl(*records: object) -> str:
    return "".join(json.dumps(record) + "\n" for record in records)


def dump(cli: CommandLine, topic: str) -> list[Any]:
    records = [json.loads(line) | {"topic": None} for line in cli.run(f"consume {topic} -e --json").stdout.split("\n") if line]
    return sorted(records, key=lambda record: (record["partition"], record["offset"]))


def produce_is_the_inverse_of_consume(cli: CommandLine) -> None:
    cli.run("topic create source copy -p 2")
    cli.run("topic create narrow plain large")
    originals = [
        (b"\xff\x00", None, [("h", b"\xfe"), ("h", None), ("", b"")], 5000),
        (None, b"", [], 1000),
        (b"", 'line\nbreak \u2028 "\u00e9"\r'.encode(), [("a", b"b")], 3000),
        (b'{"base64":"AA=="}', bytes(range(256)), [], 4000),
    ]
    producer = Producer({"bootstrap.servers": cli.cluster.bootstrap, **QUIET})
    for key, value, headers, timestamp in originals:
        producer.produce("source", value, key, partition=1, headers=headers, timestamp=timestamp)
    assert producer.flush(WAIT_S) == 0
    exported = cli.run("consume source -e --json").stdout
    assert cli.json("produce copy", exported) == {"topic": "copy", "records": 4, "confirmed": True}
    consumer = Consumer({"bootstrap.servers": cli.cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False, **QUIET})
    consumer.assign([TopicPartition("copy", 1, 0)])
    copied = [(record.key(), record.value(), record.headers() or [], record.timestamp()[1]) for record in consumer.consume(4, WAIT_S)]
    consumer.close()
    assert copied == originals, copied
    assert dump(cli, "copy") == dump(cli, "source")

    cli.fails("produce narrow --json", REFUSED, "line 1 is for partition 1", exported)
    assert cli.json("produce narrow --repartition", exported)["records"] == 4
    binary_name = {"name": {"base64": "/w=="}, "value": "x"}
    cli.run("produce narrow --input-format json -H added=1", "\n" + jsonl({"value": "v", "headers": [binary_name]}))
    assert dump(cli, "narrow")[-1]["headers"] == [binary_name, {"name": "added", "value": "1"}]
    failed = cli.run("produce narrow --input-format json --json", jsonl({"value": "sent"}, {"key": "k"}, {"value": "not sent"}), REFUSED)
    assert "line 2" in failed.stderr and json.loads(failed.stdout)["records"] == 1, failed
    cli.fails("produce narrow --input-format json -k :", USAGE, "only to text input")
    assert cli.json("produce large", "a" * 200_000 + "\n" + "b" * 1_000_000 + "\n")["records"] == 2

    # Other input stays text, as it has always been with --json.
    values = ['{"key": "k", "value": "v"}', exported.split("\n")[0]]
    assert "--input-format json" in cli.run("produce plain --json", "\n".join(values)).stderr
    cli.run("produce plain --json --input-format text", values[1])
    assert cli.lines("consume plain -e") == [*values, values[1]]


def consume_stops_and_filters(cli: CommandLine) -> None:
    cli.run("topic create events -p 2")
    records = [{"partition": 0, "key": "abc"[number % 3], "value": str(number), "timestamp_ms": 1000 * number} for number in range(10)]
    for record in records[1::2]:
        record["headers"] = [{"name": "odd", "value": record["value"]}]
    cli.run("produce events --input-format json", jsonl(*records))
    expected = {
        "-p 0 --from 2 --until-offset 5": "234",
        "--until-offset 0": "",
        "--until-offset 99 -e": "0123456789",
        "--from-time 2000 --until-time 4001": "234",
        "--until-time 0s": "0123456789",
        "-e --key a --key c": "0235689",
        "-e --key-base64 " + base64.b64encode(b"b").decode(): "147",
        "-e -H odd": "13579",
        "-e -H odd=3": "3",
        "-e -H odd=3 -H odd=5": "",
        "--key a -H odd -n 2": "39",
        "--group billing --until-offset 4 -e --key a": "03",
    }
    for flags, values in expected.items():
        assert cli.lines(f"consume events {flags}") == list(values), flags
    malformed = ("--until-offset=-1", "--until-time soon", "-H =x", "--key-base64 !")
    for flags in (*malformed, "--from 5 --until-offset 4", "--from-time 9 --until-time 8"):
        cli.run(f"consume events {flags}", code=USAGE)
    assert cli.lines(f"consume events --from 8 --until-time {int(time.time() * 1000) + 300}") == ["8", "9"]
    with cli.start("consume events --until-offset 1") as waiting:
        assert any("waiting until it reaches 1" in line for line in waiting.stderr)
        cli.run("produce events -p 1", "late\nlater\n")
        assert waiting.communicate(timeout=WAIT_S)[0].split() == ["0", "late"]


def groups_show_their_lag(cli: CommandLine) -> None:
    cli.run("group reset-offsets billing --topic events:1 --to-latest --yes")
    assert {group["group"]: group["lag"] for group in cli.json("group list")}["billing"] == 6
    assert [line.split()[4] for line in cli.lines("group list") if line.startswith("billing")] == ["6"]
    with cli.start("group describe billing --watch --interval 50ms --json") as watch:
        assert json.loads(watch.stdout.readline())[0]["lag"] == 6
        cli.cluster.script("restart", 1)
        cli.run("produce events -p 0", "10\n")
        until("the new lag is printed", lambda: json.loads(watch.stdout.readline())[0]["lag"] == 7)
        watch.stdout.close()
        assert watch.wait(WAIT_S) == 0
    cli.fails("group describe missing --watch", REFUSED, "GROUP_ID_NOT_FOUND")
    cli.run("group describe billing --watch --interval 0s", code=USAGE)
    cli.run("group describe billing --interval 1s", code=USAGE)


def records_are_deleted_only_with_yes(cli: CommandLine) -> None:
    def delete(flags: str) -> list[tuple[int, str]]:
        return [(row["new_start_offset"], row["state"]) for row in cli.json(f"topic delete-records {flags}")]

    def starts() -> list[int]:
        return [partition["start_offset"] for partition in cli.json("topic describe events")[0]["partitions"]]

    assert "dry run" in cli.lines("topic delete-records events --all")[-1]
    assert delete("events --before-time 2500") == [(3, "planned"), (0, "unchanged")]
    cli.fails("topic delete-records events --before-offset 5 --yes", REFUSED, "events-1 ends at offset 2")
    cli.run("topic create table --set cleanup.policy=compact")
    refusals = {"table": "cleanup.policy", "__consumer_offsets": "internal", "events:2": "no partition 2", "missing": "UNKNOWN_TOPIC"}
    for topic, reason in refusals.items():
        cli.fails(f"topic delete-records events:0 {topic} --all --yes", REFUSED, reason)
    for flags in ("events", "events --all --before-offset 1", "events --before-offset=-1", "events: --all"):
        cli.run(f"topic delete-records {flags} --yes", code=USAGE)
    cli.fails(f"topic delete-records events --before-time {time.time_ns() // 1000} --yes", USAGE, "in the future")
    assert starts() == [0, 0]
    assert delete("events --before-time 2500 --yes") == [(3, "deleted"), (0, "unchanged")]
    assert delete("events:0 --before-offset 9 --yes") == [(9, "deleted")]
    assert delete("events:0 --before-offset 4 --yes") == [(9, "unchanged")]
    assert cli.lines("consume events -p 0 -e") == ["9", "10"]
    assert delete("events --all --yes") == [(11, "deleted"), (2, "deleted")]
    assert starts() == [11, 2]


def a_single_broker_is_healthy_and_cannot_stop_without_an_outage(cli: CommandLine) -> None:
    sizes = {topic["name"]: (topic["size_bytes"], topic["replicated_bytes"]) for topic in cli.json("topic list")}
    assert sizes["table"] == (0, 0) and 1_200_000 < sizes["large"][0] == sizes["large"][1] < 1_201_000, sizes
    assert cli.lines("cluster health --wait")[0].startswith("healthy: 1 of 1 broker serving, controller 1")
    effects = {"single_replica", "quorum_loss"}
    until("the route names both effects", lambda: cli.can_stop(1) == (503, effects))
    until("both effects can be allowed", lambda: cli.can_stop(1, "?allow=single_replica,quorum_loss") == (200, effects))
    assert cli.can_stop(1, "?allow=everything")[0] == 400
    assert kinds(cli.json("cluster health --can-stop 1 --allow quorum_loss", code=CHECK_FAILED)) == effects
    cli.fails("cluster health --can-stop 7 --wait", REFUSED, "neither a broker nor a voter")
    cli.run("cluster health --can-stop 1 --allow offline", code=USAGE)
    assert cli.json("cluster elect") == []
    cli.cluster.script("stop", 1)
    cli.fails("cluster health", REFUSED, "cannot reach")
    cli.fails("cluster health --wait --timeout 300ms", REFUSED, "gave up waiting")


def test_the_commands_work_on_a_single_broker(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 1, SETTINGS) as cluster:
        cli = CommandLine(cluster)
        produce_is_the_inverse_of_consume(cli)
        consume_stops_and_filters(cli)
        groups_show_their_lag(cli)
        records_are_deleted_only_with_yes(cli)
        a_single_broker_is_healthy_and_cannot_stop_without_an_outage(cli)
        # The deleted records are still in their segments, which is not damage.
        run(binary, "log", "verify", cluster.path(1, "data"))
