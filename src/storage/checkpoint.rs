use std::path::Path;

use rkyv::rancor;

use corelog_base::model::{
    FilePosition, LeaderEpoch, LogMark, Offset, PartitionIndex, TimestampMs, TopicId,
    TopicPartition,
};

use super::index::index_builder::IndexLengths;
use super::index::time_index::TimeIndexEntry;
use corelog_io::atomic_file;
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::{ChecksumFrame, FrameDamage};
use corelog_io::file_error::FileError;

/// The file's name in the partition's directory.
pub const CHECKPOINT_FILE: &str = "partition.checkpoint";

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLPC",
    version: 2,
};

/// Format version 1, which has no high watermark. Only single-broker clusters wrote it, so everything below its recovery point is committed.
const FRAME_VERSION_1: ChecksumFrame = ChecksumFrame {
    version: 1,
    ..FRAME
};

/// An upper bound on the file's size: one page, so that a checkpoint takes one file system block.
const FILE_BYTES_MAX: u64 = 4096;

/// The point from which recovery scans the log. Everything below it is synced, including indexes, leader epochs and producer state.
///
/// The writer guarantees this by its order: (1) capture these fields at the log end, in one event-loop iteration; (2) wait until the log is
/// written and synced up to `offset`; (3) write the new index entries, the leader epochs and `<offset>.producers`; (4) write the checkpoint.
/// Before the log is truncated below the recovery point, a lower recovery point is written.
///
/// A clean shutdown needs no marker file: its recovery point is the end of the log, so recovery has nothing to scan. A marker would have
/// to be removed before the next append, or a later crash would look like a clean shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryPoint {
    pub offset: Offset,
    /// The base offset of the segment in which the scan starts. `position` is the start within that segment.
    pub segment: Offset,
    pub position: FilePosition,
    /// The leader epoch of the last batch below the recovery point. The next batch must not have a lower epoch.
    pub leader_epoch: LeaderEpoch,
    /// How much of the segment's index files is valid.
    pub index_lengths: IndexLengths,
    /// The largest timestamp of the segment up to `position`.
    pub latest: Option<TimeIndexEntry>,
    /// The number of known producers. 0 means that there is no `.producers` file.
    pub producer_count: u32,
}

/// The contents of `partition.checkpoint` in a partition's directory:
///
/// ```text
/// | checksum frame "CLPC", 16 bytes | rkyv, fields in this order:
/// | topic id 16 | partition i32 | log start offset i64
/// | recovery point: offset i64, segment i64, position u64, leader epoch i32,
/// |   offset entries u32, time entries u32, latest timestamp i64 (-1: none) and its offset i64, producer count u32
/// | from version 2 on, the high watermark: offset i64, segment i64, position u64 |
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionCheckpoint {
    pub partition: TopicPartition,
    pub log_start_offset: Offset,
    pub recovery_point: RecoveryPoint,
    /// The high watermark, at most the recovery point. It may be lower than the high watermark that clients have seen, but never higher.
    pub high_watermark: LogMark,
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct CheckpointBody {
    point: PointBody,
    high_watermark_offset: i64,
    high_watermark_segment: i64,
    high_watermark_position: u64,
}

/// The fields that both versions of the file have. In version 1 they are the whole body.
#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct PointBody {
    topic_id: [u8; 16],
    partition: i32,
    log_start_offset: i64,
    offset: i64,
    segment: i64,
    position: u64,
    leader_epoch: i32,
    offset_entries: u32,
    time_entries: u32,
    latest_timestamp: i64,
    latest_offset: i64,
    producer_count: u32,
}

/// Why there is no usable checkpoint. Recovery then scans the whole log, and the log start offset is the first segment's base offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointDamage {
    #[error("the file is missing")]
    Missing,
    #[error(transparent)]
    Frame(#[from] FrameDamage),
}

impl CheckpointBody {
    fn decode(file: &[u8]) -> Result<Self, FrameDamage> {
        let decoded = match FRAME_VERSION_1.unwrap(file) {
            Ok(body) => rkyv::from_bytes(&body).map(|point: PointBody| Self {
                high_watermark_offset: point.offset,
                high_watermark_segment: point.segment,
                high_watermark_position: point.position,
                point,
            }),
            Err(_) => rkyv::from_bytes(&FRAME.unwrap(file)?),
        };
        decoded.map_err(|_: rancor::Error| FrameDamage::Body)
    }
}

impl RecoveryPoint {
    pub fn mark(&self) -> LogMark {
        LogMark {
            segment: self.segment,
            position: self.position,
            offset: self.offset,
        }
    }

    /// The recovery point at the start of an empty segment.
    pub fn segment_start(base_offset: Offset, leader_epoch: LeaderEpoch) -> Self {
        Self {
            offset: base_offset,
            segment: base_offset,
            position: FilePosition::ZERO,
            leader_epoch,
            index_lengths: IndexLengths::default(),
            latest: None,
            producer_count: 0,
        }
    }
}

impl PartitionCheckpoint {
    pub fn encode(&self) -> Vec<u8> {
        let point = &self.recovery_point;
        let point = PointBody {
            topic_id: *self.partition.topic.0.as_bytes(),
            partition: self.partition.partition.0,
            log_start_offset: self.log_start_offset.0,
            offset: point.offset.0,
            segment: point.segment.0,
            position: point.position.0,
            leader_epoch: point.leader_epoch.0,
            offset_entries: point.index_lengths.offset_entries,
            time_entries: point.index_lengths.time_entries,
            latest_timestamp: point
                .latest
                .map_or(TimestampMs::NONE, |latest| latest.timestamp)
                .0,
            latest_offset: point
                .latest
                .map_or(Offset::UNKNOWN, |latest| latest.offset)
                .0,
            producer_count: point.producer_count,
        };
        let body = CheckpointBody {
            point,
            high_watermark_offset: self.high_watermark.offset.0,
            high_watermark_segment: self.high_watermark.segment.0,
            high_watermark_position: self.high_watermark.position.0,
        };
        FRAME.wrap(&rkyv::to_bytes::<rancor::Error>(&body).expect("plain numbers always serialize"))
    }

    pub fn decode(file: &[u8]) -> Result<Self, CheckpointDamage> {
        let body = CheckpointBody::decode(file)?;
        let high_watermark = LogMark {
            segment: Offset(body.high_watermark_segment),
            position: FilePosition(body.high_watermark_position),
            offset: Offset(body.high_watermark_offset),
        };
        let body = body.point;
        let latest = TimeIndexEntry {
            timestamp: TimestampMs(body.latest_timestamp),
            offset: Offset(body.latest_offset),
        };
        Ok(Self {
            partition: TopicPartition {
                topic: TopicId(uuid::Uuid::from_bytes(body.topic_id)),
                partition: PartitionIndex(body.partition),
            },
            log_start_offset: Offset(body.log_start_offset),
            recovery_point: RecoveryPoint {
                offset: Offset(body.offset),
                segment: Offset(body.segment),
                position: FilePosition(body.position),
                leader_epoch: LeaderEpoch(body.leader_epoch),
                index_lengths: IndexLengths {
                    offset_entries: body.offset_entries,
                    time_entries: body.time_entries,
                },
                latest: (latest.timestamp > TimestampMs::NONE).then_some(latest),
                producer_count: body.producer_count,
            },
            high_watermark,
        })
    }

    /// Replaces the file atomically. The new file survives a power loss once this returns.
    pub fn write(&self, dir: &Path) -> Result<(), FileError> {
        atomic_file::replace(&dir.join(CHECKPOINT_FILE), &self.encode())
    }

    /// Overwrites the existing file in place, which also works on a full disk. A checkpoint fits in one sector and is never shorter than an older
    /// checkpoint, so a power loss leaves the old or the new version. If it left neither, the next recovery would scan the whole log.
    pub fn overwrite(&self, dir: &Path) -> Result<(), FileError> {
        atomic_file::overwrite(&dir.join(CHECKPOINT_FILE), &self.encode())
    }

    pub fn read(dir: &Path) -> Result<Result<Self, CheckpointDamage>, FileError> {
        Ok(
            match bad_sectors::read(&dir.join(CHECKPOINT_FILE), FILE_BYTES_MAX)? {
                Some(file) => Self::decode(&file),
                None => Err(CheckpointDamage::Missing),
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkpoint() -> PartitionCheckpoint {
        PartitionCheckpoint {
            partition: TopicPartition {
                topic: TopicId(uuid::Uuid::from_u128(0xabc)),
                partition: PartitionIndex(7),
            },
            log_start_offset: Offset(1_000),
            recovery_point: RecoveryPoint {
                offset: Offset(5_500),
                segment: Offset(5_000),
                position: FilePosition(123_456),
                leader_epoch: LeaderEpoch(4),
                index_lengths: IndexLengths {
                    offset_entries: 30,
                    time_entries: 29,
                },
                latest: Some(TimeIndexEntry {
                    timestamp: TimestampMs(1_700_000_000_000),
                    offset: Offset(5_400),
                }),
                producer_count: 2,
            },
            high_watermark: LogMark {
                segment: Offset(4_000),
                position: FilePosition(77),
                offset: Offset(4_010),
            },
        }
    }

    #[test]
    fn a_checkpoint_round_trips_and_fits_in_a_page() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(
            PartitionCheckpoint::read(dir.path()).unwrap(),
            Err(CheckpointDamage::Missing)
        );
        let mut written = checkpoint();
        for latest in [written.recovery_point.latest, None] {
            written.recovery_point.latest = latest;
            written.write(dir.path()).unwrap();
            assert_eq!(PartitionCheckpoint::read(dir.path()).unwrap(), Ok(written));
            assert!(written.encode().len() as u64 <= FILE_BYTES_MAX);
        }
    }

    #[test]
    fn a_checkpoint_is_written_over_another_within_a_sector() {
        let dir = tempfile::tempdir().unwrap();
        let mut written = checkpoint();
        written.write(dir.path()).unwrap();
        let length = written.encode().len();
        written.log_start_offset = Offset(i64::MAX);
        written.recovery_point = RecoveryPoint::segment_start(Offset(0), LeaderEpoch::UNKNOWN);
        written.overwrite(dir.path()).unwrap();
        assert_eq!(PartitionCheckpoint::read(dir.path()).unwrap(), Ok(written));
        assert_eq!(written.encode().len(), length);
        assert!(length as u64 <= corelog_base::model::limits::SECTOR_BYTES);
    }

    #[test]
    fn a_damaged_checkpoint_is_refused() {
        let file = checkpoint().encode();
        for byte in 0..file.len() {
            let mut damaged = file.clone();
            damaged[byte] ^= 0x10;
            assert!(
                matches!(
                    PartitionCheckpoint::decode(&damaged),
                    Err(CheckpointDamage::Frame(_))
                ),
                "byte {byte}"
            );
        }
        assert!(matches!(
            PartitionCheckpoint::decode(&[]),
            Err(CheckpointDamage::Frame(_))
        ));
    }

    #[test]
    fn a_version_1_checkpoint_is_committed_up_to_its_recovery_point() {
        let point = CheckpointBody::decode(&checkpoint().encode())
            .unwrap()
            .point;
        let file = FRAME_VERSION_1.wrap(&rkyv::to_bytes::<rancor::Error>(&point).unwrap());
        let expected = PartitionCheckpoint {
            high_watermark: checkpoint().recovery_point.mark(),
            ..checkpoint()
        };
        assert_eq!(PartitionCheckpoint::decode(&file), Ok(expected));
    }
}
