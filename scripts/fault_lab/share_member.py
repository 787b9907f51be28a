"""A librdkafka member of a share group that records what it gets, and which of its acceptances are confirmed."""

import random
import time
from collections.abc import Callable, Sequence

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer

from .history import Event, Partition, ShareConfirmation, ShareDelivery, ShareSubscription, Topic
from .writer import CLIENT_CONFIG, SOCKET_TIMEOUT_S, log, record_of

GROUP_CONFIGS = {"share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed"}
TICK_S = 0.25
# Of first deliveries. It leaves accepted records above the group's start offset.
RELEASED_SHARE = 0.1


def group_of(round_name: str) -> str:
    return f"{round_name}-share"


class ShareMember:
    def __init__(self, bootstrap: str, group: str, topics: Sequence[Topic], seed: str, record: Callable[[Event], None]) -> None:
        self._topics, self._record, self._choices = topics, record, random.Random(seed)
        config = {"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 100}
        self._consumer = ShareConsumer({**CLIENT_CONFIG, **config, "check.crcs": True})

    def run(self) -> None:
        self._consumer.subscribe([topic.name for topic in self._topics])
        self._record(ShareSubscription([partition for topic in self._topics for partition in topic.partitions]))
        while True:
            # librdkafka fetches only for a poll, and from one broker at a time.
            asked_s = time.monotonic()
            deliveries = [self._acknowledge(message, asked_s) for message in self._receive()]
            for place, error in self._consumer.commit_sync(2 * SOCKET_TIMEOUT_S).items():
                partition = Partition(place.topic, place.partition)
                if error is None:
                    offsets = [got.record.offset for got in deliveries if got.partition == partition and got.is_accepted]
                    self._record(ShareConfirmation(partition, offsets, time.monotonic()))
            time.sleep(max(0, asked_s + TICK_S - time.monotonic()))

    def _receive(self) -> list[Message]:
        while True:
            try:
                if messages := list(self._consumer.poll(1)):
                    return messages
            except KafkaException as error:
                if error.args[0].fatal():
                    raise
                log("share member", error)

    def _acknowledge(self, message: Message, asked_s: float) -> ShareDelivery:
        if error := message.error():
            raise KafkaException(error)
        is_accepted = message.delivery_count() != 1 or self._choices.random() >= RELEASED_SHARE
        self._consumer.acknowledge(message, AcknowledgeType.ACCEPT if is_accepted else AcknowledgeType.RELEASE)
        delivery = ShareDelivery(*record_of(message), asked_s, is_accepted)
        self._record(delivery)
        return delivery
