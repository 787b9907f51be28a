//! Records where the local part of a tiered log begins. The records between the log start offset and the *local start offset* are only in
//! the remote store, and `local-start.checkpoint` holds what recovery would have learned from them.
//!
//! The file is written before any uploaded segment is removed from the local disk (evicted), and recovery finishes that removal. A log that has
//! never evicted a segment has no such file. Once retention has passed the local start offset, the file has no effect.

use std::ops::Range;
use std::path::Path;

use crate::checkpoint::PartitionCheckpoint;
use crate::directory::file_names::LOCAL_START_FILE;
use crate::directory::partition_files::{self, PartitionFiles};
use crate::leader_epochs::LeaderEpochs;
use crate::producers::producer_state::ProducerState;
use crate::producers::{producer_snapshot, roll_snapshot};
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::{ChecksumFrame, FrameDamage};
use corelog_io::file_error::FileError;
use corelog_io::{archive, atomic_file, dir};

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLLS",
    version: 1,
};

const FILE_BYTES_MAX: u64 =
    producer_snapshot::FILE_BYTES_MAX + crate::leader_epochs::FILE_BYTES_MAX;

/// The contents of `local-start.checkpoint`:
///
/// ```text
/// | checksum frame "CLLS", 16 bytes | rkyv: topic id 16 | partition i32 | log start offset i64 | local start offset i64
/// | the text of a leader-epoch-checkpoint | the bytes of a producer snapshot |
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalStart {
    pub partition: TopicPartition,
    /// A lower bound on the log start offset.
    pub log_start: Offset,
    /// The base offset of the first local segment.
    pub offset: Offset,
    /// The leader epochs that start below `offset`.
    pub epochs: LeaderEpochs,
    /// The producer snapshot at `offset`.
    pub producers: Vec<u8>,
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct Body {
    partition: TopicPartition,
    log_start: Offset,
    offset: Offset,
    epochs: String,
    producers: Vec<u8>,
}

impl LocalStart {
    /// The local start of a log whose `evicted` offsets are only in the remote store, with no known leader epochs or producers below it.
    pub fn without_state(partition: TopicPartition, evicted: Range<Offset>) -> Self {
        Self {
            partition,
            log_start: evicted.start,
            offset: evicted.end,
            epochs: LeaderEpochs::default(),
            producers: producer_snapshot::encode(&ProducerState::default(), evicted.end),
        }
    }

    /// Replaces `local-start.checkpoint`. The new file survives a power loss once this returns.
    pub fn write(&self, dir: &Path) -> Result<(), FileError> {
        assert!(
            self.log_start <= self.offset
                && self
                    .epochs
                    .latest()
                    .is_none_or(|latest| latest.start_offset < self.offset),
            "the file describes the offsets below the local start offset"
        );
        let body = archive::encode(&Body {
            partition: self.partition,
            log_start: self.log_start,
            offset: self.offset,
            epochs: self.epochs.encode(),
            producers: self.producers.clone(),
        });
        atomic_file::replace(&dir.join(LOCAL_START_FILE), &FRAME.wrap(&body))
    }

    /// Reads `local-start.checkpoint`. Returns `None` if `files`, the listing of `dir`, has no such file.
    pub(crate) fn read(
        dir: &Path,
        files: &PartitionFiles,
    ) -> Result<Option<Result<Self, FrameDamage>>, FileError> {
        if !files.has_local_start {
            return Ok(None);
        }
        let file = bad_sectors::read(&dir.join(LOCAL_START_FILE), FILE_BYTES_MAX)?;
        Ok(file.map(|file| Self::decode(&file)))
    }

    /// Like `read`, but a damaged file counts as missing.
    pub(crate) fn read_intact(
        dir: &Path,
        files: &PartitionFiles,
    ) -> Result<Option<Self>, FileError> {
        Ok(Self::read(dir, files)?.and_then(Result::ok))
    }

    pub fn decode(file: &[u8]) -> Result<Self, FrameDamage> {
        let body: Body = archive::decode(&FRAME.unwrap(file)?).map_err(|_| FrameDamage::Body)?;
        producer_snapshot::decode(&body.producers, body.offset, 0)
            .map_err(|_| FrameDamage::Body)?;
        Ok(Self {
            partition: body.partition,
            log_start: body.log_start,
            offset: body.offset,
            epochs: LeaderEpochs::decode(&body.epochs).map_err(|_| FrameDamage::Body)?,
            producers: body.producers,
        })
    }

    /// The producers and open transactions at the local start offset.
    pub(crate) fn producer_state(&self, now_ns: u64) -> ProducerState {
        roll_snapshot::restore(&self.producers, self.offset, now_ns)
            .expect("the snapshot was decoded when the file was read")
    }

    /// Moves the local start offset of a closed log to `remote.end`, without reading its batches. The producer state comes from the producer
    /// snapshot (`.roll` file) at that offset, and is empty if there is none.
    pub(crate) fn move_to(
        dir: &Path,
        partition: TopicPartition,
        remote: Range<Offset>,
        before: Option<Self>,
    ) -> Result<(), FileError> {
        let mut epochs = LeaderEpochs::read(dir)?
            .and_then(Result::ok)
            .unwrap_or_default();
        if let Some(before) = &before {
            epochs.prepend(&before.epochs, before.offset);
        }
        epochs.truncate_from_end(remote.end);
        let producers = roll_snapshot::read(dir, remote.end, &epochs)?
            .unwrap_or_else(|| producer_snapshot::encode(&ProducerState::default(), remote.end));
        let moved = Self {
            partition,
            log_start: remote.start,
            offset: remote.end,
            epochs,
            producers,
        };
        moved.write(dir)
    }
}

/// Raises the local start offset of a tiered log that has lost its first segments or its `local-start.checkpoint`, so that the missing records
/// are read from the remote store. `remote` is the range of offsets in that store. Does blocking I/O.
///
/// Call this before recovery. Otherwise recovery would raise the log start offset, and retention would then delete the remote records too.
///
/// A partition without other replicas also gets an empty segment for lost offsets that the store lacks. Recovery then treats them as records
/// lost in the middle of the log.
pub fn cover_lost_prefix(
    dir: &Path,
    partition: TopicPartition,
    remote: Range<Offset>,
    is_only_replica: bool,
) -> Result<(), FileError> {
    let files = PartitionFiles::list_names(dir)?;
    let checkpoint = PartitionCheckpoint::read(dir)?.ok();
    let before = LocalStart::read_intact(dir, &files)?;
    let (evicted_from, evicted_end) = before
        .as_ref()
        .map_or_else(Default::default, |before| (before.log_start, before.offset));
    let log_start = checkpoint
        .map_or(Offset::ZERO, |stored| stored.log_start_offset)
        .max(evicted_from)
        .max(remote.start);
    let expected = log_start.max(evicted_end);
    let first_segment = files.segments.range(evicted_end..).next();
    let found = first_segment
        .map(|(base_offset, _)| *base_offset)
        .or(checkpoint.map(|stored| stored.recovery_point.offset));
    let Some(found) = found.filter(|found| *found > expected && remote.end > log_start) else {
        return Ok(());
    };
    let offset = found.min(remote.end).max(expected);
    if offset < found && !is_only_replica {
        return Ok(());
    }
    if offset > expected {
        tracing::warn!(path = %dir.display(), from = %expected, end = %offset, "the log's first segments are missing; their records are read from the remote store");
        LocalStart::move_to(dir, partition, log_start..offset, before)?;
    }
    if offset < found {
        partition_files::create_if_missing(dir, offset)?;
        dir::sync_dir(dir)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
