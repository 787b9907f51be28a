//! A validated record batch that is ready to be appended to a log.

use bytes::Bytes;

use corelog_base::record::ValidBatch;
use corelog_base::record::header::RecordBatchHeader;

/// A batch that has passed every check that does not depend on the log, with its bytes.
#[derive(Debug)]
pub struct CheckedBatch {
    valid: ValidBatch,
    bytes: Bytes,
}

impl CheckedBatch {
    /// Wraps the `records` field of a produce request. The field must have passed `record::Validation`, which runs every check that does
    /// not depend on the log.
    pub fn of(valid: ValidBatch, records: Bytes) -> Self {
        assert_eq!(
            valid.size_bytes(),
            records.len(),
            "the batch is the one that was validated"
        );
        Self {
            valid,
            bytes: records,
        }
    }

    pub fn header(&self) -> &RecordBatchHeader {
        &self.valid.header
    }

    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    pub fn valid(&self) -> &ValidBatch {
        &self.valid
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}
