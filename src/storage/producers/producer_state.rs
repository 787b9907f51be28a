use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::producers::expiry::Expiry;
use crate::producers::stored_batches::{self, ProducerBatch};
use crate::transactions::transaction_state::TransactionState;
use corelog_base::model::mirror::is_mirror_epoch;
use corelog_base::model::{
    CoordinatorEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs,
};
use corelog_base::record::RecordBatchHeader;

mod limits;

pub(crate) use limits::FOLLOWED_PRODUCERS_MAX;
pub use limits::{LastWrite, PRODUCERS_PER_PARTITION_MAX, RetryWindow};

/// How many batches are remembered per idempotent producer and partition, as in Kafka. A retry of an older batch is rejected with
/// OUT_OF_ORDER_SEQUENCE_NUMBER, or with DUPLICATE_SEQUENCE_NUMBER if the batch is known to have been appended.
pub const PRODUCER_BATCHES_REMEMBERED: usize = 5;

/// The largest distance at which an old sequence can be distinguished from a new sequence after a wraparound: half of the 2^31 sequences.
const SEQUENCES_KNOWN_MAX: u32 = 1 << 30;

/// How long a client may still retry a batch. Clients give up sooner by default
/// (`delivery.timeout.ms`).
const RETRY_WINDOW_MS: u64 = 10 * 60 * 1000;

/// The result of the sequence check on an idempotent producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The batch has the next sequence. The caller appends it and then calls `record`.
    Append,
    /// The batch is already in the log, so the response is success with the original offset. The original may not be durable or replicated
    /// yet, so the response waits until `last_offset` can be acknowledged.
    Duplicate {
        base_offset: Offset,
        last_offset: Offset,
        timestamp: TimestampMs,
    },
    /// The batch is already in the log, but is too old for its offset to be known: DUPLICATE_SEQUENCE_NUMBER. Clients treat that as success,
    /// so this response also waits, until everything below `before` can be acknowledged.
    DuplicateForgotten { before: Offset },
    /// Sequences are missing in between, or a new epoch does not start at 0: OUT_OF_ORDER_SEQUENCE_NUMBER.
    OutOfOrder { expected: Sequence },
    /// A newer instance of the producer has already written: INVALID_PRODUCER_EPOCH.
    Fenced { current: ProducerEpoch },
}

/// A batch that is remembered so that a retry of it can be recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RememberedBatch {
    pub first_sequence: Sequence,
    pub last_sequence: Sequence,
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub timestamp: TimestampMs,
}

/// A producer as DescribeProducers shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    pub last_sequence: Sequence,
    pub last_timestamp: TimestampMs,
    /// The coordinator epoch of the producer's last marker.
    pub coordinator_epoch: CoordinatorEpoch,
    /// The first offset of the producer's open transaction.
    pub transaction_start: Option<Offset>,
}

#[derive(Clone, Debug)]
pub(crate) struct ProducerEntry {
    pub(crate) epoch: ProducerEpoch,
    /// The remembered batches, oldest first. Never empty.
    pub(crate) batches: SmallVec<RememberedBatch, PRODUCER_BATCHES_REMEMBERED>,
    /// How many consecutive sequences, ending with the last sequence, are known to have been appended.
    pub(crate) sequences_known: u32,
    /// When this replica learned of the last batch, by the monotonic clock.
    seen_ns: u64,
    /// Whether the last batch had just been produced at `seen_ns`. False if it came from recovery or catch-up: only its timestamp then gives its age.
    is_live: bool,
}

/// The state of one partition's idempotent producers.
///
/// Rules: a batch is recorded when it is appended, before it is written, so that a retry in flight
/// is recognised. A new epoch starts at sequence 0. Sequences wrap from 2^31 - 1 to 0. The caller
/// decides where an unknown producer may start, with the help of [`Self::may_have_forgotten`].
///
/// A producer expires by the timestamp of its last batch, as in Kafka, so that all replicas agree. That matters because compaction may then remove
/// the batch, and a replica that is rebuilt afterwards must not expect the sequence that follows an older batch.
///
/// Two exceptions prevent duplicates from producers that write old timestamps. A producer that has written since startup must also have been
/// silent for the expiration time. And a retry is still recognised for `RETRY_WINDOW_MS` after recovery or catch-up. A producer with an open
/// transaction is never forgotten.
#[derive(Clone, Debug, Default)]
pub struct ProducerState {
    producers: FxHashMap<ProducerId, ProducerEntry>,
    transactions: TransactionState,
    /// The state has seen every batch below this offset as its producer sent it. It stays 0 in a
    /// state from a snapshot, which does not say whom its writer had forgotten.
    complete_end: Offset,
    highest_forgotten: Option<ProducerId>,
    /// Until this monotonic time, a full table is not searched for idle producers again.
    crowded_until_ns: u64,
}

impl ProducerState {
    pub fn transactions(&self) -> &TransactionState {
        &self.transactions
    }

    pub fn transactions_mut(&mut self) -> &mut TransactionState {
        &mut self.transactions
    }

    /// Whether the producer's last sequence is known.
    pub fn knows(&self, producer_id: ProducerId) -> bool {
        self.producers.contains_key(&producer_id)
    }

    /// Whether an unknown producer may have written to the log, which ends at `log_end`.
    pub fn may_have_forgotten(&self, producer_id: ProducerId, log_end: Offset) -> bool {
        self.complete_end != log_end || Some(producer_id) <= self.highest_forgotten
    }

    /// Notes a stored batch of any producer. After a gap, a compacted batch or a mirror's copy,
    /// the state may lack producers.
    #[inline]
    pub fn on_stored(&mut self, header: &RecordBatchHeader) {
        if header.base_offset == self.complete_end
            && header.record_count.checked_sub(1) == Some(header.last_offset_delta)
            && !is_mirror_epoch(header.leader_epoch)
        {
            self.complete_end = header.next_offset();
        }
    }

    /// Any sequence of an unknown producer gets `Verdict::Append`.
    pub fn check(&self, batch: &ProducerBatch) -> Verdict {
        let starts_at_zero = batch.first_sequence == Sequence::FIRST;
        let Some(entry) = self.producers.get(&batch.producer_id) else {
            return Verdict::Append;
        };
        if batch.epoch < entry.epoch {
            return Verdict::Fenced {
                current: entry.epoch,
            };
        }
        if batch.epoch > entry.epoch {
            return if starts_at_zero {
                Verdict::Append
            } else {
                Verdict::OutOfOrder {
                    expected: Sequence::FIRST,
                }
            };
        }
        let same = |known: &&RememberedBatch| {
            (known.first_sequence, known.last_sequence)
                == (batch.first_sequence, batch.last_sequence)
        };
        if let Some(original) = entry.batches.iter().find(same)
            && !entry.is_placeholder()
        {
            return Verdict::Duplicate {
                base_offset: original.base_offset,
                last_offset: original.last_offset,
                timestamp: original.timestamp,
            };
        }
        match entry.last().last_sequence.plus(1) {
            expected if expected == batch.first_sequence => Verdict::Append,
            _ if entry.has_forgotten(batch) => Verdict::DuplicateForgotten {
                before: entry.batches[0].base_offset,
            },
            expected => Verdict::OutOfOrder { expected },
        }
    }

    /// Remembers a batch that its producer has just sent.
    pub fn record(
        &mut self,
        batch: &ProducerBatch,
        base_offset: Offset,
        last_offset: Offset,
        timestamp: TimestampMs,
        now_ns: u64,
    ) {
        let remembered = RememberedBatch {
            first_sequence: batch.first_sequence,
            last_sequence: batch.last_sequence,
            base_offset,
            last_offset,
            timestamp,
        };
        if let Some(entry) = self.producers.get_mut(&batch.producer_id) {
            entry.push(batch.epoch, remembered, now_ns);
            return;
        }
        self.follow_leader_limit();
        let batches = SmallVec::from([remembered]);
        let sequences_known = remembered.sequence_count();
        let entry = ProducerEntry {
            epoch: batch.epoch,
            batches,
            sequences_known,
            seen_ns: now_ns,
            is_live: true,
        };
        self.producers.insert(batch.producer_id, entry);
    }

    /// Remembers a batch that was written earlier and is now read by recovery or catch-up.
    pub fn record_replayed(&mut self, header: &RecordBatchHeader, now_ns: u64) {
        self.on_stored(header);
        let Some(batch) = stored_batches::sequences_of(header) else {
            return;
        };
        let (base_offset, last_offset) = (header.base_offset, header.last_offset());
        self.record(
            &batch,
            base_offset,
            last_offset,
            header.max_timestamp,
            now_ns,
        );
        let entry = self.producers.get_mut(&batch.producer_id);
        entry.expect("it was just recorded").is_live = false;
    }

    /// Forgets the batch's producer if it has expired and is known only from recovery or catch-up, unless the batch is a retry or continues
    /// the known sequence. Returns whether it did. Call this before [`Self::check`].
    pub fn forget_if_expired(
        &mut self,
        header: &RecordBatchHeader,
        expiry: impl FnOnce() -> Expiry,
    ) -> bool {
        let Some(batch) = ProducerBatch::of(header) else {
            return false;
        };
        let Some(entry) = self
            .producers
            .get(&batch.producer_id)
            .filter(|entry| !entry.is_live)
        else {
            return false;
        };
        let is_retry = entry.batches.iter().any(|known| {
            (known.first_sequence, known.timestamp) == (batch.first_sequence, header.max_timestamp)
        });
        let is_next = entry.last().last_sequence.plus(1) == batch.first_sequence;
        let continues = batch.epoch == entry.epoch && (is_retry || is_next);
        let is_forgotten = !continues
            && !self.transactions.is_open(batch.producer_id)
            && entry.has_expired(expiry());
        if is_forgotten {
            self.forget(batch.producer_id);
        }
        is_forgotten
    }

    fn forget(&mut self, producer_id: ProducerId) {
        self.producers.remove(&producer_id);
        self.highest_forgotten = self.highest_forgotten.max(Some(producer_id));
    }

    /// Whether the producer has expired under `producer.id.expiration.ms`. Also true for an unknown producer.
    pub fn has_expired(&self, producer_id: ProducerId, expiry: Expiry) -> bool {
        self.producers
            .get(&producer_id)
            .is_none_or(|entry| entry.has_expired(expiry))
            && self
                .transactions
                .producer(producer_id)
                .is_none_or(|producer| producer.has_expired(expiry))
    }

    /// Forgets the producers that have expired and from which no retry is expected; returns how many.
    pub fn expire(&mut self, expiry: Expiry) -> usize {
        let before = self.producers.len();
        let kept_ms = RETRY_WINDOW_MS.min(expiry.after_ms);
        let expired = self.producers.extract_if(|id, entry| {
            entry.has_expired(expiry)
                && entry.silent_ms(expiry.now_ns) >= kept_ms
                && !self.transactions.is_open(*id)
        });
        self.highest_forgotten = self.highest_forgotten.max(expired.map(|(id, _)| id).max());
        self.transactions.expire(expiry);
        self.producers.shrink_to(2 * self.producers.len());
        before - self.producers.len()
    }

    /// Applies a truncation to `log_end_offset`. `first_lost` has each producer's first truncated batch. A producer with no remembered batch
    /// left must continue with that batch. If the producer were forgotten instead, it could continue at any sequence and leave a gap.
    pub fn truncate_from_end(
        &mut self,
        log_end_offset: Offset,
        first_lost: &FxHashMap<ProducerId, ProducerBatch>,
    ) {
        self.complete_end = self.complete_end.min(log_end_offset);
        self.producers
            .retain(|id, entry| entry.truncate_from_end(log_end_offset, first_lost.get(id)));
    }

    pub fn len(&self) -> usize {
        self.producers.len()
    }

    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// The producer count to store in the partition's checkpoint. 0 means that the checkpoint has no producer snapshot.
    pub fn snapshot_count(&self) -> u32 {
        let count = self.len().max(usize::from(!self.transactions.is_empty()));
        u32::try_from(count).expect("producers are bounded")
    }

    /// The producers, sorted by id.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        let transactional = self.transactions.producers().map(|(id, _)| id);
        let mut ids: Vec<_> = transactional
            .chain(self.producers.keys().copied())
            .collect();
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter()
            .filter_map(|id| self.active_producer(id))
            .collect()
    }

    fn active_producer(&self, producer_id: ProducerId) -> Option<ActiveProducer> {
        let entry = self
            .producers
            .get(&producer_id)
            .filter(|entry| !entry.is_placeholder());
        let row = self.transactions.producer(producer_id);
        let epoch = entry
            .map(|entry| entry.epoch)
            .max(row.map(|row| row.epoch))?;
        let last_batch = entry
            .filter(|entry| entry.epoch == epoch)
            .map(ProducerEntry::last);
        let batch_time = last_batch.map(|batch| (batch.last_offset, batch.timestamp));
        let marker_time = row.map(|row| (row.marker_offset, row.marker_timestamp));
        Some(ActiveProducer {
            producer_id,
            epoch,
            last_sequence: last_batch.map_or(Sequence::NONE, |batch| batch.last_sequence),
            last_timestamp: batch_time.max(marker_time)?.1,
            coordinator_epoch: row.map_or(CoordinatorEpoch::NONE, |row| row.coordinator_epoch),
            transaction_start: row.and_then(|row| row.open).map(|open| open.start.offset),
        })
    }

    /// The last offset of each producer's last batch.
    pub fn last_offsets(&self) -> FxHashMap<ProducerId, Offset> {
        let last = self.producers.iter();
        last.map(|(&id, entry)| (id, entry.last().last_offset))
            .collect()
    }

    pub(crate) fn sorted(&self) -> Vec<(ProducerId, &ProducerEntry)> {
        let mut entries: Vec<_> = self
            .producers
            .iter()
            .map(|(&id, entry)| (id, entry))
            .collect();
        entries.sort_unstable_by_key(|&(id, _)| id);
        entries
    }

    pub(crate) fn restore(&mut self, producer_id: ProducerId, entry: ProducerEntry) {
        self.producers.insert(producer_id, entry);
    }
}

impl ProducerEntry {
    pub(crate) fn restored(
        epoch: ProducerEpoch,
        batches: SmallVec<RememberedBatch, PRODUCER_BATCHES_REMEMBERED>,
        sequences_known: u32,
        now_ns: u64,
    ) -> Self {
        Self {
            epoch,
            batches,
            sequences_known,
            seen_ns: now_ns,
            is_live: false,
        }
    }

    fn has_expired(&self, expiry: Expiry) -> bool {
        let age_ms = expiry.now.0.saturating_sub(self.last().timestamp.0);
        let is_old = u64::try_from(age_ms).is_ok_and(|age_ms| age_ms >= expiry.after_ms);
        // An entry left by a truncation (`is_placeholder`) has no timestamp and awaits a retry, so it expires only after the producer's silence.
        let must_be_silent = self.is_live || self.is_placeholder();
        is_old && (!must_be_silent || self.silent_ms(expiry.now_ns) >= expiry.after_ms)
    }

    fn silent_ms(&self, now_ns: u64) -> u64 {
        now_ns.saturating_sub(self.seen_ns) / 1_000_000
    }

    fn last(&self) -> &RememberedBatch {
        self.batches
            .last()
            .expect("a known producer has at least one batch")
    }

    fn push(&mut self, epoch: ProducerEpoch, batch: RememberedBatch, now_ns: u64) {
        // Start counting again in a new epoch. Do the same after a sequence gap, which means that the producer was forgotten in between.
        if epoch != self.epoch
            || self.is_placeholder()
            || self.last().last_sequence.plus(1) != batch.first_sequence
        {
            self.batches.clear();
            self.sequences_known = 0;
        }
        if self.batches.len() == PRODUCER_BATCHES_REMEMBERED {
            self.batches.remove(0);
        }
        self.epoch = epoch;
        (self.seen_ns, self.is_live) = (now_ns, true);
        self.sequences_known =
            (self.sequences_known + batch.sequence_count()).min(SEQUENCES_KNOWN_MAX);
        self.batches.push(batch);
    }

    /// Drops the remembered batches that a truncation to `log_end_offset` has removed. If none is left, a placeholder makes `first_lost` the next
    /// expected batch. Returns false if the entry ends up empty.
    fn truncate_from_end(
        &mut self,
        log_end_offset: Offset,
        first_lost: Option<&ProducerBatch>,
    ) -> bool {
        while let Some(last) = self.batches.last()
            && last.last_offset >= log_end_offset
        {
            self.sequences_known = self.sequences_known.saturating_sub(last.sequence_count());
            self.batches.pop();
        }
        if let Some(lost) = first_lost
            && (self.batches.is_empty() || self.is_placeholder())
        {
            let before = lost.first_sequence.plus(i32::MAX);
            (self.epoch, self.sequences_known) = (lost.epoch, 0);
            self.batches = SmallVec::from([RememberedBatch {
                first_sequence: before,
                last_sequence: before,
                base_offset: Offset::UNKNOWN,
                last_offset: Offset::UNKNOWN,
                timestamp: TimestampMs::NONE,
            }]);
        }
        !self.batches.is_empty()
    }

    /// Whether the entry's only batch is a placeholder from a truncation. Such a batch is not in the log, and only gives the next sequence.
    fn is_placeholder(&self) -> bool {
        self.last().last_offset == Offset::UNKNOWN
    }

    /// Whether the whole batch precedes the remembered batches, and lies within the sequences that are known to have been appended.
    fn has_forgotten(&self, batch: &ProducerBatch) -> bool {
        let distance_to_last = |sequence| distance(sequence, self.last().last_sequence);
        let oldest_remembered = distance_to_last(self.batches[0].first_sequence);
        let (first, last) = (
            distance_to_last(batch.first_sequence),
            distance_to_last(batch.last_sequence),
        );
        first < self.sequences_known && last <= first && last > oldest_remembered
    }
}

impl RememberedBatch {
    fn sequence_count(&self) -> u32 {
        (distance(self.first_sequence, self.last_sequence) + 1).min(SEQUENCES_KNOWN_MAX)
    }
}

/// The number of sequences from `earlier` to `later`, allowing for wraparound.
fn distance(earlier: Sequence, later: Sequence) -> u32 {
    (later.0 as u32).wrapping_sub(earlier.0 as u32) & i32::MAX as u32
}

#[cfg(test)]
mod tests;
