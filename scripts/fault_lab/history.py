"""What the clients did and saw in one round, and what the replicas hold at its end. Times are of the monotonic clock."""

import dataclasses
import zlib
from typing import NamedTuple, cast

from harness.partition import Partition as Partition


@dataclasses.dataclass(frozen=True)
class Topic:
    name: str
    partition_count: int = 1
    configs: dict[str, object] = dataclasses.field(default_factory=dict)

    @property
    def partitions(self) -> list[Partition]:
        return [Partition(self.name, number) for number in range(self.partition_count)]

    @property
    def is_compacted(self) -> bool:
        return self.configs.get("cleanup.policy") == "compact"

    @property
    def is_synced(self) -> bool:
        return self.configs.get("flush.messages") == 1

    @property
    def retention_s(self) -> float:
        return float(str(self.configs.get("retention.ms", "inf"))) / 1000


def digest(key: bytes | None, value: bytes | None) -> int:
    return zlib.crc32(b"null" if value is None else value, zlib.crc32(key or b""))


class Send(NamedTuple):
    """Recorded before the client gets the record. Without an `Ack` or a `Rejection`, the outcome is unknown."""

    id: str
    producer: str
    partition: Partition
    key: bytes | None
    digest: int
    began_s: float
    is_tombstone: bool = False
    transaction: str | None = None


class Ack(NamedTuple):
    id: str
    offset: int | None
    at_s: float


class Rejection(NamedTuple):
    """The send definitely failed."""

    id: str


class Transaction(NamedTuple):
    """It has `record_count` records, and commits the offset `group_offset` for `group`. A producer's offsets increase."""

    id: str
    record_count: int
    began_s: float
    group: str | None = None
    group_offset: int = -1


class TransactionEnd(NamedTuple):
    """The commit was acknowledged, or the producer will never ask for it. Without this event, the outcome is unknown."""

    id: str
    is_committed: bool
    at_s: float


class Record(NamedTuple):
    offset: int
    id: str
    digest: int


class Poll(NamedTuple):
    """A read_committed consumer got a record. `assignment` changes with each rebalance."""

    assignment: str
    partition: Partition
    record: Record
    at_s: float


class Assignment(NamedTuple):
    group: str
    generation: int
    member: str
    partitions: list[Partition]


class Commit(NamedTuple):
    """Recorded before the request, and again with `acked_s` after its success."""

    group: str
    partition: Partition
    offset: int
    began_s: float
    acked_s: float | None = None


class CommittedOffset(NamedTuple):
    """A response to OffsetFetch. A negative offset means none."""

    group: str
    partition: Partition
    offset: int
    began_s: float
    ended_s: float


class ShareSubscription(NamedTuple):
    """The read_committed share group reads these partitions from their start."""

    partitions: list[Partition]


class ShareDelivery(NamedTuple):
    """A member of the share group got a record, by a fetch that began after `asked_s`. It then accepts or releases the record."""

    partition: Partition
    record: Record
    asked_s: float
    is_accepted: bool


class ShareConfirmation(NamedTuple):
    """The broker has confirmed that a member accepted these offsets."""

    partition: Partition
    offsets: list[int]
    at_s: float


class LogStart(NamedTuple):
    """A leader's response to ListOffsets. The requests for one partition do not overlap."""

    partition: Partition
    leader_epoch: int
    offset: int


class Deletion(NamedTuple):
    """The records below `offset` may be deleted."""

    partition: Partition
    offset: int


class Demand(NamedTuple):
    """Work that began after `since_s` must succeed by `until_s`: writes to `partitions`, and if `of_coordinators`, all other clients."""

    since_s: float
    until_s: float
    partitions: list[Partition]
    of_coordinators: bool


class ClientFailure(NamedTuple):
    detail: str


class Batch(NamedTuple):
    base_offset: int
    leader_epoch: int
    digest: bytes


class Replica(NamedTuple):
    """A replica at rest. `records` are those that a read_committed consumer gets from this replica."""

    partition: Partition
    broker: int
    start_offset: int
    last_stable_offset: int
    high_watermark: int
    batches: list[Batch]
    records: list[Record]


Event = (
    Send
    | Ack
    | Rejection
    | Transaction
    | TransactionEnd
    | Poll
    | Assignment
    | Commit
    | CommittedOffset
    | ShareSubscription
    | ShareDelivery
    | ShareConfirmation
    | LogStart
    | Deletion
    | Demand
    | ClientFailure
    | Replica
)


class History:
    """One thread may add events while another one reads them."""

    def __init__(self, topics: list[Topic]) -> None:
        self.topics = {topic.name: topic for topic in topics}
        self._events: dict[type, list[Event]] = {}
        # When all brokers and clients lost power, which ends a round.
        self.power_cut_s: float | None = None
        # Records that the lab has destroyed on their only replica.
        self.destroyed: set[str] = set()
        self.audited_s = 0.0

    def add(self, event: Event) -> None:
        self._events.setdefault(type(event), []).append(event)

    def all[E](self, kind: type[E]) -> list[E]:
        return cast(list[E], list(self._events.get(kind, ())))
