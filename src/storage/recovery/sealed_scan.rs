//! Scans a sealed segment forward, whether or not the segment has been compacted.

use std::ops::Range;
use std::path::Path;

use corelog_base::model::{FilePosition, LeaderEpoch, Offset};
use corelog_base::record::RecordBatchHeader;

use super::scan::{BadBatch, ScanEnd, ScanStart, ScanStop, scan_cleaned_file, scan_file};
use corelog_io::file_error::FileError;

/// Scans a sealed segment whose successor starts at `segment_end`. Offset gaps are attributed to compaction if all batches after the first
/// gap are intact and reach the segment's end offset, which compaction preserves. Otherwise the segment is damaged at the first gap: the
/// CRC does not cover the base offset, so a flipped bit there can look like a gap.
pub fn scan_sealed(
    path: &Path,
    start: ScanStart,
    segment_end: Offset,
    mut on_batch: impl FnMut(&RecordBatchHeader, FilePosition),
) -> Result<ScanEnd, FileError> {
    let unbroken = scan_file(path, start, Some(segment_end), &mut on_batch)?;
    if !may_be_gap(unbroken.stop) {
        return Ok(unbroken);
    }
    let from = ScanStart {
        segment: start.segment,
        position: unbroken.position,
        next_offset: unbroken.next_offset,
        leader_epoch: unbroken.leader_epoch,
    };
    let seen = scan_cleaned_file(path, from, Some(segment_end), |_, _| {})?;
    if seen.next_offset != segment_end {
        return Ok(unbroken);
    }
    let rest = scan_cleaned_file(path, from, Some(segment_end), on_batch)?;
    Ok(ScanEnd {
        bytes_read: unbroken.bytes_read + seen.bytes_read + rest.bytes_read,
        ..rest
    })
}

/// Whether the sealed segment holding `offsets` has gaps that `scan_sealed` would attribute to compaction. Reads the whole file.
pub fn has_compaction_gaps(path: &Path, offsets: Range<Offset>) -> Result<bool, FileError> {
    let start = ScanStart::of_segment(offsets.start, LeaderEpoch::UNKNOWN);
    let (mut expected, mut has_gap) = (offsets.start, false);
    let end = scan_cleaned_file(path, start, Some(offsets.end), |header, _| {
        has_gap |= header.base_offset > expected;
        expected = header.next_offset();
    })?;
    Ok(has_gap && end.next_offset == offsets.end)
}

fn may_be_gap(stop: ScanStop) -> bool {
    match stop {
        ScanStop::BadBatch(BadBatch::BaseOffset { expected, found }) => found > expected,

        ScanStop::BadBatch(_) | ScanStop::EndOfFile | ScanStop::SegmentEnd | ScanStop::ZeroTail => {
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::TimestampMs;
    use corelog_base::record::DecompressionLimits;
    use corelog_base::record::encode::BatchBuilder;
    use corelog_base::record::kept_records::KeptRecords;
    use corelog_base::record::records::RecordReader;

    fn batch(base_offset: i64, record_count: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new().base_offset(Offset(base_offset));
        for _ in 0..record_count {
            builder.push(TimestampMs(1), Some(b"key"), Some(&[7; 100]), &[]);
        }
        builder.build()
    }

    fn thinned(batch: &[u8]) -> Vec<u8> {
        let mut reader = RecordReader::new(batch, DecompressionLimits::up_to(1 << 20)).unwrap();
        let mut kept = KeptRecords::of(*reader.header());
        let (body, encoded) = reader.next_encoded().unwrap().unwrap();
        kept.push(&body, encoded);
        kept.build().unwrap()
    }

    fn scan(bytes: &[u8], segment_end: i64) -> (Vec<i64>, ScanEnd) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        std::fs::write(&path, bytes).unwrap();
        let start = ScanStart::of_segment(Offset(0), LeaderEpoch::UNKNOWN);
        let mut seen = Vec::new();
        let end = scan_sealed(&path, start, Offset(segment_end), |header, _| {
            seen.push(header.base_offset.0);
        });
        (seen, end.unwrap())
    }

    #[test]
    fn gaps_are_attributed_to_compaction_if_the_batches_reach_the_segment_end() {
        let bytes = [batch(3, 2), thinned(&batch(9, 4)), batch(20, 1)].concat();
        let (seen, end) = scan(&bytes, 21);
        assert_eq!(seen, [3, 9, 20]);
        assert_eq!(
            (end.next_offset, end.position.0),
            (Offset(21), bytes.len() as u64)
        );
    }

    #[test]
    fn a_gap_followed_by_a_damaged_batch_or_a_lost_end_is_a_loss() {
        let bytes = [batch(0, 2), batch(5, 2), batch(9, 1)].concat();
        assert_eq!(scan(&bytes, 10).0, [0, 5, 9]);
        let (seen, end) = scan(&bytes, 12);
        assert_eq!(
            (seen, end.next_offset),
            (vec![0], Offset(2)),
            "its end is lost"
        );
        let mut damaged = bytes.clone();
        let last = damaged.len() - 1;
        damaged[last] ^= 1;
        assert_eq!(scan(&damaged, 10).0, [0]);
    }

    #[test]
    fn a_flipped_base_offset_is_no_gap() {
        let whole = [batch(0, 2), batch(2, 2), batch(4, 2)].concat();
        let second = batch(0, 2).len();
        for at in [second, 2 * second] {
            let mut flipped = whole.clone();
            flipped[at + 7] ^= 0x10;
            let (seen, end) = scan(&flipped, 6);
            assert_eq!(seen.len(), at / second);
            assert_eq!(end.position.0, at as u64);
        }
    }

    #[test]
    fn a_segment_shows_by_itself_whether_compaction_made_its_gaps() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        for (bases, end, expected) in [
            ([0, 2, 4], 6, false),
            ([0, 5, 9], 11, true),
            ([3, 5, 7], 9, true),
            // A base offset was raised, or the end of the file is lost.
            ([0, 3, 4], 6, false),
            ([0, 2, 5], 6, false),
            ([0, 5, 9], 12, false),
        ] {
            std::fs::write(&path, bases.map(|base| batch(base, 2)).concat()).unwrap();
            let found = has_compaction_gaps(&path, Offset(0)..Offset(end)).unwrap();
            assert_eq!(found, expected, "{bases:?}");
        }
    }
}
