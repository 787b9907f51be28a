//! The downgrade guard. It stops older Corelog releases, which have no journal, from opening a data directory whose journal may hold
//! records. The guard is the first line of `meta.properties`, a second `node.id` entry whose value is a message:
//!
//! ```text
//! " node.id=[message]"    set: those releases take the first entry, and refuse to start as another node
//! "#node.id=[message]"    clear: a comment
//! ```
//!
//! Java's properties take the last entry, so Kafka's tools ignore the line. Once the line exists, a change overwrites only its first byte,
//! which is atomic and needs no disk space.

use std::path::Path;

use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, bad_sectors};

/// Identifies the node and cluster that own the data directory, like Kafka's file of the same name.
pub const META_PROPERTIES: &str = "meta.properties";

/// The text of the downgrade guard line. Later releases must recognise this exact line.
const LINE: &[u8] = b"node.id=[locked: a newer Corelog release may have acknowledged records in its journal. \
    Start that release and stop it with SIGTERM, then downgrade. Removing this line can lose those records]\n";

const SET: u8 = b' ';
const CLEAR: u8 = b'#';

/// An upper bound on the size of `meta.properties`.
pub const META_PROPERTIES_BYTES_MAX: u64 = 1 << 20;

/// Splits the content of `meta.properties` into the downgrade guard line, which is empty if there is none, and the rest.
pub fn split(file: &[u8]) -> (&[u8], &[u8]) {
    match file {
        [SET | CLEAR, rest @ ..] if rest.starts_with(LINE) => file.split_at(1 + LINE.len()),
        _ => (&[], file),
    }
}

pub(super) fn is_set(data: &Path) -> Result<bool, FileError> {
    Ok(split(&read(data)?).0.first() == Some(&SET))
}

/// Sets the downgrade guard durably. Needs disk space only if the guard line does not exist yet.
pub(super) fn set(data: &Path) -> Result<(), FileError> {
    match split(&read(data)?) {
        ([], rest) => {
            atomic_file::replace(&data.join(META_PROPERTIES), &[&[SET], LINE, rest].concat())
        }
        _ => overwrite(data, SET),
    }
}

/// Clears the downgrade guard durably. A guard that is already clear is written again, because a killed process may have left it unsynced.
pub(super) fn clear(data: &Path) -> Result<(), FileError> {
    match split(&read(data)?) {
        ([], _) => Ok(()),
        _ => overwrite(data, CLEAR),
    }
}

fn overwrite(data: &Path, first_byte: u8) -> Result<(), FileError> {
    atomic_file::overwrite(&data.join(META_PROPERTIES), &[first_byte])
}

fn read(data: &Path) -> Result<Vec<u8>, FileError> {
    Ok(read_meta_properties(data)?.unwrap_or_default())
}

/// `None` if the file is missing, or if its only sector is unreadable. A start then writes it again
/// from the metadata log.
pub fn read_meta_properties(data: &Path) -> Result<Option<Vec<u8>>, FileError> {
    let file = bad_sectors::read(&data.join(META_PROPERTIES), META_PROPERTIES_BYTES_MAX)?;
    Ok(
        file.filter(|bytes| {
            bytes.is_empty() || bytes.iter().any(|byte| *byte != bad_sectors::MARK)
        }),
    )
}
