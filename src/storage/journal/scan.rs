//! Finds the valid blocks of one journal ring file after a crash, and decides whether an acknowledged block is missing. Entries go to a
//! callback as they are read, so a scan's memory use depends only on the amount of damage.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::ack_buffers;
use super::block::{Block, InBlock};
use super::damaged_block::{self, DamagedBlock};
use super::entry::Entry;
use super::read_bytes::{InRing, ReadBytes, Trust};
use super::ring::{
    BlockHead, BlockSequence, HEADER_BYTES, RingHeader, RingId, RingPlace, RingProgress,
};
use super::salvage::orphans::Claims;
use super::salvage::salvaged::{LostBytes, Piece, Salvaged};
use super::salvage::{DamagedRing, Span};
use super::window::Window;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;
use corelog_io::planted::Planted;

/// The scan of an undamaged ring ends after this many bytes without a block, so a nearly empty ring is read quickly.
const GAP_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Why records in a journal ring file are lost.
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

/// Journal blocks that are adjacent in the file and have consecutive sequence numbers. An undamaged ring file has at most two such runs.
#[derive(Clone, Debug)]
struct Run {
    blocks: Range<BlockSequence>,
    positions: Range<u64>,
    trust: Trust,
    is_cut_short: bool,
}

#[derive(Debug)]
pub struct ScannedRing {
    pub path: PathBuf,
    pub id: RingId,
    pub damage: Option<RingDamage>,
    /// The runs of valid, complete blocks, in the order of writing.
    runs: Vec<Run>,
    salvaged: Salvaged,
    /// The sequence number of the first block that is not intact.
    intact_below: BlockSequence,
    /// An upper bound on the trust of every entry in this ring file.
    trust: Trust,
    /// Set for an ack buffer that has fewer blocks than its ring's header reports.
    is_outdated: bool,
    /// Acknowledged blocks are missing or beyond correction.
    pub has_lost_blocks: bool,
}

impl ScannedRing {
    /// Scans a journal ring file, and passes its valid entries to `on_entry` in the order of writing. If `has_lost_unsynced`, unsynced blocks may be
    /// missing without counting as damage. `trust` says how reliable `id` is, and caps the trust of all entries.
    pub fn scan(
        path: PathBuf,
        (id, trust): (RingId, Trust),
        has_lost_unsynced: bool,
        mut on_entry: impl FnMut(Entry<ReadBytes<'_>>),
    ) -> Result<Self, FileError> {
        let mut ring = Self::empty(path, (id, trust));
        let Some(mut window) = Window::open(&ring.path)? else {
            ring.damage = (!Planted::MissingRingIgnored.is_here()).then_some(RingDamage::Missing);
            return Ok(ring);
        };
        let header = ring.check_header(window.size_bytes)?;
        let promised_below = |progress: RingProgress| {
            if has_lost_unsynced {
                progress.synced_below
            } else {
                progress.written_below
            }
        };
        let (mut progress, mut hole) = (header.progress, header.tail.sequence);
        let mut position = header.position_of(header.tail).0;
        let (mut scanned_bytes, mut gap_bytes) = (0, 0);
        // Look for a block on every page, starting at the oldest block still needed (the tail), so that blocks after a damaged one are found too.
        while scanned_bytes < header.capacity_bytes()
            && (gap_bytes < GAP_BYTES_MAX
                || ring.damage.is_some()
                || hole < promised_below(progress))
        {
            let bytes = window.at(position)?;
            let found = ring.block_at(bytes, position, header.tail.sequence);
            gap_bytes += PAGE_BYTES as u64;
            // If the file is shorter than its header says, skip the missing part in one step.
            let mut step_bytes = if bytes.is_empty() {
                header.size_bytes - position
            } else {
                PAGE_BYTES as u64
            };
            if let Some(found) = found {
                step_bytes = found.run.positions.end - position;
                if let Some(reported) = found.progress {
                    gap_bytes = 0;
                    progress.written_below = progress.written_below.max(reported.written_below);
                    progress.synced_below = progress.synced_below.max(reported.synced_below);
                }
                // Pass a block's entries to `on_entry` right away if it and all earlier blocks are intact, because it is then valid whatever follows.
                // So most files are read only once.
                if found.run.blocks.start == hole && found.run.trust == Trust::Intact {
                    found.pass_on(bytes, &ring, &mut on_entry);
                    hole.0 += 1;
                }
                ring.add(found.run);
            }
            scanned_bytes = step_bytes.saturating_add(scanned_bytes);
            position += step_bytes;
            if position >= header.size_bytes {
                position = HEADER_BYTES;
            }
        }
        ring.intact_below = hole;
        ring.has_lost_blocks = ring.keep_valid(header.tail.sequence, promised_below(progress));
        if ring.has_lost_blocks {
            ring.salvage(&mut window, header, promised_below(progress))?;
        }
        ring.read_runs(&mut window, hole, &mut |entry| {
            on_entry(entry);
            true
        })?;
        Ok(ring)
    }

    fn empty(path: PathBuf, (id, trust): (RingId, Trust)) -> Self {
        Self {
            path,
            id,
            damage: None,
            runs: Vec::new(),
            salvaged: Salvaged::default(),
            intact_below: BlockSequence(u64::MAX),
            trust,
            is_outdated: false,
            has_lost_blocks: false,
        }
    }

    /// Like [`Self::scan`], but for the ack buffer (the page-cache file of unwritten log bytes) at `path`. `ring_path` is the same shard's journal.
    pub fn scan_ack_buffer(
        (path, ring_path): (PathBuf, &Path),
        (id, trust): (RingId, Trust),
        has_lost_unsynced: bool,
        on_entry: impl FnMut(Entry<ReadBytes<'_>>),
    ) -> Result<Self, FileError> {
        // Read the journal ring's header first. A running broker advances both headers, so the other order could make the buffer look stale.
        let pages = bad_sectors::read(ring_path, HEADER_BYTES)?.unwrap_or_default();
        let own_ring = RingHeader::decode(&pages)
            .ok()
            .filter(|ring| ring.id.of_ack_buffer() == id);
        let reported_below = own_ring.map(|ring| ring.buffered_below(&pages));
        let header = header(&path)?.filter(|header| header.id == id);
        if has_lost_unsynced {
            let size_bytes = Window::open(&path)?.map(|window| window.size_bytes);
            return match header.filter(|header| Some(header.size_bytes) == size_bytes) {
                Some(_) => Self::scan(path, (id, trust), has_lost_unsynced, on_entry),
                None => Ok(Self::empty(path, (id, trust))),
            };
        }
        let stored_below = header.map(|header| header.progress.written_below);
        let stale_from = stored_below.filter(|below| Some(*below) < reported_below);
        let trust = stale_from.map_or(trust, |_| Trust::Unverified);
        let mut buffer = Self::scan(path, (id, trust), has_lost_unsynced, on_entry)?;
        buffer.damage = buffer.damage.or(stale_from.map(RingDamage::Hole));
        buffer.is_outdated = stale_from.is_some();
        Ok(buffer)
    }

    /// Whether blocks may be gone without a trace, so that nothing bounds the offsets that they had.
    pub fn has_unbounded_loss(&self) -> bool {
        match self.damage {
            None => false,
            Some(RingDamage::Hole(_)) => self.is_outdated,
            Some(RingDamage::Header) => self.runs.is_empty(),
            Some(RingDamage::Size {
                found_bytes,
                expected_bytes,
            }) => found_bytes < expected_bytes,
            Some(
                RingDamage::Missing
                | RingDamage::Foreign
                | RingDamage::Manifest
                | RingDamage::ManifestMissing,
            ) => true,
        }
    }

    /// Removes the damaged blocks from `runs`, and stores the entries that can be salvaged from them in `salvaged`.
    fn salvage(
        &mut self,
        window: &mut Window,
        header: RingHeader,
        promised_below: BlockSequence,
    ) -> Result<(), FileError> {
        let span = |run: &Run| Span {
            blocks: run.blocks.clone(),
            positions: run.positions.clone(),
        };
        let heads = self
            .runs
            .extract_if(.., |run| run.trust == Trust::Unverified);
        let heads: Vec<_> = heads.map(|run| span(&run)).collect();
        let known = self.runs.iter().map(|run| (run.blocks.start, span(run)));
        let ring = DamagedRing {
            window,
            header,
            is_ack_buffer: ack_buffers::is_ack_buffer(&self.path),
            is_tail_known: !matches!(self.damage, Some(RingDamage::Header | RingDamage::Foreign)),
            promised_below,
            known: known.collect(),
        };
        self.salvaged = ring.salvage(&heads)?;
        if let Some(mut claims) = Claims::new(&self.salvaged) {
            self.read_runs(window, header.tail.sequence, &mut |entry| {
                claims.on_entry(entry);
                true
            })?;
            claims.settle(&mut self.salvaged);
        }
        Ok(())
    }

    pub fn lost_bytes(&self) -> &[LostBytes] {
        &self.salvaged.lost
    }

    /// Reads the ring file's header and records any damage. Without a valid header the tail is unknown, so this returns a substitute that makes
    /// the scan cover the whole file, including blocks that were already freed.
    fn check_header(&mut self, found_bytes: u64) -> Result<RingHeader, FileError> {
        self.damage = Some(match header(&self.path)? {
            Some(header) if header.id == self.id => {
                self.damage = (header.size_bytes != found_bytes).then_some(RingDamage::Size {
                    found_bytes,
                    expected_bytes: header.size_bytes,
                });
                return Ok(header);
            }
            Some(_) => RingDamage::Foreign,
            None => RingDamage::Header,
        });
        self.trust = Trust::Unverified;
        let size_bytes = found_bytes.max(HEADER_BYTES + 1);
        Ok(RingHeader {
            id: self.id,
            size_bytes: size_bytes.next_multiple_of(PAGE_BYTES as u64),
            tail: RingPlace::default(),
            progress: RingProgress::default(),
        })
    }

    fn block_at(&self, bytes: &[u8], position: u64, tail: BlockSequence) -> Option<FoundBlock> {
        let is_live = |head: &BlockHead| {
            let is_ours = head.ring == self.id || Planted::StaleLapReplayed.is_here();
            is_ours && (tail..BlockSequence(u64::MAX)).contains(&head.sequence)
        };
        let run = |sequence: BlockSequence, size_bytes: usize, trust| Run {
            blocks: sequence..BlockSequence(sequence.0 + 1),
            positions: position..position + size_bytes as u64,
            trust,
            is_cut_short: false,
        };
        let whole = |block: Block, trust, corrected| FoundBlock {
            run: run(block.head.sequence, block.size_bytes, trust),
            progress: Some(block.head.progress),
            entries: block.entries,
            corrected,
        };
        if let Some(block) = Block::decode(bytes, is_live) {
            return Some(whole(block, Trust::Intact, None));
        }
        if let Some((block, bytes)) = damaged_block::corrected(bytes, self.id, is_live) {
            return Some(whole(block, Trust::Corrected, Some(bytes)));
        }
        let block = DamagedBlock::at(bytes, self.id)
            .filter(|block| (tail..BlockSequence(u64::MAX)).contains(&block.sequence))?;
        Some(FoundBlock {
            run: Run {
                is_cut_short: block.is_cut_short(),
                ..run(block.sequence, PAGE_BYTES, Trust::Unverified)
            },
            progress: None,
            entries: Vec::new(),
            corrected: None,
        })
    }

    fn add(&mut self, run: Run) {
        match self.runs.last_mut() {
            Some(last)
                if (last.trust, run.trust) == (Trust::Intact, Trust::Intact)
                    && (last.blocks.end, last.positions.end)
                        == (run.blocks.start, run.positions.start) =>
            {
                (last.blocks.end, last.positions.end) = (run.blocks.end, run.positions.end);
            }
            _ => self.runs.push(run),
        }
    }

    /// Drops the blocks after the first torn or missing block, as never acknowledged. If acknowledged entries are lost, keeps the later blocks
    /// instead, and returns true.
    fn keep_valid(&mut self, tail: BlockSequence, promised_below: BlockSequence) -> bool {
        self.runs.sort_by_key(|run| run.blocks.start);
        let first_missing = |trust| {
            let runs = self.runs.iter().filter(|run| run.trust >= trust);
            runs.fold(tail, |next, run| {
                if run.blocks.start == next {
                    run.blocks.end
                } else {
                    next
                }
            })
        };
        let (damaged, hole) = (
            first_missing(Trust::Intact),
            first_missing(Trust::Corrected),
        );
        if damaged < promised_below {
            self.damage.get_or_insert(RingDamage::Hole(damaged));
        }
        let has_lost = self
            .damage
            .is_some_and(|damage| hole < promised_below || !matches!(damage, RingDamage::Hole(_)));
        self.runs.retain(|run| match run.trust {
            // Keep a damaged block only if it was acknowledged or the file ends in it. The unwritten sectors of a torn block hold stale entries.
            Trust::Continuation | Trust::Unverified | Trust::Summarized => {
                has_lost && (run.blocks.start < promised_below || run.is_cut_short)
            }
            Trust::Corrected | Trust::Intact => has_lost || run.blocks.start < hole,
        });
        has_lost
    }

    /// Rereads the valid entries, starting at block `from`, until `on_entry` returns false. Fails if the file has changed since the scan.
    pub fn read(
        &self,
        from: BlockSequence,
        mut on_entry: impl FnMut(Entry<ReadBytes<'_>>) -> bool,
    ) -> Result<(), FileError> {
        let changed = || FileError::of("read again", &self.path)(io::ErrorKind::InvalidData.into());
        let mut window = Window::open(&self.path)?.ok_or_else(changed)?;
        let is_complete = self.read_runs(&mut window, from, &mut on_entry)?;
        // Drop the file's pages from the page cache: nothing reads them again, and they count against the cgroup's memory limit.
        window.drop_cached_pages();
        if is_complete { Ok(()) } else { Err(changed()) }
    }

    /// Passes the valid and salvaged entries from block `from` on to `on_entry`. Returns false if a block has disappeared since the scan,
    /// which can happen while a tool reads the journal of a running broker.
    fn read_runs(
        &self,
        window: &mut Window,
        from: BlockSequence,
        on_entry: &mut impl FnMut(Entry<ReadBytes<'_>>) -> bool,
    ) -> Result<bool, FileError> {
        let count_below = |block| {
            self.salvaged
                .entries
                .partition_point(|(place, _)| place.block < block)
        };
        let mut passed_count = count_below(from);
        for run in self.runs.iter().filter(|run| run.blocks.end > from) {
            let before = passed_count..count_below(run.blocks.start).max(passed_count);
            passed_count = before.end;
            self.read_salvaged(window, &self.salvaged.entries[before], on_entry)?;
            let mut position = run.positions.start;
            while position < run.positions.end {
                let bytes = window.at(position)?;
                let found = self.block_at(bytes, position, run.blocks.start);
                let Some(found) = found.filter(|found| {
                    found.run.trust == run.trust && found.run.blocks.end <= run.blocks.end
                }) else {
                    return Ok(false);
                };
                let mut continues = true;
                if found.run.blocks.start >= from {
                    found.pass_on(bytes, self, &mut |entry| continues &= on_entry(entry));
                }
                if !continues {
                    return Ok(true);
                }
                position = found.run.positions.end;
            }
        }
        self.read_salvaged(window, &self.salvaged.entries[passed_count..], on_entry)?;
        Ok(true)
    }

    fn read_salvaged(
        &self,
        window: &mut Window,
        entries: &[(InRing, Entry<Piece>)],
        on_entry: &mut impl FnMut(Entry<ReadBytes<'_>>) -> bool,
    ) -> Result<(), FileError> {
        for &(place, entry) in entries {
            let bytes = window.at(place.position.0)?;
            on_entry(entry.with_bytes(|piece| ReadBytes {
                place,
                trust: self.trust.min(piece.trust),
                bytes: bytes.get(..piece.len_bytes).unwrap_or_default(),
                log_end: piece.log_end,
                follows_damage: true,
            }));
        }
        Ok(())
    }

    /// Returns the disk space outside the valid blocks to the file system, so that replay can use it on a full disk. A damaged ring file is
    /// left as it is.
    pub fn release_free_space(&self) -> io::Result<()> {
        if self.damage.is_some() || self.trust != Trust::Intact {
            return Ok(());
        }
        let file = File::options().write(true).open(&self.path)?;
        let size_bytes = file.metadata()?.size_bytes();
        let mut used: Vec<_> = self.runs.iter().map(|run| run.positions.clone()).collect();
        used.push(size_bytes..size_bytes);
        used.sort_by_key(|positions| positions.start);
        let mut free_from = HEADER_BYTES;
        for positions in used {
            if free_from < positions.start {
                file.deallocate(free_from..positions.start)?;
            }
            free_from = positions.end;
        }
        Ok(())
    }
}

struct FoundBlock {
    run: Run,
    /// Which earlier blocks were written and synced, according to this block's header. `None` if the block is damaged and cannot be trusted.
    progress: Option<RingProgress>,
    entries: Vec<Entry<InBlock>>,
    corrected: Option<Vec<u8>>,
}

impl FoundBlock {
    fn pass_on(
        &self,
        stored: &[u8],
        ring: &ScannedRing,
        on_entry: &mut impl FnMut(Entry<ReadBytes<'_>>),
    ) {
        let block = self.corrected.as_deref().unwrap_or(stored);
        for entry in &self.entries {
            on_entry(entry.with_bytes(|in_block| ReadBytes {
                place: InRing {
                    block: self.run.blocks.start,
                    position: FilePosition(self.run.positions.start + in_block.start_bytes as u64),
                },
                trust: ring.trust.min(self.run.trust),
                bytes: &block[in_block.start_bytes..][..in_block.len_bytes],
                log_end: None,
                follows_damage: self.run.blocks.start > ring.intact_below,
            }));
        }
    }
}

/// Reads the header of a journal ring file. Returns `None` if the file has no valid header.
pub fn header(path: &Path) -> Result<Option<RingHeader>, FileError> {
    let pages = bad_sectors::read(path, HEADER_BYTES)?;
    Ok(pages.and_then(|pages| RingHeader::decode(&pages).ok()))
}
