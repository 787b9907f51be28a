//! Updates a CRC-32C when only a few bytes change. The CRC is linear except for a constant: for `a` and `b` of equal length,
//! `crc(a ^ b) = crc(a) ^ crc(b) ^ crc(zeros)`. So each byte at a known position contributes an independent term, its "share", to the
//! CRC. An update then takes a table look-up instead of a pass over all bytes.

use corelog_base::record::crc;

/// Computes how a share (the contribution of some bytes to a CRC) changes when a fixed number of zero bytes is appended to those bytes.
#[derive(Clone)]
pub struct Shift {
    /// Look-up tables: `shares[i][v]` is the shifted result for a 32-bit share whose byte `i` is `v` and whose other bytes are 0.
    shares: [[u32; 256]; 4],
}

impl Shift {
    pub fn new(zero_bytes: usize) -> Self {
        // Compute the shift only for the 32 inputs that have one bit set. It is linear, so every other result is an XOR of these.
        let bits: [u32; 32] = std::array::from_fn(|bit| {
            // Combining with a second CRC of 0 gives just the effect of appending `zero_bytes` zero bytes.
            crc32c::crc32c_combine(1 << bit, 0, zero_bytes)
        });
        let of_byte = |place: usize, value: usize| {
            (0..8)
                .filter(|bit| value >> bit & 1 == 1)
                .fold(0, |sum, bit| sum ^ bits[place * 8 + bit])
        };
        Self {
            shares: std::array::from_fn(|place| std::array::from_fn(|value| of_byte(place, value))),
        }
    }

    pub fn of(&self, share: u32) -> u32 {
        let [a, b, c, d] = share.to_le_bytes().map(usize::from);
        self.shares[0][a] ^ self.shares[1][b] ^ self.shares[2][c] ^ self.shares[3][d]
    }

    /// Computes the CRC of a head followed by a tail, from the CRC of each. `self` must have been created with the tail's length in bytes.
    pub fn append(&self, head_crc: u32, tail_crc: u32) -> u32 {
        self.of(head_crc) ^ tail_crc
    }
}

/// Returns the share (contribution) of `field` in a CRC: the CRC of `field` XOR the CRC of the same number of zero bytes.
pub fn share_of<const BYTES: usize>(field: &[u8; BYTES]) -> u32 {
    crc::crc32c(field) ^ crc::crc32c(&[0; BYTES])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn some_bytes(count: usize) -> Vec<u8> {
        (0..count).map(|i| (i * 31 + 7) as u8).collect()
    }

    #[test]
    fn a_known_tail_is_appended_without_reading_it_again() {
        for tail_bytes in [0, 1, 7, 8, 996, 100_000] {
            let tail = some_bytes(tail_bytes);
            let (shift, tail_crc) = (Shift::new(tail_bytes), crc::crc32c(&tail));
            for head in [&b""[..], b"a", b"a head of some length"] {
                let whole = [head, &tail].concat();
                assert_eq!(
                    shift.append(crc::crc32c(head), tail_crc),
                    crc::crc32c(&whole),
                    "{tail_bytes} after {head:?}"
                );
            }
        }
    }

    #[test]
    fn a_fields_share_turns_the_crc_with_zeros_into_the_crc_with_the_field() {
        for behind_bytes in [0, 1, 17, 5000] {
            let mut bytes = some_bytes(100 + behind_bytes);
            let field = [1, 0, 200, 255, 9];
            bytes[95..100].fill(0);
            let with_zeros = crc::crc32c(&bytes);
            bytes[95..100].copy_from_slice(&field);
            assert_eq!(
                with_zeros ^ Shift::new(behind_bytes).of(share_of(&field)),
                crc::crc32c(&bytes)
            );
        }
    }
}
