//! Reads a node's journal and ack buffers past its broker, to see the bytes that a start would replay into the segments.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use corelog_base::model::limits::{PAGE_BYTES, SECTOR_BYTES};
use corelog_base::model::{ShardId, TopicPartition};
use corelog_io::simulation::Files;
use corelog_storage::journal::ack_buffers;
use corelog_storage::journal::block::Block;
use corelog_storage::journal::entry::Entry;
use corelog_storage::journal::manifest::Manifest;
use corelog_storage::journal::ring::{BlockSequence, HEADER_BYTES, RingHeader, RingId};
use corelog_storage::journal::ring_partitions::{self, RingPartitionsFile};
use corelog_storage::journal::rings::ring_path;

/// Where a block stores its length, which excludes the CRC.
const LENGTH_AT: u64 = 4;
const CRC_BYTES: usize = 4;

/// Bytes of a segment that are in a ring.
pub struct Journaled {
    block: BlockSequence,
    pub segment: i64,
    pub position: u64,
    pub bytes: Vec<u8>,
}

impl Journaled {
    pub fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }
}

/// The two kinds of ring, in the order of their replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RingKind {
    Journal,
    AckBuffer,
}

impl RingKind {
    pub const ALL: [Self; 2] = [Self::Journal, Self::AckBuffer];

    /// How many bytes of the entry before it an entry may repeat.
    fn repeated_bytes_max(self) -> u64 {
        match self {
            Self::Journal => 0,
            Self::AckBuffer => SECTOR_BYTES - 1,
        }
    }
}

/// The ring that holds a partition's entries.
pub struct RingFile {
    pub path: PathBuf,
    pub manifest_path: PathBuf,
    pub header: RingHeader,
}

/// `None` if no valid ring may have entries of `partition`.
fn manifest_covering(
    files: &Files<'_>,
    log_dir: &Path,
    partition: TopicPartition,
) -> Option<Manifest> {
    let manifest = Manifest::from_file(&files.read_all(&Manifest::path(log_dir))?).ok()?;
    let held = manifest.held.as_ref();
    held.is_none_or(|held| held.contains(&partition))
        .then_some(manifest)
}

impl RingFile {
    /// The ring of the shard that has listed `partition` as its own.
    pub fn of(
        files: &Files<'_>,
        log_dir: &Path,
        partition: TopicPartition,
        kind: RingKind,
    ) -> Option<Self> {
        let manifest = manifest_covering(files, log_dir, partition)?;
        let has_listed = |shard: &ShardId| {
            let path = ring_path(log_dir, *shard);
            let bytes = files.read_all(&path.with_extension(ring_partitions::EXTENSION));
            let file = RingPartitionsFile::beside(&path, manifest.ring_id(*shard));
            file.decode(&bytes.unwrap_or_default()).contains(&partition)
        };
        let shard = (0..manifest.ring_count).map(ShardId).find(has_listed)?;
        Self::of_shard(files, log_dir, &manifest, shard, kind)
    }

    fn of_shard(
        files: &Files<'_>,
        log_dir: &Path,
        manifest: &Manifest,
        shard: ShardId,
        kind: RingKind,
    ) -> Option<Self> {
        let (path, id) = match kind {
            RingKind::Journal => (ring_path(log_dir, shard), manifest.ring_id(shard)),
            RingKind::AckBuffer => (
                ack_buffers::path(log_dir, shard),
                manifest.ack_buffer_id(shard)?,
            ),
        };
        let header = RingHeader::decode(&files.read(&path, 0, HEADER_BYTES as usize)?).ok()?;
        (header.id == id).then_some(Self {
            path,
            manifest_path: Manifest::path(log_dir),
            header,
        })
    }

    /// The sequence and the position of the oldest block.
    pub fn tail(&self) -> (BlockSequence, u64) {
        let tail = self.header.tail;
        (tail.sequence, self.header.position_of(tail).0)
    }

    /// The consecutive blocks from a sequence and its position on, each with its position and its bytes.
    pub fn blocks_from<'a>(
        &'a self,
        files: &'a Files<'_>,
        (mut sequence, mut position): (BlockSequence, u64),
    ) -> impl Iterator<Item = (u64, Block, Vec<u8>)> {
        std::iter::from_fn(move || {
            // A block that does not fit before the end of the file is at its start.
            let found = self.block_at(files, position, sequence);
            let (at, block, bytes) =
                found.or_else(|| self.block_at(files, HEADER_BYTES, sequence))?;
            (sequence.0, position) = (sequence.0 + 1, at + block.size_bytes as u64);
            Some((at, block, bytes))
        })
    }

    fn block_at(
        &self,
        files: &Files<'_>,
        position: u64,
        sequence: BlockSequence,
    ) -> Option<(u64, Block, Vec<u8>)> {
        let length = files.read(&self.path, position + LENGTH_AT, 4)?;
        let length = u32::from_le_bytes(length.try_into().ok()?) as usize;
        let size_bytes = (length + CRC_BYTES).next_multiple_of(PAGE_BYTES);
        let bytes = files.read(&self.path, position, size_bytes)?;
        let block = Block::decode(&bytes, |head| {
            head.ring == self.header.id && head.sequence == sequence
        })?;
        Some((position, block, bytes))
    }
}

/// Caches the blocks read from each ring, so that a check reads only the new blocks.
#[derive(Default)]
pub struct Journals {
    rings: BTreeMap<(u16, PathBuf), ReadRing>,
    violation: Option<String>,
}

struct ReadRing {
    /// The ring id and the node's boot count. A power loss may drop blocks that were read before it.
    version: (RingId, u32),
    next: (BlockSequence, u64),
    entries: BTreeMap<TopicPartition, VecDeque<Journaled>>,
}

impl Journals {
    /// The valid entries of `partition` on `node` in each kind of ring, in log order.
    pub fn entries(
        &mut self,
        files: &Files<'_>,
        log_dir: &Path,
        boot: (u16, u32),
        partition: TopicPartition,
    ) -> [&[Journaled]; 2] {
        let manifest = manifest_covering(files, log_dir, partition);
        let paths = RingKind::ALL.map(|kind| {
            let manifest = manifest.as_ref()?;
            (0..manifest.ring_count).map(ShardId).find_map(|shard| {
                let ring = RingFile::of_shard(files, log_dir, manifest, shard, kind)?;
                self.read(files, &ring, boot, partition, kind)
            })
        });
        paths.map(|path| {
            path.map_or(&[][..], |path| {
                self.rings[&(boot.0, path)].entries[&partition]
                    .as_slices()
                    .0
            })
        })
    }

    /// Returns the ring's path if it has valid entries of `partition`, which are then contiguous in memory.
    fn read(
        &mut self,
        files: &Files<'_>,
        ring: &RingFile,
        (node, loss_count): (u16, u32),
        partition: TopicPartition,
        kind: RingKind,
    ) -> Option<PathBuf> {
        let (version, tail) = ((ring.header.id, loss_count), ring.tail());
        let unread = || ReadRing {
            version,
            next: tail,
            entries: BTreeMap::new(),
        };
        let read = self
            .rings
            .entry((node, ring.path.clone()))
            .or_insert_with(unread);
        if read.version != version || read.next.0 < tail.0 {
            *read = unread();
        }
        for (at, block, bytes) in ring.blocks_from(files, read.next) {
            read.next = (
                BlockSequence(block.head.sequence.0 + 1),
                at + block.size_bytes as u64,
            );
            read.add(block, &bytes);
        }
        let entries = read.entries.entry(partition).or_default();
        entries.drain(..entries.partition_point(|entry| entry.block < tail.0));
        let entries = entries.make_contiguous();
        let follows = |one: &Journaled, next: &Journaled| {
            (one.segment, one.end()) <= (next.segment, next.position + kind.repeated_bytes_max())
                && (one.segment, one.end()) < (next.segment, next.end())
        };
        if !entries.is_sorted_by(follows) {
            self.violation = Some(format!(
                "valid journal entries overlap: {partition} on node {node}, in {kind:?}"
            ));
            return None;
        }
        (!entries.is_empty()).then(|| ring.path.clone())
    }

    /// A disk has lost blocks without a reboot.
    pub fn forget(&mut self) {
        self.rings.clear();
    }

    /// Fails if entries that were read would overwrite each other, as they do after a truncation without a revoke entry.
    pub fn check(&self) -> Result<(), String> {
        self.violation.clone().map_or(Ok(()), Err)
    }
}

impl ReadRing {
    fn add(&mut self, block: Block, block_bytes: &[u8]) {
        for entry in block.entries {
            match entry {
                Entry::Append {
                    partition,
                    segment,
                    position,
                    bytes,
                } => {
                    self.entries
                        .entry(partition)
                        .or_default()
                        .push_back(Journaled {
                            block: block.head.sequence,
                            segment: segment.0,
                            position: position.0,
                            bytes: block_bytes[bytes.start_bytes..][..bytes.len_bytes].to_vec(),
                        });
                }
                Entry::Revoke(partition) => drop(self.entries.remove(&partition)),
            }
        }
    }
}
