use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::model::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use crate::record::RecordBatchHeader;

/// Idempotent producers that one partition remembers. At the limit the least recently written sixteenth is forgotten, as if
/// `producer.id.expiration.ms` had passed: those may go on with any sequence, and a repeat of theirs is appended again.
pub const PRODUCERS_PER_PARTITION_MAX: usize = 10_000;

/// Batches that are remembered per idempotent producer and partition (Kafka's number). An older repeat is refused with
/// OUT_OF_ORDER_SEQUENCE_NUMBER, or DUPLICATE_SEQUENCE_NUMBER where it is surely old.
pub const PRODUCER_BATCHES_REMEMBERED: usize = 5;

/// A sequence's distance is told apart from its repeat after the wrap up to here: half of the 2^31 sequences.
const SEQUENCES_KNOWN_MAX: u32 = 1 << 30;

/// What a batch says of its idempotent producer (KIP-98).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerBatch {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    pub first_sequence: Sequence,
    pub last_sequence: Sequence,
}

impl ProducerBatch {
    /// `None` if the batch's producer is not idempotent, or if it is a marker of the broker, which has no sequence.
    pub fn of(header: &RecordBatchHeader) -> Option<Self> {
        if !header.producer_id.is_some()
            || header.base_sequence.0 < 0
            || header.attributes.is_control()
        {
            return None;
        }
        Some(Self {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            first_sequence: header.base_sequence,
            last_sequence: header.base_sequence.plus(header.last_offset_delta),
        })
    }
}

/// What is to be done with an idempotent producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is the next one: append it, then `record` it.
    Append,
    /// It is in the log already: answer success with the first offset. The original may still be on its way to disk (or to the
    /// followers), so the answer waits until `last_offset` is confirmed as the original's would.
    Duplicate {
        base_offset: Offset,
        last_offset: Offset,
        timestamp: TimestampMs,
    },
    /// It is surely in the log already, but too long ago to know where: DUPLICATE_SEQUENCE_NUMBER, which clients take as
    /// success. So this answer too waits, until everything below `before` is confirmed.
    DuplicateForgotten { before: Offset },
    /// Sequences are missing in between, or a new epoch does not start at 0: OUT_OF_ORDER_SEQUENCE_NUMBER.
    OutOfOrder { expected: Sequence },
    /// A newer instance of the producer wrote already: INVALID_PRODUCER_EPOCH.
    Fenced { current: ProducerEpoch },
}

/// One batch that is remembered to recognise its repeat.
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
}

#[derive(Clone, Debug)]
pub(in crate::storage) struct ProducerEntry {
    pub(in crate::storage) epoch: ProducerEpoch,
    /// The newest last; never empty.
    pub(in crate::storage) batches: SmallVec<[RememberedBatch; PRODUCER_BATCHES_REMEMBERED]>,
    /// How many sequences up to the last one were appended without a gap.
    pub(in crate::storage) sequences_known: u32,
    seen_ns: u64,
}

/// What one partition knows of its idempotent producers.
///
/// Rules: a batch counts from its append on, written or not, so that a repeat in flight is recognised. A producer that is
/// unknown (never seen, expired, or forgotten at the limit) may start at any sequence, as in Kafka, but on a log that was never
/// written only at 0. A new epoch starts at 0. Sequences go from 2^31 - 1 to 0. Time is the monotonic clock's: a jump of the
/// wall clock expires nobody; a restart counts as seen.
#[derive(Clone, Debug, Default)]
pub struct ProducerState {
    producers: FxHashMap<ProducerId, ProducerEntry>,
}

impl ProducerState {
    pub fn check(&self, batch: &ProducerBatch, log_end_offset: Offset) -> Verdict {
        let starts_at_zero = batch.first_sequence == Sequence::FIRST;
        let Some(entry) = self.producers.get(&batch.producer_id) else {
            return match log_end_offset == Offset::ZERO && !starts_at_zero {
                true => Verdict::OutOfOrder {
                    expected: Sequence::FIRST,
                },
                false => Verdict::Append,
            };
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

    /// Remembers a batch that was appended (or is read back by recovery: then nothing is asked, since it was asked then).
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
        if self.producers.len() >= PRODUCERS_PER_PARTITION_MAX {
            self.forget_least_recent();
        }
        let batches = SmallVec::from_slice(&[remembered]);
        let sequences_known = remembered.sequence_count();
        let entry = ProducerEntry {
            epoch: batch.epoch,
            batches,
            sequences_known,
            seen_ns: now_ns,
        };
        self.producers.insert(batch.producer_id, entry);
    }

    /// Forgets the producers that were not seen for `producer.id.expiration.ms`; returns how many.
    pub fn expire(&mut self, now_ns: u64, expiration_ns: u64) -> usize {
        let before = self.producers.len();
        self.producers
            .retain(|_, entry| now_ns.saturating_sub(entry.seen_ns) < expiration_ns);
        if self.producers.is_empty() {
            self.producers = FxHashMap::default();
        }
        before - self.producers.len()
    }

    /// The log was cut at `log_end_offset`; `first_lost` has each producer's first batch after that. A producer of which no remembered batch
    /// is left must continue with that one: unknown, it could continue anywhere, and leave a gap.
    pub fn truncate_from_end(
        &mut self,
        log_end_offset: Offset,
        first_lost: &FxHashMap<ProducerId, ProducerBatch>,
    ) {
        self.producers
            .retain(|id, entry| entry.truncate_from_end(log_end_offset, first_lost.get(id)));
    }

    pub fn len(&self) -> usize {
        self.producers.len()
    }

    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// By id.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        self.sorted()
            .into_iter()
            .filter(|(_, entry)| !entry.is_placeholder())
            .map(|(producer_id, entry)| ActiveProducer {
                producer_id,
                epoch: entry.epoch,
                last_sequence: entry.last().last_sequence,
                last_timestamp: entry.last().timestamp,
            })
            .collect()
    }

    /// Where each producer's last batch ends.
    pub fn last_offsets(&self) -> FxHashMap<ProducerId, Offset> {
        let last = self.producers.iter();
        last.map(|(&id, entry)| (id, entry.last().last_offset))
            .collect()
    }

    pub(in crate::storage) fn sorted(&self) -> Vec<(ProducerId, &ProducerEntry)> {
        let mut entries: Vec<_> = self
            .producers
            .iter()
            .map(|(&id, entry)| (id, entry))
            .collect();
        entries.sort_unstable_by_key(|&(id, _)| id);
        entries
    }

    pub(in crate::storage) fn restore(&mut self, producer_id: ProducerId, entry: ProducerEntry) {
        self.producers.insert(producer_id, entry);
    }

    /// A sixteenth at once, so that a flood of new producers costs each of them little.
    fn forget_least_recent(&mut self) {
        let mut last_offsets: Vec<Offset> = self
            .producers
            .values()
            .map(|entry| entry.last().last_offset)
            .collect();
        let (_, &mut newest_forgotten, _) =
            last_offsets.select_nth_unstable(PRODUCERS_PER_PARTITION_MAX / 16);
        self.producers
            .retain(|_, entry| entry.last().last_offset > newest_forgotten);
    }
}

impl ProducerEntry {
    pub(in crate::storage) fn restored(
        epoch: ProducerEpoch,
        batches: SmallVec<[RememberedBatch; PRODUCER_BATCHES_REMEMBERED]>,
        sequences_known: u32,
        now_ns: u64,
    ) -> Self {
        Self {
            epoch,
            batches,
            sequences_known,
            seen_ns: now_ns,
        }
    }

    fn last(&self) -> &RememberedBatch {
        self.batches.last().expect("a producer is known by a batch")
    }

    fn push(&mut self, epoch: ProducerEpoch, batch: RememberedBatch, now_ns: u64) {
        // Another epoch counts anew. So does a gap: the producer was unknown in between.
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
        self.seen_ns = now_ns;
        self.sequences_known =
            (self.sequences_known + batch.sequence_count()).min(SEQUENCES_KNOWN_MAX);
        self.batches.push(batch);
    }

    /// False where nothing is left.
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
            self.batches = SmallVec::from_slice(&[RememberedBatch {
                first_sequence: before,
                last_sequence: before,
                base_offset: Offset::UNKNOWN,
                last_offset: Offset::UNKNOWN,
                timestamp: TimestampMs::NONE,
            }]);
        }
        !self.batches.is_empty()
    }

    /// After a truncation: its one batch is not in the log, and only says which sequence comes next.
    fn is_placeholder(&self) -> bool {
        self.last().last_offset == Offset::UNKNOWN
    }

    /// Whether the whole batch lies before the remembered ones, among sequences that were appended.
    fn has_forgotten(&self, batch: &ProducerBatch) -> bool {
        let behind_last = |sequence| distance(sequence, self.last().last_sequence);
        let oldest_remembered = behind_last(self.batches[0].first_sequence);
        let (first, last) = (
            behind_last(batch.first_sequence),
            behind_last(batch.last_sequence),
        );
        first < self.sequences_known && last <= first && last > oldest_remembered
    }
}

impl RememberedBatch {
    fn sequence_count(&self) -> u32 {
        (distance(self.first_sequence, self.last_sequence) + 1).min(SEQUENCES_KNOWN_MAX)
    }
}

/// How many sequences lie from `earlier` up to `later`, over the wrap.
fn distance(earlier: Sequence, later: Sequence) -> u32 {
    (later.0 as u32).wrapping_sub(earlier.0 as u32) & i32::MAX as u32
}

#[cfg(test)]
mod tests;
