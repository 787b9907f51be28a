use std::path::{Path, PathBuf};

use corelog_base::model::{FilePosition, LeaderEpoch, Offset, TimestampMs};
use corelog_base::record::records::{RecordReader, RecordsError};
use corelog_base::record::{DecompressionLimits, RecordBatchHeader, TimestampType};

use super::checkpoint::{CheckpointDamage, PartitionCheckpoint, RecoveryPoint};
use super::directory::partition_files::PartitionFiles;
use super::index::index_check::IndexCheck;
use super::journal::overlay::PartitionOverlay;
use super::leader_epochs::{LEADER_EPOCHS_FILE, LeaderEpochs};
use super::local_start::LocalStart;
use super::producers::producer_snapshot;
use super::recovery::scan::{BadBatch, ScanStart};
use super::recovery::sealed_scan::scan_sealed;
use super::segment::segment_name::{SegmentFileKind, SegmentFileName};
use super::segment::segment_walk::{Found, SegmentWalk};
use super::transactions::index_check::TransactionCheck;
use crate::directory::file_names::LOCAL_START_FILE;
use crate::problem::{Fault, Problem};
use corelog_io::file_error::FileError;

/// The result of a verification: how much was checked, and every problem that was found.
#[derive(Debug, Default)]
pub struct Verification {
    pub segment_count: u64,
    pub batch_count: u64,
    /// How many of the batches in `batch_count` are only in the journal (the write-ahead log), and not yet in a segment file.
    pub journal_batch_count: u64,
    pub record_count: u64,
    pub bytes: u64,
    pub problems: Vec<Problem>,
}

/// Verifies a whole partition, including the bytes that are only in the journal: every batch and its CRC, the batch order across segments,
/// leader epochs, each segment's indexes, and the state files. If `records` is set, also verifies every record.
pub fn verify_partition(
    dir: &Path,
    overlay: PartitionOverlay,
    records: bool,
) -> Result<Verification, FileError> {
    let mut verifier = Verifier::new(dir, overlay, records)?;
    let bases: Vec<Offset> = verifier.files.segments.keys().copied().collect();
    let (files, expected) = (&verifier.files, verifier.local_start);
    // Report it if the first local segments of a tiered log are missing. That needs a checkpoint: without the log start offset stored there,
    // the segments may just have been deleted by retention.
    let is_tiered = files.has_local_start || !files.roll_snapshots.is_empty();
    if let Some(&first) = bases.first()
        && first > expected
        && is_tiered
        && verifier.point.is_some()
    {
        let path = verifier.path(first, SegmentFileKind::Log);
        let fault = Fault::Gap {
            next_segment: first,
        };
        verifier.report(path, FilePosition::ZERO, expected, fault);
    }
    let mut log_end = None;
    for &base_offset in &bases {
        log_end = Some((base_offset, verifier.segment(base_offset)?));
        if verifier.has_lost_tail {
            break;
        }
    }
    if let Some((segment, (position, offset))) = log_end
        && offset < verifier.synced_end()
    {
        let recovery_point = verifier.synced_end();
        let fault = Fault::BelowRecoveryPoint { recovery_point };
        let point_segment = verifier.point.map(|point| point.segment);
        let path = verifier.path(
            segment.max(point_segment.unwrap_or_default()),
            SegmentFileKind::Log,
        );
        verifier.report(path, position, offset, fault);
    }
    Ok(verifier.found)
}

/// Verifies one segment of a partition, its indexes, and the parts of the state files that refer to it.
pub fn verify_segment(
    dir: &Path,
    base_offset: Offset,
    overlay: PartitionOverlay,
    records: bool,
) -> Result<Verification, FileError> {
    let mut verifier = Verifier::new(dir, overlay, records)?;
    verifier.segment(base_offset)?;
    Ok(verifier.found)
}

struct Verifier<'a> {
    dir: &'a Path,
    records: bool,
    files: PartitionFiles,
    overlay: PartitionOverlay,
    point: Option<RecoveryPoint>,
    /// The first offset that must be on the local disk: the log start offset, or the local start offset of a tiered log if that is higher.
    local_start: Offset,
    epochs: Option<LeaderEpochs>,
    /// The leader epoch of the previous batch, which may be in an earlier segment.
    leader_epoch: LeaderEpoch,
    /// Whether compaction caused the gaps in the current segment. `None` until this is first needed.
    is_cleaned: Option<bool>,
    transactions: TransactionCheck,
    /// A power loss has dropped an unsynced write. The log ends there, and recovery will drop the rest.
    has_lost_tail: bool,
    found: Verification,
}

impl<'a> Verifier<'a> {
    fn new(dir: &'a Path, overlay: PartitionOverlay, records: bool) -> Result<Self, FileError> {
        let mut files = PartitionFiles::list(dir)?;
        for segment in overlay.segments() {
            files.segments.entry(segment).or_default();
        }
        let mut verifier = Self {
            dir,
            records,
            files,
            overlay,
            point: None,
            local_start: Offset::ZERO,
            epochs: None,
            leader_epoch: LeaderEpoch::UNKNOWN,
            is_cleaned: None,
            transactions: TransactionCheck::default(),
            has_lost_tail: false,
            found: Verification::default(),
        };
        verifier.read_state()?;
        Ok(verifier)
    }

    /// Reads the state files. A missing file is normal in a new partition, but a damaged file is reported.
    fn read_state(&mut self) -> Result<(), FileError> {
        match PartitionCheckpoint::read(self.dir)? {
            Ok(checkpoint) => {
                self.point = Some(checkpoint.recovery_point);
                self.local_start = checkpoint.log_start_offset;
            }
            Err(CheckpointDamage::Missing) => {}
            Err(damage) => self.report_state(super::checkpoint::CHECKPOINT_FILE, damage.into()),
        }
        match LocalStart::read(self.dir, &self.files)? {
            Some(Ok(start)) => self.local_start = self.local_start.max(start.offset),
            None => {}
            Some(Err(damage)) => {
                self.report_state(LOCAL_START_FILE, Fault::Checkpoint(damage.into()))
            }
        }
        match LeaderEpochs::read(self.dir)? {
            Some(Ok(epochs)) => self.epochs = Some(epochs),
            None => {}
            Some(Err(damage)) => self.report_state(LEADER_EPOCHS_FILE, damage.into()),
        }
        let snapshot = self.point.filter(|point| point.producer_count > 0);
        if let Some(point) = snapshot {
            match producer_snapshot::read(self.dir, point.offset, 0)? {
                Ok(state) => {
                    self.transactions = TransactionCheck::new(
                        state.transactions().aborted(),
                        self.local_start..point.offset,
                    );
                }
                Err(damage) => {
                    let name = SegmentFileName::new(point.offset, SegmentFileKind::Producers);
                    self.report_state(&name.to_string(), damage.into());
                }
            }
        }
        Ok(())
    }

    /// Verifies one segment and its indexes. Returns the position and the offset at which its batches end.
    fn segment(&mut self, base_offset: Offset) -> Result<(FilePosition, Offset), FileError> {
        let path = self.path(base_offset, SegmentFileKind::Log);
        let after = (
            std::ops::Bound::Excluded(base_offset),
            std::ops::Bound::Unbounded,
        );
        let next_segment = self
            .files
            .segments
            .range(after)
            .next()
            .map(|(&base, _)| base);
        let saved = self.point.filter(|point| point.segment == base_offset);
        let is_sealed = next_segment.is_some() && !self.may_await_seal(base_offset);
        let mut indexes = IndexCheck::load(
            self.dir,
            base_offset,
            next_segment.filter(|_| is_sealed),
            saved.map(|point| point.index_lengths),
        )?;
        let mut walk = SegmentWalk::open(&path, self.overlay.take(base_offset))?;
        self.is_cleaned = None;
        let mut end = (FilePosition::ZERO, base_offset);
        while let Some((position, found)) = walk.read_next()? {
            if self.may_lose(end.1, is_sealed) && walk.lacks_write(position, found, end.1) {
                self.has_lost_tail = true;
                break;
            }
            // A crash may interrupt the last write after the recovery point. Recovery truncates that batch, and it is no damage.
            let is_tail = next_segment.is_none() && self.point.is_none_or(|it| it.offset <= end.1);
            if is_tail && walk.is_interrupted(position, found)? {
                continue;
            }
            let fault: Fault = match found {
                Found::Batch { header, crc } => {
                    self.batch(&path, position, &header, crc);
                    self.order(
                        &path,
                        (position, end.1),
                        &header,
                        (base_offset, next_segment),
                    )?;
                    if self.records {
                        self.records(&path, position, &header, walk.batch());
                    }
                    if crc.is_none()
                        && let Err(fault) = self.transactions.on_batch(&header, walk.batch())
                    {
                        self.report(path.clone(), position, header.base_offset, fault.into());
                    }
                    indexes.on_batch(&header, position);
                    let size_bytes = header.size_bytes() as u64;
                    end = (position.plus(size_bytes), header.next_offset());
                    self.found.batch_count += 1;
                    self.found.journal_batch_count += u64::from(walk.is_in_journal());
                    self.found.record_count += u64::try_from(header.record_count).unwrap_or(0);
                    continue;
                }
                Found::ReservedSpace if !is_sealed => continue,
                Found::ReservedSpace => Fault::ReservedInSealed {
                    bytes: walk.size_bytes() - position.0,
                },
                Found::NoBatch(bad_batch) => bad_batch.into(),
            };
            self.report(path.clone(), position, end.1, fault);
        }
        if let Some(next_segment) = next_segment.filter(|&next| next != end.1) {
            if self.may_lose(end.1, is_sealed) {
                self.has_lost_tail = true;
            } else {
                self.report(path.clone(), end.0, end.1, Fault::Gap { next_segment });
            }
        }
        for (offset, fault) in self.transactions.unmatched(base_offset..end.1) {
            let index = self.path(base_offset, SegmentFileKind::TransactionIndex);
            self.report(index, FilePosition::ZERO, offset, fault.into());
        }
        self.found.problems.extend(indexes.finish());
        self.found.segment_count += 1;
        self.found.bytes += walk.size_bytes();
        Ok(end)
    }

    /// The offset up to which the log is known to have been synced.
    fn synced_end(&self) -> Offset {
        let point = self.point.map(|point| point.offset);
        point
            .unwrap_or_default()
            .max(self.overlay.crash.synced_end())
    }

    /// Whether a power loss may have dropped the batch at `offset`.
    fn may_lose(&self, offset: Offset, is_sealed: bool) -> bool {
        self.overlay.crash.is_power_loss() && !is_sealed && offset >= self.synced_end()
    }

    /// Whether a crash may have interrupted the sealing of this rolled segment. It may then still have preallocated space and incomplete
    /// indexes, which recovery repairs. The recovery point passes a segment only after it is sealed.
    fn may_await_seal(&self, base_offset: Offset) -> bool {
        match self.point {
            Some(point) => point.segment <= base_offset,
            // Before the first checkpoint, only a seal writes index files, and it fills the time index last.
            None => corelog_io::fs::metadata(self.path(base_offset, SegmentFileKind::TimeIndex))
                .map_or(true, |file| file.size_bytes() == 0),
        }
    }

    fn batch(
        &mut self,
        path: &Path,
        position: FilePosition,
        header: &RecordBatchHeader,
        crc: Option<u32>,
    ) {
        let mut faults: Vec<Fault> = Vec::new();
        if let Some(computed) = crc {
            let declared = header.crc;
            faults.push(BadBatch::Crc { declared, computed }.into());
        }
        let (last, found) = (self.leader_epoch, header.leader_epoch);
        let known = self
            .epochs
            .as_ref()
            .map(|epochs| epochs.epoch_of(header.base_offset));
        // Accept a leader epoch that `leader-epoch-checkpoint` lacks if it began after the recovery point: only the next checkpoint stores it.
        let latest = self.epochs.as_ref().and_then(LeaderEpochs::latest);
        let is_not_stored_yet = latest.is_none_or(|latest| latest.epoch < found)
            && self
                .point
                .is_some_and(|point| point.offset <= header.base_offset);
        // Skip the epoch check below the log start offset: deleted records stay in the first segment, but their leader epochs are dropped.
        let known = known.filter(|_| !is_not_stored_yet && header.base_offset >= self.local_start);
        if found < last {
            faults.push(BadBatch::LeaderEpoch { last, found }.into());
        } else if let Some(known) = known.filter(|&known| known != Some(found)) {
            faults.push(Fault::LeaderEpoch { found, known });
        }
        self.leader_epoch = found;
        for fault in faults {
            self.report(path.to_owned(), position, header.base_offset, fault);
        }
    }

    /// Checks that the batch continues the log. Offsets and records that compaction has removed are not a fault.
    fn order(
        &mut self,
        path: &Path,
        (position, expected): (FilePosition, Offset),
        header: &RecordBatchHeader,
        (segment, next_segment): (Offset, Option<Offset>),
    ) -> Result<(), FileError> {
        let RecordBatchHeader {
            base_offset: found,
            record_count,
            last_offset_delta,
            ..
        } = *header;
        let is_next = found == expected;
        // Batches in an active segment may lack records too, because a follower receives batches that its leader has compacted.
        let is_whole = header.counts_fit();
        if is_next && is_whole {
            return Ok(());
        }
        let is_cleaned = match (self.is_cleaned, next_segment) {
            (Some(is_cleaned), _) => is_cleaned,
            (None, None) => false,
            (None, Some(segment_end)) => {
                let start = ScanStart::of_segment(segment, LeaderEpoch::UNKNOWN);
                scan_sealed(path, start, segment_end, |_, _| {})?.next_offset == segment_end
            }
        };
        self.is_cleaned = Some(is_cleaned);
        if !is_cleaned && !is_next {
            let fault = BadBatch::BaseOffset { expected, found };
            self.report(path.to_owned(), position, found, fault.into());
        }
        if !is_cleaned && !is_whole {
            let fault = BadBatch::Counts {
                record_count,
                last_offset_delta,
            };
            self.report(path.to_owned(), position, found, fault.into());
        }
        Ok(())
    }

    fn records(
        &mut self,
        path: &Path,
        position: FilePosition,
        header: &RecordBatchHeader,
        batch: &[u8],
    ) {
        let fault = match max_timestamp(batch) {
            Err(error) => error.into(),
            // Skip the timestamp check: compaction has removed all records of this batch, and left its max timestamp unchanged.
            Ok(_) if header.record_count == 0 => return,
            Ok(records)
                if header.attributes.timestamp_type() == TimestampType::CreateTime
                    && records != header.max_timestamp =>
            {
                Fault::MaxTimestamp {
                    header: header.max_timestamp,
                    records,
                }
            }
            Ok(_) => return,
        };
        self.report(path.to_owned(), position, header.base_offset, fault);
    }

    fn report_state(&mut self, name: &str, fault: Fault) {
        self.report(
            self.dir.join(name),
            FilePosition::ZERO,
            Offset::UNKNOWN,
            fault,
        );
    }

    fn report(&mut self, path: PathBuf, position: FilePosition, offset: Offset, fault: Fault) {
        self.found.problems.push(Problem {
            path,
            position,
            offset,
            fault,
        });
    }

    fn path(&self, base_offset: Offset, kind: SegmentFileKind) -> PathBuf {
        self.dir
            .join(SegmentFileName::new(base_offset, kind).to_string())
    }
}

/// Reads every record of a batch, and returns the largest timestamp.
fn max_timestamp(batch: &[u8]) -> Result<TimestampMs, RecordsError> {
    let mut reader = RecordReader::new(batch, DecompressionLimits::WIDEST)?;
    let mut latest = TimestampMs::NONE;
    while let Some(record) = reader.next_record()? {
        latest = latest.max(record.timestamp);
    }
    Ok(latest)
}
