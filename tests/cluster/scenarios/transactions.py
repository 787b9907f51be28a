"""A transactional writer, and what consumers see of its records."""

import shutil

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.command_line import CommandLine
from harness.group_wire import OFFSET_FETCH, Wire, int32
from harness.local_cluster import WAIT_S, until

INVALID_PRODUCER_EPOCH, INVALID_TXN_STATE, UNSTABLE_OFFSET_COMMIT = 47, 48, 88
SETTINGS = [
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "auto.leader.rebalance.enable=false",
    "broker.session.timeout.ms=10000",
]


class Writer:
    """A transactional producer."""

    def __init__(self, cluster, transactional_id):
        common = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
        self.producer = Producer({**common, "transactional.id": transactional_id, "transaction.timeout.ms": 600_000})
        self.producer.init_transactions(WAIT_S)
        consumer = Consumer({**common, "group.id": "g"})
        self.group = consumer.consumer_group_metadata()
        consumer.close()

    def begin(self, value, offset=None, metadata=""):
        """Writes the value to t-0, and commits the offset for group g."""
        # Otherwise librdkafka finds a new topic only at its next scan.
        self.producer.list_topics("t", WAIT_S)
        self.producer.begin_transaction()
        self.producer.produce("t", value, partition=0)
        assert self.producer.flush(WAIT_S) == 0
        if offset is not None:
            self.producer.send_offsets_to_transaction([TopicPartition("t", 0, offset, metadata)], self.group, WAIT_S)

    def commit(self):
        self.producer.commit_transaction(WAIT_S)

    def abort(self):
        self.producer.abort_transaction(WAIT_S)


def stable_offset(cluster, node):
    """The error code and the offset of group g for t-0, from OffsetFetch version 7 with require_stable."""
    with Wire(cluster.clients[node]) as wire:
        answer = wire.ask(OFFSET_FETCH, 7, b"\0" + b"\2g" + b"\2\2t\2" + int32(0) + b"\0" + b"\1\0")
    offset, metadata_length = answer.take(">xi4xiqiB")[2::2]
    answer.bytes_(metadata_length - 1)
    return answer.int16(), offset


def await_values(corelog, values):
    until(f"read_committed gives {values}", lambda: corelog.lines("consume t -e --isolation read_committed") == values)


def make_hanging(cluster):
    """On a single broker: t-0 has an open transaction at offset 0 and then the plain record "after", and the coordinator's log is lost."""
    corelog = CommandLine(cluster)
    corelog.create_topic("t", "--partitions 1")
    Writer(cluster, "lost").begin("hanging")
    corelog.run("produce t", "after\n")
    cluster.script("stop", 1)
    shutil.rmtree(cluster.path(1, "data/__transaction_state-0"))
    cluster.script("restart", 1)
    corelog.run("cluster elect __transaction_state 0 --unclean", code=None)
