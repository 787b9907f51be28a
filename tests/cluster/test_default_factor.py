"""A topic that took the default replication factor while too few brokers were available grows to it."""

import pytest
from harness.command_line import CommandLine
from harness.local_cluster import until
from harness.tiered_topic import TieredTopic, directory_configs


def test_only_topics_with_the_default_replication_factor_grow_after_a_drain(
    start_cluster,
):
    cluster = start_cluster(3)
    corelog = CommandLine(cluster)

    def in_sync(topic):
        partitions = corelog.json(f"topic describe {topic}")[0]["partitions"]
        return [(len(row["replicas"]), len(row["in_sync"])) for row in partitions]

    for node in 2, 3:
        corelog.run(f"config alter --broker {node} --set cordoned.log.dirs=*")
    corelog.create_topic("default", "--partitions 1")
    corelog.create_topic("explicit", "--partitions 1 --replication-factor 1")
    corelog.run("topic alter default --partitions 2")
    corelog.create_topic("lowered", "--partitions 1")
    corelog.run("produce default --partition 1", "kept\n")
    assert in_sync("default") == [(1, 1)] * 2

    corelog.run("config alter --broker 2 --unset cordoned.log.dirs")
    until(
        "the topics grow",
        lambda: in_sync("default") + in_sync("lowered") == [(2, 2)] * 3,
    )
    until(
        "the growth is complete",
        lambda: (
            corelog.run(
                "topic alter lowered --replication-factor 1 --yes", code=None
            ).returncode
            == 0
        ),
    )
    corelog.run("config alter --broker 3 --unset cordoned.log.dirs")
    until("the topic grows again", lambda: in_sync("default") == [(3, 3)] * 2)
    assert in_sync("explicit") == in_sync("lowered") == [(1, 1)]
    cluster.script("kill", 1)
    until(
        "the record is read",
        lambda: (
            corelog.run("consume default --until-end", code=None).stdout == "kept\n"
        ),
    )


@pytest.mark.long
def test_a_topic_that_is_restored_while_a_broker_is_away_gets_three_replicas(start_cluster, folder):
    cluster = start_cluster(3, directory_configs(folder / "store"))
    source = TieredTopic(cluster, "orders", "--partitions 1")
    source.write(11)
    source.await_evicted(10)
    cluster.script("stop", 3)
    source.corelog.run("topic restore orders --as copy")
    cluster.script("restart", 3)
    until("three replicas are in sync", lambda: len(source.corelog.json("topic describe copy")[0]["partitions"][0]["in_sync"]) == 3)
