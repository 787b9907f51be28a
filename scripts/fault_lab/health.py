"""The rule that acknowledged records never vanish while the health check passes. Unlike the audit, it is checked while the clients run."""

import time

from harness import requests
from harness.failure import ClusterFailure

from .audit import read_replica
from .checker import Checker
from .history import Deletion, History, Partition, Replica, Send
from .rig import BROKERS, Rig

VANISHED = "vanished-while-healthy"


def vanished(rules: Checker, leader: Replica, asked_s: float) -> list[Send]:
    """The records that were acknowledged or consumed before `asked_s`, and that the leader lacked after it without an allowed reason."""
    history, partition = rules.history, leader.partition
    topic, stored = history.topics[partition.topic], {record.id for record in leader.records}
    deleted_below = max((deletion.offset for deletion in history.all(Deletion) if deletion.partition == partition), default=0)

    def is_missing(send: Send) -> bool:
        offset, promised_s = rules.promises[send.id]
        if offset is None or promised_s >= asked_s or rules.may_be_unsynced(send):
            return False
        if offset < leader.start_offset:
            return offset >= deleted_below and send.began_s > time.monotonic() - topic.retention_s and not topic.is_compacted
        # The audit checks what compaction keeps, and the records that an open transaction hides.
        is_readable = offset < leader.last_stable_offset and not topic.is_compacted
        return offset >= leader.high_watermark or (is_readable and send.id not in stored)

    return [send for send in rules.sends_to[partition] if rules.is_promised(send) and is_missing(send)]


def read_leader(rig: Rig, partition: Partition) -> Replica:
    leader = requests.placements(rig.cluster.clients[BROKERS[0]], partition.topic)[partition].leader
    if not (address := rig.cluster.clients.get(leader)):
        raise requests.BrokerRefusal(f"{partition} has no leader")
    start = requests.list_offset(address, partition, requests.EARLIEST)
    stable = requests.list_offset(address, partition, requests.LATEST, isolation=requests.READ_COMMITTED)
    end = requests.list_offset(address, partition, requests.LATEST)
    return read_replica(address, partition, leader, start, stable, set())._replace(high_watermark=end)


def check_leaders(rig: Rig, history: History) -> bool:
    """The health check has just passed. Returns False if a leader could not be read, which a move or a new fault can cause."""
    asked_s, rules = time.monotonic(), Checker(history)
    for topic in history.topics.values():
        for partition in topic.partitions:
            try:
                leader = read_leader(rig, partition)
            except requests.FAILURES:
                return False
            if missing := vanished(rules, leader, asked_s):
                detail = f"{len(missing)} acknowledged records of {partition}, such as {missing[0].id}"
                raise ClusterFailure(VANISHED, f"health says healthy, but broker {leader.broker} leads without {detail}")
    return True
