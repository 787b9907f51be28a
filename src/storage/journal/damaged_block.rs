//! Recognizes a journal block whose CRC is wrong or whose end is missing, and corrects a single flipped bit.

use super::block::{Block, CRC_BYTES, HEAD_BYTES, MAGIC};
use super::ring::{BlockHead, BlockSequence, RingId};
use crate::flipped_bit::{Crc, FlippedBit};
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES};
use corelog_io::checksum_frame::checksum;

const LENGTH_AT: usize = 4;
const RING_AT: usize = 8;
const SEQUENCE_AT: usize = 24;

/// Corrects the journal block at the start of `bytes` if its only damage is one flipped bit. Returns the block and its corrected bytes.
pub fn corrected(
    bytes: &[u8],
    ring: RingId,
    is_wanted: impl Fn(&BlockHead) -> bool,
) -> Option<(Block, Vec<u8>)> {
    if (u128::from_le_bytes(field(bytes, RING_AT)?) ^ ring.0).count_ones() > 1 {
        return None;
    }
    let length = u32::from_le_bytes(field(bytes, LENGTH_AT)?);
    let copy = |length: u32| {
        let size_bytes = length as usize + CRC_BYTES;
        let fits = (HEAD_BYTES + CRC_BYTES..=CHUNK_BYTES_MAX).contains(&size_bytes);
        bytes.get(..size_bytes).filter(|_| fits).map(<[u8]>::to_vec)
    };
    if let Some(mut block) = copy(length) {
        let (covered, stored) = block.split_at_mut(length as usize);
        let difference = u32::from_le_bytes(field(stored, 0)?) ^ checksum(&[covered]);
        if difference == 0 {
            return None;
        }
        if let Some(bit) = FlippedBit::locate(Crc::Crc32, difference, covered.len()) {
            bit.correct(covered);
            stored.copy_from_slice(&checksum(&[covered]).to_le_bytes());
            return Some((Block::decode(&block, is_wanted)?, block));
        }
    }
    // If the flipped bit is in the length field, the CRC was read from the wrong place. So try each bit of the length.
    (0..u32::BITS).find_map(|bit| {
        let length = length ^ (1 << bit);
        let mut block = copy(length)?;
        block[LENGTH_AT..RING_AT].copy_from_slice(&length.to_le_bytes());
        Some((Block::decode(&block, &is_wanted)?, block))
    })
}

/// A journal block that fails to decode, but whose header has this journal file's random id, which shows that it was a block of this file.
pub struct DamagedBlock<'a> {
    pub sequence: BlockSequence,
    /// The block's bytes up to its CRC, or up to the end of the file if that comes first.
    pub bytes: &'a [u8],
    pub length: usize,
}

impl<'a> DamagedBlock<'a> {
    pub fn at(bytes: &'a [u8], ring: RingId) -> Option<Self> {
        if u128::from_le_bytes(field(bytes, RING_AT)?) != ring.0 {
            return None;
        }
        let length = u32::from_le_bytes(field(bytes, LENGTH_AT)?) as usize;
        let mut length = length.min(CHUNK_BYTES_MAX - CRC_BYTES);
        // A damaged length must not reach into the next block.
        let mut pages = (PAGE_BYTES..length.min(bytes.len())).step_by(PAGE_BYTES);
        if let Some(next) = pages.find(|page| bytes[*page..].starts_with(&MAGIC)) {
            length = next;
        }
        let is_whole = Block::decode(bytes, |_| true).is_some();
        (!is_whole).then_some(Self {
            sequence: BlockSequence(u64::from_le_bytes(field(bytes, SEQUENCE_AT)?)),
            bytes: &bytes[..length.min(bytes.len())],
            length,
        })
    }

    /// Whether the file ends inside the block.
    pub fn is_cut_short(&self) -> bool {
        self.bytes.len() < self.length
    }
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}
