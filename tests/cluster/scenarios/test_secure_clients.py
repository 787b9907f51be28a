"""Third-party clients with a client certificate and with each SASL mechanism. Each writes a record and reads it back in a group."""

import pathlib

import confluent_kafka
from harness.secured import ONLY_THE_USER, SecuredBroker
from harness.suite import CACHE

from .secure_clients import TIMEOUT_S, check_every_way, with_program


def with_librdkafka(broker: SecuredBroker, protocol: str, mechanism: str, topic: str) -> str:
    properties = broker.librdkafka_properties(protocol, mechanism)
    producer = confluent_kafka.Producer(properties)
    producer.produce(topic, topic.encode())
    assert producer.flush(TIMEOUT_S) == 0
    consumer = confluent_kafka.Consumer({**properties, "group.id": topic, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10})
    consumer.subscribe([topic])
    value = consumer.poll(TIMEOUT_S).value()
    consumer.close()
    return value.decode()


def test_librdkafka_and_franz_go_work_in_every_way(binary: str, folder: pathlib.Path) -> None:
    with SecuredBroker(binary, folder, ONLY_THE_USER) as broker:
        check_every_way(broker, "librdkafka", with_librdkafka)
        check_every_way(broker, "franz-go", with_program(CACHE / "bin/franz-go-secure"))
