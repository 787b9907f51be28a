//! Compares the last batch of a copy with the batch that the source has at its last offset.

use corelog_base::model::TimestampMs;
use corelog_base::record::RecordBatchHeader;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Same,
    /// Compaction on either side explains the difference.
    Compacted,
    Different,
}

pub(crate) fn is_filler(header: &RecordBatchHeader) -> bool {
    header.record_count == 0 && !header.producer_id.is_some()
}

pub(super) fn has_holes(header: &RecordBatchHeader) -> bool {
    header.record_count <= header.last_offset_delta
}

/// Whether both are one batch, also if compaction has removed some of its records. Equal offsets
/// alone prove nothing, because a recreated topic starts at offset 0 again.
pub(crate) fn is_same_batch(copy: &RecordBatchHeader, original: &RecordBatchHeader) -> bool {
    let has_proof = copy.crc == original.crc
        || copy.producer_id.is_some()
        || copy.max_timestamp == original.max_timestamp && copy.max_timestamp != TimestampMs::NONE;
    has_proof
        && !is_filler(copy)
        && !is_filler(original)
        && copy.base_offset == original.base_offset
        && compare(copy, original) != Comparison::Different
}

/// Compaction can remove a batch or some of its records, and set a delete horizon. It keeps the
/// batch's offsets and producer.
pub(crate) fn compare(copy: &RecordBatchHeader, original: &RecordBatchHeader) -> Comparison {
    let identity = |header: &RecordBatchHeader| {
        (
            header.base_offset,
            header.last_offset_delta,
            header.producer_id,
            header.producer_epoch,
            header.base_sequence,
        )
    };
    let is_rewritten =
        |header: &RecordBatchHeader| has_holes(header) || header.attributes.has_delete_horizon();
    if is_filler(copy) || is_filler(original) || original.base_offset >= copy.next_offset() {
        Comparison::Compacted
    } else if identity(copy) != identity(original) {
        Comparison::Different
    } else if copy.crc == original.crc {
        Comparison::Same
    } else if is_rewritten(copy) || is_rewritten(original) {
        Comparison::Compacted
    } else {
        Comparison::Different
    }
}
