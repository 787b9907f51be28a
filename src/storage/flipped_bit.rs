//! Finds the single flipped bit that explains a wrong CRC. An interrupted write leaves whole sectors wrong, so such a bit shows that the
//! bytes were once complete.
//!
//! Other damage to `n` bytes is mistaken for a flipped bit with a probability of `8 n / 2^32`.

#[derive(Clone, Copy, Debug)]
pub enum Crc {
    /// The CRC of the blocks in the journal (the shard's write-ahead log).
    Crc32,
    /// The CRC of record batches.
    Crc32c,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlippedBit {
    InData { index: usize, mask: u8 },
    InChecksum,
}

impl FlippedBit {
    /// Finds the flipped bit that explains `difference`, if there is one. `difference` is the stored CRC xor the CRC computed over `len_bytes`.
    pub fn locate(crc: Crc, difference: u32, len_bytes: usize) -> Option<Self> {
        if difference.is_power_of_two() {
            return Some(Self::InChecksum);
        }
        let polynomial = match crc {
            Crc::Crc32 => 0xedb8_8320,
            Crc::Crc32c => 0x82f6_3b78,
        };
        // A CRC is linear: a flipped bit changes it by a value that depends only on the bit's distance from the end.
        let mut change = 1_u32;
        (0..8 * len_bytes).find_map(|distance| {
            change = (change >> 1) ^ ((change & 1) * polynomial);
            (change == difference).then(|| Self::InData {
                index: len_bytes - 1 - distance / 8,
                mask: 0x80 >> (distance % 8),
            })
        })
    }

    /// Flips the bit back, if it lies in `data`, which starts where the CRC's coverage starts.
    pub fn correct(self, data: &mut [u8]) {
        if let Self::InData { index, mask } = self
            && let Some(byte) = data.get_mut(index)
        {
            *byte ^= mask;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::record::crc;

    #[test]
    fn one_flipped_bit_is_corrected_and_two_are_not() {
        let data: Vec<u8> = (0..40).collect();
        for crc in [Crc::Crc32, Crc::Crc32c] {
            let sum = |bytes: &[u8]| match crc {
                Crc::Crc32 => crc32fast::hash(bytes),
                Crc::Crc32c => crc::crc32c(bytes),
            };
            let locate = |bytes: &[u8]| FlippedBit::locate(crc, sum(&data) ^ sum(bytes), 40);
            for bit in 0..8 * data.len() {
                let mut damaged = data.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                let mut twice = damaged.clone();
                twice[(bit / 8 + 1) % 40] ^= 1;
                assert_eq!(locate(&twice), None);
                locate(&damaged).unwrap().correct(&mut damaged);
                assert_eq!(damaged, data);
            }
        }
    }
}
