"""An idempotent acks=all producer and a consumer group that run while a cluster changes, and the audit of what they saw."""

import threading
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from .commits import fetch_commits

RECORDS_PER_SECOND = 2_000
RECORD_BYTES = 1_000
WAIT_S = 60

Place = tuple[int, int]  # partition, offset


def place_and_number(message: Message) -> tuple[Place, int]:
    partition, offset, value = message.partition(), message.offset(), message.value()
    assert partition is not None and offset is not None and value is not None
    return (partition, offset), int(value)


class Load:
    """Each record's value is its number, counted from 0."""

    def __init__(self, bootstrap: str, topic: str, partition_count: int, records_per_second: int = RECORDS_PER_SECOND) -> None:
        self.bootstrap, self.topic, self.partition_count = bootstrap, topic, partition_count
        self.records_per_second = records_per_second
        self.sent_count = 0
        self.acknowledged: set[int] = set()
        self.consumed: dict[Place, int] = {}
        self.committed: dict[int, int] = {}
        self.faults: list[str] = []
        self.consumer_errors: list[str] = []
        self.stop_producing, self.stop_consuming = threading.Event(), threading.Event()
        self.producer = threading.Thread(target=self.produce, daemon=True)
        self.consumer = threading.Thread(target=self.consume, daemon=True)
        self.producer.start()
        self.consumer.start()

    def produce(self) -> None:
        producer = Producer({"bootstrap.servers": self.bootstrap, "enable.idempotence": True, "log_level": 0})
        while not self.stop_producing.wait(0.01):
            for _ in range(self.records_per_second // 100):
                value = str(self.sent_count).ljust(RECORD_BYTES).encode()
                producer.produce(self.topic, value, partition=self.sent_count % self.partition_count, on_delivery=self.on_delivery)
                self.sent_count += 1
            producer.poll(0)
        producer.flush(WAIT_S)

    def on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self.faults.append(f"a record was not acknowledged: {error}")
        else:
            self.acknowledged.add(int(message.value() or b""))

    def new_consumer(self, group: str) -> Consumer:
        config = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False, "log_level": 0}
        return Consumer({"bootstrap.servers": self.bootstrap, **config})

    def consume(self) -> None:
        consumer = self.new_consumer("upgrade")
        consumer.subscribe([self.topic])
        while not self.stop_consuming.is_set():
            polled = consumer.consume(1000, 0.1)
            self.consumer_errors += [str(message.error()) for message in polled if message.error()]
            messages = [message for message in polled if not message.error()]
            for place, number in map(place_and_number, messages):
                if self.consumed.setdefault(place, number) != number:
                    self.faults.append(f"partition and offset {place} held two different records")
            if messages:
                self.commit(consumer)
        consumer.close()

    def commit(self, consumer: Consumer) -> None:
        try:
            committed = consumer.commit(asynchronous=False)
        except KafkaException:
            return  # The coordinator is moving. The next commit covers these records.
        self.committed |= {it.partition: it.offset for it in committed if not it.error and it.offset >= 0}

    def await_progress(self) -> None:
        """Waits until a second's worth of new records is acknowledged, consumed and committed."""
        goal, deadline = self.sent_count + self.records_per_second, time.monotonic() + WAIT_S
        while min(len(self.acknowledged), len(self.consumed), sum(self.committed.values())) < goal:
            assert not self.faults, self.faults[0]
            assert time.monotonic() < deadline, f"the clients made no progress within {WAIT_S} s"
            time.sleep(0.05)

    def stop(self) -> None:
        self.stop_producing.set()
        self.producer.join()
        self.stop_consuming.set()
        self.consumer.join()

    def audit(self) -> None:
        """After `stop`: every record is stored once and in order, the group saw the same records, and its commits are stored."""
        assert not self.faults, self.faults[0]
        assert len(self.acknowledged) == self.sent_count, f"{len(self.acknowledged)} of {self.sent_count} records were acknowledged"
        consumer = self.new_consumer("upgrade")
        consumer.assign([TopicPartition(self.topic, partition, OFFSET_BEGINNING) for partition in range(self.partition_count)])
        stored: dict[Place, int] = {}
        while messages := consumer.consume(10_000, 3 if len(stored) >= self.sent_count else 10):
            stored |= map(place_and_number, messages)
        expected = {(number % self.partition_count, number // self.partition_count): number for number in range(self.sent_count)}
        assert stored == expected, f"records are lost, duplicated or reordered: {len(stored)} stored, {self.sent_count} acknowledged"
        assert self.consumed.items() <= stored.items(), "the group consumed a record that is not stored"
        for found in fetch_commits(consumer, [TopicPartition(self.topic, partition) for partition in self.committed]):
            assert found.offset >= self.committed[found.partition], f"an acknowledged commit is lost: {found}"
        consumer.close()
