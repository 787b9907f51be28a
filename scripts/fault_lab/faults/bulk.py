"""Large writes, which fill disks and memory. The checker does not follow them."""

import contextlib

from harness import requests
from harness.group_wire import PRODUCE, Wire

from ..history import Partition, Topic
from ..rounds import Round

TIMEOUT_S = 30


def leader_address(lab: Round, partition: Partition) -> str:
    leader = lab.placements([Topic(partition.topic)])[partition].leader
    if leader not in lab.rig.cluster.clients:
        raise requests.BrokerRefusal(f"{partition} has no leader")
    return str(lab.rig.cluster.clients[leader])


def write(lab: Round, topic: Topic, sizes_bytes: list[int]) -> None:
    """Gives each partition one batch of each of these sizes, from offset 0 on."""
    batches = {size_bytes: requests.bulk_batch(size_bytes) for size_bytes in sizes_bytes}
    remaining = topic.partitions

    def is_written() -> bool:
        with contextlib.suppress(*requests.FAILURES):
            while remaining:
                partition, address = remaining[-1], leader_address(lab, remaining[-1])
                with Wire(address, TIMEOUT_S) as wire:
                    for size_bytes in sizes_bytes[requests.list_offset(address, partition, requests.LATEST) :]:
                        body = requests.produce_body(partition, batches[size_bytes], TIMEOUT_S * 1000)
                        requests.expect_success(wire.ask(PRODUCE, 7, body), partition)
                remaining.pop()
        return not remaining

    lab.rig.require(f"{topic.name} accepts {len(sizes_bytes)} batches in each partition", is_written)


def offer(lab: Round, partition: Partition, size_bytes: int) -> None:
    """Sends one batch, whatever becomes of it."""
    with contextlib.suppress(*requests.FAILURES), Wire(leader_address(lab, partition), TIMEOUT_S) as wire:
        wire.ask(PRODUCE, 7, requests.produce_body(partition, requests.bulk_batch(size_bytes), 1000))
