//! Reads and writes `high-watermarks.checkpoint` in the log directory, which holds the high watermarks of the broker's replicated
//! partitions.
//!
//! The file is a sequence of entries, sorted by partition. Each entry is 64 bytes long and has its own checksum, so no entry spans two
//! sectors and damage loses only the entries that it touches:
//!
//! ```text
//! | checksum frame "CLHW", 16 bytes | rkyv: topic id 16 | partition i32 | leader epoch i32 | offset i64 | segment i64 | position u64 |
//! ```
//!
//! Truncating a log does not update this file. Instead, recovery checks each entry against its log. A partition without a usable entry
//! starts from the older high watermark in its own `partition.checkpoint`.

use std::collections::BTreeMap;
use std::path::Path;

use rkyv::rancor;

use crate::leader_epochs::LeaderEpochs;
use crate::recovery::recover::Recovered;
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_base::model::limits::{PARTITIONS_PER_CLUSTER_MAX, RECORD_BATCH_HEADER_BYTES};
use corelog_base::model::{
    FilePosition, LeaderEpoch, LogMark, Offset, PartitionIndex, TopicId, TopicPartition,
};
use corelog_base::record::RecordBatchHeader;
use corelog_io::atomic_file;
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::file_error::FileError;
use corelog_io::fs;

pub const HIGH_WATERMARKS_FILE: &str = "high-watermarks.checkpoint";

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLHW",
    version: 1,
};

pub const ENTRY_BYTES: usize = 64;

pub type HighWatermarks = BTreeMap<TopicPartition, StoredHighWatermark>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredHighWatermark {
    pub mark: LogMark,
    /// The leader epoch of the last record below the high watermark. Two logs with the same epoch at an offset are equal up to that offset.
    pub epoch: LeaderEpoch,
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct EntryBody {
    topic_id: [u8; 16],
    partition: i32,
    leader_epoch: i32,
    offset: i64,
    segment: i64,
    position: u64,
}

impl StoredHighWatermark {
    pub fn new(mark: LogMark, epochs: &LeaderEpochs) -> Self {
        let epoch = epochs.epoch_of(mark.offset.plus(-1));
        Self {
            mark,
            epoch: epoch.unwrap_or(LeaderEpoch::UNKNOWN),
        }
    }

    /// Locates this high watermark in the recovered log in `dir`. Returns the log end if a power loss has shortened the log. Returns `None` if
    /// it is not above the recovered high watermark, or if the log was truncated and has other records at that offset. Does blocking I/O.
    pub fn locate(self, dir: &Path, log: &Recovered) -> Result<Option<LogMark>, FileError> {
        let end = LogMark {
            segment: log.active.base_offset,
            position: FilePosition(log.active.size_bytes),
            offset: log.log_end_offset,
        };
        let mark = self.mark.at_most(end);
        if mark.offset <= log.high_watermark.offset
            || log.leader_epochs.epoch_of(mark.offset.plus(-1)) != Some(self.epoch)
        {
            return Ok(None);
        }
        if mark == end {
            return Ok(Some(end));
        }
        let sealed = log.sealed.iter().map(|it| (it.base_offset, it.size_bytes));
        let mut segments = sealed.chain([(end.segment, end.position.0)]);
        match segments.rfind(|(base_offset, _)| *base_offset <= mark.offset) {
            Some((base_offset, _)) if base_offset == mark.offset => {
                Ok(Some(LogMark::segment_start(base_offset)))
            }
            // Check that the stored position is still valid: a replica that fetched the same records again may have split them into other segments.
            Some((base_offset, size_bytes)) if base_offset == mark.segment => {
                Ok(batch_starts_at(dir, mark, size_bytes)?.then_some(mark))
            }
            _ => Ok(None),
        }
    }
}

fn batch_starts_at(dir: &Path, mark: LogMark, segment_bytes: u64) -> Result<bool, FileError> {
    let mut header = [0; RECORD_BATCH_HEADER_BYTES];
    if segment_bytes.saturating_sub(mark.position.0) < header.len() as u64 {
        return Ok(false);
    }
    let path = dir.join(SegmentFileName::new(mark.segment, SegmentFileKind::Log).to_string());
    let file = bad_sectors::open(&path).map_err(FileError::of("open", &path))?;
    file.read_exact_at(&mut header, mark.position.0)
        .map_err(FileError::of("read", &path))?;
    Ok(RecordBatchHeader::parse(&header).is_ok_and(|header| header.base_offset == mark.offset))
}

fn encode(all: &HighWatermarks) -> Vec<u8> {
    let mut file = Vec::with_capacity(all.len() * ENTRY_BYTES);
    for (id, stored) in all {
        let body = EntryBody {
            topic_id: *id.topic.0.as_bytes(),
            partition: id.partition.0,
            leader_epoch: stored.epoch.0,
            offset: stored.mark.offset.0,
            segment: stored.mark.segment.0,
            position: stored.mark.position.0,
        };
        let body = rkyv::to_bytes::<rancor::Error>(&body).expect("plain numbers always serialize");
        file.extend(FRAME.wrap(&body));
    }
    assert_eq!(file.len(), all.len() * ENTRY_BYTES, "entries have one size");
    file
}

fn decode_entry(entry: &[u8]) -> Option<(TopicPartition, StoredHighWatermark)> {
    let body = rkyv::from_bytes::<EntryBody, rancor::Error>(&FRAME.unwrap(entry).ok()?).ok()?;
    let id = TopicPartition {
        topic: TopicId(uuid::Uuid::from_bytes(body.topic_id)),
        partition: PartitionIndex(body.partition),
    };
    let mark = LogMark {
        segment: Offset(body.segment),
        position: FilePosition(body.position),
        offset: Offset(body.offset),
    };
    let epoch = LeaderEpoch(body.leader_epoch);
    Some((id, StoredHighWatermark { mark, epoch }))
}

/// Decodes the checkpoint file. Returns the intact entries, and the number of damaged ones.
pub fn decode(file: &[u8]) -> (HighWatermarks, usize) {
    let (mut all, mut damaged_count) = (HighWatermarks::new(), 0);
    for entry in file.chunks(ENTRY_BYTES) {
        match decode_entry(entry) {
            // The first entry of a partition wins: overwriting the file in place can leave older entries after the new ones.
            Some((id, stored)) => _ = all.entry(id).or_insert(stored),
            None => damaged_count += 1,
        }
    }
    (all, damaged_count)
}

/// Reads the high watermarks stored in `log_dir`. A missing file has no entries. Does blocking I/O.
pub fn read(log_dir: &Path) -> Result<HighWatermarks, FileError> {
    let path = log_dir.join(HIGH_WATERMARKS_FILE);
    let file = bad_sectors::read(&path, (PARTITIONS_PER_CLUSTER_MAX * ENTRY_BYTES) as u64)?;
    let (all, damaged_count) = decode(&file.unwrap_or_default());
    if damaged_count > 0 {
        tracing::warn!(
            path = %path.display(),
            damaged_count,
            "ignoring damaged high watermark entries; their partitions start from an older high \
             watermark"
        );
    }
    Ok(all)
}

/// Replaces the file, or overwrites it in place if the disk has no room for a second file. The file is synced on return. Does blocking I/O.
pub fn write(log_dir: &Path, all: &HighWatermarks) -> Result<(), FileError> {
    let (path, file) = (log_dir.join(HIGH_WATERMARKS_FILE), encode(all));
    match atomic_file::replace(&path, &file) {
        Err(error) if error.is_disk_full() && fs::metadata(&path).is_ok() => {
            atomic_file::overwrite(&path, &file)
        }
        replaced => replaced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(count: i32) -> HighWatermarks {
        let entry = |index: i32| {
            let id = TopicPartition {
                topic: TopicId(uuid::Uuid::from_u128(0xabc)),
                partition: PartitionIndex(index),
            };
            let mark = LogMark {
                segment: Offset(10),
                position: FilePosition(4_000),
                offset: Offset(100 + i64::from(index + count)),
            };
            let epoch = LeaderEpoch(3);
            (id, StoredHighWatermark { mark, epoch })
        };
        (0..count).map(entry).collect()
    }

    #[test]
    fn damage_costs_only_the_entry_that_it_touches() {
        let (all, file) = (entries(3), encode(&entries(3)));
        assert_eq!(decode(&file), (all.clone(), 0));
        for byte in 0..file.len() {
            let mut damaged = file.clone();
            damaged[byte] ^= 0x10;
            let mut left = all.clone();
            left.retain(|id, _| id.partition.0 as usize != byte / ENTRY_BYTES);
            assert_eq!(decode(&damaged), (left, 1), "byte {byte}");
            assert_eq!(decode(&file[..byte]).0.len(), byte / ENTRY_BYTES);
        }
    }

    #[test]
    fn the_first_entry_of_a_partition_counts() {
        let file = [encode(&entries(2)), encode(&entries(1))].concat();
        assert_eq!(decode(&file), (entries(2), 0));
    }
}
