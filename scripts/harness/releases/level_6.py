"""State that releases since 42f3c76b keep: two log directories, a move between them, records in the ack buffers, and a share group.

The cluster is that of level_5.py, with `configs` added.
The archives in tests/releases hold this state, so never change what is written here.
"""

import json
import pathlib
import re
import subprocess

from confluent_kafka import AcknowledgeType, Message, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, NewTopic

from harness.local_cluster import WAIT_S, LocalCluster, run, until
from harness.schema_wire import SchemaWire, error_codes

from .features import NODES, as_super_user, await_all, consume, produce

BUFFERED, MOVING, JOBS = TOPICS = ("buffered", "moving", "jobs")
# In each node's folder. The first one has the metadata log.
LOG_DIRS = ("data", "data-2")
# The node and the log directory of each partition of BUFFERED. They have one replica, so that no other can supply a lost record.
PLACES = [(node, log_dir) for node in NODES for log_dir in LOG_DIRS]
# One batch each. They are enough to wrap the smallest ack buffer.
EARLIER_VALUES = [f"earlier {number}".ljust(2000, ".") for number in range(150)]
MOVING_NODE = 2
MOVING_VALUES = [str(number).ljust(100_000, ".") for number in range(30)]
MOVE_THROTTLE = "replica.alter.log.dirs.io.max.bytes.per.second"
GROUP = "workers"
JOB_COUNT = 10
RELEASED_JOBS, REJECTED_JOB = (2, 3, 7), 4


def configs(folder: pathlib.Path) -> list[str]:
    return ["log.dirs=" + ",".join(f"{folder}/node-{{id}}/{log_dir}" for log_dir in LOG_DIRS)]


def write(cluster: LocalCluster) -> None:
    admin, kept = AdminClient(as_super_user(cluster)), {"retention.ms": "-1"}
    assignment = [[node] for node, _ in PLACES]
    # With this flush.ms, a record stays in the ack buffer until later ones need the space.
    topics = [NewTopic(BUFFERED, len(PLACES), replica_assignment=assignment, config=kept | {"flush.ms": "3600000"})]
    topics += [NewTopic(MOVING, 1, replica_assignment=[[MOVING_NODE]], config=kept), NewTopic(JOBS, 1, len(NODES), config=kept)]
    await_all(admin.create_topics(topics))
    for partition, (node, log_dir) in enumerate(PLACES):
        move(cluster, node, BUFFERED, partition, log_dir)
    write_batches(cluster, BUFFERED, len(PLACES), EARLIER_VALUES)
    begin_throttled_move(cluster)
    write_share_group(cluster)


def take_over_store(cluster: LocalCluster) -> None:
    """An unpacked archive has other addresses and directories, so the brokers take it for a copy of the cluster. Runs the remedy."""

    def remedy() -> str | None:
        command = [cluster.binary, "cluster", "health", "--json", "-b", cluster.bootstrap]
        report = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=WAIT_S, check=False).stdout
        conflicts = [problem for problem in json.loads(report or "{}").get("problems", []) if problem["kind"] == "store_conflict"]
        found = re.search(r"config alter [^']*takeover=\w+", str(conflicts))
        return found[0] if found else None

    run(cluster.binary, *until("health reports the copy", remedy).split(), "-b", cluster.bootstrap)


def write_batches(cluster: LocalCluster, topic: str, partition_count: int, values: list[str]) -> None:
    producer = Producer(as_super_user(cluster) | {"enable.idempotence": True, "linger.ms": 0})
    for value in values:
        for partition in range(partition_count):
            producer.produce(topic, value.encode(), partition=partition)
        assert producer.flush(WAIT_S) == 0


def folders_of(cluster: LocalCluster, node: int, topic: str, partition: int) -> list[str]:
    """The log directory of the replica, and `future` if the replica is moving."""
    found = cluster.path(node, "").glob(f"*/{topic}-{partition}*")
    return sorted("future" if path.name.endswith("-future") else path.parent.name for path in found)


def request_move(cluster: LocalCluster, node: int, topic: str, partition: int, log_dir: str) -> None:
    request = {"Dirs": [{"Path": str(cluster.path(node, log_dir)), "Topics": [{"Name": topic, "Partitions": [partition]}]}]}
    with SchemaWire(cluster.clients[node]) as wire:
        until("the move is accepted", lambda: not any(error_codes(wire.ask("AlterReplicaLogDirs", request))))


def move(cluster: LocalCluster, node: int, topic: str, partition: int, log_dir: str) -> None:
    until("the replica exists", lambda: folders_of(cluster, node, topic, partition))
    request_move(cluster, node, topic, partition, log_dir)
    until(f"{topic}-{partition} is in {log_dir}", lambda: folders_of(cluster, node, topic, partition) == [log_dir])


def begin_throttled_move(cluster: LocalCluster) -> None:
    move(cluster, MOVING_NODE, MOVING, 0, LOG_DIRS[0])
    run(cluster.binary, "config", "alter", "--broker", MOVING_NODE, "--set", f"{MOVE_THROTTLE}=1", "-b", cluster.bootstrap)
    write_batches(cluster, MOVING, 1, MOVING_VALUES)
    request_move(cluster, MOVING_NODE, MOVING, 0, LOG_DIRS[1])
    until("the move has begun", lambda: folders_of(cluster, MOVING_NODE, MOVING, 0) == [LOG_DIRS[0], "future"])


def finish_move(cluster: LocalCluster) -> None:
    """The move continues without a new request."""
    assert LOG_DIRS[0] in folders_of(cluster, MOVING_NODE, MOVING, 0), "the move has ignored its throttle"
    run(cluster.binary, "config", "alter", "--broker", MOVING_NODE, "--unset", MOVE_THROTTLE, "-b", cluster.bootstrap)
    until("the move completes", lambda: folders_of(cluster, MOVING_NODE, MOVING, 0) == [LOG_DIRS[1]])
    assert consume(cluster, MOVING) == MOVING_VALUES, f"{MOVING} has other records"


def partitions_on(node: int) -> dict[int, str]:
    """The node's partitions of BUFFERED, with their log directories."""
    return {partition: log_dir for partition, (owner, log_dir) in enumerate(PLACES) if owner == node}


def buffered_value(partition: int) -> str:
    return f"the last record of {BUFFERED}-{partition}"


def write_buffered_records(cluster: LocalCluster, node: int) -> None:
    """For the next seconds, one record in each of the node's log directories is only in an ack buffer."""
    for partition in partitions_on(node):
        assert produce(as_super_user(cluster), BUFFERED, buffered_value(partition), partition) is None


def expect_only_in_ack_buffers(folder: pathlib.Path, node: int) -> None:
    """The node is not running. `folder` is the cluster's."""
    for partition, log_dir in partitions_on(node).items():
        path = folder / f"node-{node}" / log_dir
        files = [*path.glob("__journal/*"), *path.glob(f"{BUFFERED}-{partition}/*.log")]
        holders = [file for file in files if buffered_value(partition).encode() in file.read_bytes()]
        assert [file.suffix for file in holders] == [".acks"], f"the last record of {BUFFERED}-{partition} is in {holders}"


def check_buffered_records(cluster: LocalCluster, node: int) -> None:
    for partition, log_dir in partitions_on(node).items():
        assert produce(as_super_user(cluster), BUFFERED, "new", partition) is None
        values = consume(cluster, BUFFERED, partition)
        assert values == [*EARLIER_VALUES, buffered_value(partition), "new"], f"{BUFFERED}-{partition} has {len(values)} other records"
        assert folders_of(cluster, node, BUFFERED, partition) == [log_dir]


def write_share_group(cluster: LocalCluster) -> None:
    # After half of its deliveries a record gets a fetch with fewer others, and `work` expects all jobs in one poll.
    for config in "share.auto.offset.reset=earliest", "share.delivery.count.limit=10":
        run(cluster.binary, "config", "alter", "--group", GROUP, "--set", config, "-b", cluster.bootstrap)
    write_batches(cluster, JOBS, 1, ["job"] * JOB_COUNT)
    assert work(cluster) == dict.fromkeys(range(JOB_COUNT), 1)


def check_share_group(cluster: LocalCluster, round_number: int = 1) -> None:
    """Only the released jobs and a new one are delivered, with their delivery counts. Rounds count from 1."""
    write_batches(cluster, JOBS, 1, ["job"])
    deliveries = work(cluster)
    assert deliveries == dict.fromkeys(RELEASED_JOBS, 1 + round_number) | {JOB_COUNT + round_number - 1: 1}, deliveries


def work(cluster: LocalCluster) -> dict[int | None, int | None]:
    """A new member acknowledges the records of one poll, and leaves. Returns the delivery count of each offset."""
    outcomes: dict[int | None, AcknowledgeType] = {REJECTED_JOB: AcknowledgeType.REJECT}
    outcomes |= dict.fromkeys(RELEASED_JOBS, AcknowledgeType.RELEASE)
    config = {"group.id": GROUP, "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 50}
    with ShareConsumer(as_super_user(cluster) | config) as member:
        member.subscribe([JOBS])
        jobs: list[Message] = until("jobs arrive", lambda: list(member.poll(0.1)))
        for job in jobs:
            member.acknowledge(job, outcomes.get(job.offset(), AcknowledgeType.ACCEPT))
        assert list(member.commit_sync().values()) == [None]
    return {job.offset(): job.delivery_count() for job in jobs}
