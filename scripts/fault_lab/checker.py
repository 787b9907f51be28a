"""Finds the anomalies in a `History`. Each rule is one pass over a partition, a transaction or a group. README.md lists the rules."""

import bisect
import collections
import itertools
import math
from collections.abc import Iterator
from typing import NamedTuple

from .history import (
    Ack,
    Assignment,
    ClientFailure,
    Commit,
    CommittedOffset,
    Deletion,
    Demand,
    History,
    LogStart,
    Partition,
    Poll,
    Record,
    Rejection,
    Replica,
    Send,
    ShareConfirmation,
    ShareDelivery,
    ShareSubscription,
    Transaction,
    TransactionEnd,
)

# What was acknowledged this long before all brokers lost power must survive: flush.ms, and time for a sync on an overloaded machine.
POWER_CUT_WINDOW_S = 5.0

KINDS = (
    "lost-write",
    "unseen",
    "duplicate",
    "inconsistent-offsets",
    "moved-record",
    "changed-record",
    "aborted-read",
    "poll-skip",
    "nonmonotonic-poll",
    "nonmonotonic-send",
    "stale-ack",
    "replicas-differ",
    "epoch-regression",
    "lost-commit",
    "two-owners",
    "share-undelivered",
    "share-redelivered",
    "lost-latest-value",
    "deleted-key-returned",
    "log-start-regression",
    "split-transaction",
    "hanging-transaction",
    "no-progress",
    "client-failure",
)


class Anomaly(NamedTuple):
    kind: str
    # The record, partition or other thing concerned. A kind is reported once for each subject.
    subject: str
    detail: str


class Verdict(NamedTuple):
    anomalies: list[Anomaly]
    acknowledged: int
    lost: int
    duplicated: int
    # Acknowledged records that a power cut of all brokers took, within the window that flush.ms allows.
    lost_in_flush_window: int


def check(history: History) -> Verdict:
    checker = Checker(history)
    anomalies = list({(anomaly.kind, anomaly.subject): anomaly for anomaly in checker.anomalies()}.values())
    counts = collections.Counter(anomaly.kind for anomaly in anomalies)
    assert set(counts) <= set(KINDS)
    lost = counts["lost-write"] + counts["lost-latest-value"]
    return Verdict(anomalies, len(checker.acks), lost, counts["duplicate"], len(checker.lost_in_flush_window))


def stalled(history: History, demand: Demand) -> list[str]:
    """What has not met the demand."""
    sends = {send.id: send for send in history.all(Send) if send.began_s >= demand.since_s}
    written = {sends[ack.id].partition for ack in history.all(Ack) if ack.id in sends and ack.at_s <= demand.until_s}
    missing = [f"writes to {partition}" for partition in demand.partitions if partition not in written]
    if not demand.of_coordinators:
        return missing
    polled = {poll.partition for poll in history.all(Poll) if poll.record.id in sends and poll.at_s <= demand.until_s}
    consumed = {partition for assignment in history.all(Assignment) for partition in assignment.partitions}
    if not consumed:
        missing.append("joining the group")
    missing += [f"reads of {partition}" for partition in demand.partitions if partition in consumed - polled]
    begun = {transaction.id for transaction in history.all(Transaction) if transaction.began_s >= demand.since_s}
    if not any(end.id in begun and end.is_committed and end.at_s <= demand.until_s for end in history.all(TransactionEnd)):
        missing.append("transactions")
    if not any(commit.began_s >= demand.since_s and (commit.acked_s or math.inf) <= demand.until_s for commit in history.all(Commit)):
        missing.append("offset commits")
    fresh = {(delivery.partition, delivery.record.offset) for delivery in history.all(ShareDelivery) if delivery.record.id in sends}
    confirmations = (confirmation for confirmation in history.all(ShareConfirmation) if confirmation.at_s <= demand.until_s)
    served = {partition for partition, offsets, _ in confirmations if any((partition, offset) in fresh for offset in offsets)}
    waiting = shared_partitions(history) - served
    return missing + [f"the share group in {partition}" for partition in demand.partitions if partition in waiting]


def shared_partitions(history: History) -> set[Partition]:
    return {partition for subscription in history.all(ShareSubscription) for partition in subscription.partitions}


class Checker:
    def __init__(self, history: History) -> None:
        self.history = history
        self.sends = {send.id: send for send in history.all(Send)}
        self.acks = {ack.id: ack for ack in history.all(Ack)}
        self.ends = {end.id: end for end in history.all(TransactionEnd)}
        self.rejected = {rejection.id for rejection in history.all(Rejection)}
        self.lost_in_flush_window: set[str] = set()
        self.sends_to: dict[Partition, list[Send]] = collections.defaultdict(list)
        self.polls_of: dict[Partition, list[Poll]] = collections.defaultdict(list)
        self.replicas_of: dict[Partition, list[Replica]] = collections.defaultdict(list)
        # The offset of each record that a client was promised or shown, and when that first happened.
        self.promises: dict[str, tuple[int | None, float]] = {}
        for send in self.sends.values():
            self.sends_to[send.partition].append(send)
            ack, end = self.acks.get(send.id), self.ends.get(send.transaction or "")
            if ack and not send.transaction:
                self.promises[send.id] = ack.offset, ack.at_s
            elif end and end.is_committed:
                self.promises[send.id] = ack.offset if ack else None, end.at_s
        for poll in history.all(Poll):
            self.polls_of[poll.partition].append(poll)
            _, promised_s = self.promises.get(poll.record.id, (None, math.inf))
            self.promises[poll.record.id] = poll.record.offset, min(promised_s, poll.at_s)
        for replica in history.all(Replica):
            self.replicas_of[replica.partition].append(replica)

    def anomalies(self) -> Iterator[Anomaly]:
        for topic in self.history.topics.values():
            for partition in topic.partitions:
                assert self.replicas_of[partition], f"{partition} was not audited"
                yield from self.contents(partition)
                yield from self.send_order(partition)
                yield from self.poll_order(partition)
                if not topic.is_compacted:
                    yield from self.replica_equality(partition)
                for replica in self.replicas_of[partition]:
                    yield from self.latest_values(replica) if topic.is_compacted else self.lost_writes(replica)
        for replica in self.history.all(Replica):
            yield from self.replica_state(replica)
        yield from self.transactions()
        yield from self.commits()
        yield from self.owners()
        yield from self.share_deliveries()
        yield from self.log_starts()
        for demand in self.history.all(Demand):
            if missing := stalled(self.history, demand):
                yield Anomaly("no-progress", str(demand.since_s), f"none for {demand.until_s - demand.since_s:.0f} s: {', '.join(missing)}")
        for failure in self.history.all(ClientFailure):
            yield Anomaly("client-failure", failure.detail, failure.detail)

    def has_failed(self, send: Send) -> bool:
        end = self.ends.get(send.transaction or "")
        return send.id in self.rejected or (end is not None and not end.is_committed)

    def is_in_flush_window(self, at_s: float) -> bool:
        return self.history.power_cut_s is not None and at_s > self.history.power_cut_s - POWER_CUT_WINDOW_S

    def may_be_unsynced(self, send: Send) -> bool:
        is_synced = self.history.topics[send.partition.topic].is_synced and not send.transaction
        return not is_synced and self.is_in_flush_window(self.promises[send.id][1])

    def is_promised(self, send: Send) -> bool:
        return send.id in self.promises and not self.has_failed(send) and send.id not in self.history.destroyed

    def contents(self, partition: Partition) -> Iterator[Anomaly]:
        """An offset has one record, a record has one offset, and readers get only what was sent successfully."""
        readings = [("a consumer", [poll.record for poll in self.polls_of[partition]])]
        readings += [("the share group", [got.record for got in self.history.all(ShareDelivery) if got.partition == partition])]
        readings += [(f"broker {replica.broker}", replica.records) for replica in self.replicas_of[partition]]
        acks = [(send, self.acks[send.id].offset) for send in self.sends_to[partition] if send.id in self.acks]
        acked = [Record(offset, send.id, send.digest) for send, offset in acks if offset is not None]
        ids: dict[int, str] = {}
        offsets: dict[str, int] = {}
        for source, records in [("the acks", acked), *readings]:
            own_offsets: dict[str, int] = {}
            for record in records:
                place = f"{record.id} at {partition}@{record.offset} ({source})"
                if (other := ids.setdefault(record.offset, record.id)) != record.id:
                    yield Anomaly("inconsistent-offsets", f"{partition}@{record.offset}", f"{place}, where {other} was before")
                if (offset := own_offsets.setdefault(record.id, record.offset)) != record.offset:
                    yield Anomaly("duplicate", record.id, f"{place}, and at offset {offset}")
            for record_id, offset in own_offsets.items():
                if (first := offsets.setdefault(record_id, offset)) != offset:
                    yield Anomaly("moved-record", record_id, f"{record_id} of {partition} moved from offset {first} to {offset} ({source})")
        for source, records in readings:
            for record in records:
                send, place = self.sends.get(record.id), f"{record.id} at {partition}@{record.offset} ({source})"
                if send is None or (send.partition, send.digest) != (partition, record.digest):
                    yield Anomaly("changed-record", record.id, f"{place} was never sent like this")
                elif self.has_failed(send):
                    yield Anomaly("aborted-read", record.id, f"{place} was aborted or rejected")

    def send_order(self, partition: Partition) -> Iterator[Anomaly]:
        acked = [(send, ack, ack.offset) for send in self.sends_to[partition] if (ack := self.acks.get(send.id)) and ack.offset is not None]
        by_time = sorted((ack.at_s, offset) for _, ack, offset in acked)
        highest = list(itertools.accumulate((offset for _, offset in by_time), max))
        previous: dict[str, int] = {}
        for send, _, offset in acked:
            if offset <= previous.get(send.producer, -1):
                detail = f"{send.id} got {partition}@{offset}, and its producer's previous record got {previous[send.producer]}"
                yield Anomaly("nonmonotonic-send", send.id, detail)
            previous[send.producer] = offset
            if (count := bisect.bisect_left(by_time, (send.began_s,))) and offset <= highest[count - 1]:
                yield Anomaly("stale-ack", send.id, f"{send.id} got {partition}@{offset} after {highest[count - 1]} was acknowledged")

    def readable_throughout(self, partition: Partition) -> dict[int, str]:
        """The ids of the stored records, by offset, without those that another replica's cleaner may have removed."""
        stored = {record.offset: record.id for replica in self.replicas_of[partition] for record in replica.records}
        if not self.history.topics[partition.topic].is_compacted:
            return stored
        newest = {send.key: send for send in self.sends_to[partition] if not self.has_failed(send)}
        kept = {send.id for send in newest.values() if not send.is_tombstone}
        return {offset: record_id for offset, record_id in stored.items() if record_id in kept}

    def poll_order(self, partition: Partition) -> Iterator[Anomaly]:
        polls = self.polls_of[partition]
        stored = self.readable_throughout(partition)
        offsets = sorted(stored)
        positions: dict[str, int] = {}
        for poll in polls:
            offset, previous = poll.record.offset, positions.get(poll.assignment)
            positions[poll.assignment] = offset
            if previous is None:
                continue
            detail = f"{poll.assignment} got {partition}@{offset} after {previous}"
            if offset <= previous:
                yield Anomaly("nonmonotonic-poll", f"{partition}@{offset}", detail)
            elif bisect.bisect_right(offsets, previous) < bisect.bisect_left(offsets, offset):
                yield Anomaly("poll-skip", f"{partition}@{offset}", detail)
        if not any(partition in assignment.partitions for assignment in self.history.all(Assignment)):
            return
        seen = {poll.record.id for poll in polls}
        # Consumers that lost power could not read to the end.
        end = math.inf if self.history.power_cut_s is None else max((poll.record.offset for poll in polls), default=-1)
        for offset, record_id in stored.items():
            if record_id in self.promises and record_id not in seen and offset < end:
                yield Anomaly("unseen", record_id, f"no consumer got {record_id} at {partition}@{offset}")

    def lost_writes(self, replica: Replica) -> Iterator[Anomaly]:
        partition, stored = replica.partition, {record.id for record in replica.records}
        deleted_below = max((deletion.offset for deletion in self.history.all(Deletion) if deletion.partition == partition), default=0)
        expired_before_s = self.history.audited_s - self.history.topics[partition.topic].retention_s
        for send in self.sends_to[partition]:
            if send.id in stored or not self.is_promised(send):
                continue
            offset = self.promises[send.id][0]
            position = -1 if offset is None else offset
            if position < replica.start_offset and (0 <= position < deleted_below or send.began_s < expired_before_s):
                continue
            # An open transaction hides the records after it, and is reported itself.
            if replica.last_stable_offset <= position < replica.high_watermark:
                continue
            if self.may_be_unsynced(send):
                self.lost_in_flush_window.add(send.id)
            else:
                yield Anomaly("lost-write", send.id, f"broker {replica.broker} lacks {send.id} at {partition}@{offset}")

    def latest_values(self, replica: Replica) -> Iterator[Anomaly]:
        if replica.last_stable_offset < replica.high_watermark:
            return
        stored = {self.sends[record.id].key: record for record in replica.records if record.id in self.sends}
        latest: dict[bytes | None, tuple[int, Send]] = {}
        deleted_s: dict[bytes | None, float] = {}
        for send in self.sends_to[replica.partition]:
            if send.is_tombstone and not self.has_failed(send):
                deleted_s[send.key] = send.began_s
            if self.is_promised(send) and not self.may_be_unsynced(send) and (offset := self.promises[send.id][0]) is not None:
                latest[send.key] = max(latest.get(send.key, (-1, send)), (offset, send), key=lambda entry: entry[0])
        for key, (offset, send) in latest.items():
            record = stored.get(key)
            if record and record.offset >= offset:
                continue
            place = f"{send.id} at {replica.partition}@{offset}"
            if send.is_tombstone:
                if record and not self.sends[record.id].is_tombstone:
                    yield Anomaly("deleted-key-returned", send.id, f"broker {replica.broker} has {record.id}, which {place} deleted")
            # A later tombstone with an unknown outcome may have removed the key.
            elif record or deleted_s.get(key, -math.inf) < send.began_s:
                yield Anomaly("lost-latest-value", send.id, f"broker {replica.broker} lacks {place}, the latest value of its key")

    def replica_equality(self, partition: Partition) -> Iterator[Anomaly]:
        first, *others = replicas = self.replicas_of[partition]
        start = max(replica.start_offset for replica in replicas)
        for other in others:
            if different := [batch.base_offset for batch in set(first.batches) ^ set(other.batches) if batch.base_offset >= start]:
                detail = f"brokers {first.broker} and {other.broker} differ at {partition}@{min(different)}"
                yield Anomaly("replicas-differ", str(partition), detail)

    def replica_state(self, replica: Replica) -> Iterator[Anomaly]:
        name = f"{replica.partition} on broker {replica.broker}"
        for before, batch in itertools.pairwise(replica.batches):
            if batch.leader_epoch < before.leader_epoch:
                detail = f"{name} has leader epoch {batch.leader_epoch} at offset {batch.base_offset}, after {before.leader_epoch}"
                yield Anomaly("epoch-regression", name, detail)
        if replica.last_stable_offset < replica.high_watermark:
            detail = f"{name} has an open transaction from offset {replica.last_stable_offset}"
            yield Anomaly("hanging-transaction", str(replica.partition), detail)

    def transactions(self) -> Iterator[Anomaly]:
        replicas = self.history.all(Replica)
        if any(replica.last_stable_offset < replica.high_watermark for replica in replicas):
            return
        visible = {record.id for replica in replicas for record in replica.records} | self.history.destroyed
        counts = collections.Counter(send.transaction for send in self.sends.values() if send.id in visible)
        expected_offsets: dict[str, int] = {}
        for transaction in self.history.all(Transaction):
            count = counts[transaction.id]
            if 0 < count < transaction.record_count:
                detail = f"{count} of the {transaction.record_count} records of {transaction.id} are visible"
                yield Anomaly("split-transaction", transaction.id, detail)
            if transaction.group:
                expected_offsets[transaction.group] = transaction.group_offset if count else expected_offsets.get(transaction.group, -1)
        for group, offset in {read.group: max(read.offset, -1) for read in self.history.all(CommittedOffset)}.items():
            if offset != expected_offsets.get(group, offset):
                detail = f"{group} has offset {offset}, but its last visible transaction committed {expected_offsets[group]}"
                yield Anomaly("split-transaction", group, detail)

    def commits(self) -> Iterator[Anomaly]:
        """A read returns a commit that began before the read ended, unless an acknowledged commit replaced it before the read began."""
        attempts: dict[tuple[str, Partition], dict[float, Commit]] = collections.defaultdict(dict)
        for commit in self.history.all(Commit):
            attempts[commit.group, commit.partition][commit.began_s] = commit
        for read in self.history.all(CommittedOffset):
            if not (commits := attempts[read.group, read.partition].values()):
                continue
            is_after_cut = read.ended_s > (self.history.power_cut_s or math.inf)
            acked = [(commit, commit.acked_s) for commit in commits if commit.acked_s and commit.acked_s < read.began_s]
            durable = [commit for commit, acked_s in acked if not (is_after_cut and self.is_in_flush_window(acked_s))]
            last = max(durable, key=lambda commit: commit.began_s, default=None)
            replaced_s = last.began_s if last else -math.inf
            allowed = {commit.offset for commit in commits if commit.began_s < read.ended_s and (commit.acked_s or math.inf) >= replaced_s}
            # A commit beyond the records that survived the power cut reads back as their end.
            replicas = [replica for replica in self.history.all(Replica) if is_after_cut and replica.partition == read.partition]
            if replicas and read.offset > max(replica.high_watermark for replica in replicas):
                detail = f"{read.group} read offset {read.offset} for {read.partition}, which lies beyond the log end"
                yield Anomaly("lost-commit", f"{read.group} {read.partition} {read.offset}", detail)
            last_offsets = [record.offset for replica in replicas for record in replica.records[-1:]]
            if replicas and max(last_offsets, default=-1) < read.offset < max(allowed, default=-1):
                continue
            if read.offset not in allowed and (last or read.offset >= 0):
                detail = f"{read.group} read offset {read.offset} for {read.partition} after it committed {last.offset if last else 'none'}"
                yield Anomaly("lost-commit", f"{read.group} {read.partition} {read.offset}", detail)

    def owners(self) -> Iterator[Anomaly]:
        owners: dict[tuple[str, int, Partition], str] = {}
        for group, generation, member, partitions in self.history.all(Assignment):
            for partition in partitions:
                if (owner := owners.setdefault((group, generation, partition), member)) != member:
                    detail = f"{owner} and {member} both own {partition} in generation {generation}"
                    yield Anomaly("two-owners", f"{partition} {generation}", detail)

    def share_backlog(self) -> list[Send]:
        """The promised records that no member of the share group has tried to accept, except those that compaction may have removed."""
        accepted = {delivery.record.id for delivery in self.history.all(ShareDelivery) if delivery.is_accepted}
        due: list[Send] = []
        for partition in sorted(shared_partitions(self.history)):
            sends = [send for send in self.sends_to[partition] if not self.has_failed(send)]
            if self.history.topics[partition.topic].is_compacted:
                due += self.surviving(partition, sends)
            else:
                due += sends
        return [send for send in due if self.is_promised(send) and send.id not in accepted]

    def surviving(self, partition: Partition, sends: list[Send]) -> list[Send]:
        """The values that no other send of their key can have followed in the log."""
        offsets = {send.id: offset for send in sends if send.id in self.acks and (offset := self.acks[send.id].offset) is not None}
        offsets |= {record.id: record.offset for replica in self.replicas_of[partition] for record in replica.records}
        newest = {send.key: send for send in sorted(sends, key=lambda send: offsets.get(send.id, math.inf))}
        return [send for send in newest.values() if not send.is_tombstone]

    def share_deliveries(self) -> Iterator[Anomaly]:
        confirmed_s: dict[tuple[Partition, int], float] = {}
        for partition, offsets, at_s in self.history.all(ShareConfirmation):
            for offset in offsets:
                confirmed_s.setdefault((partition, offset), at_s)
        for partition, record, asked_s, _ in self.history.all(ShareDelivery):
            if confirmed_s.get((partition, record.offset), math.inf) <= asked_s:
                detail = f"the share group got {record.id} at {partition}@{record.offset} after its acceptance was confirmed"
                yield Anomaly("share-redelivered", record.id, detail)
        # Members that lost power could not read to the end.
        for send in self.share_backlog() if self.history.power_cut_s is None else []:
            place = f"{send.id} at {send.partition}@{self.promises[send.id][0]}"
            yield Anomaly("share-undelivered", send.id, f"the share group did not get {place}, or not again after its release")

    def log_starts(self) -> Iterator[Anomaly]:
        latest: dict[Partition, LogStart] = {}
        for start in self.history.all(LogStart):
            before = latest.get(start.partition, start)
            # A replaced leader may still answer.
            if start.leader_epoch < before.leader_epoch:
                continue
            if start.offset < before.offset:
                detail = f"{start.partition} started at {before.offset} in leader epoch {before.leader_epoch}"
                detail += f", and then at {start.offset} in epoch {start.leader_epoch}"
                yield Anomaly("log-start-regression", f"{start.partition}@{start.offset}", detail)
            latest[start.partition] = start
