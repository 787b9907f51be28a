"""A replica that cannot serve requests shows in the health check, the console and the metrics, with its reason, until it serves again."""

import json
import os

import pytest
from harness.aged_log import CHECKPOINT, RECORDS_PER_SEGMENT, SEGMENT_TABLE, AgedLog, flip_bit, segment_file, value_at
from harness.aged_topic import CONFIGS, TOPIC, AgedTopic
from harness.command_line import CommandLine, kinds
from harness.local_cluster import until
from harness.replicated import Replicated, batch

WAIT_S = 60
KAFKA_STORAGE_ERROR = 56


def filled(start_cluster, segments):
    topic = AgedTopic(start_cluster(1, CONFIGS), AgedLog(segments), WAIT_S)
    topic.fill()
    topic.start()
    return topic


def shown(cluster, reason):
    """The verdicts of the command and the console, the kinds of problems, their replicas' reasons, and the metric."""
    report = CommandLine(cluster).json("cluster health", code=None)
    reasons = [replica["reason"] for problem in report["problems"] for replica in problem.get("replicas", [])]
    in_console = json.loads(cluster.page(1, "/api/overview"))["verdict"]
    count = cluster.metric(1, f'unavailable_replicas{{reason="{reason}",role="leader"}}')
    return report["verdict"], in_console, kinds(report), reasons, count


def await_unavailable(cluster, kind, reason):
    until(f"{reason} is shown", lambda: shown(cluster, reason) == ("unavailable", "unavailable", {kind}, [reason], 1))
    assert f"{TOPIC}-0 on broker 1" in CommandLine(cluster).run("cluster health", code=3).stdout


def await_healthy(cluster, reason):
    until(f"{reason} has ended", lambda: shown(cluster, reason) == ("healthy", "healthy", set(), [], 0))


@pytest.mark.parametrize("remedy", ["restart", *(pytest.param(name, marks=pytest.mark.long) for name in ("restore", "delete"))])
def test_a_flipped_bit_of_an_only_replica_is_unavailable_until_it_is_gone(start_cluster, remedy):
    topic, lost = filled(start_cluster, 3), RECORDS_PER_SEGMENT + 1
    cluster, segment = topic.cluster, topic.directories[1] / segment_file(RECORDS_PER_SEGMENT)
    intact = segment.read_bytes()
    flip_bit(topic.directories[1], lost)
    assert topic.fetch(1, lost)[0] != 0
    assert CommandLine(cluster).json("cluster health", code=3)["verdict"] == "unavailable"
    await_unavailable(cluster, "damaged_records", "damaged_records")
    until("the damage is confirmed", lambda: topic.total("damaged_copies_total") == 1)
    if remedy == "restart":
        until("the damage is stored", (topic.directories[1] / "damaged-segments").exists)
        cluster.script("stop", 1)
        topic.start()
    elif remedy == "restore":
        with segment.open("r+b") as file:
            file.write(intact)
            os.fsync(file.fileno())
    else:
        assert topic.partition.delete_before(1, lost + 1) == 0
    await_healthy(cluster, "damaged_records")
    assert topic.fetch(1, lost + 1) == (0, [value_at(lost + 1)])


@pytest.mark.long
def test_a_partition_is_unavailable_during_its_background_recovery(start_cluster):
    topic = filled(start_cluster, 300)
    cluster, directory = topic.cluster, topic.directories[1]
    cluster.script("stop", 1)
    for name in (CHECKPOINT, SEGMENT_TABLE):
        (directory / name).unlink(missing_ok=True)
    # The recovery waits when it opens this index for writing, until the test opens it too.
    pipe = directory / segment_file(100 * RECORDS_PER_SEGMENT, ".index")
    pipe.unlink()
    os.mkfifo(pipe)
    cluster.script("restart", 1)
    assert topic.partition.produce(1, batch("refused"))[0] == KAFKA_STORAGE_ERROR
    assert CommandLine(cluster).json("cluster health", code=3)["verdict"] == "unavailable"
    await_unavailable(cluster, "leader_unavailable", "recovering")
    assert cluster.page(1, "/readyz") == "ready\n"
    reader = pipe.rename(cluster.path(1, "pipe"))
    with open(os.open(reader, os.O_RDONLY | os.O_NONBLOCK)):
        await_healthy(cluster, "recovering")
    topic.partition.confirm(1, ["accepted"])


@pytest.mark.long
def test_a_leader_on_a_full_disk_is_unavailable_until_it_has_room(start_cluster):
    cluster = start_cluster(1)
    partition, cli = Replicated(cluster, TOPIC, [1]), CommandLine(cluster)
    cli.run("config alter --broker 1 --set log.dirs.high.watermark=0.011")
    until("writes fail", lambda: partition.produce(1, batch("refused"))[0] == KAFKA_STORAGE_ERROR)
    assert shown(cluster, "disk_full")[::3] == ("unavailable", ["disk_full"])
    cli.run("config alter --broker 1 --unset log.dirs.high.watermark")
    until("the cluster is healthy", lambda: shown(cluster, "disk_full")[::4] == ("healthy", 0))
