//! The two files in a partition's directory through which scrubbing and repairs continue after a restart. Both hold offsets:
//!
//! ```text
//! | checksum frame "CLSO", 16 bytes | offset i64, big-endian | ...
//! ```
//!
//! A damaged file counts as missing: scrubbing then starts over, and finds the damage again. All calls do blocking I/O.

use std::path::Path;

use corelog_base::model::Offset;
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;
use corelog_io::{atomic_file, fault_point};

/// The first unreadable offset of each segment that awaits its repair. An only replica that has
/// this file is salvaged at its next recovery.
pub const DAMAGE_FILE: &str = "damaged-segments";

/// The segment at which an unfinished pass continues.
pub const POSITION_FILE: &str = "scrub-position";

const FILE_BYTES_MAX: u64 = 4096;

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLSO",
    version: 1,
};

pub fn read_damage(dir: &Path) -> Vec<Offset> {
    read(&dir.join(DAMAGE_FILE)).unwrap_or_default()
}

pub fn write_damage(dir: &Path, offsets: &[Offset]) -> Result<(), FileError> {
    match offsets {
        [] => atomic_file::remove(&dir.join(DAMAGE_FILE)),
        _ => atomic_file::replace(&dir.join(DAMAGE_FILE), &encode(offsets)),
    }
}

pub fn read_position(dir: &Path) -> Option<Offset> {
    read(&dir.join(POSITION_FILE))?.pop()
}

/// Overwrites the position in place and without a sync, or removes it.
pub fn write_position(dir: &Path, position: Option<Offset>) -> Result<(), FileError> {
    let path = dir.join(POSITION_FILE);
    let Some(position) = position else {
        return atomic_file::remove(&path);
    };
    let file = fault_point::growth(|| File::options().write(true).create(true).open(&path));
    let file = file.map_err(FileError::of("create", &path))?;
    fault_point::write_all_at(&file, &encode(&[position]), 0).map_err(FileError::of("write", &path))
}

fn encode(offsets: &[Offset]) -> Vec<u8> {
    FRAME.wrap(&Vec::from_iter(
        offsets.iter().flat_map(|offset| offset.0.to_be_bytes()),
    ))
}

fn read(path: &Path) -> Option<Vec<Offset>> {
    let file = bad_sectors::read(path, FILE_BYTES_MAX).ok()??;
    let body = FRAME.unwrap(&file).ok()?;
    let offsets = body.as_chunks().0.iter();
    Some(
        offsets
            .map(|bytes| Offset(i64::from_be_bytes(*bytes)))
            .collect(),
    )
}
