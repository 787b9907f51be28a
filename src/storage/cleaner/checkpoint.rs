//! Stores the offset up to which a partition's log has been cleaned.

use std::path::Path;

use corelog_base::model::Offset;
use corelog_io::atomic_file;
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::{ChecksumFrame, FrameDamage};
use corelog_io::file_error::FileError;

/// The file's name in the partition's directory.
pub const CLEANER_CHECKPOINT_FILE: &str = "cleaner.checkpoint";

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLCC",
    version: 1,
};

const FILE_BYTES_MAX: u64 = 4096;

/// Stores the first dirty offset. The part of the log below it has at most one record per key. The file's format:
///
/// ```text
/// | checksum frame "CLCC", 16 bytes | first dirty offset i64, big-endian |
/// ```
///
/// The offset is raised only after the segments below it were replaced. If the file is lost or damaged, the whole log is cleaned again.
pub fn write(dir: &Path, first_dirty: Offset) -> Result<(), FileError> {
    atomic_file::replace(
        &dir.join(CLEANER_CHECKPOINT_FILE),
        &FRAME.wrap(&first_dirty.0.to_be_bytes()),
    )
}

/// Creates `cleaner.checkpoint` if it is missing, with the whole log dirty. The file shows recovery that the log may have offset gaps, even if
/// `cleanup.policy` changes later. So the file must be durable before the first segment is replaced.
pub fn mark_compacted(dir: &Path) -> Result<(), FileError> {
    match read(dir)? {
        Some(_) => Ok(()),
        None => write(dir, Offset::ZERO),
    }
}

/// Marks the whole log as dirty if the stored first dirty offset is beyond `end`. Call this before a recovered log grows again: if the log
/// has lost its end, the new records at those offsets would otherwise count as compacted.
pub fn limit_to_log_end(dir: &Path, end: Offset) -> Result<(), FileError> {
    if !matches!(read(dir)?, Some(Ok(first_dirty)) if first_dirty > end) {
        return Ok(());
    }
    match write(dir, Offset::ZERO) {
        Err(error) if error.is_disk_full() => {
            atomic_file::remove(&dir.join(CLEANER_CHECKPOINT_FILE))?;
            corelog_io::dir::sync_dir(dir)
        }
        written => written,
    }
}

/// Reads the first dirty offset. `None` if the file is missing. That does not prove that the log has no gaps: earlier releases created the
/// file only after a complete compaction pass.
pub fn read(dir: &Path) -> Result<Option<Result<Offset, FrameDamage>>, FileError> {
    let file = bad_sectors::read(&dir.join(CLEANER_CHECKPOINT_FILE), FILE_BYTES_MAX)?;
    Ok(file.map(|file| decode(&file)))
}

fn decode(file: &[u8]) -> Result<Offset, FrameDamage> {
    let body = FRAME.unwrap(file)?;
    let body = body.as_slice().try_into().map_err(|_| FrameDamage::Body)?;
    Ok(Offset(i64::from_be_bytes(body)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_lost_compacted_records_at_its_end_is_dirty_again() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), Offset(77)).unwrap();
        for (end, first_dirty) in [(77, 77), (76, 0)] {
            limit_to_log_end(dir.path(), Offset(end)).unwrap();
            assert_eq!(read(dir.path()).unwrap(), Some(Ok(Offset(first_dirty))));
        }
    }

    #[test]
    fn the_offset_round_trips_and_damage_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        assert!(read(dir.path()).unwrap().is_none());
        write(dir.path(), Offset(77)).unwrap();
        assert_eq!(read(dir.path()).unwrap(), Some(Ok(Offset(77))));
        let path = dir.path().join(CLEANER_CHECKPOINT_FILE);
        let mut file = std::fs::read(&path).unwrap();
        file[20] ^= 1;
        std::fs::write(&path, file).unwrap();
        assert!(matches!(read(dir.path()).unwrap(), Some(Err(_))));
    }
}
