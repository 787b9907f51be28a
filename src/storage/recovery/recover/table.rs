//! The recovery steps that use the segment table, so that they open no file of an old segment.

use std::collections::BTreeSet;
use std::path::Path;

use tracing::{error, warn};

use super::{Recovered, Recovery, Repair, SealedSegmentInfo};
use crate::checkpoint::PartitionCheckpoint;
use crate::directory::partition_files;
use crate::producers::producer_snapshot::{self, SnapshotDamage};
use crate::producers::producer_state::ProducerState;
use crate::recovery::recovery_start::RecoveryStart;
use crate::segment::segment_name::SegmentFileKind;
use crate::segment::segment_table::{self, NewTable, SegmentTable};
use crate::transactions::aborted_index::{self, AbortedIndex};
use crate::transactions::index_file;
use corelog_base::model::Offset;
use corelog_io::file_error::FileError;

impl Recovery<'_> {
    /// Reads the table, or removes it if it does not fit the log. Then finds the sizes of the segments.
    pub(super) fn load_table(
        &mut self,
        checkpoint: Option<&PartitionCheckpoint>,
    ) -> Result<(), FileError> {
        if self.files.has_table {
            self.table = SegmentTable::read(self.dir).filter(|table| self.fits(table, checkpoint));
            if self.table.is_none() {
                segment_table::remove(self.dir)?;
            }
        }
        self.replace_missing(checkpoint)?;
        let listed = self.table.iter().flat_map(SegmentTable::segments);
        let usable = listed.filter(|segment| {
            segment.size_bytes > 0 && self.files.has_indexes(segment.base_offset)
        });
        self.listed = usable
            .map(|segment| (segment.base_offset, segment.size_bytes))
            .collect();
        self.files.measure(self.dir, |base_offset| {
            self.listed.get(&base_offset).copied()
        })
    }

    fn fits(&self, table: &SegmentTable, checkpoint: Option<&PartitionCheckpoint>) -> bool {
        let spare = table.checkpoint.recovery_point;
        let is_behind = checkpoint.is_none_or(|stored| {
            let point = stored.recovery_point;
            spare.offset <= point.offset && spare.segment <= point.segment
        });
        // Segments below the table's first only await their deletion. An unknown one further up comes from another replica or a backup.
        let first = table
            .segments()
            .next()
            .map_or(table.end(), |first| first.base_offset);
        let mut covered = self.files.segments.range(first..table.end());
        table.checkpoint.partition == self.partition
            && is_behind
            && covered.all(|(&base_offset, _)| table.segment(base_offset).is_some())
    }

    /// Creates an empty file for each missing segment, which then counts as damaged and can be repaired by itself.
    fn replace_missing(
        &mut self,
        checkpoint: Option<&PartitionCheckpoint>,
    ) -> Result<(), FileError> {
        let segments = &self.files.segments;
        let (Some(table), Some(&first), Some(&last)) = (
            &self.table,
            segments.keys().next(),
            segments.keys().next_back(),
        ) else {
            return Ok(());
        };
        let log_start = checkpoint.map_or(first, |stored| stored.log_start_offset);
        let start = match self.repair {
            Repair::FromLeader => log_start.max(self.evicted_end()),
            // Nothing can supply an only replica's first segments, so its log start offset rises.
            Repair::Salvage { .. } => log_start.max(first),
        };
        let expected = table
            .segments()
            .filter(|segment| start < segment.end_offset && segment.base_offset < last);
        let missing: BTreeSet<_> = expected
            .map(|segment| segment.base_offset)
            .filter(|base| !segments.contains_key(base))
            .collect();
        for &base_offset in &missing {
            error!(path = %self.path_of(base_offset).display(), "a segment is missing");
            partition_files::remove_indexes(self.dir, base_offset)?;
            partition_files::create_if_missing(self.dir, base_offset)?;
            self.files.segments.insert(base_offset, 0);
        }
        self.files.others.retain(|name| {
            name.kind != SegmentFileKind::OffsetIndex || !missing.contains(&name.base_offset)
        });
        Ok(())
    }

    /// Removes the table, and finds the real sizes of the segments.
    pub(super) fn drop_table(&mut self) -> Result<(), FileError> {
        if self.table.take().is_some() {
            segment_table::remove(self.dir)?;
            self.listed.clear();
            self.files.measure(self.dir, |_| None)?;
        }
        Ok(())
    }

    pub(super) fn listed_segment(
        &self,
        base_offset: Offset,
        end_offset: Offset,
    ) -> Option<SealedSegmentInfo> {
        let segment = self.table.as_ref()?.segment(base_offset)?;
        (self.listed.contains_key(&base_offset) && segment.end_offset == end_offset)
            .then_some(segment)
    }

    /// Reads the producer snapshot at `offset`, and the `.txnindex` files that the table lacks.
    pub(super) fn read_producers(
        &self,
        offset: Offset,
    ) -> Result<Result<ProducerState, SnapshotDamage>, FileError> {
        producer_snapshot::read_with(self.dir, offset, self.rules.now_ns, |digest| {
            let known = self.table.as_ref().map(|table| {
                let mut known = table.aborted_by_segment();
                known.remove(&table.end());
                known
            });
            aborted_index::load(
                self.dir,
                &self.files,
                known.unwrap_or_default(),
                digest,
                offset,
            )
        })
    }

    /// The state at the table's copy of the checkpoint, if the log still has that place.
    pub(super) fn spare_start(&self) -> Result<Option<RecoveryStart>, FileError> {
        let table = self.table.as_ref();
        let Some(table) = table.filter(|table| self.files.segments.contains_key(&table.end()))
        else {
            return Ok(None);
        };
        let point = &table.checkpoint.recovery_point;
        let producers = || {
            let decoded =
                producer_snapshot::decode(&table.producers, point.offset, self.rules.now_ns);
            Ok(decoded.map(|mut producers| {
                let (stored, files) = (
                    BTreeSet::from_iter(index_file::listed(&self.files)),
                    table.aborted_by_segment(),
                );
                let mut aborted =
                    AbortedIndex::of_files(Vec::from_iter(files), Offset::ZERO..point.offset);
                aborted.retain_files(|segment| segment < table.end() && stored.contains(&segment));
                *producers.transactions_mut().aborted_mut() = aborted;
                producers
            }))
        };
        let epochs = Some(Ok(table.epochs.clone()));
        let start =
            RecoveryStart::at_point(self.dir, point, &self.files, epochs, self.rules, producers)?;
        Ok(start.ok())
    }

    /// Whether this recovery had to open so many segments that a new table pays.
    pub(super) fn needs_table(&self, log: &Recovered) -> bool {
        let settled = log
            .sealed
            .iter()
            .filter(|segment| segment.base_offset < log.recovery_point.segment);
        let unlisted = settled.filter(|segment| !self.listed.contains_key(&segment.base_offset));
        let aborted = log.producers.transactions().aborted();
        // The rebuilt indexes of a segment would make the next start trust its old row.
        self.table.is_some() && log.indexes_rebuilt > 0
            || segment_table::is_due(
                log.sealed.len(),
                aborted,
                unlisted.map(|segment| segment.size_bytes),
            )
    }
}

pub(super) fn write(dir: &Path, log: &Recovered) -> Result<(), FileError> {
    match NewTable::of_recovered(log).write(dir, log.recovery_point.offset) {
        Err(error) if error.shortage().is_some() => {
            warn!(%error, "cannot write a segment table; the next start will take longer");
            Ok(())
        }
        written => written,
    }
}
