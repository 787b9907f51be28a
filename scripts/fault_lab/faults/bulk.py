"""Large writes, which fill disks and memory. The checker does not follow them."""

import contextlib

from harness.group_wire import PRODUCE, Wire

from .. import requests
from ..history import Topic
from ..rounds import Round

TIMEOUT_S = 30


def write(lab: Round, topic: Topic, batch_bytes: int, batch_count: int) -> None:
    """Writes at least `batch_count` batches to each partition. All partitions must have the same leader."""
    body = requests.produce_body(topic.name, topic.partition_count, requests.bulk_batch(batch_bytes), TIMEOUT_S * 1000)
    last = topic.partitions[-1]

    def is_written() -> bool:
        if address := lab.rig.cluster.clients.get(lab.placements([topic])[last].leader):
            with contextlib.suppress(*requests.FAILURES), Wire(address, TIMEOUT_S) as wire:
                missing_count = batch_count - requests.list_offset(address, last, requests.LATEST)
                for _ in range(missing_count):
                    wire.ask(PRODUCE, 7, body)
                return missing_count <= 0
        return False

    lab.rig.require(f"{topic.name} accepts {batch_count} batches", is_written)


def offer(lab: Round, topic: Topic, batch_bytes: int) -> None:
    """Sends one batch to each partition, whatever becomes of it."""
    if address := lab.rig.cluster.clients.get(lab.placements([topic])[topic.partitions[0]].leader):
        with contextlib.suppress(*requests.FAILURES), Wire(address, TIMEOUT_S) as wire:
            wire.ask(PRODUCE, 7, requests.produce_body(topic.name, topic.partition_count, requests.bulk_batch(batch_bytes), 1000))
