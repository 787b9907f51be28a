//! A file that lists partitions of the shard that writes one journal ring. If another shard's ring is damaged, these partitions have lost
//! nothing. The file is never synced, and may lag or be missing: a partition that no file lists may have been in any ring.
//!
//! It is a [`NumberedFrame`] that is overwritten in place, with this body, little-endian:
//!
//! ```text
//!  0               16
//! | ring identity | for each partition: topic id and partition, 20 bytes
//! ```

use std::path::{Path, PathBuf};

use bytes::BufMut;

use super::block::{put_partition, take_partition};
use super::prepared_ring::PreparedRing;
use super::ring::RingId;
use corelog_base::model::TopicPartition;
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::NumberedFrame;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;

pub const EXTENSION: &str = "partitions";
const VERSION: u8 = 1;

/// More than the entries of all partitions that a cluster can have.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// The file beside one journal ring. It is valid only while that ring keeps its identity.
#[derive(Clone, Debug)]
pub struct RingPartitionsFile {
    path: PathBuf,
    ring: RingId,
}

impl RingPartitionsFile {
    pub fn of(prepared: &PreparedRing) -> Self {
        Self::beside(&prepared.path, prepared.ring.id())
    }

    pub fn beside(ring_path: &Path, ring: RingId) -> Self {
        let path = ring_path.with_extension(EXTENSION);
        Self { path, ring }
    }

    /// Returns no partitions if the file is missing or unreadable. Does blocking I/O.
    pub(super) fn read(&self) -> Vec<TopicPartition> {
        let bytes = bad_sectors::read(&self.path, FILE_BYTES_MAX);
        self.decode(&bytes.ok().flatten().unwrap_or_default())
    }

    /// Returns no partitions if `bytes` are torn or of another ring.
    pub fn decode(&self, bytes: &[u8]) -> Vec<TopicPartition> {
        let frame = NumberedFrame::decode(bytes).ok();
        let body = frame.filter(|frame| frame.version == VERSION);
        let body = body.and_then(|frame| frame.body.strip_prefix(&self.ring.0.to_le_bytes()));
        let mut body = body.unwrap_or_default();
        std::iter::from_fn(|| take_partition(&mut body)).collect()
    }

    /// Does blocking I/O.
    pub fn write(&self, partitions: &[TopicPartition]) -> Result<(), FileError> {
        let mut body = Vec::new();
        body.put_u128_le(self.ring.0);
        for partition in partitions {
            put_partition(&mut body, *partition);
        }
        let frame = NumberedFrame {
            version: VERSION,
            sequence: 0,
            body: &body,
        };
        let path = &self.path;
        let file = bad_sectors::open_with(File::options().write(true).create(true), path);
        let file = file.map_err(FileError::of("open", path))?;
        (file.write_all_at(&frame.encode(), 0)).map_err(FileError::of("write", path))
    }
}
