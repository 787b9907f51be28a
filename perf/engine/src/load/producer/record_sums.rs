//! Computes the checksums of a batch's records without reading the batch. Only the sequence number, scheduled send time and key differ from
//! the pre-encoded template batch, so look-up tables for these fields suffice.

use corelog_base::record::crc;

use crate::kafka::checksum::{Shift, share_of};
use crate::load::keys::KEY_BYTES;
use crate::load::record::{INTENDED_AT, SEQUENCE_AT, STAMP_BYTES, STAMP_CHECKED_BYTES};

/// A record ends with its count of headers, which is 0.
pub const HEADER_COUNT_BYTES: usize = 1;

/// A field's contribution to two CRCs: the checksum in the record's stamp (the audit's header in its value), and the CRC of the whole encoded
/// record, from which the batch's CRC is built. Both are packed into one word, so one XOR combines the contributions of two fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shares(u64);

impl Shares {
    fn new(own: u32, in_batch: u32) -> Self {
        Self(u64::from(own) << 32 | u64::from(in_batch))
    }

    /// Computes the two checksums of a record in the template batch, and writes the stamp's checksum into the record. The record must have
    /// sequence 0 and intended send time 0.
    pub fn of_record(record: &mut [u8], stamp_start: usize) -> Self {
        let stamp_end = stamp_start + STAMP_BYTES;
        let checksum_at = stamp_start + STAMP_CHECKED_BYTES;
        let own = crc::crc32c_append(
            crc::crc32c(&record[stamp_start..checksum_at]),
            &record[stamp_end..record.len() - HEADER_COUNT_BYTES],
        );
        record[checksum_at..stamp_end].copy_from_slice(&own.to_le_bytes());
        Self::new(own, crc::crc32c(record))
    }

    /// The checksum in the record's stamp.
    pub fn own(self) -> u32 {
        (self.0 >> 32) as u32
    }

    /// The CRC of the whole encoded record, which goes into the batch's CRC.
    pub fn in_batch(self) -> u32 {
        self.0 as u32
    }
}

impl std::ops::BitXor for Shares {
    type Output = Self;

    fn bitxor(self, other: Self) -> Self {
        Self(self.0 ^ other.0)
    }
}

/// Look-up tables for what the changing fields (sequence, intended time, key) contribute to a record's CRCs. They are valid for all records
/// with the same length of filler (the payload after the stamp).
pub struct RecordSums {
    sequence: FieldShares,
    intended: FieldShares,
    /// What each byte of a key contributes to the record's CRC within the batch, indexed by byte position and byte value.
    of_key_byte: Box<[[u32; 256]; KEY_BYTES]>,
    /// The same for each byte of a change in the filler's CRC.
    of_filler_byte: Box<[[u32; 256]; 4]>,
}

impl RecordSums {
    /// Builds the tables. `key_to_stamp_bytes` is the distance from the first byte of a record's key to the first byte of its stamp.
    pub fn new(filler_bytes: usize, key_to_stamp_bytes: usize) -> Self {
        let filler = FillerShifts {
            own: Shift::new(filler_bytes),
            in_batch: Shift::new(filler_bytes + HEADER_COUNT_BYTES),
        };
        let behind_key_bytes =
            key_to_stamp_bytes - KEY_BYTES + STAMP_BYTES + filler_bytes + HEADER_COUNT_BYTES;
        let after_key = Shift::new(behind_key_bytes);
        let of_key_byte = |place: usize| {
            std::array::from_fn(|value| {
                let mut key = [0; KEY_BYTES];
                key[place] = value as u8;
                after_key.of(share_of(&key))
            })
        };
        // Another filler changes the record's CRC twice: by its own bytes, and by the stamp's
        // checksum.
        let after_filler = Shift::new(HEADER_COUNT_BYTES);
        let of_filler_byte = |place: usize| {
            std::array::from_fn(|value| {
                let change = (value as u32) << (8 * place);
                after_filler.of(change) ^ filler.in_batch.of(share_of(&change.to_le_bytes()))
            })
        };
        Self {
            of_filler_byte: Box::new(std::array::from_fn(of_filler_byte)),
            sequence: FieldShares::new(SEQUENCE_AT, &filler),
            intended: FieldShares::new(INTENDED_AT, &filler),
            of_key_byte: Box::new(std::array::from_fn(of_key_byte)),
        }
    }

    /// Returns a calculator for the CRC contributions of one batch's records.
    pub fn of_batch(&self) -> BatchShares<'_> {
        BatchShares {
            sequence: Nearby::new(&self.sequence),
            intended: Nearby::new(&self.intended),
        }
    }

    /// The contribution of a filler whose CRC, XOR that of the template's filler, is `change`.
    pub fn of_filler(&self, change: u32) -> Shares {
        let [a, b, c, d] = change.to_le_bytes();
        let of = &self.of_filler_byte;
        let low = of[0][a as usize] ^ of[1][b as usize];
        Shares::new(change, low ^ of[2][c as usize] ^ of[3][d as usize])
    }

    pub fn of_key(&self, key: &[u8; KEY_BYTES]) -> Shares {
        let places = self.of_key_byte.iter().zip(key);
        let share = places.fold(0, |sum, (shares, byte)| sum ^ shares[usize::from(*byte)]);
        Shares::new(0, share)
    }
}

/// Tables that carry a CRC contribution past the bytes after the stamp (the value's 32-byte header). `own` covers the rest of the value, for
/// the stamp's checksum. `in_batch` covers the rest of the record, for the batch's CRC.
struct FillerShifts {
    own: Shift,
    in_batch: Shift,
}

/// Computes what the sequence and intended time contribute to the CRCs of each record of a batch, in record order.
pub struct BatchShares<'a> {
    sequence: Nearby<'a>,
    intended: Nearby<'a>,
}

impl BatchShares<'_> {
    pub fn of(&mut self, sequence: u64, intended_unix_ns: i64) -> Shares {
        self.sequence.of(sequence) ^ self.intended.of(intended_unix_ns as u64)
    }

    /// The `change` for `RecordSums::of_filler` of a `value` that was sent before. It is the part
    /// of the stamp's checksum that the template, the sequence and the time do not explain.
    pub fn filler_change(&mut self, value: &[u8], of_template: Shares) -> u32 {
        let field = |at: usize| *value[at..].first_chunk().expect("a value has a stamp");
        let sequence = u64::from_le_bytes(field(SEQUENCE_AT));
        let intended_unix_ns = i64::from_le_bytes(field(INTENDED_AT));
        let checksum = value[STAMP_CHECKED_BYTES..].first_chunk();
        let checksum = u32::from_le_bytes(*checksum.expect("a value has a stamp"));
        checksum ^ (of_template ^ self.of(sequence, intended_unix_ns)).own()
    }
}

/// The look-up table for the CRC contributions of one 8-byte, little-endian field of a record's stamp.
struct FieldShares {
    /// Indexed by byte position and byte value.
    of_byte: Box<[[Shares; 256]; 8]>,
}

impl FieldShares {
    fn new(at_byte: usize, filler: &FillerShifts) -> Self {
        let of_value = |at_byte: usize, value: u8| {
            let mut checked = [0; STAMP_CHECKED_BYTES];
            checked[at_byte] = value;
            let own = filler.own.of(share_of(&checked));
            // Changing this byte also changes the checksum stored in the stamp. The batch's CRC covers both, so include both in its contribution.
            let mut stamp = [0; STAMP_BYTES];
            stamp[at_byte] = value;
            stamp[STAMP_CHECKED_BYTES..].copy_from_slice(&own.to_le_bytes());
            Shares::new(own, filler.in_batch.of(share_of(&stamp)))
        };
        Self {
            of_byte: Box::new(std::array::from_fn(|place| {
                std::array::from_fn(|value| of_value(at_byte + place, value as u8))
            })),
        }
    }

    fn of(&self, value: u64) -> Shares {
        let bytes = value.to_le_bytes();
        (0..8).fold(Shares::default(), |sum, place| {
            sum ^ self.of_byte[place][usize::from(bytes[place])]
        })
    }
}

/// Caches the CRC contribution of a field's high bytes, which are usually the same in consecutive records.
struct Nearby<'a> {
    field: &'a FieldShares,
    high: u64,
    high_shares: Shares,
}

const LOW_BITS: u32 = 24;

impl<'a> Nearby<'a> {
    fn new(field: &'a FieldShares) -> Self {
        Self {
            field,
            high: 0,
            high_shares: Shares::default(),
        }
    }

    fn of(&mut self, value: u64) -> Shares {
        if value >> LOW_BITS != self.high {
            self.high = value >> LOW_BITS;
            self.high_shares = self.field.of(self.high << LOW_BITS);
        }
        let [a, b, c, ..] = value.to_le_bytes();
        let low = &self.field.of_byte;
        self.high_shares ^ low[0][a as usize] ^ low[1][b as usize] ^ low[2][c as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_have_the_shares_that_their_own_bytes_give() {
        let sums = RecordSums::new(100, KEY_BYTES);
        let field = &sums.sequence;
        let mut nearby = Nearby::new(field);
        let values = [0, 1, 255, 256, 1 << 24, (1 << 24) - 1, u64::MAX, 1 << 40, 7];
        for value in values {
            assert_eq!(nearby.of(value), field.of(value), "{value}");
        }
    }
}
