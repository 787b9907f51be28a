//! The segment table of a long log. It holds what recovery would otherwise read from each sealed segment, and a spare copy of the checkpoint.
//!
//! The table is only a shortcut: without it, recovery reaches the same result from the segments. It may lag behind the log, but it must never
//! contradict it. Call [`remove`] before replacing or truncating a segment below the recovery point.

use std::collections::BTreeMap;
use std::path::Path;

use rkyv::rancor;

use crate::checkpoint::PartitionCheckpoint;
use crate::directory::file_names::SEGMENT_TABLE_FILE;
use crate::index::time_index::TimeIndexEntry;
use crate::leader_epochs::LeaderEpochs;
use crate::log::Log;
use crate::producers::producer_snapshot;
use crate::recovery::recovered::{Recovered, SealedSegmentInfo};
use crate::transactions::aborted_index::AbortedIndex;
use crate::transactions::aborted_transaction::AbortedTransaction;
use crate::transactions::index_file;
use corelog_base::model::{Offset, TimestampMs};
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, dir, fs};

/// A log with fewer sealed segments has no table, and each start checks the ends of all its indexes.
pub const SEGMENTS_MIN: usize = 16;

/// The table is written again when the log has grown by this multiple of the table's size, or by this fraction of its segments.
const REWRITE_RATIO: u64 = 256;

/// A larger table is neither written nor read. That takes 30 million aborted transactions.
const FILE_BYTES_MAX: u64 = 1 << 30;

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLST",
    version: 1,
};

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct Body {
    /// Each segment ends where the next begins, and the last where the checkpoint's segment begins.
    rows: Vec<Row>,
    /// The remaining fields are in the formats of the files that they copy.
    checkpoint: Vec<u8>,
    epochs: String,
    producers: Vec<u8>,
    aborted: Vec<u8>,
}

#[derive(Clone, Copy, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct Row {
    base_offset: i64,
    size_bytes: u64,
    max_timestamp: i64,
    written_at: i64,
}

pub(crate) struct SegmentTable {
    rows: Vec<Row>,
    pub checkpoint: PartitionCheckpoint,
    pub epochs: LeaderEpochs,
    /// The producer snapshot at the checkpoint's recovery point.
    pub producers: Vec<u8>,
    aborted: Vec<AbortedTransaction>,
}

impl SegmentTable {
    /// `None` if the file is missing, damaged or unreadable.
    pub fn read(dir: &Path) -> Option<Self> {
        let file = bad_sectors::read(&dir.join(SEGMENT_TABLE_FILE), FILE_BYTES_MAX).ok()??;
        let body = rkyv::from_bytes::<Body, rancor::Error>(&FRAME.unwrap(&file).ok()?).ok()?;
        Some(Self {
            rows: body.rows,
            checkpoint: PartitionCheckpoint::decode(&body.checkpoint).ok()?,
            epochs: LeaderEpochs::decode(&body.epochs).ok()?,
            producers: body.producers,
            aborted: index_file::decode(&body.aborted).ok()?,
        })
    }

    /// The base offset of the first segment that the table lacks.
    pub fn end(&self) -> Offset {
        self.checkpoint.recovery_point.segment
    }

    pub fn segments(&self) -> impl Iterator<Item = SealedSegmentInfo> {
        (0..self.rows.len()).map(|index| self.segment_at(index))
    }

    pub fn segment(&self, base_offset: Offset) -> Option<SealedSegmentInfo> {
        let found = self
            .rows
            .binary_search_by_key(&base_offset.0, |row| row.base_offset);
        found.ok().map(|index| self.segment_at(index))
    }

    fn segment_at(&self, index: usize) -> SealedSegmentInfo {
        let (row, next) = (self.rows[index], self.rows.get(index + 1));
        let end_offset = next.map_or(self.end(), |next| Offset(next.base_offset));
        let timestamp = TimestampMs(row.max_timestamp);
        SealedSegmentInfo {
            base_offset: Offset(row.base_offset),
            size_bytes: row.size_bytes,
            end_offset,
            latest: (timestamp != TimestampMs::NONE).then(|| TimeIndexEntry {
                timestamp,
                offset: end_offset.plus(-1),
            }),
            written_at: TimestampMs(row.written_at),
            unstored_indexes: None,
        }
    }

    /// The aborted transactions by the segment of their marker. Those of the segment at [`Self::end`] may be incomplete.
    pub fn aborted_by_segment(&self) -> BTreeMap<Offset, Vec<AbortedTransaction>> {
        let mut by_segment = BTreeMap::<_, Vec<_>>::new();
        for entry in &self.aborted {
            let marker = entry.marker_offset;
            let count = self.rows.partition_point(|row| row.base_offset <= marker.0);
            let row = self.rows[..count].last().filter(|_| marker < self.end());
            let segment = row.map_or(self.end(), |row| Offset(row.base_offset));
            by_segment.entry(segment).or_default().push(*entry);
        }
        by_segment
    }
}

/// The part of a new table that comes from memory.
pub struct NewTable {
    rows: Vec<Row>,
    aborted: Vec<AbortedTransaction>,
}

impl NewTable {
    /// Take the lock on the log's directory first, and hold it until the table is written.
    pub fn of(log: &Log, aborted: &AbortedIndex) -> Self {
        let rows = log.sealed().iter().map(|segment| Row {
            base_offset: segment.base_offset().0,
            size_bytes: segment.size().0,
            max_timestamp: segment.max_timestamp().0,
            written_at: segment.last_write().0,
        });
        Self {
            rows: rows.collect(),
            aborted: aborted.iter().copied().collect(),
        }
    }

    pub(crate) fn of_recovered(log: &Recovered) -> Self {
        let rows = log.sealed.iter().map(|segment| Row {
            base_offset: segment.base_offset.0,
            size_bytes: segment.size_bytes,
            max_timestamp: segment
                .latest
                .map_or(TimestampMs::NONE, |latest| latest.timestamp)
                .0,
            written_at: segment.written_at.0,
        });
        Self {
            rows: rows.collect(),
            aborted: log
                .producers
                .transactions()
                .aborted()
                .iter()
                .copied()
                .collect(),
        }
    }

    /// Writes the table for the segments below `recovery_point`. Keeps the previous table if a file that it would copy is damaged, or has
    /// another recovery point. Does blocking I/O.
    pub fn write(mut self, dir: &Path, recovery_point: Offset) -> Result<(), FileError> {
        let (Ok(checkpoint), Some(Ok(mut epochs))) =
            (PartitionCheckpoint::read(dir)?, LeaderEpochs::read(dir)?)
        else {
            return Ok(());
        };
        let point = checkpoint.recovery_point;
        let producers = producer_snapshot::read_bytes(dir, point.offset)?.unwrap_or_default();
        if point.offset != recovery_point
            || point.producer_count > 0
                && producer_snapshot::decode(&producers, point.offset, 0).is_err()
        {
            return Ok(());
        }
        epochs.truncate_from_end(point.offset);
        self.rows.retain(|row| row.base_offset < point.segment.0);
        self.aborted
            .retain(|entry| entry.marker_offset < point.offset);
        let body = Body {
            rows: self.rows,
            checkpoint: checkpoint.encode(),
            epochs: epochs.encode(),
            producers,
            aborted: self.aborted.iter().flat_map(index_file::encode).collect(),
        };
        match rkyv::to_bytes::<rancor::Error>(&body) {
            Ok(body) if (body.len() as u64) < FILE_BYTES_MAX => {
                atomic_file::replace(&dir.join(SEGMENT_TABLE_FILE), &FRAME.wrap(&body))
            }
            _ => Ok(()),
        }
    }
}

/// Whether a log with `sealed_count` segments needs a new table. `unlisted_bytes` has the size of each segment that its table lacks.
pub fn is_due(
    sealed_count: usize,
    aborted: &AbortedIndex,
    unlisted_bytes: impl Iterator<Item = u64>,
) -> bool {
    if sealed_count < SEGMENTS_MIN {
        return false;
    }
    let table_bytes = (sealed_count * size_of::<Row>() + aborted.memory_bytes()) as u64;
    let mut grown_bytes = 0;
    (1..).zip(unlisted_bytes).any(|(count, size_bytes)| {
        grown_bytes += size_bytes;
        count * REWRITE_RATIO >= sealed_count as u64 || grown_bytes >= REWRITE_RATIO * table_bytes
    })
}

/// Durably removes the table, if there is one. Does blocking I/O.
pub fn remove(dir: &Path) -> Result<(), FileError> {
    let path = dir.join(SEGMENT_TABLE_FILE);
    if fs::try_exists(&path).map_err(FileError::of("look up", &path))? {
        atomic_file::remove(&path)?;
        dir::sync_dir(dir)?;
    }
    Ok(())
}
