//! Salvage: keeps every intact batch of a damaged log that has no other replica.
//!
//! ```text
//! damaged    | 0..9 | 10..19 damaged | 20..29 | (30..39 missing) | 40..49 | torn
//! salvaged   | 0..9 | 10..19 empty   | 20..29 | 30..39 empty     | 40..49 |          and a new, empty segment at 50
//! ```
//!
//! Empty batches take the lost offsets, as they do after compaction, so that no offset is used twice and no consumer stops at the damage.
//! Each damaged segment is rewritten, and its original is kept in `__set_aside/`. The result is an ordinary log, which recovery then reads in full.
//!
//! A crash also leaves bad batches with good ones after them. Such a log must end at the first bad batch, as a prefix of what was
//! appended. `walk` tells the two cases apart, and `transactions` settles the transactions whose markers may be lost.
//!
//! After a crash during a salvage: before the salvage has written its checkpoint, the log is unchanged. That checkpoint puts the whole log
//! below the recovery point, so replay of the journal (the write-ahead log) no longer writes to it, and the next start salvages the remaining
//! segments. That start has no producer snapshot, so it aborts each transaction whose marker is still lost.

pub(super) mod damaged_log;
mod piece;
mod segment_bytes;
mod splice;
#[cfg(test)]
mod tests;
mod transactions;
mod walk;

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;

use super::long_scans::LongScans;
use super::scan::ScanStart;
use crate::checkpoint::{PartitionCheckpoint, RecoveryPoint};
use crate::cleaner::swap::cleaned_log_path;
use crate::directory::partition_files;
use crate::loss_marks::LossMark;
use crate::segment::segment_name::log_path;
use crate::set_aside::SetAside;
use corelog_base::model::{FilePosition, LeaderEpoch, Offset};
use corelog_io::clock::Clock;
use corelog_io::disk::FileSystemSpace;
use corelog_io::file_error::{FileError, SALVAGE};
use corelog_io::fs::{self, File};
use corelog_io::{atomic_file, dir, fault_point};
use damaged_log::DamagedLog;
use piece::Piece;
use segment_bytes::SegmentBytes;
use splice::{Splice, empty_batch};
use transactions::Transactions;
use walk::Walk;

const SET_ASIDE_REASON: &str = "the segment is damaged, and was rewritten with its intact batches";

/// The rewritten segments of a log. They are synced, but not in place yet.
pub(super) struct Salvage<'a> {
    log: DamagedLog<'a>,
    segments: BTreeMap<Offset, Vec<Splice>>,
    lost: Vec<Range<Offset>>,
    /// Where the last intact or replaced batch ends.
    end: ScanStart,
}

impl<'a> DamagedLog<'a> {
    /// Whether the log is damaged at or after `from`, and not just torn. Reads little if a torn write is at `from`.
    pub fn is_damaged_after(self, from: ScanStart) -> Result<bool, FileError> {
        let mut walk = Walk::new(self, from)?;
        while let Some(piece) = walk.next_piece()? {
            if !matches!(piece, Piece::Batch { repair: None, .. }) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads the whole log, and rewrites its damaged segments under temporary names. `None` if there are none. An error changes nothing.
    pub fn rewrite(self, now_ns: u64, scans: &LongScans) -> Result<Option<Salvage<'a>>, FileError> {
        let Some(&first_segment) = self.files.segments.keys().next() else {
            return Ok(None);
        };
        scans.begin(self.dir, self.files.segments.values())?;
        let start = ScanStart::of_segment(first_segment, LeaderEpoch::UNKNOWN);
        let mut transactions = Transactions::read(self, now_ns)?;
        let mut segments: BTreeMap<Offset, Vec<Splice>> = BTreeMap::new();
        let mut walk = Walk::new(self, start)?;
        while let Some(piece) = walk.next_piece()? {
            match piece {
                Piece::Batch {
                    header,
                    marker,
                    repair,
                    ..
                } => {
                    scans.advance(self.dir, header.size_bytes() as u64)?;
                    transactions.on_batch(&header, marker);
                    if let Some(repair) = repair {
                        segments
                            .entry(walk.place().segment)
                            .or_default()
                            .push(repair);
                    }
                }
                Piece::Hole(hole) => transactions.on_hole(hole),
            }
        }
        let (end, mut lost) = (walk.place(), Vec::new());
        let (holes, dropped) = transactions.finish();
        for (hole, with) in holes {
            lost.push(hole.offsets);
            let splice = Splice {
                bytes: hole.bytes,
                with,
            };
            segments.entry(hole.segment).or_default().push(splice);
        }
        let mut walk = Walk::new(self, start)?;
        while !dropped.is_empty()
            && let Some(piece) = walk.next_piece()?
        {
            scans.advance(self.dir, 0)?;
            if let Piece::Batch {
                header, position, ..
            } = piece
                && dropped.iter().any(|transaction| transaction.has(&header))
            {
                let offsets = header.base_offset..header.next_offset();
                let splices = segments.entry(walk.place().segment).or_default();
                splices.retain(|repair| repair.bytes.start != position || repair.bytes.is_empty());
                splices.push(Splice {
                    bytes: position..position + header.size_bytes() as u64,
                    with: empty_batch(offsets.clone(), header.leader_epoch),
                });
                lost.push(offsets);
            }
        }
        for splices in segments.values_mut() {
            splices.sort_by_key(|splice| (splice.bytes.start, splice.bytes.end));
        }
        let salvage = Salvage {
            log: self,
            segments,
            lost,
            end,
        };
        if let Err(error) = salvage.write_segments() {
            salvage.discard();
            return Err(error);
        }
        Ok((!salvage.segments.is_empty()).then_some(salvage))
    }
}

impl Salvage<'_> {
    fn write_segments(&self) -> Result<(), FileError> {
        self.check_room()?;
        for (&segment, splices) in &self.segments {
            let path = cleaned_log_path(self.log.dir, segment);
            let mut source = SegmentBytes::open(log_path(self.log.dir, segment))?;
            let created = fault_point::growth(|| File::create(&path));
            let mut file = created.map_err(FileError::of("create", &path))?;
            let mut write = |bytes: &[u8]| {
                fault_point::growth(|| file.write_all(bytes)).map_err(FileError::of("write", &path))
            };
            let mut position = 0;
            for splice in splices {
                source.for_each_part(position..splice.bytes.start, &mut write)?;
                write(&splice.with)?;
                position = splice.bytes.end;
            }
            let is_last = segment == self.end.segment;
            let end = if is_last {
                self.end.position.0
            } else {
                source.size_bytes()
            };
            source.for_each_part(position..end, &mut write)?;
            fault_point::change(|| file.sync_all()).map_err(FileError::of("sync", &path))?;
        }
        Ok(())
    }

    /// Fails with ENOSPC if the rewritten segments will not fit, so that a hopeless copy does not fill the disk for the other partitions.
    fn check_room(&self) -> Result<(), FileError> {
        let (dir, sizes) = (self.log.dir, &self.log.files.segments);
        let rewritten = self
            .segments
            .keys()
            .filter_map(|segment| sizes.get(segment));
        let space = FileSystemSpace::of(dir).map_err(FileError::of("measure", dir))?;
        if rewritten.sum::<u64>() > space.free_bytes {
            let full = std::io::Error::from_raw_os_error(libc::ENOSPC);
            return Err(FileError::of(SALVAGE, dir)(full));
        }
        Ok(())
    }

    /// Removes the temporary files of the rewritten segments. Errors are ignored, because the next recovery removes what is left.
    fn discard(&self) {
        for &segment in self.segments.keys() {
            let _ = atomic_file::remove(&cleaned_log_path(self.log.dir, segment));
        }
    }

    /// Replaces the damaged segments with the rewritten ones, and keeps the originals in `__set_aside/`.
    pub fn commit(self) -> Result<(), FileError> {
        self.replace_segments().inspect_err(|_| self.discard())?;
        let path = self.log.dir.display();
        for offsets in &self.lost {
            let last = offsets.end.plus(-1);
            tracing::error!(%path, first = %offsets.start, %last, "records are lost to damage and have no other replica; consumers skip their offsets");
        }
        Ok(())
    }

    fn replace_segments(&self) -> Result<(), FileError> {
        let DamagedLog {
            dir,
            files,
            checkpoint,
            partition,
            ..
        } = self.log;
        let (end, set_aside) = (self.end, SetAside::of_partition(dir));
        // Save the bytes after the last batch of the last segment. That segment becomes a sealed one, and will be truncated there.
        if !self.segments.contains_key(&end.segment) && end.next_offset > end.segment {
            let reason = "the bytes follow the last batch of a damaged log";
            set_aside.copy_tail(&log_path(dir, end.segment), end.position, reason)?;
        }
        let unsynced_from = checkpoint.map_or(Offset::ZERO, |stored| stored.recovery_point.segment);
        for (&segment, _) in files.segments.range(unsynced_from..) {
            partition_files::sync_segment(dir, segment, FilePosition::ZERO)?;
        }
        // Set the damaged segments aside before the producer snapshot is removed. If that step fails, the next attempt then still has the
        // snapshot, from which it learns how each transaction ended.
        for &segment in self.segments.keys() {
            if files
                .segments
                .get(&segment)
                .is_some_and(|size_bytes| *size_bytes > 0)
            {
                set_aside.link_file(&log_path(dir, segment), SET_ASIDE_REASON)?;
            }
        }
        // An open transaction may lose batches here, or be aborted. The mark makes its coordinator refuse the commit.
        LossMark::Damage(Clock::system().now()).create(dir)?;
        partition_files::create_if_missing(dir, end.next_offset)?;
        partition_files::remove_producers(dir, end.next_offset)?;
        dir::sync_dir(dir)?;
        // Force a full scan: `producer_count: 1` refers to a producer snapshot that does not exist. So every recovery distrusts this
        // checkpoint and reads the whole log, until one of them finishes and replaces the checkpoint.
        let recovery_point = RecoveryPoint {
            producer_count: 1,
            ..RecoveryPoint::segment_start(end.next_offset, end.leader_epoch)
        };
        PartitionCheckpoint {
            partition,
            log_start_offset: self.log.log_start,
            recovery_point,
            high_watermark: recovery_point.mark(),
        }
        .write(dir)?;
        for &segment in self.segments.keys() {
            let (rewritten, path) = (cleaned_log_path(dir, segment), log_path(dir, segment));
            fault_point::growth(|| fs::rename(&rewritten, &path))
                .map_err(FileError::of("rename", &rewritten))?;
            dir::sync_dir(dir)?;
        }
        Ok(())
    }
}
