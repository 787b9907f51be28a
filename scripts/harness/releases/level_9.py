"""State that releases since 0a0d097a keep: the shards' tables, request and mutation quotas, and a rejected record without its dead letter.

The cluster is that of level_8.py, whose copied commit and damage marks also have new formats from this level on.
The archives in tests/releases hold this state, so never change what is written here.
"""

import json
import pathlib

from confluent_kafka import AcknowledgeType, Message, ShareConsumer
from confluent_kafka.admin import AdminClient, NewTopic

from harness.local_cluster import LocalCluster, run, until

from .features import NODES, as_super_user, await_all, consume
from .level_6 import write_batches
from .level_7 import DAMAGED, mark_kinds

TASKS, DEAD_LETTERS = TOPICS = ("tasks", "dlq.tasks")
GROUP = "rejecting"
GROUP_CONFIGS = [
    "share.auto.offset.reset=earliest",
    f"errors.deadletterqueue.topic.name={DEAD_LETTERS}",
    "errors.deadletterqueue.copy.record.enable=true",
]
LIMITED_USER = "limited"
QUOTAS = {"request_percentage": 37, "controller_mutation_rate": 11}


def write(cluster: LocalCluster) -> None:
    """The dead-letter topic does not accept letters yet, so the rejected record stays in the state `archiving`."""
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in QUOTAS.items()]
    run(cluster.binary, "quota", "set", "--user", LIMITED_USER, *flags, "-b", cluster.bootstrap)
    admin = AdminClient(as_super_user(cluster))
    await_all(admin.create_topics([NewTopic(name, 1, len(NODES), config={"retention.ms": "-1"}) for name in TOPICS]))
    for config in GROUP_CONFIGS:
        run(cluster.binary, "config", "alter", "--group", GROUP, "--set", config, "-b", cluster.bootstrap)
    reject(cluster, "before the upgrade")


def reject(cluster: LocalCluster, value: str) -> None:
    """Adds a task, which must be the only one that a new member gets."""
    write_batches(cluster, TASKS, 1, [value])
    config = {"group.id": GROUP, "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 50}
    with ShareConsumer(as_super_user(cluster) | config) as member:
        member.subscribe([TASKS])
        tasks: list[Message] = until("the task arrives", lambda: list(member.poll(0.1)))
        assert [task.value() for task in tasks] == [value.encode()], tasks
        member.acknowledge(tasks[0], AcknowledgeType.REJECT)
        assert list(member.commit_sync().values()) == [None]


def expect_files(folder: pathlib.Path) -> None:
    """Each node lists its shards' partitions, and the damage has a mark with a version. `folder` is the cluster's."""
    for node in NODES:
        assert any(folder.glob(f"node-{node}/*/__journal/*.partitions")), f"node {node} does not list its shards' partitions"
    assert "ordered" in mark_kinds(folder, DAMAGED), f"{DAMAGED} has no ordered mark"


def check(cluster: LocalCluster) -> None:
    """The quotas hold, and the rejected record is not delivered again but gets its dead letter."""
    (listed,) = json.loads(run(cluster.binary, "quota", "list", "--json", "-b", cluster.bootstrap))
    assert listed == {"entity": {"user": LIMITED_USER}, "quotas": QUOTAS}, listed
    assert consume(cluster, DEAD_LETTERS) == [], f"{DEAD_LETTERS} has a letter before it accepts any"
    enable = "errors.deadletterqueue.group.enable=true"
    run(cluster.binary, "config", "alter", "--topic", DEAD_LETTERS, "--set", enable, "-b", cluster.bootstrap)
    reject(cluster, "after the upgrade")
    until("both dead letters arrive", lambda: set(consume(cluster, DEAD_LETTERS)) == {"before the upgrade", "after the upgrade"})
