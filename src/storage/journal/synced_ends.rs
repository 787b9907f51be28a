//! A file that says how far the segments of a log directory are synced beyond their recovery points. After a power loss, a gap below that offset is
//! damage, and a gap above it is a lost unsynced write. The file may lag or be missing, but it never claims too much.
//!
//! It is a [`NumberedFrame`] that is overwritten in place, with this body, little-endian:
//!
//! ```text
//!  0               16
//! | ring identity | for each partition: topic id and partition, 20 bytes | offset, 8 bytes
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};

use super::block::{put_partition, take_partition};
use super::prepared_ring::PreparedRing;
use super::ring::RingId;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::NumberedFrame;
use corelog_io::file_error::{FileError, SYNC_LOG};
use corelog_io::fs::File;
use corelog_io::{atomic_file, dir, fault_point};

pub(super) const EXTENSION: &str = "synced";
const VERSION: u8 = 1;

/// More than the entries of all partitions that a cluster can have.
const FILE_BYTES_MAX: u64 = 8 << 20;

pub type SyncedEnds = BTreeMap<TopicPartition, Offset>;

/// The file beside one journal ring. It is valid only while that ring keeps its identity. All methods do blocking I/O.
#[derive(Clone, Debug)]
pub struct SyncedEndsFile {
    path: PathBuf,
    ring: RingId,
}

impl SyncedEndsFile {
    pub fn of(prepared: &PreparedRing) -> Self {
        Self::beside(&prepared.path, prepared.ring.id())
    }

    pub(super) fn beside(ring_path: &Path, ring: RingId) -> Self {
        let path = ring_path.with_extension(EXTENSION);
        Self { path, ring }
    }

    /// Returns no entries if the file is missing, torn or of another ring.
    pub(super) fn read(&self) -> Result<SyncedEnds, FileError> {
        let bytes = bad_sectors::read(&self.path, FILE_BYTES_MAX)?.unwrap_or_default();
        let frame = NumberedFrame::decode(&bytes).ok();
        let body = frame.filter(|frame| frame.version == VERSION);
        let body = body.and_then(|frame| frame.body.strip_prefix(&self.ring.0.to_le_bytes()));
        let mut body = body.unwrap_or_default();
        let take = || {
            Some((
                take_partition(&mut body)?,
                Offset(body.try_get_i64_le().ok()?),
            ))
        };
        Ok(std::iter::from_fn(take).collect())
    }

    /// Completes when `ends` are synced. `is_new` says that the file's name needs a sync too.
    pub fn write(&self, ends: &SyncedEnds, is_new: bool) -> Result<(), FileError> {
        let mut body = Vec::new();
        body.put_u128_le(self.ring.0);
        for (partition, end) in ends {
            put_partition(&mut body, *partition);
            body.put_i64_le(end.0);
        }
        let frame = NumberedFrame {
            version: VERSION,
            sequence: 0,
            body: &body,
        };
        let path = &self.path;
        let open = || bad_sectors::open_with(File::options().write(true).create(true), path);
        let file = fault_point::growth(open).map_err(FileError::of("open", path))?;
        fault_point::write_all_at(&file, &frame.encode(), 0)
            .map_err(FileError::of("write", path))?;
        fault_point::change(|| file.sync_data()).map_err(FileError::of(SYNC_LOG, path))?;
        if is_new {
            self.sync_name()?;
        }
        Ok(())
    }

    /// Durably removes the file. Needs no disk space.
    pub fn remove(&self) -> Result<(), FileError> {
        atomic_file::remove(&self.path)?;
        self.sync_name()
    }

    fn sync_name(&self) -> Result<(), FileError> {
        dir::sync_dir(self.path.parent().expect("a ring is in a directory"))
    }
}
