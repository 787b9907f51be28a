//! The manifest is a small file that says which files of the journal (the shards' circular write-ahead logs, or rings) may hold records. It is
//! absent while the journal is empty. It lies outside the directory of the ring files, so that the loss of that directory is noticed.
//!
//! A partition is *held* if its journal entries are kept for a later replay, because the partition could not be opened yet.
//!
//! The file has two copies (slots), which are overwritten in turn (see `slots`). Their format version is 2 if each ring has an ack buffer, and
//! otherwise 1. The body, little-endian:
//!
//! ```text
//!  0          16        32           34         35
//! | identity | boot id | ring count | is held | if held: topic id and partition, 20 bytes each
//! ```
//!
//! The file cannot grow on a full disk. So if more partitions are held than fit in the list, the body has a bitmap ("marks") instead: one
//! bit for each partition with journal entries, in partition order. Releases that do not know this layout report a damaged manifest.
//!
//! ```text
//!  0          16        32  34           36                             40
//! | identity | boot id | 0 | ring count | CRC-32 of those partitions | one bit for each: whether it is held
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};

use super::block::{put_partition, take_partition};
use super::guard;
use super::ring::RingId;
use super::slots::{self, ACK_BUFFER_VERSION, JOURNAL_VERSION, SlotsError};
use corelog_base::model::{ShardId, TopicPartition};
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::checksum;
use corelog_io::file_error::{FileError, SYNC_LOG};
use corelog_io::fs::File;
use corelog_io::{atomic_file, dir, fault_point};

const MANIFEST_FILE: &str = "journal.manifest";
const SLOT_BYTES: usize = 16 * 1024;

/// The most partitions awaiting journal replay (`Manifest::held`) that the manifest file lists by id. With more, it stores a bitmap.
pub const HELD_PARTITIONS_MAX: usize = 800;

/// The most partitions that the manifest's bitmap can cover, which is more than a cluster can have. If the bitmap is needed and the
/// journal has entries of more partitions, the broker does not start.
pub(super) const MARKED_PARTITIONS_MAX: usize = 8 * (SLOT_BYTES - 128);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    version: u8,
    generation: u64,
    identity: u128,
    /// The `page_cache::id` when the journal files were written. A different id shows a reboot or a remount, which may have lost unsynced writes.
    pub boot_id: u128,
    pub ring_count: u16,
    /// If set, only the journal entries of these partitions are still valid. They could not be opened yet, so their entries await a later replay.
    pub held: Option<BTreeSet<TopicPartition>>,
    /// The bitmap that is stored instead of `held` if that list is too long. After a read, `resolve_marks` computes `held` from it.
    marks: Option<Marks>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Marks {
    journaled_crc: u32,
    bits: Vec<u8>,
}

impl Marks {
    fn of(held: &BTreeSet<TopicPartition>, journaled: &BTreeSet<TopicPartition>) -> Self {
        let (mut names, mut bits) = (Vec::new(), vec![0; journaled.len().div_ceil(8)]);
        for (index, partition) in journaled.iter().enumerate() {
            put_partition(&mut names, *partition);
            bits[index / 8] |= u8::from(held.contains(partition)) << (index % 8);
        }
        Self {
            journaled_crc: checksum(&[&names]),
            bits,
        }
    }

    fn has(&self, index: usize) -> bool {
        let byte = self.bits.get(index / 8);
        byte.is_some_and(|byte| byte & (1 << (index % 8)) != 0)
    }
}

impl Manifest {
    pub fn new(identity: u128, boot_id: u128, ring_count: u16) -> Self {
        Self {
            version: JOURNAL_VERSION,
            generation: slots::FIRST_GENERATION,
            identity,
            boot_id,
            ring_count,
            held: None,
            marks: None,
        }
    }

    pub fn path(data: &Path) -> PathBuf {
        data.join(MANIFEST_FILE)
    }

    pub fn ring_id(&self, shard: ShardId) -> RingId {
        RingId(self.identity.wrapping_add(shard.0.into()))
    }

    pub(super) fn with_ack_buffers(self) -> Self {
        Self {
            version: ACK_BUFFER_VERSION,
            ..self
        }
    }

    /// The id that marks the blocks of the shard's ack buffer (its page-cache file of unwritten log bytes). `None` if the journal has no such files.
    pub fn ack_buffer_id(&self, shard: ShardId) -> Option<RingId> {
        (self.version == ACK_BUFFER_VERSION).then(|| self.ring_id(shard).of_ack_buffer())
    }

    pub fn read(data: &Path) -> Result<Option<Result<Self, SlotsError>>, FileError> {
        let bytes = bad_sectors::read(&Self::path(data), 2 * SLOT_BYTES as u64)?;
        Ok(bytes.map(|bytes| Self::from_file(&bytes)))
    }

    pub fn from_file(bytes: &[u8]) -> Result<Self, SlotsError> {
        let frame = slots::decode(bytes, SLOT_BYTES)?;
        let manifest = Self::decode(frame.sequence, frame.body).ok_or(SlotsError::Damaged)?;
        Ok(Self {
            version: frame.version,
            ..manifest
        })
    }

    /// Creates the manifest file, and sets the downgrade guard: a line in `meta.properties` that stops releases without a journal from starting.
    pub fn create(&self, data: &Path) -> Result<(), FileError> {
        let bytes = slots::encode_first(self.version, &self.body(), SLOT_BYTES);
        atomic_file::replace(&Self::path(data), &bytes)?;
        guard::set(data)
    }

    /// Computes `held` from the bitmap, if the manifest has one. `journaled` are the partitions with journal entries. Returns false if the
    /// bitmap was made for a different set of partitions.
    pub(super) fn resolve_marks(&mut self, journaled: &BTreeSet<TopicPartition>) -> bool {
        let Some(marks) = &self.marks else {
            return true;
        };
        let marked = journaled
            .iter()
            .enumerate()
            .filter(|(index, _)| marks.has(*index));
        let held = marked.map(|(_, partition)| *partition).collect();
        let fits = Marks::of(&held, journaled) == *marks;
        self.held = Some(held);
        fits
    }

    /// Invalidates the journal entries of all partitions except `held`. Needs no disk space.
    /// `journaled` are all partitions with journal entries, which the bitmap refers to.
    pub(crate) fn hold(
        &mut self,
        data: &Path,
        held: BTreeSet<TopicPartition>,
        journaled: &BTreeSet<TopicPartition>,
    ) -> Result<(), FileError> {
        let path = Self::path(data);
        let mut next = Self {
            marks: (held.len() > HELD_PARTITIONS_MAX).then(|| Marks::of(&held, journaled)),
            held: Some(held),
            ..*self
        };
        let file = bad_sectors::open_with(File::options().write(true), &path);
        let file = file.map_err(FileError::of("open", &path))?;
        // Write both copies (slots) in the file, so that damage to one cannot bring back an older version with the invalidated entries.
        for _ in 0..2 {
            next.generation += 1;
            let (position, bytes) =
                slots::encode(self.version, next.generation, &next.body(), SLOT_BYTES);
            fault_point::change(|| file.write_all_at(&bytes, position))
                .map_err(FileError::of("write", &path))?;
            fault_point::change(|| file.sync_data()).map_err(FileError::of(SYNC_LOG, &path))?;
        }
        *self = next;
        Ok(())
    }

    /// Clears the downgrade guard and removes the manifest. Call this only when no journal entry is valid any more. The directory is synced
    /// even if the file is absent: a killed process may have just removed it. Needs no disk space.
    pub fn remove(data: &Path) -> Result<(), FileError> {
        guard::clear(data)?;
        atomic_file::remove(&Self::path(data))?;
        dir::sync_dir(data)
    }

    fn body(&self) -> Vec<u8> {
        let mut body = Vec::new();
        body.put_u128_le(self.identity);
        body.put_u128_le(self.boot_id);
        if let Some(marks) = &self.marks {
            body.put_u16_le(0);
            body.put_u16_le(self.ring_count);
            body.put_u32_le(marks.journaled_crc);
            body.put_slice(&marks.bits);
            return body;
        }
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
        let has_marks = body.starts_with(&[0, 0]);
        body.advance(if has_marks { 2 } else { 0 });
        let ring_count = body.try_get_u16_le().ok().filter(|count| *count > 0)?;
        let mut manifest = Self {
            generation,
            ..Self::new(identity, boot_id, ring_count)
        };
        if has_marks {
            manifest.marks = Some(Marks {
                journaled_crc: body.try_get_u32_le().ok()?,
                bits: body.to_vec(),
            });
        } else if body.try_get_u8().ok()? != 0 {
            manifest.held = Some(std::iter::from_fn(|| take_partition(&mut body)).collect());
        }
        Some(manifest)
    }
}
