//! Validates the batches that a follower receives from its leader, incrementally as the bytes arrive.

use std::ops::RangeInclusive;

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_base::record::header::{CrcCheck, RecordBatchHeader};

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRun {
    #[error("the batch at offset {0} has an invalid header")]
    Header(Offset),
    #[error("a batch starts at offset {found}, expected {expected}")]
    Offset { expected: Offset, found: Offset },
    #[error(
        "the batch at offset {0} has leader epoch {1}, which is older than the previous batch's \
         or newer than the subscription's"
    )]
    Epoch(Offset, LeaderEpoch),
    #[error("the batch that ends before offset {0} fails its checksum")]
    Crc(Offset),
    #[error("the data ends inside a batch, near offset {0}")]
    Torn(Offset),
}

pub struct RunCheck {
    first: Offset,
    next: Offset,
    epochs: RangeInclusive<LeaderEpoch>,
    headers: Vec<RecordBatchHeader>,
    /// The header bytes of the batch that is currently arriving.
    header: [u8; RECORD_BATCH_HEADER_BYTES],
    seen_bytes: usize,
    crc: CrcCheck,
    verdict: Result<(), BadRun>,
}

impl RunCheck {
    /// Expects batches that start at `next`. `epochs` ranges from the log's last leader epoch to the subscription's leader epoch.
    pub fn new(next: Offset, epochs: RangeInclusive<LeaderEpoch>) -> Self {
        Self {
            first: next,
            next,
            epochs,
            headers: Vec::new(),
            header: [0; RECORD_BATCH_HEADER_BYTES],
            seen_bytes: 0,
            crc: CrcCheck::default(),
            verdict: Ok(()),
        }
    }

    /// Checks the next bytes of the run of batches. Returns false once any check has failed.
    pub fn add(&mut self, mut piece: &[u8]) -> bool {
        while self.verdict.is_ok() && !piece.is_empty() {
            self.verdict = self
                .take_part(piece)
                .map(|taken_bytes| piece = &piece[taken_bytes..]);
        }
        self.verdict.is_ok()
    }

    /// Ends the check, and returns the headers of all batches. Fails if the last batch is incomplete, or if there is no batch.
    pub fn finish(self) -> Result<Vec<RecordBatchHeader>, BadRun> {
        self.verdict?;
        (self.seen_bytes == 0 && !self.headers.is_empty())
            .then_some(self.headers)
            .ok_or(BadRun::Torn(self.next))
    }

    /// Consumes `piece` up to the end of the current header or batch. Returns the number of bytes consumed.
    fn take_part(&mut self, piece: &[u8]) -> Result<usize, BadRun> {
        let from = self.seen_bytes;
        let known = self
            .headers
            .last()
            .filter(|_| from >= RECORD_BATCH_HEADER_BYTES);
        let part = &piece[..piece
            .len()
            .min(known.map_or(RECORD_BATCH_HEADER_BYTES, |it| it.size_bytes()) - from)];
        self.crc.add(part);
        self.seen_bytes += part.len();
        if let Some(place) = self.header.get_mut(from..self.seen_bytes) {
            place.copy_from_slice(part);
        }
        if self.seen_bytes == RECORD_BATCH_HEADER_BYTES {
            self.take_header()?;
        }
        if let Some(header) = self
            .headers
            .last()
            .filter(|it| it.size_bytes() == self.seen_bytes)
        {
            if !std::mem::take(&mut self.crc).fits(header) {
                return Err(BadRun::Crc(self.next));
            }
            self.seen_bytes = 0;
        }
        Ok(part.len())
    }

    fn take_header(&mut self) -> Result<(), BadRun> {
        let expected = self.next;
        let header =
            RecordBatchHeader::from_array(&self.header).map_err(|_| BadRun::Header(expected))?;
        if header.base_offset != expected {
            return Err(BadRun::Offset {
                expected,
                found: header.base_offset,
            });
        }
        let fits_a_segment = header.last_offset().since(self.first) <= i32::MAX.into()
            && header.last_offset().0 < i64::MAX;
        if !header.counts_fit() || !fits_a_segment {
            return Err(BadRun::Header(expected));
        }
        if !header.leader_epoch.is_known() || !self.epochs.contains(&header.leader_epoch) {
            return Err(BadRun::Epoch(expected, header.leader_epoch));
        }
        (self.next, self.epochs) = (
            header.next_offset(),
            header.leader_epoch..=*self.epochs.end(),
        );
        self.headers.push(header);
        Ok(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use corelog_base::model::TimestampMs;
    use corelog_base::record::encode::BatchBuilder;

    /// Encodes a batch of one record for each `(offset, leader epoch)` pair.
    pub fn run(batches: &[(i64, i32)]) -> Vec<u8> {
        let batch = |&(offset, epoch)| {
            BatchBuilder::new()
                .base_offset(Offset(offset))
                .leader_epoch(LeaderEpoch(epoch))
                .record(TimestampMs(1), None, Some(b"value"))
                .build()
        };
        batches.iter().flat_map(batch).collect()
    }

    /// Checks a run of batches that must start at offset 7 and have leader epochs from 2 to 4.
    pub fn check(bytes: &[u8], piece_bytes: usize) -> Result<Vec<RecordBatchHeader>, BadRun> {
        let mut check = RunCheck::new(Offset(7), LeaderEpoch(2)..=LeaderEpoch(4));
        for piece in bytes.chunks(piece_bytes) {
            check.add(piece);
        }
        check.finish()
    }

    #[test]
    fn a_run_is_accepted_however_it_is_split_and_rejected_with_any_byte_changed_or_missing() {
        let sound = run(&[(7, 2), (8, 4)]);
        for at in 0..sound.len() {
            assert_eq!(check(&sound, at + 1).unwrap().len(), 2);
            assert_eq!(check(&sound[..at], 9).is_ok(), 2 * at == sound.len());
            let mut changed = sound.clone();
            changed[at] ^= 0x10;
            assert!(check(&changed, 9).is_err(), "byte {at}");
        }
    }

    #[test]
    fn gaps_and_epochs_that_go_back_or_beyond_the_subscription_are_refused() {
        assert_eq!(
            check(&run(&[(7, 2), (9, 2)]), 9),
            Err(BadRun::Offset {
                expected: Offset(8),
                found: Offset(9)
            })
        );
        for epoch in [2, 5] {
            assert_eq!(
                check(&run(&[(7, 3), (8, epoch)]), 9),
                Err(BadRun::Epoch(Offset(8), LeaderEpoch(epoch)))
            );
        }
    }
}
