"""Runs tools and clients against a cluster."""

import re

from confluent_kafka import Consumer, Producer
from harness.local_cluster import WAIT_S, run, until
from harness.suite import CACHE

QUIET = {"log_level": 0}


def tool(cluster, node, name, *arguments, first=(), code=0):
    main = name if "." in name else f"org.apache.kafka.tools.{name}"
    java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{CACHE}/kafka/libs/*", main]
    return run(*java, *first, "--bootstrap-server", cluster.clients[node], *arguments, code=code)


def corelog(cluster, node, *arguments, code=0):
    return run(cluster.binary, *arguments, "-b", cluster.clients[node], code=code)


def has(said, *patterns):
    for pattern in patterns:
        assert re.search(pattern, said), f"no {pattern!r} in: {said}"


def produce(cluster, topic, partitions, mark):
    producer, errors = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, **QUIET}), []
    values = {f"{mark}-{partition}-{number}".encode(): partition for partition in partitions for number in range(50)}
    for value, partition in values.items():
        producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(WAIT_S) == 0 and not any(errors), errors
    return list(values)


def expect_consumed(cluster, topic, group, values):
    consumer, read = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group, "auto.offset.reset": "earliest", **QUIET}), []
    consumer.subscribe([topic])
    until(
        "all is read", lambda: read.extend(it.value() for it in consumer.consume(1000, 0.1) if not it.error()) or len(read) >= len(values)
    )
    consumer.commit(asynchronous=False)
    consumer.close()
    assert sorted(read) == sorted(values), f"{len(read)} values were read of {len(values)}"
