//! Creates and sizes the ack buffer files. An ack buffer is a memory-mapped file that holds a shard's unwritten log bytes, so that small batches
//! can be acknowledged before a disk write. It has the format of the circular file of the shard's write-ahead log ("ring" below), but it lives in
//! the page cache, and only its header is ever synced.
//!
//! ```text
//!                     ring                                  ack buffer
//! an entry is freed   when its segment is synced            when the ring or its segment has its bytes
//! entries overlap     never                                 in their first sector
//! a truncation        writes a revoke entry                 waits until the entries are freed, and syncs the header
//! after a power loss  unsynced blocks may be missing        any page may be old, and nothing counts as damage
//! ```
//!
//! So whichever version of the header survives a power loss, replay never brings back a truncated record from an ack buffer.

use std::path::{Path, PathBuf};

use super::files::{RINGS_DIRECTORY, existing_files, usable_bytes};
use super::manifest::Manifest;
use super::ring::{HEADER_BYTES, Ring};
use corelog_base::model::ShardId;
use corelog_base::model::limits::CHUNK_BYTES_MAX;
use corelog_io::disk::MappedFile;
use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, page_cache};

const EXTENSION: &str = "acks";

/// The default total size of all shards' ack buffers in one log directory. Larger buffers allow larger segment writes, but cost more disk
/// writes, because the kernel writes the buffers back twice a minute.
const DEFAULT_BYTES: u64 = 16 * 1024 * 1024;

/// The largest entry. A partition with more new bytes is worth a segment write of its own.
pub const ENTRY_BYTES_MAX: u64 = CHUNK_BYTES_MAX as u64 / 2;

/// Bytes gather in half of a buffer. With this size, that half holds a full chunk and the entry in which that chunk starts, so a busy partition
/// writes only full chunks, as it does with a larger buffer.
const DEFAULT_BYTES_PER_SHARD_MIN: u64 = 2 * (CHUNK_BYTES_MAX as u64 + ENTRY_BYTES_MAX);

/// One shard's empty ack buffer (a page-cache file for unwritten log bytes), ready for its first write.
pub struct PreparedAckBuffer {
    pub file: MappedFile,
    pub ring: Ring,
}

pub fn path(data: &Path, shard: ShardId) -> PathBuf {
    data.join(RINGS_DIRECTORY)
        .join(format!("{shard}.{EXTENSION}"))
}

pub(super) fn is_ack_buffer(path: &Path) -> bool {
    path.extension().is_some_and(|found| found == EXTENSION)
}

/// The size of each shard's ack buffer, or 0 for none. By default it is no larger than a journal ring file (`ring_bytes`), whose size
/// depends on the free disk space. Does blocking I/O.
pub fn size_bytes(
    data: &Path,
    configured_bytes: Option<u64>,
    (shard_count, log_dir_count): (u16, usize),
    ring_bytes: u64,
) -> u64 {
    let default_bytes = || {
        // The kernel's dirty page threshold applies to all disks together, so divide it among the log directories.
        let dirty_bytes_max = page_cache::dirty_bytes_max(data) / log_dir_count as u64;
        per_shard_bytes(dirty_bytes_max, shard_count).min(ring_bytes)
    };
    usable_bytes(configured_bytes.unwrap_or_else(default_bytes))
}

fn per_shard_bytes(dirty_bytes_max: u64, shard_count: u16) -> u64 {
    let shard_count = u64::from(shard_count);
    let wanted_bytes = (DEFAULT_BYTES / shard_count).max(DEFAULT_BYTES_PER_SHARD_MIN);
    wanted_bytes.min(dirty_bytes_max / shard_count)
}

/// Creates one ack buffer for each shard. Returns no buffers at all if one of them cannot be created. Does blocking I/O.
pub(super) fn prepare(
    data: &Path,
    manifest: &Manifest,
    size_bytes: u64,
) -> Result<Vec<PreparedAckBuffer>, FileError> {
    let create = |shard| {
        let id = manifest
            .ack_buffer_id(shard)
            .expect("the manifest has ack buffers");
        let (file, ring) = (
            MappedFile::create(&path(data, shard), size_bytes)?,
            Ring::of_ack_buffer(id, size_bytes),
        );
        file.store(0..HEADER_BYTES, |pages| {
            pages.copy_from_slice(&ring.first_header())
        })?;
        Ok(PreparedAckBuffer { file, ring })
    };
    let shards = (0..manifest.ring_count)
        .map(ShardId)
        .filter(|_| size_bytes > 0);
    shards.map(create).collect::<Result<_, FileError>>().or_else(|error| {
        tracing::warn!(%error, "until the next start the broker runs without ack buffers, so small batches are written twice");
        remove_all(data).map(|()| Vec::new())
    })
}

pub(super) fn remove_all(data: &Path) -> Result<(), FileError> {
    let files = existing_files(data, EXTENSION)?;
    files
        .iter()
        .try_for_each(|(path, _)| atomic_file::remove(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_size_stays_below_the_limit_for_dirty_pages() {
        const MIB: u64 = 1 << 20;
        assert_eq!(per_shard_bytes(1024 * MIB, 2), 8 * MIB);
        assert_eq!(per_shard_bytes(1024 * MIB, 64), 3 * MIB / 2);
        assert_eq!(per_shard_bytes(64 * MIB, 64), MIB);
        assert_eq!(per_shard_bytes(8 * MIB, 2), 4 * MIB);
        assert_eq!(usable_bytes(per_shard_bytes(8 * MIB, 64)), 0);
    }
}
