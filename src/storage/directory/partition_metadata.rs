use std::io;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use corelog_base::model::{AssignmentEpoch, TopicId};

use corelog_io::bad_sectors;
use corelog_io::file_error::{FileError, SYNC_LOG};
use corelog_io::fs::File;
use corelog_io::{atomic_file, fault_point};

/// The file's name in the partition's directory.
pub const PARTITION_METADATA_FILE: &str = "partition.metadata";

/// An upper bound on the file's size.
const FILE_BYTES_MAX: u64 = 256;

/// Which topic a partition's directory belongs to, in `partition.metadata`, as Apache Kafka writes it (KIP-516):
///
/// ```text
/// version: 0
/// topic_id: <the id's 16 bytes in URL-safe base64 without padding, 22 characters>
/// assignment_epoch: <the epoch> <its CRC-32 in hex>
/// ```
///
/// Only a replica that a reassignment has added has the third line.
///
/// The file is on disk before the partition is hosted. Another topic can reuse a topic name, but never a topic id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionMetadata {
    pub topic_id: TopicId,
    pub assignment: AssignmentEpoch,
}

/// Why the topic id cannot be read from the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartitionMetadataDamage {
    #[error("the file is missing")]
    Missing,
    #[error("line {0} is malformed")]
    Line(usize),
}

impl PartitionMetadata {
    pub fn encode(&self) -> String {
        let id = URL_SAFE_NO_PAD.encode(self.topic_id.0.as_bytes());
        let text = format!("version: 0\ntopic_id: {id}");
        if self.assignment == AssignmentEpoch::INITIAL {
            return text;
        }
        format!("{text}\n{}", assignment_line(self.assignment))
    }

    pub fn decode(file: &[u8]) -> Result<Self, PartitionMetadataDamage> {
        let text = std::str::from_utf8(file).map_err(|_| PartitionMetadataDamage::Line(1))?;
        let mut lines = text.lines();
        let mut value = |number: usize, name: &str| {
            let line = lines.next().and_then(|line| line.split_once(':'));
            match line {
                Some((found, value)) if found.trim() == name => Ok(value.trim()),
                _ => Err(PartitionMetadataDamage::Line(number)),
            }
        };
        if value(1, "version")? != "0" {
            return Err(PartitionMetadataDamage::Line(1));
        }
        let id = URL_SAFE_NO_PAD.decode(value(2, "topic_id")?).ok();
        let id = id.and_then(|id| uuid::Uuid::from_slice(&id).ok());
        let id = id.filter(|id| !id.is_nil());
        let topic_id = TopicId(id.ok_or(PartitionMetadataDamage::Line(2))?);
        let assignment = match lines.next().filter(|line| !line.is_empty()) {
            None => AssignmentEpoch::INITIAL,
            Some(line) => parse_assignment(line).ok_or(PartitionMetadataDamage::Line(3))?,
        };
        Ok(Self {
            topic_id,
            assignment,
        })
    }

    /// Replaces the file atomically. The new file survives a power loss once this returns, provided that the directory itself does.
    pub fn write(&self, dir: &Path) -> Result<(), FileError> {
        atomic_file::replace(&dir.join(PARTITION_METADATA_FILE), self.encode().as_bytes())
    }

    /// Writes the file into a directory that holds nothing yet, without a sync: see [`Self::sync`]. A crash may leave it incomplete.
    pub fn create(&self, dir: &Path) -> Result<(), FileError> {
        let path = dir.join(PARTITION_METADATA_FILE);
        let written = fault_point::growth(|| File::create(&path))
            .and_then(|file| fault_point::write_all_at(&file, self.encode().as_bytes(), 0))
            .map_err(FileError::of("write", &path));
        if written.is_err() {
            // Remove the partial file. Otherwise the next attempt would mistake the directory for an older topic's, and rename it.
            let _stays = atomic_file::remove(&path);
        }
        written
    }

    /// Syncs the file's contents, if the file exists. Its name is durable only after a sync of the directory.
    pub fn sync(dir: &Path) -> Result<(), FileError> {
        let path = dir.join(PARTITION_METADATA_FILE);
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened.map_err(FileError::of("open", &path))?,
        };
        fault_point::change(|| file.sync_all()).map_err(FileError::of(SYNC_LOG, &path))
    }

    pub fn read(dir: &Path) -> Result<Result<Self, PartitionMetadataDamage>, FileError> {
        let file = bad_sectors::read(&dir.join(PARTITION_METADATA_FILE), FILE_BYTES_MAX)?;
        Ok(match file {
            Some(file) => Self::decode(&file),
            None => Err(PartitionMetadataDamage::Missing),
        })
    }
}

/// Formats the `assignment_epoch` line. It has a checksum, because a corrupted, lower epoch would make the directory look like that of a removed
/// replica, and the broker would delete it.
fn assignment_line(epoch: AssignmentEpoch) -> String {
    let crc = crc32fast::hash(&epoch.0.to_be_bytes());
    format!("assignment_epoch: {} {crc:08x}", epoch.0)
}

fn parse_assignment(line: &str) -> Option<AssignmentEpoch> {
    let epoch = AssignmentEpoch(line.split(' ').nth(1)?.parse().ok()?);
    (line == assignment_line(epoch)).then_some(epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata() -> PartitionMetadata {
        PartitionMetadata {
            topic_id: TopicId(uuid::Uuid::from_u128(
                0x0011_2233_4455_6677_8899_aabb_ccdd_eeff,
            )),
            assignment: AssignmentEpoch::INITIAL,
        }
    }

    #[test]
    fn a_flipped_bit_never_changes_the_assignment_epoch() {
        let written = PartitionMetadata {
            assignment: AssignmentEpoch(17),
            ..metadata()
        };
        let file = written.encode().into_bytes();
        assert_eq!(PartitionMetadata::decode(&file), Ok(written));
        for bit in 0..8 * file.len() {
            let mut damaged = file.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            if let Ok(read) = PartitionMetadata::decode(&damaged) {
                assert_eq!(read.assignment, written.assignment, "bit {bit}");
            }
        }
    }

    #[test]
    fn the_text_has_kafkas_format() {
        // The id as Kafka's `Uuid.toString` prints it.
        let text = "version: 0\ntopic_id: ABEiM0RVZneImaq7zN3u_w";
        assert_eq!(metadata().encode(), text);
        for text in [text.to_owned(), format!("{text}\n")] {
            assert_eq!(PartitionMetadata::decode(text.as_bytes()), Ok(metadata()));
        }
    }

    #[test]
    fn the_metadata_round_trips_through_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let missing = PartitionMetadata::read(dir.path()).unwrap();
        assert_eq!(missing, Err(PartitionMetadataDamage::Missing));
        metadata().write(dir.path()).unwrap();
        assert_eq!(PartitionMetadata::read(dir.path()).unwrap(), Ok(metadata()));
    }

    #[test]
    fn a_malformed_file_is_reported_as_damage() {
        let damaged: [(&[u8], usize); 8] = [
            (b"", 1),
            (b"\xff\xfe", 1),
            (b"version: 1\ntopic_id: ABEiM0RVZneImaq7zN3u_w", 1),
            (b"topic_id: ABEiM0RVZneImaq7zN3u_w", 1),
            (b"version: 0", 2),
            (b"version: 0\ntopic_id: ABEiM0RVZneImaq7zN3u", 2),
            (b"version: 0\ntopic_id: ABEiM0RVZneImaq7zN3u/w", 2),
            (b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAA", 2),
        ];
        for (file, line) in damaged {
            let found = PartitionMetadata::decode(file);
            assert_eq!(found, Err(PartitionMetadataDamage::Line(line)), "{file:?}");
        }
    }
}
