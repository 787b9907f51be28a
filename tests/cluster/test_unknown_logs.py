"""A broker deletes a replica's directory only on evidence. An unknown topic is none."""

import shutil

import pytest
from harness.command_line import CHECK_FAILED, CommandLine, kinds
from harness.local_cluster import run, until

CONFIGS = ["log.segment.delete.delay.ms=100"]
VALUES = [f"record-{number}" for number in range(50)]
PARTITIONS = 4


def produce(corelog, topic):
    for partition in range(PARTITIONS):
        corelog.run(
            f"produce {topic} --partition {partition}", "\n".join([*VALUES, ""])
        )


def await_removal_of_strays(cluster, log_dir):
    """Starts the broker with the directory of a deleted topic, and waits until that is removed."""
    (log_dir / "probe-0").mkdir()
    (log_dir / "probe-0/00000000000000000000.log").touch()
    cluster.script("restart", 1)
    until(
        "the empty stray directory is removed",
        lambda: not list(log_dir.glob("probe-*")),
    )


@pytest.mark.parametrize(
    ("how", "older", "lacks"),
    [
        ("kill", "a", "the topic"),
        ("kill", "a/__metadata", "partitions"),
        ("stop", "a", "the new topic of that name"),
        pytest.param("stop", "a", "the topic", marks=pytest.mark.long),
        pytest.param(
            "kill", "a/__metadata", "the new topic of that name", marks=pytest.mark.long
        ),
    ],
)
def test_logs_that_older_metadata_lacks_are_kept_and_return_with_the_newer_metadata(
    start_cluster, folder, how, older, lacks
):
    cluster = start_cluster(1, [f"log.dirs={folder}/a,{folder}/b", *CONFIGS])
    corelog, place = CommandLine(cluster), folder / older
    if lacks != "the topic":
        corelog.create_topic("t", "--partitions 1")
    cluster.script("stop", 1)
    shutil.copytree(place, folder / "older")
    cluster.script("restart", 1)
    if lacks == "partitions":
        corelog.run(f"topic alter t --partitions {PARTITIONS}")
    else:
        if lacks != "the topic":
            corelog.run("topic delete t")
        corelog.create_topic("t", f"--partitions {PARTITIONS}")
    produce(corelog, "t")
    cluster.script(how, 1)
    place.rename(folder / "newer")
    (folder / "older").rename(place)
    await_removal_of_strays(cluster, folder / "b")

    strays = list(folder.glob("b/t-*-stray"))
    assert strays
    for stray in strays:
        dump = run(cluster.binary, "log", "dump", "--records", stray)
        assert all(value in dump for value in VALUES)
    assert "unknown_logs" in kinds(corelog.json("cluster health", code=CHECK_FAILED))
    if lacks == "the topic":
        corelog.create_topic("t", f"--partitions {PARTITIONS}")
        assert corelog.lines("consume t --until-end") == []

    cluster.script("stop", 1)
    shutil.rmtree(place)
    (folder / "newer").rename(place)
    cluster.script("restart", 1)
    assert corelog.lines("consume t --until-end") == VALUES * PARTITIONS


@pytest.mark.long
def test_the_report_ends_when_the_operator_deletes_the_directory(start_cluster):
    cluster = start_cluster(1, CONFIGS)
    corelog, data = CommandLine(cluster), cluster.path(1, "data")
    cluster.script("stop", 1)
    (data / "t-0").mkdir()
    (data / "t-0/00000000000000000000.log").write_text("records without a topic id")
    await_removal_of_strays(cluster, data)
    (stray,) = data.glob("t-0.*-stray")
    assert f"rm -r {stray}" in corelog.run("cluster health", code=CHECK_FAILED).stdout
    shutil.rmtree(stray)
    corelog.run("cluster health --wait")


@pytest.mark.parametrize(
    "pin", [[], pytest.param(["cluster.level.pin=9"], marks=pytest.mark.long)]
)
def test_a_topic_that_is_deleted_while_a_broker_is_down_leaves_nothing_there(
    start_cluster, pin
):
    cluster = start_cluster(3, [*CONFIGS, *pin])
    corelog, data = CommandLine(cluster), cluster.path(3, "data")
    for topic in "gone", "again":
        corelog.create_topic(topic, f"--partitions {PARTITIONS}")
        produce(corelog, topic)
    cluster.script("kill", 3)
    for topic in "gone", "again":
        corelog.run(f"topic delete {topic}")
    corelog.run("topic create again --partitions 1")
    cluster.script("restart", 3)
    corelog.run("cluster health --wait")
    until(
        "only the new replica is left",
        lambda: [path.name for path in data.glob("[ga]*-*")] == ["again-0"],
    )


def test_a_crash_during_a_deletion_leaves_no_unknown_log_although_level_9_records_no_deletions(start_cluster, folder):
    cluster = start_cluster(1, [*CONFIGS, "cluster.level.pin=9"])
    corelog, data = CommandLine(cluster), cluster.path(1, "data")
    corelog.create_topic("t", f"--partitions {PARTITIONS}")
    produce(corelog, "t")
    shutil.copytree(data / "t-0", folder / "not yet removed")
    corelog.run("topic delete t")
    until("the directories are gone", lambda: not list(data.glob("t-*")))
    cluster.script("kill", 1)
    (folder / "not yet removed").rename(data / "t-0")
    cluster.script("restart", 1)
    assert not list(data.glob("t-*-stray"))
    corelog.run("cluster health --wait")
