//! The manifest says which rings may hold records. It is absent while the journal is empty, and it lies outside the rings' directory, so
//! that the loss of that directory is noticed.
//!
//! The file has two slots (see `slots`) with this body, little-endian:
//!
//! ```text
//!  0          16        32           34         35
//! | identity | boot id | ring count | is held | if held: topic id and partition, 20 bytes each
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};

use super::block::{put_partition, take_partition};
use super::guard;
use super::ring::RingId;
use super::slots::{self, SlotsError};
use corelog_base::model::{ShardId, TopicPartition};
use corelog_io::file_error::{FileError, SYNC_LOG};
use corelog_io::fs::File;
use corelog_io::{atomic_file, dir, fault_point};

const MANIFEST_FILE: &str = "journal.manifest";
const SLOT_BYTES: usize = 16 * 1024;

/// The partitions whose entries can be kept for later. With more, the broker does not start.
pub const HELD_PARTITIONS_MAX: usize = 800;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    generation: u64,
    identity: u128,
    /// Of the machine, while the rings were written.
    pub boot_id: u128,
    pub ring_count: u16,
    /// If set, only the entries of these partitions are still valid.
    pub held: Option<BTreeSet<TopicPartition>>,
}

impl Manifest {
    pub fn new(identity: u128, boot_id: u128, ring_count: u16) -> Self {
        Self {
            generation: slots::FIRST_GENERATION,
            identity,
            boot_id,
            ring_count,
            held: None,
        }
    }

    pub fn path(data: &Path) -> PathBuf {
        data.join(MANIFEST_FILE)
    }

    pub fn ring_id(&self, shard: ShardId) -> RingId {
        RingId(self.identity.wrapping_add(shard.0.into()))
    }

    pub fn read(data: &Path) -> Result<Option<Result<Self, SlotsError>>, FileError> {
        let bytes = atomic_file::read(&Self::path(data), 2 * SLOT_BYTES as u64)?;
        Ok(bytes.map(|bytes| Self::from_file(&bytes)))
    }

    pub fn from_file(bytes: &[u8]) -> Result<Self, SlotsError> {
        let (generation, body) = slots::decode(bytes, SLOT_BYTES)?;
        Self::decode(generation, body).ok_or(SlotsError::Damaged)
    }

    /// Creates the file and sets the guard.
    pub fn create(&self, data: &Path) -> Result<(), FileError> {
        let bytes = slots::encode_first(&self.body(), SLOT_BYTES);
        atomic_file::replace(&Self::path(data), &bytes)?;
        guard::set(data)
    }

    /// Voids the entries of all partitions but `held`. Needs no disk space.
    pub fn hold(&mut self, data: &Path, held: BTreeSet<TopicPartition>) -> Result<(), FileError> {
        let path = Self::path(data);
        let mut next = Self {
            held: Some(held),
            ..*self
        };
        let file = File::options().write(true).open(&path);
        let file = file.map_err(FileError::of("open", &path))?;
        // Both slots are written, so that damage to one cannot make void entries valid again.
        for _ in 0..2 {
            next.generation += 1;
            let (position, bytes) = slots::encode(next.generation, &next.body(), SLOT_BYTES);
            fault_point::change(|| file.write_all_at(&bytes, position))
                .map_err(FileError::of("write", &path))?;
            fault_point::change(|| file.sync_data()).map_err(FileError::of(SYNC_LOG, &path))?;
        }
        *self = next;
        Ok(())
    }

    /// Clears the guard and removes the file. No entry may be valid any more. The directory is synced even if the file is absent: a killed
    /// process may have just removed it. Needs no disk space.
    pub fn remove(data: &Path) -> Result<(), FileError> {
        guard::clear(data)?;
        atomic_file::remove(&Self::path(data))?;
        dir::sync_dir(data)
    }

    fn body(&self) -> Vec<u8> {
        let mut body = Vec::new();
        body.put_u128_le(self.identity);
        body.put_u128_le(self.boot_id);
        body.put_u16_le(self.ring_count);
        body.put_u8(self.held.is_some().into());
        for partition in self.held.iter().flatten() {
            put_partition(&mut body, *partition);
        }
        body
    }

    fn decode(generation: u64, mut body: &[u8]) -> Option<Self> {
        let identity = body.try_get_u128_le().ok()?;
        let boot_id = body.try_get_u128_le().ok()?;
        let ring_count = body.try_get_u16_le().ok().filter(|count| *count > 0)?;
        let is_held = body.try_get_u8().ok()? != 0;
        Some(Self {
            generation,
            identity,
            boot_id,
            ring_count,
            held: is_held.then(|| std::iter::from_fn(|| take_partition(&mut body)).collect()),
        })
    }
}
