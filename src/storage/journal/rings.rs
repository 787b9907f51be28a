//! Prepares the ring files (each shard's circular write-ahead log) at start, and marks the journal as empty at a clean stop. A ring file is
//! kept between starts: once all of it has been written once, further writes change no file system metadata. A new file
//! is sparse, and its writer allocates the space as the first lap advances.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::ack_buffers::{self, PreparedAckBuffer};
use super::files::{RINGS_DIRECTORY, existing_files, usable_bytes};
use super::manifest::Manifest;
use super::prepared_ring::{JournalInUse, PreparedRing};
use super::ring::Ring;
use super::{ring_partitions, synced_ends};
use corelog_base::model::ShardId;
use corelog_io::disk::FileSystemSpace;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;
use corelog_io::{atomic_file, dir, fault_point, page_cache, random};

/// The upper bound on a ring file's default size. It is enough for thousands of partitions, because the size cannot change while the broker runs.
const DEFAULT_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// By default, all journal ring files together take at most `1 / FREE_SPACE_DIVISOR` of the free disk space.
const FREE_SPACE_DIVISOR: u64 = 50;

/// How much of a ring file has its disk space at a start.
pub const FIRST_ALLOCATION_BYTES: u64 = 2 * 1024 * 1024;

pub fn ring_path(data: &Path, shard: ShardId) -> PathBuf {
    data.join(RINGS_DIRECTORY).join(format!("{shard}.ring"))
}

/// The size of each shard's journal ring file, or 0 if the broker is to run without a journal. Does blocking I/O.
pub fn ring_bytes(
    data: &Path,
    configured_bytes: Option<u64>,
    shard_count: u16,
) -> Result<u64, FileError> {
    let shard_count = u64::from(shard_count);
    let bytes = if let Some(bytes) = configured_bytes {
        bytes
    } else {
        let space = FileSystemSpace::of(data).map_err(FileError::of("measure", data))?;
        let own_bytes: u64 = existing_files(data, "ring")?
            .iter()
            .map(|ring| ring.1)
            .sum();
        let allowed_bytes = (space.free_bytes + own_bytes) / FREE_SPACE_DIVISOR / shard_count;
        DEFAULT_BYTES_MAX.min(allowed_bytes)
    };
    Ok(usable_bytes(bytes))
}

/// The journal files of one data directory, ready for use. Each list is either empty or has one element for each shard.
#[derive(Default)]
pub struct PreparedJournal {
    pub rings: Vec<PreparedRing>,
    pub ack_buffers: Vec<PreparedAckBuffer>,
}

/// Gives each shard an empty journal ring file of `size_bytes` with a new identity, and removes all other ring files. The journal must be
/// empty. Does blocking I/O. Each ring also gets an ack buffer, unless `ack_buffer_bytes` is 0 or the buffers cannot be created.
pub fn prepare_with_ack_buffers(
    data: &Path,
    shard_count: u16,
    size_bytes: u64,
    ack_buffer_bytes: u64,
) -> Result<PreparedJournal, FileError> {
    ack_buffers::remove_all(data)?;
    for extension in [synced_ends::EXTENSION, ring_partitions::EXTENSION] {
        for (path, _) in existing_files(data, extension)? {
            atomic_file::remove(&path)?;
        }
    }
    let shards = (0..shard_count).map(ShardId).filter(|_| size_bytes > 0);
    let paths: Vec<_> = shards.clone().map(|it| ring_path(data, it)).collect();
    for (path, _) in existing_files(data, "ring")? {
        if !paths.contains(&path) {
            atomic_file::remove(&path)?;
        }
    }
    if paths.is_empty() {
        return Ok(PreparedJournal::default());
    }
    let directory = data.join(RINGS_DIRECTORY);
    dir::create_dir_all(&directory)?;
    let manifest = Manifest::new(random::uuid().as_u128(), page_cache::id(data), shard_count);
    let in_use = Arc::new(data.to_owned());
    let mut prepared = Vec::new();
    for (shard, path) in shards.zip(paths) {
        let ring = Ring::new(manifest.ring_id(shard), size_bytes);
        format(&path, &ring).map_err(FileError::of("prepare", &path))?;
        let in_use = JournalInUse(in_use.clone());
        prepared.push(PreparedRing { path, ring, in_use });
    }
    let with_buffers = manifest.clone().with_ack_buffers();
    let ack_buffers = ack_buffers::prepare(data, &with_buffers, ack_buffer_bytes)?;
    dir::sync_dir(&directory)?;
    let manifest = if ack_buffers.is_empty() {
        manifest
    } else {
        with_buffers
    };
    manifest.create(data)?;
    Ok(PreparedJournal {
        rings: prepared,
        ack_buffers,
    })
}

/// Undoes a `prepare_with_ack_buffers` that has failed, so that its files take no space. Does blocking I/O.
pub fn abandon(data: &Path) -> Result<(), FileError> {
    Manifest::remove(data)?;
    prepare_with_ack_buffers(data, 0, 0, 0).map(drop)
}

fn format(path: &Path, ring: &Ring) -> std::io::Result<()> {
    let file = fault_point::growth(|| File::options().write(true).create(true).open(path))?;
    if file.metadata()?.size_bytes() > ring.size_bytes() {
        file.set_len(ring.size_bytes())?;
    }
    fault_point::growth(|| file.allocate(ring.size_bytes().min(FIRST_ALLOCATION_BYTES)))?;
    if ring.size_bytes() > FIRST_ALLOCATION_BYTES {
        fault_point::growth(|| file.set_len(ring.size_bytes()))?;
    }
    fault_point::write_all_at(&file, &ring.first_header(), 0)?;
    fault_point::change(|| file.sync_all())
}
