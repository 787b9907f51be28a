"""Reads a group's committed offsets with librdkafka."""

from collections.abc import Sequence

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition

from .local_cluster import WAIT_S, until


def fetch_commits(consumer: Consumer, partitions: Sequence[TopicPartition]) -> list[TopicPartition]:
    """librdkafka does not retry NOT_COORDINATOR here, which a new or moving coordinator can cause."""

    def fetch() -> list[TopicPartition]:
        try:
            return consumer.committed(list(partitions), WAIT_S)
        except KafkaException as error:
            if error.args[0].code() != KafkaError.NOT_COORDINATOR:
                raise
            return []

    commits: list[TopicPartition] = until("the group has a coordinator", fetch) if partitions else []
    return commits


def fetch_commit(consumer: Consumer, topic: str) -> TopicPartition:
    """The commit for partition 0."""
    return fetch_commits(consumer, [TopicPartition(topic, 0)])[0]
