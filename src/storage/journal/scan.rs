//! Reads the valid blocks of one ring after a crash, and decides whether an acknowledged block is missing.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::block::{Block, BlockHead, Entry};
use super::ring::{BlockSequence, HEADER_BYTES, RingHeader, RingId, RingProgress};
use corelog_base::model::FilePosition;
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES};
use corelog_io::file_error::FileError;
use corelog_io::fs::File;
use corelog_io::planted::Planted;

/// The scan ends after this many bytes without a valid block, so a nearly empty ring is read quickly.
const GAP_BYTES_MAX: u64 = 16 * 1024 * 1024;

const WINDOW_BYTES: u64 = 8 * CHUNK_BYTES_MAX as u64;

/// Why records of a ring are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RingDamage {
    #[error("the journal manifest is damaged")]
    Manifest,
    #[error("the journal manifest is missing")]
    ManifestMissing,
    #[error("the journal ring is missing")]
    Missing,
    #[error("the journal ring's header is damaged")]
    Header,
    #[error("the journal ring belongs to another broker, shard or start")]
    Foreign,
    #[error("the journal ring has {found_bytes} bytes instead of {expected_bytes}")]
    Size {
        found_bytes: u64,
        expected_bytes: u64,
    },
    #[error("journal block {} was acknowledged, and is missing or damaged", .0.0)]
    Hole(BlockSequence),
}

/// Where the bytes of an append lie in their ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InRing {
    pub block: BlockSequence,
    pub position: FilePosition,
    pub len_bytes: usize,
}

#[derive(Default)]
pub struct ScannedRing {
    /// In the order of writing.
    pub entries: Vec<Entry<InRing>>,
    pub damage: Option<RingDamage>,
}

/// `has_rebooted`: blocks that were not synced may be gone without any damage.
pub fn scan(path: &Path, id: RingId, has_rebooted: bool) -> Result<ScannedRing, FileError> {
    let (file, header) = match open(path, id)? {
        Ok(opened) => opened,
        Err(RingDamage::Missing) if Planted::MissingRingIgnored.is_here() => {
            return Ok(ScannedRing::default());
        }
        Err(damage) => {
            return Ok(ScannedRing {
                entries: Vec::new(),
                damage: Some(damage),
            });
        }
    };
    let Found { blocks, progress } =
        read_blocks(&file, &header).map_err(FileError::of("read", path))?;
    let mut hole = header.tail.sequence;
    while blocks.contains_key(&hole) {
        hole.0 += 1;
    }
    let promised_below = if has_rebooted {
        progress.synced_below
    } else {
        progress.written_below
    };
    let is_damaged = hole < promised_below;
    let is_valid = |sequence| sequence < hole || is_damaged;
    let valid = blocks.into_iter().filter(|block| is_valid(block.0));
    Ok(ScannedRing {
        entries: valid.flat_map(|(_, entries)| entries).collect(),
        damage: is_damaged.then_some(RingDamage::Hole(hole)),
    })
}

/// The oldest block that is not free, or `None` if the file is no longer that ring.
pub fn tail(path: &Path, id: RingId) -> Result<Option<BlockSequence>, FileError> {
    Ok(open(path, id)?.ok().map(|(_, header)| header.tail.sequence))
}

fn open(path: &Path, id: RingId) -> Result<Result<(File, RingHeader), RingDamage>, FileError> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(Err(RingDamage::Missing));
        }
        opened => opened.map_err(FileError::of("open", path))?,
    };
    let metadata = file.metadata().map_err(FileError::of("look up", path))?;
    let found_bytes = metadata.size_bytes();
    let mut pages = vec![0; HEADER_BYTES.min(found_bytes) as usize];
    file.read_exact_at(&mut pages, 0)
        .map_err(FileError::of("read", path))?;
    Ok(match RingHeader::decode(&pages) {
        Err(_) => Err(RingDamage::Header),
        Ok(header) if header.id != id => Err(RingDamage::Foreign),
        Ok(header) if header.size_bytes != found_bytes => Err(RingDamage::Size {
            found_bytes,
            expected_bytes: header.size_bytes,
        }),
        Ok(header) => Ok((file, header)),
    })
}

struct Found {
    blocks: BTreeMap<BlockSequence, Vec<Entry<InRing>>>,
    /// The most that the header or a block reports.
    progress: RingProgress,
}

/// Looks for a block on every page, from the tail on, so that the blocks after a damaged one are found too.
fn read_blocks(file: &File, header: &RingHeader) -> io::Result<Found> {
    let mut found = Found {
        blocks: BTreeMap::new(),
        progress: header.progress,
    };
    let is_live = |head: &BlockHead| {
        let is_ours = head.ring == header.id || Planted::StaleLapReplayed.is_here();
        is_ours && head.sequence >= header.tail.sequence
    };
    let (mut window, mut window_start) = (Vec::new(), 0);
    let mut position = header.position_of(header.tail).0;
    let (mut scanned_bytes, mut gap_bytes) = (0, 0);
    while scanned_bytes < header.capacity_bytes() && gap_bytes < GAP_BYTES_MAX {
        let needed_end = header.size_bytes.min(position + CHUNK_BYTES_MAX as u64);
        if position < window_start || needed_end > window_start + window.len() as u64 {
            window.resize(WINDOW_BYTES.min(header.size_bytes - position) as usize, 0);
            file.read_exact_at(&mut window, position)?;
            window_start = position;
        }
        let bytes = &window[(position - window_start) as usize..];
        let step_bytes = if let Some(block) = Block::decode(bytes, is_live) {
            gap_bytes = 0;
            let size_bytes = block.size_bytes;
            found.add(block, position);
            size_bytes as u64
        } else {
            gap_bytes += PAGE_BYTES as u64;
            PAGE_BYTES as u64
        };
        scanned_bytes += step_bytes;
        position += step_bytes;
        if position >= header.size_bytes {
            position = HEADER_BYTES;
        }
    }
    Ok(found)
}

impl Found {
    fn add(&mut self, block: Block, block_position: u64) {
        let (known, reported) = (self.progress, block.head.progress);
        self.progress = RingProgress {
            written_below: known.written_below.max(reported.written_below),
            synced_below: known.synced_below.max(reported.synced_below),
        };
        let entries = block.entries.into_iter().map(|entry| match entry {
            Entry::Append {
                partition,
                segment,
                position,
                bytes,
            } => Entry::Append {
                partition,
                segment,
                position,
                bytes: InRing {
                    block: block.head.sequence,
                    position: FilePosition(block_position + bytes.start_bytes as u64),
                    len_bytes: bytes.len_bytes,
                },
            },
            Entry::Revoke(partition) => Entry::Revoke(partition),
        });
        self.blocks.insert(block.head.sequence, entries.collect());
    }
}
