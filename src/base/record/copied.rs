//! The checks for batches that a mirror has copied from another cluster.
//!
//! The source has accepted them under the configs of their time, and may have compacted them. So
//! only what the log relies on is checked, and nothing is decompressed.

use super::crc::crc32c_append;
use super::header::CRC_COVERS_FROM;
use super::validate::check_length;
use super::{InvalidBatch, RecordBatchHeader, ValidBatch, marker};

/// The header of the first batch in `records`, if that batch is complete.
pub fn first_header(records: &[u8]) -> Result<RecordBatchHeader, InvalidBatch> {
    check_length(records, &RecordBatchHeader::parse(records), usize::MAX).copied()
}

/// Validates exactly one batch.
pub fn validate(batch: &[u8]) -> Result<ValidBatch, InvalidBatch> {
    let header = first_header(batch)?;
    assert_eq!(
        header.size_bytes(),
        batch.len(),
        "a copy is split into its batches first"
    );
    let RecordBatchHeader {
        attributes,
        record_count,
        last_offset_delta,
        ..
    } = header;
    let (declared, computed) = (header.crc, crc32c_append(0, &batch[CRC_COVERS_FROM..]));
    if computed != declared {
        return Err(InvalidBatch::Crc { declared, computed });
    }
    // The index of a segment holds offsets as 31-bit distances.
    if !header.counts_fit() || last_offset_delta == i32::MAX {
        return Err(InvalidBatch::Count {
            record_count,
            last_offset_delta,
        });
    }
    if attributes.is_transactional() && !header.producer_id.is_some() {
        return Err(InvalidBatch::Transactional);
    }
    // Kafka's compaction leaves a producer's last marker as an empty batch.
    if attributes.is_control()
        && record_count > 0
        && (last_offset_delta > 0 || marker::decode(batch).is_none())
    {
        return Err(InvalidBatch::Control);
    }
    Ok(ValidBatch {
        header,
        codec: attributes.codec()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{LeaderEpoch, Offset, TimestampMs};
    use crate::record::Attributes;
    use crate::record::encode::BatchBuilder;

    #[test]
    fn a_copy_may_be_empty_or_from_the_future_but_not_corrupt_or_a_false_marker() {
        let filler = RecordBatchHeader::filler(Offset(0), i32::MAX, LeaderEpoch::FIRST);
        assert!(validate(&filler.to_array()).is_ok());
        let future = || BatchBuilder::new().record(TimestampMs(i64::MAX), None, None);
        let mut batch = future().build();
        assert!(validate(&batch).is_ok());
        *batch.last_mut().unwrap() ^= 1;
        assert!(matches!(validate(&batch), Err(InvalidBatch::Crc { .. })));
        let control = future().attributes(Attributes(0).with_control()).build();
        assert!(matches!(validate(&control), Err(InvalidBatch::Control)));
    }
}
