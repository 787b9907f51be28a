//! Distinguishes a partly written batch from a damaged batch. A partly written batch was interrupted by a process kill and never
//! acknowledged. A damaged batch was once complete.

use std::path::Path;

use super::scan::{BadBatch, ScanEnd, ScanStop};
use corelog_base::model::limits::{PAGE_BYTES, RECORD_BATCH_HEADER_BYTES};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::header::HeaderError;
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;

/// How many bytes of supposedly unwritten space are checked for zeros.
const ZEROS_CHECKED_BYTES: u64 = 16 * PAGE_BYTES as u64;

/// Whether the scan of a file of `size_bytes` may have stopped at damage, and not at a partly written batch. The broker writes whole pages into
/// zeroed, preallocated space. So the bad batch counts as partly written if the file has only zeros from that batch's last page on. Zeros in
/// earlier pages prove nothing, because they may be part of a record.
pub(super) fn ends_at_damage(
    path: &Path,
    size_bytes: u64,
    end: &ScanEnd,
) -> Result<bool, FileError> {
    if matches!(end.stop, ScanStop::EndOfFile | ScanStop::SegmentEnd) {
        return Ok(false);
    }
    let file = bad_sectors::open(path).map_err(FileError::of("open", path))?;
    let read = |at: u64, most_bytes: u64| {
        let mut bytes = vec![0; most_bytes.min(size_bytes.saturating_sub(at)) as usize];
        file.read_exact_at(&mut bytes, at)
            .map(|()| bytes)
            .map_err(FileError::of("read", path))
    };
    let at = end.position.0;
    let batch_bytes = match end.stop {
        ScanStop::ZeroTail => 1,
        ScanStop::BadBatch(BadBatch::Crc { .. }) => {
            RecordBatchHeader::parse(&read(at, RECORD_BATCH_HEADER_BYTES as u64)?)
                .map_or(RECORD_BATCH_HEADER_BYTES, |it| it.size_bytes())
        }
        _ => RECORD_BATCH_HEADER_BYTES,
    };
    let page_end = (at + batch_bytes as u64).next_multiple_of(PAGE_BYTES as u64);
    if end.stop != ScanStop::ZeroTail && page_end > size_bytes {
        return Ok(true);
    }
    let rest = read(at.max(page_end - PAGE_BYTES as u64), ZEROS_CHECKED_BYTES)?;
    Ok(rest.iter().any(|it| *it != 0))
}

/// Whether the file ends inside the batch that stopped the scan.
pub(super) fn ends_inside_batch(stop: ScanStop) -> bool {
    matches!(
        stop,
        ScanStop::BadBatch(BadBatch::Torn { .. } | BadBatch::Header(HeaderError::TooShort { .. }))
    )
}

/// Whether data follows a long range of zeros at `from`. It samples pages at doubling distances, so it finds data that is at least as long
/// as the zeros before it, without reading all the preallocated space.
pub(super) fn has_distant_data(path: &Path, size_bytes: u64, from: u64) -> Result<bool, FileError> {
    let distances = std::iter::successors(Some(ZEROS_CHECKED_BYTES), |bytes| bytes.checked_mul(2));
    let mut positions = distances
        .map(|distance_bytes| from + distance_bytes)
        .take_while(|position| position + PAGE_BYTES as u64 <= size_bytes)
        .peekable();
    if positions.peek().is_none() {
        return Ok(false);
    }
    let file = bad_sectors::open(path).map_err(FileError::of("open", path))?;
    let mut page = vec![0; PAGE_BYTES];
    for position in positions {
        file.read_exact_at(&mut page, position)
            .map_err(FileError::of("read", path))?;
        if page.iter().any(|byte| *byte != 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::scan::{ScanStart, scan_file};
    use corelog_base::model::{LeaderEpoch, Offset, TimestampMs};
    use corelog_base::record::encode::BatchBuilder;

    /// Applies `change` to two batches of three pages each in preallocated space, and returns whether the result counts as damage.
    fn is_damage(filling: u8, change: impl FnOnce(&mut [u8])) -> bool {
        let batch = |offset| {
            BatchBuilder::new()
                .base_offset(Offset(offset))
                .record(TimestampMs(1), None, Some(&[filling; 3 * PAGE_BYTES]))
                .build()
        };
        let mut bytes = [batch(0), batch(1)].concat();
        bytes.resize(10 * PAGE_BYTES, 0);
        change(&mut bytes);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, &bytes).unwrap();
        let start = ScanStart::of_segment(Offset::ZERO, LeaderEpoch::UNKNOWN);
        let end = scan_file(file.path(), start, None, |_, _| {}).unwrap();
        ends_at_damage(file.path(), bytes.len() as u64, &end).unwrap()
    }

    #[test]
    fn writes_that_end_at_any_page_are_no_damage() {
        for page in 0..10 {
            assert!(
                !is_damage(7, |it| it[page * PAGE_BYTES..].fill(0)),
                "{page}"
            );
        }
    }

    #[test]
    fn zeros_followed_by_written_bytes_are_damage() {
        assert!(is_damage(7, |it| it[5 * PAGE_BYTES] ^= 1));
        assert!(is_damage(0, |it| it[100] ^= 1));
        assert!(is_damage(7, |it| it[..PAGE_BYTES].fill(0)));
    }
}
