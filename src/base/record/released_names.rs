//! Keeps released names working. New code calls the functions that these forward to.

use crate::model::{Offset, TimestampMs};
use crate::record::decompression_limits::DecompressionLimits;
use crate::record::decompressor::Decompressor;
use crate::record::records::RecordReader;
use crate::record::records::RecordsError;

impl<'a> Decompressor<'a> {
    #[doc(hidden)]
    pub fn inflated_bytes(&self) -> usize {
        self.decompressed_bytes()
    }
}

impl<'a> RecordReader<'a> {
    #[doc(hidden)]
    pub fn inflate_ahead(&mut self, work_bytes: usize) -> Result<bool, RecordsError> {
        self.decompress_ahead(work_bytes)
    }
}

/// The first record of the batch whose timestamp is `timestamp` or later.
pub fn first_at_or_after(
    bytes: &[u8],
    timestamp: TimestampMs,
    bounds: DecompressionLimits,
) -> Result<Option<(Offset, TimestampMs)>, RecordsError> {
    let mut reader = RecordReader::new(bytes, bounds)?;
    while let Some(record) = reader.next_record()? {
        if record.timestamp >= timestamp {
            return Ok(Some((record.offset, record.timestamp)));
        }
    }
    Ok(None)
}

/// The first record that has the batch's largest timestamp. Returns `None` if the batch has no records.
pub fn first_of_max_timestamp(
    bytes: &[u8],
    bounds: DecompressionLimits,
) -> Result<Option<(Offset, TimestampMs)>, RecordsError> {
    let mut reader = RecordReader::new(bytes, bounds)?;
    let mut found: Option<(Offset, TimestampMs)> = None;
    while let Some(record) = reader.next_record()? {
        if found.is_none_or(|(_, max)| record.timestamp > max) {
            found = Some((record.offset, record.timestamp));
        }
    }
    Ok(found)
}
