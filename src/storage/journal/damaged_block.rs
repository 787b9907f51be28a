//! Reads what is left of a block whose CRC is wrong or whose end is missing.

use super::block::{
    Block, BlockHead, CRC_BYTES, ENTRY_HEAD_BYTES, Entry, HEAD_BYTES, InBlock, MAGIC, take_append,
};
use super::ring::{BlockSequence, RingId};
use crate::flipped_bit::{Crc, FlippedBit};
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES, SECTOR_BYTES};
use corelog_base::record::RecordBatchHeader;
use corelog_io::checksum_frame::checksum;

const LENGTH_AT: usize = 4;
const RING_AT: usize = 8;
const SEQUENCE_AT: usize = 24;

/// The block at the start of `bytes` and its corrected bytes, if a single flipped bit is all its damage.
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
    // A flipped bit in the length hides the CRC.
    (0..u32::BITS).find_map(|bit| {
        let length = length ^ (1 << bit);
        let mut block = copy(length)?;
        block[LENGTH_AT..RING_AT].copy_from_slice(&length.to_le_bytes());
        Some((Block::decode(&block, &is_wanted)?, block))
    })
}

/// A block of which only the head shows that it belongs to the ring.
pub struct DamagedBlock<'a> {
    pub sequence: BlockSequence,
    /// Up to the CRC, or as far as they exist.
    bytes: &'a [u8],
    length: usize,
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

    /// The appends that can still be told apart. No checksum covers their heads, and their bytes may be damaged.
    pub fn appends(&self) -> Vec<Entry<InBlock>> {
        let (mut appends, mut at, mut follows_entry) = (Vec::new(), HEAD_BYTES, true);
        while at + ENTRY_HEAD_BYTES < self.bytes.len() {
            let start_bytes = at + ENTRY_HEAD_BYTES;
            let found = self.append_at(at).map(|(append, len_bytes)| {
                let end = start_bytes + len_bytes;
                let present = &self.bytes[start_bytes..end.min(self.bytes.len())];
                // With a damaged length, an append would take in the batches of other partitions.
                let is_delimited = end == self.length
                    || self.is_cut_short() && end + ENTRY_HEAD_BYTES > self.bytes.len()
                    || self.append_at(end).is_some();
                let intact_bytes = intact_batch_bytes(present);
                let continues_batch = || {
                    let has_neighbour = is_delimited || follows_entry;
                    starts_at_inner_sector(&append)
                        && self.is_batch_tail(start_bytes, present, has_neighbour)
                };
                if is_delimited && (follows_entry || intact_bytes > 0) || continues_batch() {
                    (append, present.len())
                } else {
                    (append, intact_bytes)
                }
            });
            follows_entry = false;
            at += 1;
            if let Some((append, len_bytes)) = found.filter(|(_, len_bytes)| *len_bytes > 0) {
                appends.push(append.with_bytes(|_| InBlock {
                    start_bytes,
                    len_bytes,
                }));
                (at, follows_entry) = (start_bytes + len_bytes, true);
            }
        }
        appends
    }

    /// Whether `present`, at `start_bytes`, is the end of a batch followed only by intact batches. If no batch follows, only an adjacent
    /// entry shows that this is an append. Recovery checks the CRC of the completed batch in the segment.
    fn is_batch_tail(&self, start_bytes: usize, present: &[u8], has_neighbour: bool) -> bool {
        let tail_end = (0..present.len()).find(|at| {
            intact_batch_bytes(&present[*at..]) > 0 || self.append_at(start_bytes + at).is_some()
        });
        tail_end.map_or(has_neighbour, |at| {
            at + intact_batch_bytes(&present[at..]) == present.len()
        })
    }

    /// The append whose head is at `at`, and its declared length, if they fit into the block.
    fn append_at(&self, at: usize) -> Option<(Entry<usize>, usize)> {
        let append = take_append(&mut self.bytes.get(at..)?)?;
        let Entry::Append {
            bytes: len_bytes, ..
        } = append
        else {
            return None;
        };
        let fits = len_bytes > 0 && at + ENTRY_HEAD_BYTES + len_bytes <= self.length;
        fits.then_some((append, len_bytes))
    }
}

/// Only such an append can start inside a batch.
fn starts_at_inner_sector(append: &Entry<usize>) -> bool {
    matches!(append, Entry::Append { position, .. }
        if position.0 > 0 && position.0.is_multiple_of(SECTOR_BYTES))
}

/// The length of the whole batches at the start of `bytes` whose CRCs are right.
fn intact_batch_bytes(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    while let Ok(header) = RecordBatchHeader::parse(rest)
        && let Some((batch, after)) = rest.split_at_checked(header.size_bytes())
        && header.crc_fits(batch)
    {
        rest = after;
    }
    bytes.len() - rest.len()
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}
