"""Leaders, replicas and client connections spread evenly over a broker's shards."""

import contextlib
import json
import socket
import ssl

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from harness import large_machine, releases
from harness.certificates import Authority
from harness.local_cluster import LocalCluster, run, until
from harness.many_cpus import cpu_count_for
from harness.ports import reserve
from harness.replicated import Replicated
from harness.shard_owners import by_shard, owners

CONFIGS = [*large_machine.CONFIGS, "leader.imbalance.check.interval.seconds=1"]
WIDE, WIDE_COUNT = "wide", 90


def with_shards(binary, folder, shard_count):
    return large_machine.launcher(binary, folder / f"shards-{shard_count}", [cpu_count_for(shard_count)])


def gap(counts):
    return max(counts) - min(counts)


def replica_lists(cluster):
    topics = AdminClient({"bootstrap.servers": cluster.bootstrap}).list_topics(timeout=large_machine.TIMEOUT_S).topics
    return {(name, index): partition.replicas for name, topic in topics.items() for index, partition in topic.partitions.items()}


def leaders_by_shard(cluster, node, is_counted=lambda topic: True):
    """The preferred leaders. Waits until the shards really host the replicas that the broker reports."""
    lists, shards = replica_lists(cluster), owners(cluster.clients[node])
    numbers = range(len(by_shard(cluster, node, "partitions")))
    held = [shards[name] for name, replicas in lists.items() if node in replicas]
    until("each shard has its replicas", lambda: by_shard(cluster, node, "partitions") == list(map(held.count, numbers)))
    led = [shards[name] for name, replicas in lists.items() if replicas[0] == node and is_counted(name[0])]
    return list(map(led.count, numbers))


def expect_even_leaders(cluster):
    for node in cluster.clients:
        assert gap(leaders_by_shard(cluster, node)) <= 1
        assert gap(leaders_by_shard(cluster, node, lambda topic: not topic.startswith("__"))) <= 1


def create_small_topics(cluster, names):
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    for name in names:
        admin.create_topics([NewTopic(name, 1, min(3, cluster.count))])[name].result()


def write_rounds(cluster, name):
    """One plain and one transactional record for each partition, which needs replication and transaction calls between all shards."""
    large_machine.write_everywhere(cluster, WIDE, WIDE_COUNT)
    large_machine.write_everywhere(cluster, WIDE, WIDE_COUNT, name)


def expect_rounds(cluster, round_count):
    consumer = confluent_kafka.Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "reader", "enable.auto.commit": False})
    with contextlib.closing(consumer):
        consumer.assign([confluent_kafka.TopicPartition(WIDE, index, 0) for index in range(WIDE_COUNT)])
        read = []

        def has_all():
            read.extend(record.partition() for record in consumer.consume(1000, 0.2) if not record.error())
            return len(read) >= 2 * round_count * WIDE_COUNT

        until("all committed records are read", has_all)
    assert sorted(read) == sorted(list(range(WIDE_COUNT)) * 2 * round_count)


def restart(cluster, node, binary, how="stop"):
    cluster.script(how, node)
    cluster.script("restart", node, "--binary", binary)
    large_machine.await_in_sync(cluster, WIDE)


def test_topics_of_one_partition_use_every_shard_also_after_a_kill_and_with_other_cores(start_cluster, binary, folder):
    cluster = start_cluster(1, CONFIGS, binary=with_shards(binary, folder, 6))
    create_small_topics(cluster, ["a", "b"])
    large_machine.write_everywhere(cluster, "a", 1, "creates the internal topic")
    create_small_topics(cluster, ["c", "d", "e"])
    last = Replicated(cluster, "f", (1,))
    last.confirm(1, ["kept"])
    assert leaders_by_shard(cluster, 1, lambda topic: len(topic) == 1) == [1] * 6
    cluster.script("kill", 1)
    cluster.script("restart", 1, "--binary", with_shards(binary, folder, 3))
    assert leaders_by_shard(cluster, 1, lambda topic: len(topic) == 1) == [2] * 3
    expect_even_leaders(cluster)
    assert last.shown(1) == ["kept"]
    [hot] = json.loads(run(binary, "topic", "hot", "f", "--json", "-b", cluster.bootstrap))["partitions"]
    assert hot["shard"] == owners(cluster.clients[1])["f", 0]


def test_a_damaged_journal_affects_only_the_partitions_of_its_shard(start_cluster, binary, folder):
    cluster = start_cluster(1, [*CONFIGS, "log.ack.buffer.bytes=0"], binary=with_shards(binary, folder, 3))
    topics = [Replicated(cluster, name, (1,)) for name in ("first", "second", "idle")]
    for topic in topics[:2]:
        topic.confirm(1, ["a"])
    shards, journal = owners(cluster.clients[1]), cluster.path(1, "data/__journal")
    until("each shard has listed its partitions", lambda: sum(path.stat().st_size > 0 for path in journal.glob("*.partitions")) == 3)
    cluster.script("kill", 1)
    (journal / f"{shards['second', 0]}.ring").unlink()
    cluster.script("restart", 1)
    log = cluster.path(1, "broker.log")
    until("the loss is logged", lambda: "may have lost acknowledged records" in log.read_text())
    [line] = [line for line in log.read_text().splitlines() if "may have lost acknowledged records" in line]
    assert line.endswith("partitions=second-0"), line


@pytest.mark.long
@pytest.mark.alone
def test_leaders_are_even_after_more_cores_a_drain_and_a_rebalance(start_cluster, binary, folder):
    cluster = start_cluster(4, CONFIGS, binary=with_shards(binary, folder, 7))
    run(binary, "cluster", "drain", 4, "--yes", "-b", cluster.bootstrap)
    large_machine.create_topic(cluster, WIDE, WIDE_COUNT)
    write_rounds(cluster, "first")
    create_small_topics(cluster, [f"small-{number}" for number in range(10)])
    expect_even_leaders(cluster)
    for node in cluster.clients:
        restart(cluster, node, with_shards(binary, folder, 15), "kill" if node == 2 else "stop")
        write_rounds(cluster, f"with {node} larger brokers")
    expect_even_leaders(cluster)
    assert [gap(by_shard(cluster, node, "partitions")) <= 1 for node in cluster.clients] == [True] * 4
    run(binary, "cluster", "undrain", 4, "--yes", "-b", cluster.bootstrap)
    run(binary, "cluster", "rebalance", "--yes", "-b", cluster.bootstrap)
    expect_even_leaders(cluster)
    write_rounds(cluster, "rebalanced")
    run(binary, "cluster", "drain", 1, "--yes", "-b", cluster.bootstrap)
    run(binary, "cluster", "rebalance", "--yes", "-b", cluster.bootstrap)
    expect_even_leaders(cluster)
    write_rounds(cluster, "drained")
    expect_rounds(cluster, 7)


# The first run compiles the release.
@pytest.mark.long
@pytest.mark.alone
@pytest.mark.timeout(3600)
def test_brokers_with_unequal_shards_upgrade_from_the_previous_release_roll_back_and_stay_even(start_cluster, binary, folder):
    release = releases.build(releases.PREVIOUS)
    old, new = (with_shards(program, folder / name, count) for name, program, count in (("old", release, 4), ("new", binary, 6)))
    cluster = start_cluster(3, CONFIGS, binary=old)
    large_machine.create_topic(cluster, WIDE, WIDE_COUNT)
    steps = [(1, new, "stop"), (2, new, "kill"), (1, old, "kill"), (2, old, "stop"), (1, new, "kill"), (2, new, "stop"), (3, new, "stop")]
    for number, (node, program, how) in enumerate(steps):
        restart(cluster, node, program, how)
        create_small_topics(cluster, [f"small-{number}"])
        write_rounds(cluster, f"step {number}")
    until("the level has risen", lambda: all(cluster.metric(node, "feature_level") == releases.NEWEST_LEVEL for node in cluster.clients))
    write_rounds(cluster, "new level")
    expect_even_leaders(cluster)
    expect_rounds(cluster, len(steps) + 1)


@pytest.mark.parametrize("backend", ["auto", "epoll"])
def test_a_new_connection_goes_to_the_shard_with_the_fewest(binary, folder, backend):
    plain_port, tls_port = reserve(2)
    keystore = Authority(folder / "ca").issue("node").keystore
    listeners = f"listeners=PLAINTEXT://127.0.0.1:{plain_port},SSL://127.0.0.1:{tls_port}"
    configs = [*CONFIGS, listeners, f"ssl.keystore.location={keystore}", f"io.backend={backend}", "max.connections=40"]
    cluster = LocalCluster(with_shards(binary, folder, 15), folder / "cluster", 1, configs)
    tls = ssl.create_default_context()
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE

    def counts(total):
        return until(f"{total} connections are open", lambda: sum(found := by_shard(cluster, 1, "connections")) == total and found)

    with cluster, contextlib.ExitStack() as stack:

        def connect(port, count):
            return [stack.enter_context(socket.create_connection(("127.0.0.1", port))) for _ in range(count)]

        counts(0)
        plain, secured = connect(plain_port, 8), connect(tls_port, 7)
        for connection in secured:
            stack.enter_context(tls.wrap_socket(connection))
        assert counts(15) == [1] * 15
        for connection in plain[::2]:
            connection.close()
        counts(11)
        connect(plain_port, 19)
        assert counts(30) == [2] * 15
        connect(plain_port, 15)
        outcomes = ("connections", "connections_refused_total")
        until("each connection is open or refused", lambda: sum(cluster.of_shards(1, name) for name in outcomes) == 45)
        assert cluster.of_shards(1, "connections") == 40 and gap(by_shard(cluster, 1, "connections")) == 1
