use std::path::Path;

use super::long_scans::LongScans;
use crate::transactions::marker_reader::MarkerReader;
use crate::transactions::transaction_state::TransactionState;
use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::RecordBatchHeader;

use super::recover::SealedSegmentInfo;
use super::recovery_start::RecoveryStart;
use super::rules::RecoveryRules;
use super::scan::{ScanEnd, ScanStart, ScanStop, scan_file};
use super::sealed_scan::scan_sealed;
use crate::checkpoint::RecoveryPoint;
use crate::directory::partition_files::{PartitionFiles, written_at};
use crate::index::index_builder::{IndexBuilder, IndexLengths};
use crate::index::index_files::IndexTail;
use crate::leader_epochs::LeaderEpochs;
use crate::producers::producer_state::ProducerState;
use crate::segment::segment_name::log_path;
use corelog_io::file_error::FileError;

/// The result of scanning a log forward from a `RecoveryStart`. The scan truncates and removes nothing. It writes only the indexes of
/// complete segments.
#[derive(Debug)]
pub(crate) struct Replay {
    /// The segments that were scanned to their end, and that the next segment continues.
    pub sealed: Vec<SealedSegmentInfo>,
    /// The base offset of the segment in which the log ends. `end` has the file position within that segment.
    pub last_segment: Offset,
    pub end: ScanEnd,
    pub indexes: IndexBuilder,
    /// How many entries of `indexes` are in the index files.
    pub saved: IndexLengths,
    pub epochs: LeaderEpochs,
    pub producers: ProducerState,
    /// The segments after `last_segment`, which do not continue the log.
    pub unreachable: Vec<Offset>,
    pub bytes_read: u64,
}

impl Replay {
    pub fn run(
        dir: &Path,
        start: RecoveryStart,
        files: &PartitionFiles,
        rules: &RecoveryRules,
        scans: &LongScans,
    ) -> Result<Self, FileError> {
        let RecoveryStart {
            mut scan,
            mut indexes,
            mut saved,
            mut epochs,
            stored_epochs,
            mut producers,
            producers_known_to,
            ..
        } = start;
        let behind = (
            std::ops::Bound::Excluded(scan.segment),
            std::ops::Bound::Unbounded,
        );
        let mut following = files
            .segments
            .range(behind)
            .map(|(&base_offset, _)| base_offset)
            .peekable();
        let mut sealed = Vec::new();
        let mut bytes_read = 0;
        loop {
            let next_segment = following.peek().copied();
            let size_bytes = files.segments.get(&scan.segment).copied().unwrap_or(0);
            let (mut markers, mut markers_read) = (None, Ok(()));
            let mut previous_end = scan.next_offset;
            let on_batch = |header: &RecordBatchHeader, position: FilePosition| {
                indexes.on_batch(header.last_offset(), header.newest_record(), position);
                let starts = previous_end..=header.base_offset;
                epochs.assign_recovered(header.leader_epoch, starts, &stored_epochs);
                previous_end = header.next_offset();
                if header.base_offset >= producers_known_to {
                    producers.record_replayed(header, rules.now_ns);
                    if header.attributes.is_transactional() && markers_read.is_ok() {
                        let segment = scan.segment;
                        markers_read = markers
                            .get_or_insert_with(|| {
                                MarkerReader::new(segment, log_path(dir, segment))
                            })
                            .replay(header, position, producers.transactions_mut());
                    }
                }
            };
            let end = scan_segment(dir, scan, size_bytes, next_segment, on_batch)?;
            markers_read?;
            bytes_read += end.bytes_read;
            scans.advance(dir, end.bytes_read)?;
            if next_segment != Some(end.next_offset) {
                let unreachable = following.collect();
                let last_segment = scan.segment;
                return Ok(Self {
                    sealed,
                    last_segment,
                    end,
                    indexes,
                    saved,
                    epochs,
                    producers,
                    unreachable,
                    bytes_read,
                });
            }
            following.next();
            indexes.seal();
            let is_stored = IndexTail::of(&indexes, saved).write_if_there_is_space(dir)?;
            sealed.push(SealedSegmentInfo {
                base_offset: scan.segment,
                size_bytes: end.position.0,
                end_offset: end.next_offset,
                latest: indexes.latest(),
                written_at: written_at(dir, scan.segment, None)?,
                unstored_indexes: (!is_stored).then_some(indexes),
            });
            scan = ScanStart::of_segment(end.next_offset, end.leader_epoch);
            indexes = IndexBuilder::new(end.next_offset, rules.index_interval_bytes);
            saved = IndexLengths::default();
        }
    }

    /// The recovery point at the end of the scan.
    pub fn point_at_end(&self) -> RecoveryPoint {
        RecoveryPoint {
            offset: self.end.next_offset,
            segment: self.last_segment,
            position: self.end.position,
            leader_epoch: self.end.leader_epoch,
            index_lengths: self.indexes.lengths(),
            latest: self.indexes.latest(),
            producer_count: self.producers.snapshot_count(),
        }
    }

    /// The first segment that was read.
    pub fn first_segment(&self) -> Offset {
        self.sealed
            .first()
            .map_or(self.last_segment, |sealed| sealed.base_offset)
    }

    /// Makes the log empty, starting at `base_offset`.
    pub fn start_over(&mut self, base_offset: Offset, rules: &RecoveryRules) {
        // Forget the transaction state: the markers of the open transactions may lie in the offsets that are skipped.
        *self.producers.transactions_mut() = TransactionState::default();
        self.last_segment = base_offset;
        self.end = ScanEnd {
            position: FilePosition::ZERO,
            next_offset: base_offset,
            ..self.end
        };
        self.indexes = IndexBuilder::new(base_offset, rules.index_interval_bytes);
        self.saved = IndexLengths::default();
    }
}

/// Scans one segment. Does not open the file if there is nothing to read, which is always the case after a clean shutdown.
fn scan_segment(
    dir: &Path,
    start: ScanStart,
    size_bytes: u64,
    next_segment: Option<Offset>,
    on_batch: impl FnMut(&RecordBatchHeader, FilePosition),
) -> Result<ScanEnd, FileError> {
    if size_bytes == start.position.0 {
        return Ok(ScanEnd {
            position: start.position,
            next_offset: start.next_offset,
            leader_epoch: start.leader_epoch,
            stop: ScanStop::EndOfFile,
            bytes_read: 0,
        });
    }
    let path = log_path(dir, start.segment);
    match next_segment {
        Some(segment_end) => scan_sealed(&path, start, segment_end, on_batch),
        None => scan_file(&path, start, None, on_batch),
    }
}
