//! Telling a batch whose writes a kill has interrupted, which nobody has confirmed, from one that was whole once.

use std::path::Path;

use super::scan::{BadBatch, ScanEnd, ScanStop};
use crate::io::file_error::FileError;
use crate::io::fs::File;
use crate::model::limits::{PAGE_BYTES, RECORD_BATCH_HEADER_BYTES};
use crate::record::RecordBatchHeader;

/// Whether the scan of a file of `size_bytes` has ended at damage. Writes are of whole pages into prepared space, so an unfinished batch
/// has a page that is zeros from where the batch reaches it.
pub(super) fn ends_at_damage(
    path: &Path,
    size_bytes: u64,
    end: &ScanEnd,
) -> Result<bool, FileError> {
    let ScanStop::BadBatch(bad) = end.stop else {
        return Ok(false);
    };
    let file = File::open(path).map_err(FileError::of("open", path))?;
    let read = |out: &mut [u8], at| {
        file.read_exact_at(out, at)
            .map_err(FileError::of("read", path))
    };
    let (mut at, mut page) = (end.position.0, [0; PAGE_BYTES]);
    let mut batch_bytes = RECORD_BATCH_HEADER_BYTES;
    if let BadBatch::Crc { .. } = bad {
        read(&mut page[..batch_bytes], at)?;
        batch_bytes = RecordBatchHeader::parse(&page).map_or(batch_bytes, |it| it.size_bytes());
    }
    while at < size_bytes.min(end.position.0 + batch_bytes as u64) {
        let page_end = (at + 1).next_multiple_of(PAGE_BYTES as u64);
        if page_end > size_bytes {
            break;
        }
        let rest = &mut page[..(page_end - at) as usize];
        read(rest, at)?;
        if rest.iter().all(|it| *it == 0) {
            return Ok(false);
        }
        at = page_end;
    }
    Ok(true)
}
