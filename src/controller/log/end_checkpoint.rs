//! Stores the sequence number of the last acknowledged ("promised") batch of the metadata log. Without this file, a log that lost whole
//! batches at its end would look like a shorter, healthy log.
//!
//! The file has two slots in separate sectors. Writes alternate between the slots, so a torn write leaves the other slot intact. The layout
//! is little-endian:
//!
//! ```text
//!   0          4          8                16          512        516 ...
//!   +----------+----------+----------------+--- 0 ... --+----------+--
//!   | magic    | crc      | sequence       |            | the second slot, likewise
//!   +----------+----------+----------------+------------+----------+--
//!   magic      "CLE1"
//!   crc        CRC-32 (IEEE) of the sequence's eight bytes
//!   sequence   the last promised batch; even numbers go in the first slot, odd numbers in the second
//! ```

use std::io;
use std::path::Path;

use corelog_io::bad_sectors;
use corelog_io::checksum_frame::checksum;
use corelog_io::fs::File;

const MAGIC: &[u8; 4] = b"CLE1";
const SLOT_BYTES: usize = 512;
const FILE_BYTES: usize = 2 * SLOT_BYTES;

pub(super) struct EndCheckpoint {
    file: File,
}

impl EndCheckpoint {
    pub fn create(path: &Path, sequence: u64) -> io::Result<Self> {
        let file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .open(path)?;
        file.set_len(FILE_BYTES as u64)?;
        let checkpoint = Self { file };
        checkpoint.write(sequence)?;
        checkpoint.file.sync_all()?;
        Ok(checkpoint)
    }

    /// Opens the file and returns it with its highest sequence number. The number is `None` if neither slot is valid.
    pub fn open(path: &Path) -> io::Result<(Self, Option<u64>)> {
        let file = bad_sectors::open_with(File::options().read(true).write(true), path)?;
        let mut bytes = [0; FILE_BYTES];
        let sequence = match file.read_exact_at(&mut bytes, 0) {
            Ok(()) => bytes.chunks(SLOT_BYTES).filter_map(decode_slot).max(),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            Err(error) => return Err(error),
        };
        Ok((Self { file }, sequence))
    }

    /// Writes the sequence number and syncs the file. Even and odd numbers go to different sectors, so a torn write spares the previous number.
    pub fn write(&self, sequence: u64) -> io::Result<()> {
        let slot = (sequence % 2) * SLOT_BYTES as u64;
        self.file.write_all_at(&encode_slot(sequence), slot)?;
        self.file.sync_data()
    }
}

fn encode_slot(sequence: u64) -> [u8; 16] {
    let mut slot = [0; 16];
    let number = sequence.to_le_bytes();
    slot[..4].copy_from_slice(MAGIC);
    slot[4..8].copy_from_slice(&checksum(&[&number]).to_le_bytes());
    slot[8..].copy_from_slice(&number);
    slot
}

fn decode_slot(slot: &[u8]) -> Option<u64> {
    let number: [u8; 8] = slot.get(8..16)?.try_into().ok()?;
    let whole = slot[..4] == *MAGIC && slot[4..8] == checksum(&[&number]).to_le_bytes();
    whole.then_some(u64::from_le_bytes(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_slot_leaves_the_previous_sequence_number() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("end");
        let checkpoint = EndCheckpoint::create(&path, 1).unwrap();
        checkpoint.write(2).unwrap();
        checkpoint.write(3).unwrap();
        assert_eq!(EndCheckpoint::open(&path).unwrap().1, Some(3));
        checkpoint
            .file
            .write_all_at(&[0xff], SLOT_BYTES as u64 + 9)
            .unwrap();
        assert_eq!(EndCheckpoint::open(&path).unwrap().1, Some(2));
        checkpoint.file.write_all_at(&[0xff], 9).unwrap();
        assert_eq!(EndCheckpoint::open(&path).unwrap().1, None);
        checkpoint.file.set_len(100).unwrap();
        assert_eq!(EndCheckpoint::open(&path).unwrap().1, None);
    }
}
