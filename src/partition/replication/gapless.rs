//! Turns batches read from a leader's disk into a run (a sequence of batches) without offset gaps, which is what a follower requires.
//!
//! The follower appends the batches to its active segment, where recovery treats a gap as corruption. The leader therefore fills the gaps
//! left by compaction with empty batches, one per leader epoch. The follower's own compaction removes the empty batches.

use bytes::Bytes;

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{FilePosition, LeaderEpoch, Offset};
use corelog_base::record::header::RecordBatchHeader;
use corelog_storage::leader_epochs::LeaderEpochs;
use corelog_storage::reading::byte_run::ByteRun;

#[derive(Debug)]
pub struct Gapless {
    pub run: ByteRun,
    pub next: Offset,
    /// Whether an offset gap was filled with empty batches. In a log that was never compacted, a gap means corruption.
    pub had_gap: bool,
}

impl Gapless {
    /// Builds a gapless run from the complete batches in `read`, for a follower whose log ends at `from`. `end` is the end offset of the
    /// segment that holds the batches. The run stops before the first batch with an implausible base offset or leader epoch: the batch CRC does
    /// not cover those two fields. Returns `None` if no batch is left.
    pub fn of(read: &ByteRun, from: Offset, end: Offset, epochs: &LeaderEpochs) -> Option<Self> {
        let mut made = Self::starting_at(from);
        let (mut cursor, mut bytes) = (read.cursor(), [0; RECORD_BATCH_HEADER_BYTES]);
        let (mut taken_to, mut at) = (read.start(), read.start());
        let mut last_at = at;
        while cursor.copy_at(at, &mut bytes)
            && let Ok(header) = RecordBatchHeader::from_array(&bytes)
        {
            let goes_back = header.next_offset() <= made.next
                || header.base_offset < made.next && header.record_count > 0;
            if goes_back && at > last_at {
                // The offsets go backwards. The previous batch may be the corrupt one, with an offset that jumped ahead, so leave that batch out too.
                return Self::of(
                    &read.clone().into_range(read.start(), last_at),
                    from,
                    end,
                    epochs,
                );
            }
            let is_of_its_epoch = epochs
                .epoch_of(header.base_offset)
                .is_none_or(|it| it == header.leader_epoch);
            if goes_back || !is_of_its_epoch || header.next_offset() > end {
                break;
            }
            let batch_end = at.plus(header.size_bytes() as u64);
            if header.base_offset != made.next {
                made.run.append(read.clone().into_range(taken_to, at));
            }
            if header.base_offset > made.next {
                made.fill(header.base_offset, header.leader_epoch, epochs);
                (taken_to, made.had_gap) = (at, true);
            } else if header.base_offset < made.next {
                // The follower's log ends inside an empty batch that once filled a gap in this log. Send an empty batch for only the rest of it.
                made.fill(header.next_offset(), header.leader_epoch, epochs);
                taken_to = batch_end;
            }
            (last_at, at, made.next) = (at, batch_end, header.next_offset());
        }
        made.run.append(read.clone().into_range(taken_to, at));
        (made.next > from).then_some(made)
    }

    /// Builds an empty batch to send in place of the unreadable record at `offset`, so that the follower can skip that record.
    pub fn without(offset: Offset, epochs: &LeaderEpochs) -> Option<Self> {
        let mut made = Self::starting_at(offset);
        made.fill(offset.plus(1), epochs.latest()?.epoch, epochs);
        Some(made)
    }

    fn starting_at(next: Offset) -> Self {
        Self {
            run: ByteRun::starting_at(FilePosition::ZERO),
            next,
            had_gap: false,
        }
    }

    fn fill(&mut self, to: Offset, following: LeaderEpoch, epochs: &LeaderEpochs) {
        while self.next < to {
            let later = epochs
                .entries()
                .partition_point(|it| it.start_offset <= self.next);
            let end = epochs
                .entries()
                .get(later)
                .map_or(to, |it| it.start_offset.min(to));
            let oldest = epochs
                .entries()
                .first()
                .map_or(following, |it| it.epoch.min(following));
            let filler = RecordBatchHeader::filler(
                self.next,
                i32::try_from(end.since(self.next)).unwrap_or(i32::MAX),
                epochs.epoch_of(self.next).unwrap_or(oldest),
            );
            self.run.push(Bytes::copy_from_slice(&filler.to_array()));
            self.next = filler.next_offset();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::run_check::tests::{check, run};
    use corelog_base::model::LeaderEpoch;

    fn gapless(batches: &[(i64, i32)]) -> Option<Gapless> {
        let (mut epochs, mut read) = (
            LeaderEpochs::default(),
            ByteRun::starting_at(FilePosition::ZERO),
        );
        epochs.assign(LeaderEpoch(2), Offset(0));
        epochs.assign(LeaderEpoch(4), Offset(12));
        read.push(run(batches).into());
        Gapless::of(&read, Offset(7), Offset(20), &epochs)
    }

    #[test]
    fn a_compaction_gap_is_sent_as_an_empty_batch_for_each_epoch() {
        let taken = check(&gapless(&[(9, 2), (15, 4)]).unwrap().run.to_vec(), 99).unwrap();
        let taken: Vec<_> = taken
            .iter()
            .map(|it| (it.base_offset.0, it.leader_epoch.0, it.record_count))
            .collect();
        assert_eq!(
            taken,
            [(7, 2, 0), (9, 2, 1), (10, 2, 0), (12, 4, 0), (15, 4, 1)]
        );
    }

    #[test]
    fn damage_that_no_checksum_covers_is_not_sent_and_costs_no_batch_before_it() {
        assert!(gapless(&[(7, 3), (8, 2)]).is_none());
        assert!(gapless(&[(7, 2), (7, 2)]).is_none(), "either may be wrong");
        for second in [(8, 3), (11, 2), (20, 4)] {
            let sent = gapless(&[(7, 2), second, (9, 2)]).unwrap();
            assert_eq!(
                (sent.next, sent.run.to_vec()),
                (Offset(8), run(&[(7, 2)])),
                "{second:?}"
            );
        }
    }
}
