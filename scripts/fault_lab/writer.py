"""A librdkafka producer that records what it sends and what is acknowledged."""

import collections
import functools
import sys
import time
from collections.abc import Callable

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from .fuse_disk import RECORD_MARK
from .history import Ack, Event, Partition, Record, Rejection, Send, digest

Config = dict[str, str | int | float | bool]

# Short, so that an outage shows the cluster's recovery and not the client's patience.
SOCKET_TIMEOUT_S = 4
CLIENT_CONFIG: Config = {
    "log_level": 0,
    "socket.timeout.ms": SOCKET_TIMEOUT_S * 1000,
    "socket.connection.setup.timeout.ms": 2000,
    "socket.nagle.disable": True,
    "reconnect.backoff.max.ms": 1000,
    "topic.metadata.refresh.interval.ms": 3000,
    # See docs/compatibility.md#clients.
    "metadata.recovery.strategy": "none",
}
PRODUCER_CONFIG: Config = {**CLIENT_CONFIG, "enable.idempotence": True, "request.timeout.ms": 3000}
# confluent-kafka turns a fatal error into a SystemError if delivery reports follow it in the same call.
CLIENT_ERRORS = (KafkaException, SystemError)


def log(client: str, message: object) -> None:
    print(time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()), client, message, file=sys.stderr)


def value_of(record_id: str, padding: bytes = b"") -> bytes:
    return RECORD_MARK + record_id.encode() + b";" + padding


def id_of(value: bytes | None, header: bytes | None) -> str:
    """A tombstone has its id in its only header."""
    return (value or header or b"").removeprefix(RECORD_MARK).partition(b";")[0][:100].decode(errors="replace")


def record_of(message: Message) -> tuple[Partition, Record]:
    topic, number, offset, key, value = message.topic(), message.partition(), message.offset(), message.key(), message.value()
    assert topic is not None and number is not None and offset is not None
    header = dict(message.headers() or []).get("id")
    assert not isinstance(header, str)
    return Partition(topic, number), Record(offset, id_of(value, header), digest(key, value))


class Writer:
    def __init__(self, name: str, bootstrap: str, record: Callable[[Event], None], config: Config | None = None) -> None:
        self.name, self._record = name, record
        self.producer = Producer({**PRODUCER_CONFIG, "bootstrap.servers": bootstrap, **(config or {})})
        self.in_flight: collections.Counter[Partition] = collections.Counter()
        self._count = 0

    def send(self, partition: Partition, key: bytes | None, padding: bytes | None = b"", transaction: str | None = None) -> str:
        """With `padding=None`, the record is a tombstone."""
        self._count += 1
        record_id = f"{self.name}.{self._count}"
        value = None if padding is None else value_of(record_id, padding)
        self._record(Send(record_id, self.name, partition, key, digest(key, value), time.monotonic(), value is None, transaction))
        self.producer.produce(
            partition.topic,
            value,
            key,
            partition.number,
            headers=[("id", value_of(record_id))] if value is None else [],
            on_delivery=functools.partial(on_delivery, self._record, self.in_flight, record_id, partition),
        )
        self.in_flight[partition] += 1
        return record_id


def on_delivery(
    record: Callable[[Event], None],
    in_flight: collections.Counter[Partition],
    record_id: str,
    partition: Partition,
    error: KafkaError | None,
    message: Message,
) -> None:
    in_flight[partition] -= 1
    if error is None:
        offset = message.offset()
        record(Ack(record_id, offset if offset is not None and offset >= 0 else None, time.monotonic()))
    elif error.code() == KafkaError.INVALID_RECORD:
        record(Rejection(record_id))
