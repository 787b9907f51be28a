"""State that releases since 9d6cf59b keep: a tiered topic and its objects, registered schemas, and a group with the consumer protocol.

The cluster is that of features.py, with `configs` added.
The archives in tests/releases hold this state, so never change what is written here.
"""

import json
import pathlib

from confluent_kafka import Consumer, ConsumerGroupType, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from ..commits import fetch_commit
from harness import registry, tiered_topic
from harness.local_cluster import WAIT_S, LocalCluster, until

from .features import NODES, as_super_user, await_all, consume, produce

TIERED, EVENTS = "tiered", "events"
TOPICS = (TIERED, EVENTS, registry.TOPIC)
# In the cluster's folder.
STORE = "store"
SEGMENT_RECORDS, ROUND_RECORDS = 10, 25
GROUP, INSTANCE = "readers", "reader-1"
# The subject, type and text of each schema, in the order of their ids.
SCHEMAS = [
    ("tiered-value", "AVRO", registry.avro("Order", "paid")),
    ("tiered-value", "AVRO", registry.avro("Order", "paid", "refunded")),
    ("events-value", "JSON", '{"type":"string"}'),
    ("events-key", "PROTOBUF", 'syntax = "proto3";\n\nmessage Key {\n  string id = 1;\n}\n'),
]


def configs(folder: pathlib.Path) -> list[str]:
    # The stored member must not expire before the check.
    sessions = ["group.consumer.session.timeout.ms=1800000", "group.consumer.max.session.timeout.ms=1800000"]
    return [*tiered_topic.directory_configs(folder / STORE), registry.ON, "schema.registry.listener.name=PLAINTEXT", *sessions]


def write(cluster: LocalCluster) -> Consumer:
    """Returns the group's static member, which has committed one record. It keeps its partition when it is closed."""
    admin, kept = AdminClient(as_super_user(cluster)), {"retention.ms": "-1"}
    topics = {TIERED: kept | tiered_topic.CONFIGS, EVENTS: kept}
    await_all(admin.create_topics([NewTopic(name, 1, len(NODES), config=config) for name, config in topics.items()]))
    extend_tiered_topic(cluster, 0)
    schemas = registry.Registry(cluster)
    for schema_id, (subject, kind, text) in enumerate(SCHEMAS, 1):
        assert schemas.register(subject, text, schemaType=kind) == schema_id
    schemas.call("PUT", "/config/tiered-value", {"compatibility": "FULL"})
    member = join_group(cluster)
    read_new_event(cluster, member, 0)
    return member


def check(cluster: LocalCluster, member: Consumer | None, round_number: int = 1) -> None:
    """Reads everything, and adds to it. Rounds count from 1. Without `member`, a new consumer replaces the stored one."""
    extend_tiered_topic(cluster, round_number)
    check_schemas(cluster, round_number)
    admin = AdminClient(as_super_user(cluster))
    group = admin.describe_consumer_groups([GROUP])[GROUP].result(WAIT_S)
    assert group.type == ConsumerGroupType.CONSUMER, group.type
    members = [(stored.group_instance_id, stored.assignment.topic_partitions) for stored in group.members]
    assert members == [(INSTANCE, [TopicPartition(EVENTS, 0)])], members
    reader = join_group(cluster) if member is None else member
    assert fetch_commit(reader, EVENTS).offset == round_number
    read_new_event(cluster, reader, round_number)
    if member is None:
        reader.close()


def extend_tiered_topic(cluster: LocalCluster, round_number: int) -> None:
    """Reads all records once the full segments are only in the store. The values compress well, so the archives stay small."""
    values = [str(offset).ljust(tiered_topic.VALUE_BYTES, ".") for offset in range((round_number + 1) * ROUND_RECORDS)]
    producer = Producer(as_super_user(cluster) | {"enable.idempotence": True, "batch.size": tiered_topic.VALUE_BYTES})
    for value in values[-ROUND_RECORDS:]:
        producer.produce(TIERED, value.encode(), partition=0)
    assert producer.flush(WAIT_S) == 0

    def is_evicted(node: int) -> bool:
        segments = list(cluster.path(node, "").glob(f"*/{TIERED}-0/*.log"))
        return min((int(segment.stem) for segment in segments), default=0) > len(values) - 2 * SEGMENT_RECORDS

    until("every replica has evicted its older segments", lambda: all(map(is_evicted, NODES)))
    assert consume(cluster, TIERED) == values, f"{TIERED} has other records"


def check_schemas(cluster: LocalCluster, round_number: int) -> None:
    for node in NODES:
        schemas = registry.Registry(cluster, node)
        for schema_id, (subject, kind, text) in enumerate(SCHEMAS, 1):
            assert schemas.call("POST", f"/subjects/{subject}", {"schema": text, "schemaType": kind})["id"] == schema_id
        assert json.loads(schemas.get("/schemas/ids/1")["schema"]) == json.loads(SCHEMAS[0][2])
        assert schemas.get("/subjects/tiered-value/versions") == [1, 2]
        assert schemas.get("/config/tiered-value")["compatibilityLevel"] == "FULL"
        assert schemas.register(f"round-{round_number}", registry.avro(f"Round{round_number}")) == len(SCHEMAS) + round_number


def join_group(cluster: LocalCluster) -> Consumer:
    group = {"group.id": GROUP, "group.instance.id": INSTANCE, "group.protocol": "consumer", "max.poll.interval.ms": 1_800_000}
    member = Consumer(as_super_user(cluster) | group | {"auto.offset.reset": "earliest", "enable.auto.commit": False})
    member.subscribe([EVENTS])
    return member


def read_new_event(cluster: LocalCluster, member: Consumer, offset: int) -> None:
    assert produce(as_super_user(cluster) | {"enable.idempotence": True}, EVENTS, "event") is None
    message = member.poll(WAIT_S)
    assert message is not None and not message.error() and message.offset() == offset, f"the member does not continue at {offset}"
    member.commit(message=message, asynchronous=False)
