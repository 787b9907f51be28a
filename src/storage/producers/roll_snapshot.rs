//! The producer snapshots that a tiered log takes when it rolls a segment, in `<20 digits of the new segment's base offset>.roll`. Uploading
//! a segment to the remote store and evicting it from the local disk both need the producer state at the segment's end.
//!
//! ```text
//! | checksum frame "CLRS", 16 bytes | leader epoch of the last batch, i32 little-endian | the bytes of a producer snapshot |
//! ```
//!
//! The files are not synced, because a replay of the log rebuilds one that is missing or torn. Two logs with the same leader epoch at an
//! offset are equal up to that offset, so a different epoch identifies a stale file from before a truncation.

use std::path::{Path, PathBuf};

use super::producer_snapshot::{self, SnapshotDamage};
use super::producer_state::ProducerState;
use crate::directory::file_names::roll_name;
use crate::directory::partition_files::PartitionFiles;
use crate::leader_epochs::LeaderEpochs;
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;
use corelog_io::{atomic_file, fault_point};

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLRS",
    version: 1,
};

pub struct RollSnapshot {
    offset: Offset,
    last_epoch: LeaderEpoch,
    producers: Vec<u8>,
}

impl RollSnapshot {
    /// Takes a snapshot of `state`, which must be the producer state after every batch below `offset`. `epochs` are the log's leader epochs.
    pub fn take(state: &ProducerState, offset: Offset, epochs: &LeaderEpochs) -> Self {
        Self {
            offset,
            last_epoch: last_epoch(epochs, offset),
            producers: producer_snapshot::encode(state, offset),
        }
    }

    /// Writes the `.roll` file, without syncing it. The log must already be synced up to the snapshot's offset. Does blocking I/O.
    pub fn write(&self, dir: &Path) -> Result<(), FileError> {
        let path = path_of(dir, self.offset);
        let bytes = FRAME.wrap(&[&self.last_epoch.0.to_le_bytes(), &self.producers[..]].concat());
        let file = fault_point::growth(|| File::create(&path));
        let file = file.map_err(FileError::of("create", &path))?;
        fault_point::write_all_at(&file, &bytes, 0).map_err(FileError::of("write", &path))
    }
}

/// Reads the producer snapshot at `offset`. `None` if its file is missing or damaged, or does not match the log's leader `epochs`. Does
/// blocking I/O.
pub fn read(
    dir: &Path,
    offset: Offset,
    epochs: &LeaderEpochs,
) -> Result<Option<Vec<u8>>, FileError> {
    let file = bad_sectors::read(&path_of(dir, offset), producer_snapshot::FILE_BYTES_MAX)?;
    let body = file.and_then(|file| FRAME.unwrap(&file).ok());
    let expected = last_epoch(epochs, offset).0.to_le_bytes();
    Ok(body.and_then(|body| Some(body.strip_prefix(&expected)?.to_vec())))
}

/// Decodes a producer snapshot whose `offset` is at or below the high watermark. The result has an empty aborted-transaction index.
pub fn restore(
    snapshot: &[u8],
    offset: Offset,
    now_ns: u64,
) -> Result<ProducerState, SnapshotDamage> {
    let mut state = producer_snapshot::decode(snapshot, offset, now_ns)?;
    state.transactions_mut().on_recovered(offset);
    Ok(state)
}

/// Removes the `.roll` files below `base`, whose segments are no longer on the local disk. Does blocking I/O.
pub fn remove_below(dir: &Path, base: Offset) -> Result<(), FileError> {
    remove_unless(dir, &PartitionFiles::list_names(dir)?, |offset| {
        offset >= base
    })
}

/// Removes the `.roll` file at `offset`, if there is one. Does blocking I/O.
pub fn remove(dir: &Path, offset: Offset) -> Result<(), FileError> {
    atomic_file::remove(&path_of(dir, offset))
}

pub(crate) fn remove_unless(
    dir: &Path,
    files: &PartitionFiles,
    stays: impl Fn(Offset) -> bool,
) -> Result<(), FileError> {
    let mut unwanted = files
        .roll_snapshots
        .iter()
        .filter(|offset| !stays(**offset));
    unwanted.try_for_each(|offset| remove(dir, *offset))
}

fn path_of(dir: &Path, offset: Offset) -> PathBuf {
    dir.join(roll_name(offset))
}

fn last_epoch(epochs: &LeaderEpochs, offset: Offset) -> LeaderEpoch {
    epochs
        .epoch_of(offset.plus(-1))
        .unwrap_or(LeaderEpoch::UNKNOWN)
}
