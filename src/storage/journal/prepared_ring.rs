//! A ring file as a shard's writer receives it at start.

use std::path::PathBuf;
use std::sync::Arc;

use crate::journal::manifest::Manifest;
use crate::journal::ring::Ring;
use corelog_io::file_error::FileError;

/// One shard's journal ring file, ready for its first block.
#[derive(Debug)]
pub struct PreparedRing {
    pub path: PathBuf,
    pub ring: Ring,
    pub in_use: JournalInUse,
}

/// Keeps the manifest, the file that marks the journal as in use, from being removed. Each shard holds one while its journal may have entries.
#[derive(Debug)]
pub struct JournalInUse(pub(super) Arc<PathBuf>);

impl JournalInUse {
    /// Declares that this shard's journal is empty and will stay empty. The last shard to call this removes the manifest. Does blocking I/O.
    pub fn end(self) -> Result<(), FileError> {
        Arc::into_inner(self.0).map_or(Ok(()), |data| Manifest::remove(&data))
    }
}
