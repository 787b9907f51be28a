//! The stamp: a 32-byte header at the start of every record's value. From it, the audit learns the record's producer, sequence and send time,
//! and whether the record is intact. The rest of the value is the filler.
//!
//! A record's value, little endian:
//! ```text
//! 0        4        8                16               24       28       32
//! | magic  | run    | stream         | intended time  | producer        | filler ...
//! |        |        | sequence       | unix ns        |        | crc32c | half random, half zero
//! ```
//! The checksum is over the first 28 bytes and the filler.

use serde::{Deserialize, Serialize};

use corelog_base::record::crc;

/// The first four bytes of every record value that this tool writes: "CLP1" in ASCII.
const MAGIC: u32 = u32::from_le_bytes(*b"CLP1");

/// The size of the stamp, and therefore the smallest message size.
pub const STAMP_BYTES: usize = 32;

/// The part of the stamp that the checksum covers.
pub const STAMP_CHECKED_BYTES: usize = STAMP_BYTES - 4;

/// The byte positions in the stamp of the sequence number and the intended send time. Apart from the checksum, only these two fields differ
/// between the records of a batch. They are adjacent, and each has eight bytes, little endian.
pub const SEQUENCE_AT: usize = 8;
pub const INTENDED_AT: usize = 16;

/// Identifies one invocation of the tool, to distinguish its records from those of earlier runs in the same topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RunId(pub u32);

/// A producer thread within a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ProducerNumber(pub u32);

/// The metadata at the start of a record's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub run: RunId,
    pub producer: ProducerNumber,
    /// The record's sequence number. It counts from 0 for each producer and partition.
    pub sequence: u64,
    pub intended_unix_ns: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StampError {
    #[error("the record was not written by corelog-perf")]
    Foreign,
    #[error("the checksum inside the record does not match its bytes")]
    Checksum,
}

impl Stamp {
    /// Encodes the stamp without its checksum, which also depends on the rest of the record's value.
    pub fn encode(&self) -> [u8; STAMP_CHECKED_BYTES] {
        let mut bytes = [0; STAMP_CHECKED_BYTES];
        bytes[0..4].copy_from_slice(&MAGIC.to_le_bytes());
        bytes[4..8].copy_from_slice(&self.run.0.to_le_bytes());
        bytes[SEQUENCE_AT..INTENDED_AT].copy_from_slice(&self.sequence.to_le_bytes());
        bytes[INTENDED_AT..24].copy_from_slice(&self.intended_unix_ns.to_le_bytes());
        bytes[24..28].copy_from_slice(&self.producer.0.to_le_bytes());
        bytes
    }

    /// Reads the stamp without verifying the checksum. That is cheaper than `decode_checked`, which reads the whole value.
    pub fn decode(value: &[u8]) -> Result<Self, StampError> {
        let (stamp, _) = value
            .split_first_chunk::<STAMP_BYTES>()
            .ok_or(StampError::Foreign)?;
        if word(stamp, 0) != MAGIC {
            return Err(StampError::Foreign);
        }
        Ok(Self {
            run: RunId(word(stamp, 4)),
            sequence: u64::from(word(stamp, 8)) | u64::from(word(stamp, 12)) << 32,
            intended_unix_ns: (u64::from(word(stamp, 16)) | u64::from(word(stamp, 20)) << 32)
                as i64,
            producer: ProducerNumber(word(stamp, 24)),
        })
    }

    /// Reads the stamp and verifies the checksum of the whole value.
    pub fn decode_checked(value: &[u8]) -> Result<Self, StampError> {
        let stamp = Self::decode(value)?;
        let crc = crc::crc32c_append(
            crc::crc32c(&value[..STAMP_CHECKED_BYTES]),
            &value[STAMP_BYTES..],
        );
        match value[STAMP_CHECKED_BYTES..STAMP_BYTES] == crc.to_le_bytes() {
            true => Ok(stamp),
            false => Err(StampError::Checksum),
        }
    }
}

fn word(stamp: &[u8; STAMP_BYTES], at: usize) -> u32 {
    u32::from_le_bytes([stamp[at], stamp[at + 1], stamp[at + 2], stamp[at + 3]])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamped(filler: &[u8]) -> (Stamp, Vec<u8>) {
        let stamp = Stamp {
            run: RunId(7),
            producer: ProducerNumber(3),
            sequence: 1 << 40 | 9,
            intended_unix_ns: 1_795_974_668_031_000_000,
        };
        let checked = stamp.encode();
        let crc = crc::crc32c_append(crc::crc32c(&checked), filler);
        (stamp, [&checked, &crc.to_le_bytes()[..], filler].concat())
    }

    #[test]
    fn a_stamp_reads_back() {
        let (stamp, value) = stamped(b"filler");
        assert_eq!(Stamp::decode_checked(&value), Ok(stamp));
    }

    #[test]
    fn any_flipped_bit_is_noticed() {
        let (stamp, value) = stamped(b"filler");
        for bit in 0..value.len() * 8 {
            let mut flipped = value.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_ne!(Stamp::decode_checked(&flipped), Ok(stamp), "bit {bit}");
        }
    }

    #[test]
    fn a_value_too_short_for_a_stamp_is_foreign() {
        assert_eq!(
            Stamp::decode(&[0; STAMP_BYTES - 1]),
            Err(StampError::Foreign)
        );
    }
}
