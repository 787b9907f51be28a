//! Writes a damaged segment again: its intact batches, and a fetched batch in place of each other one.
//!
//! A batch has the same size on every replica, so the fetched batch also shows where the next local batch begins. Replicas compact at different
//! times, though, and a batch with other records could revive a deleted key or an aborted record. So in a compacted log a fetched batch must be
//! the very batch that was stored here, which its CRC or its contents prove.

use std::ops::Range;

use super::sources::{Fetched, Sources, Unsupplied};
use super::stored_batches::StoredBatches;
use crate::hosted::partition::HostedPartition;
use corelog_base::model::Offset;
use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::mirror::is_mirror_epoch;
use corelog_base::record::header::{CRC_COVERS_FROM, RecordBatchHeader};
use corelog_io::disk::DiskError;
use corelog_io::executor;
use corelog_storage::cleaner::cleaned_file::CleanedFile;
use corelog_storage::cleaner::error::CleaningError;

#[derive(Debug)]
pub(super) enum NotRebuilt {
    Unsupplied(Offset, Unsupplied),
    /// The segment cannot be repaired in place, for this reason.
    Unfit(&'static str),
    Failed(CleaningError),
}

impl<E: Into<CleaningError>> From<E> for NotRebuilt {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

pub(super) struct Rebuild<'a> {
    pub partition: &'a HostedPartition,
    pub stored: StoredBatches<'a>,
    pub sources: Sources<'a>,
    pub file: CleanedFile,
    pub end: Offset,
    pub is_compacted: bool,
    /// Whether empty batches may take the offsets of records that no source has.
    pub may_give_up: bool,
    /// The number of offsets that empty batches have taken.
    pub given_up_count: i64,
    /// Whether a search has moved `stored` to the next intact batch.
    pub is_past_damage: bool,
}

impl Rebuild<'_> {
    fn rest(&self) -> Range<Offset> {
        self.file.end()..self.end
    }

    /// Writes the next batch. Returns false if the segment is complete.
    pub async fn step(&mut self) -> Result<bool, NotRebuilt> {
        let (rest, next) = (self.rest(), self.file.end());
        if rest.is_empty() {
            return Ok(false);
        }
        let intact = self.stored.intact_within(rest).await?;
        if let Some(header) =
            intact.filter(|header| header.base_offset == next || self.is_compacted)
        {
            self.file
                .push(&header, self.stored.peek(header.size_bytes()).await?)
                .await?;
            self.stored.skip(header.size_bytes());
            self.is_past_damage = false;
            return Ok(true);
        }
        match self.fetch().await? {
            Ok(batch) if !is_filler(&batch.header) || self.is_compacted => {
                self.file.push(&batch.header, &batch.bytes).await?;
                if self.given_up_count == 0 {
                    self.stored.skip(batch.bytes.len());
                } else {
                    self.find_next_intact().await?;
                }
            }
            // Another replica has given this record up, or a salvage has. Only one offset is taken, because this log may have the next.
            Ok(_) => self.give_up(next).await?,
            Err(Unsupplied::Lacking) if self.may_give_up => self.give_up(next).await?,
            Err(why) => return Err(NotRebuilt::Unsupplied(next, why)),
        }
        Ok(true)
    }

    async fn fetch(&mut self) -> Result<Result<Fetched, Unsupplied>, DiskError> {
        let (rest, is_compacted) = (self.rest(), self.is_compacted);
        // After a gap from compaction, only the damaged header shows which batch was here.
        let claimed = self
            .stored
            .peek(size_of::<i64>())
            .await?
            .first_chunk()
            .map(|bytes| Offset(i64::from_be_bytes(*bytes)));
        let offset = claimed
            .filter(|claimed| is_compacted && rest.contains(claimed))
            .unwrap_or(rest.start);
        let (stored, mut filler) = (&mut self.stored, None);
        let accepts = async |batch: &Fetched| {
            let fits = batch.header.base_offset == offset && batch.header.next_offset() <= rest.end;
            if is_compacted || batch.is_compacted {
                let damaged = stored.peek(batch.bytes.len()).await;
                return fits && damaged.is_ok_and(|damaged| is_same_batch(damaged, &batch.bytes));
            }
            if is_filler(&batch.header) {
                filler = Some(batch.clone());
                return false;
            }
            fits
        };
        let fetched = self.sources.batch_at(offset, accepts).await;
        // An empty batch is the last choice, because another source may still have the records.
        Ok(fetched.or_else(|why| filler.filter(|_| may_lose(self.partition)).ok_or(why)))
    }

    async fn give_up(&mut self, offset: Offset) -> Result<(), NotRebuilt> {
        let epoch = self.partition.replica().log().epochs().epoch_of(offset);
        let epoch = epoch.ok_or(NotRebuilt::Unsupplied(offset, Unsupplied::Lacking))?;
        let filler = RecordBatchHeader::filler(offset, 1, epoch);
        self.file.push(&filler, &filler.to_array()).await?;
        self.given_up_count += 1;
        Ok(self.find_next_intact().await?)
    }

    /// The size of a lost batch is unknown, so this tries each position.
    async fn find_next_intact(&mut self) -> Result<(), DiskError> {
        // A batch with a damaged base offset would pass for a later one.
        if !std::mem::replace(&mut self.is_past_damage, true) {
            self.stored.skip(1);
        }
        while !self.stored.is_at_end() && self.stored.intact_within(self.rest()).await?.is_none() {
            self.stored.skip(1);
            self.stored.refill_unless_held(RECORD_BATCH_HEADER_BYTES);
            executor::yield_if_needed().await;
        }
        Ok(())
    }
}

/// Whether the operator accepts the loss of records. A lost marker would change the outcome of other transactions.
pub(super) fn may_lose(partition: &HostedPartition) -> bool {
    partition.config().unclean_leader_election
        && partition.replica().producers().transactions().is_empty()
}

/// Whether the batch may stand for lost records. Those are given up one at a time, whereas a mirror
/// fills a gap of its source with one batch.
fn is_filler(header: &RecordBatchHeader) -> bool {
    let is_copied_gap = is_mirror_epoch(header.leader_epoch) && header.last_offset_delta > 0;
    header.record_count == 0 && !is_copied_gap
}

/// Whether `damaged` was `intact` before the damage: either its CRC or all that the CRC covers is unchanged.
fn is_same_batch(damaged: &[u8], intact: &[u8]) -> bool {
    let crc = CRC_COVERS_FROM - size_of::<u32>()..CRC_COVERS_FROM;
    damaged.len() == intact.len()
        && (damaged[crc.clone()] == intact[crc]
            || damaged[CRC_COVERS_FROM..] == intact[CRC_COVERS_FROM..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::TimestampMs;
    use corelog_base::record::encode::BatchBuilder;

    #[test]
    fn a_batch_is_recognized_after_any_flipped_bit_and_no_other_batch_is() {
        let [own, other] = [b"a", b"b"].map(|key| {
            BatchBuilder::new()
                .record(TimestampMs(1), Some(key), None)
                .build()
        });
        for at in 0..own.len() {
            let mut damaged = own.clone();
            damaged[at] ^= 0x10;
            assert!(is_same_batch(&damaged, &own) && !is_same_batch(&damaged, &other));
        }
        assert!(!is_same_batch(&vec![0; own.len()], &own));
    }
}
