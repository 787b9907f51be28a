"""librdkafka's producer and consumer. Each has its own process, so that no other client holds Python's lock when an ack arrives."""

import concurrent.futures
import contextlib
import dataclasses
import multiprocessing
import os
import time
from collections.abc import Iterator

from confluent_kafka import Consumer, KafkaError, Message, Producer
from harness.failure import LabError

from . import schedule
from .counts import percentile

CLIENTS_MAX = 16
DELIVERY_WAIT_S = 120
# With a higher median latency, the window would miss the writes of too many records.
BEHIND_S_MAX = 5
# A lagging group reads only in the last third of each period, like a job that runs on a timer.
LAG_PERIOD_S = 30


@dataclasses.dataclass(frozen=True)
class Timing:
    """On the monotonic clock, which all processes share."""

    start_s: float
    warmup_s: float
    seconds: float

    @property
    def measured_from_s(self) -> float:
        return self.start_s + self.warmup_s

    @property
    def end_s(self) -> float:
        return self.measured_from_s + self.seconds

    def await_window(self) -> None:
        time.sleep(max(0, self.measured_from_s - time.monotonic()))


@contextlib.contextmanager
def processes() -> Iterator[concurrent.futures.Executor]:
    pool = concurrent.futures.ProcessPoolExecutor(CLIENTS_MAX, multiprocessing.get_context("spawn"))
    try:
        yield pool
    finally:
        pool.kill_workers()


def produce(bootstrap: str, topic: schedule.Topic, record_bytes: int, timing: Timing) -> list[float]:
    """Returns the latencies after the warm-up, in ms from a record's scheduled time to its ack."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})
    latencies_ms: list[float] = []
    errors: set[str] = set()
    value = os.urandom(record_bytes)

    def send(partition: int, due_s: float) -> None:
        def on_delivery(error: KafkaError | None, _: Message) -> None:
            if error is not None:
                errors.add(str(error))
            elif due_s >= timing.measured_from_s:
                latencies_ms.append(1000 * (time.monotonic() - due_s))

        producer.produce(topic.name, value, partition=partition, on_delivery=on_delivery)

    for offset_s, partition in topic.arrivals(first_within_s=0.8 * timing.warmup_s):
        if (due_s := timing.start_s + offset_s) >= timing.end_s:
            break
        producer.poll(0)
        while (wait_s := due_s - time.monotonic()) > 0:
            # librdkafka waits in whole milliseconds, and would otherwise spin.
            producer.poll(max(wait_s, 0.001))
        send(partition, due_s)
    if (unacknowledged := producer.flush(DELIVERY_WAIT_S)) or errors:
        raise LabError(f"the producer failed: {unacknowledged} records without an ack, errors {sorted(errors)}")
    if not latencies_ms:
        raise LabError(f"{topic.name} had no record in the window")
    if percentile(latencies_ms, 50) > 1000 * BEHIND_S_MAX:
        raise LabError(f"the records of {topic.name} were over {BEHIND_S_MAX} s late: the machine is too busy for this load")
    return latencies_ms


def consume(bootstrap: str, topic: str, timing: Timing, *, lags: bool) -> list[float]:
    """Returns the latencies after the warm-up, in ms from a record's creation to its delivery."""
    group = f"{topic}-{'lagging' if lags else 'live'}"
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest", "log_level": 0})
    consumer.subscribe([topic])
    latencies_ms, is_paused = [], False
    while (now_s := time.monotonic()) < timing.end_s:
        should_pause = lags and (now_s - timing.start_s) % LAG_PERIOD_S < LAG_PERIOD_S * 2 / 3
        if should_pause != is_paused and (assignment := consumer.assignment()):
            (consumer.pause if should_pause else consumer.resume)(assignment)
            is_paused = should_pause
        message = consumer.poll(0.2)
        if message is not None and message.error() is None and now_s >= timing.measured_from_s:
            latencies_ms.append(1000 * time.time() - message.timestamp()[1])
    consumer.close()
    if not (latencies_ms or lags):
        raise LabError(f"the group {group} got no record")
    return latencies_ms
