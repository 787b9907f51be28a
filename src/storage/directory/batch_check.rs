//! Checks the CRCs of a segment's batches while the segment is copied in pieces that ignore batch boundaries.

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::header::CrcCheck;

/// An incremental CRC check of a segment's batches. It must be given the segment's bytes in order, from the first byte.
#[derive(Default)]
pub struct BatchCheck {
    batch_start: u64,
    /// Collects the current batch's first bytes, until they are a whole header.
    head: Vec<u8>,
    header: Option<RecordBatchHeader>,
    /// How many bytes of the current batch's body are still to come.
    missing_bytes: usize,
    crc: CrcCheck,
    end: Option<Offset>,
}

impl BatchCheck {
    /// Checks the segment's next bytes. The error is the position of a damaged batch, after which this check must not be used again.
    pub fn add(&mut self, mut bytes: &[u8]) -> Result<(), FilePosition> {
        while !bytes.is_empty() {
            let wanted_bytes = match self.header {
                Some(_) => self.missing_bytes,
                None => RECORD_BATCH_HEADER_BYTES - self.head.len(),
            };
            let (piece, rest) = bytes.split_at(wanted_bytes.min(bytes.len()));
            bytes = rest;
            self.crc.add(piece);
            if self.header.is_some() {
                self.missing_bytes -= piece.len();
            } else {
                self.take_head(piece)?;
            }
            self.end_batch_if_whole()?;
        }
        Ok(())
    }

    /// Call this at the end of the segment. Fails if the last batch is incomplete, with that batch's position.
    pub fn check_end(&self) -> Result<(), FilePosition> {
        if self.head.is_empty() {
            Ok(())
        } else {
            Err(FilePosition(self.batch_start))
        }
    }

    /// The offset after the last whole batch.
    pub fn end(&self) -> Option<Offset> {
        self.end
    }

    fn take_head(&mut self, piece: &[u8]) -> Result<(), FilePosition> {
        self.head.extend(piece);
        if self.head.len() == RECORD_BATCH_HEADER_BYTES {
            let header = RecordBatchHeader::parse(&self.head);
            let header = header.map_err(|_| FilePosition(self.batch_start))?;
            self.missing_bytes = header.size_bytes() - RECORD_BATCH_HEADER_BYTES;
            self.header = Some(header);
        }
        Ok(())
    }

    fn end_batch_if_whole(&mut self) -> Result<(), FilePosition> {
        let is_whole = self.missing_bytes == 0;
        let Some(header) = self.header.take_if(|_| is_whole) else {
            return Ok(());
        };
        if !std::mem::take(&mut self.crc).fits(&header) {
            return Err(FilePosition(self.batch_start));
        }
        self.head.clear();
        self.batch_start += header.size_bytes() as u64;
        self.end = Some(header.next_offset());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::LeaderEpoch;

    fn three_batches() -> Vec<u8> {
        let batch = |base| RecordBatchHeader::filler(Offset(base), 2, LeaderEpoch(0)).to_array();
        [0, 2, 4].map(batch).concat()
    }

    #[test]
    fn intact_batches_pass_in_pieces_of_any_size() {
        for piece_bytes in 1..200 {
            let mut check = BatchCheck::default();
            for piece in three_batches().chunks(piece_bytes) {
                check.add(piece).unwrap();
            }
            assert_eq!((check.check_end(), check.end()), (Ok(()), Some(Offset(6))));
        }
    }

    #[test]
    fn a_flipped_bit_and_a_missing_end_name_their_batch() {
        let second = FilePosition(RECORD_BATCH_HEADER_BYTES as u64);
        let mut bytes = three_batches();
        let mut check = BatchCheck::default();
        check.add(&bytes[..100]).unwrap();
        assert_eq!(check.check_end(), Err(second));
        bytes[100] ^= 1;
        assert_eq!(BatchCheck::default().add(&bytes), Err(second));
    }
}
