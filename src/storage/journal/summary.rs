//! Block summaries. The summary of a journal block lists its partitions and batches. Later blocks and the ring file's header repeat the
//! summary, so it survives damage to the block.
//!
//! ```text
//!  0                        16       20         28               36           40        length
//! | inverted ring identity | length | sequence | block position | block size | entries | CRC-32 |      little-endian
//!
//! entry   | flags | topic id, unless it is the previous entry's | partition | an append's fields |       varints, except for CRCs
//! append  | segment | position | log end offset - segment | size and CRC-32C of each batch, newest first | 0 | size of the lead | its CRC-32 |
//! ```
//!
//! The *lead* is the bytes of an append before its first listed batch. It is usually empty, and then has no CRC.
//!
//! A block holds summaries in a last append entry for `NO_PARTITION`, and a header page holds them after its frame. Releases up to 0.2.0
//! ignore both.

use std::ops::Range;

use bytes::{Buf, BufMut};
use uuid::Uuid;

use super::entry::{ENTRY_HEAD_BYTES, Entry};
use super::ring::{BlockHead, BlockSequence, RingId};
use crate::reading::byte_run::ByteRun;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_base::model::{FilePosition, Offset, PartitionIndex, TopicId, TopicPartition};
use corelog_base::record::{RecordBatchHeader, varint};
use corelog_io::checksum_frame::{checksum, extend_checksum};

pub(super) const NO_PARTITION: TopicPartition = TopicPartition {
    topic: TopicId(Uuid::nil()),
    partition: PartitionIndex(0),
};

const HEAD_BYTES: usize = 40;
const CRC_BYTES: usize = 4;
const IS_REVOKE: u8 = 1;
const HAS_TOPIC: u8 = 2;

/// The size and CRC of a batch, or of a lead (the bytes of an entry before its first listed batch).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Checksummed {
    pub size_bytes: u32,
    pub crc: u32,
}

impl Checksummed {
    pub fn batch(header: &RecordBatchHeader) -> Self {
        Self {
            size_bytes: header.size_bytes() as u32,
            crc: header.crc,
        }
    }
}

/// Encodes the entries of a block summary while the journal block is being built.
#[derive(Default)]
pub(super) struct SummaryBuilder {
    bytes: Vec<u8>,
    topic: Option<TopicId>,
    entry_count: usize,
}

impl SummaryBuilder {
    pub fn append(
        &mut self,
        partition: TopicPartition,
        (segment, log_end): (Offset, Offset),
        run: &ByteRun,
        newest_first: impl Iterator<Item = Checksummed>,
    ) {
        self.start_entry(0, partition);
        let out = &mut self.bytes;
        for number in [segment.0, run.start().0 as i64, log_end.since(segment)] {
            varint::write(out, number);
        }
        let mut lead_bytes = run.len() as u64;
        for batch in newest_first {
            let Some(left_bytes) = lead_bytes.checked_sub(batch.size_bytes.into()) else {
                break;
            };
            lead_bytes = left_bytes;
            varint::write(out, batch.size_bytes.into());
            out.put_u32_le(batch.crc);
        }
        varint::write(out, 0);
        varint::write(out, lead_bytes as i64);
        if lead_bytes > 0 {
            let lead = run
                .cursor()
                .pieces(run.start(), run.start().plus(lead_bytes));
            out.put_u32_le(lead.fold(0, extend_checksum));
        }
    }

    pub fn revoke(&mut self, partition: TopicPartition) {
        self.start_entry(IS_REVOKE, partition);
    }

    pub fn entry_count(&self) -> usize {
        self.entry_count
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
        (self.topic, self.entry_count) = (None, 0);
    }

    fn start_entry(&mut self, flags: u8, partition: TopicPartition) {
        self.entry_count += 1;
        self.bytes.reserve(ENTRY_HEAD_BYTES);
        if self.topic.replace(partition.topic) == Some(partition.topic) {
            self.bytes.put_u8(flags);
        } else {
            self.bytes.put_u8(flags | HAS_TOPIC);
            self.bytes.put_slice(partition.topic.0.as_bytes());
        }
        varint::write(&mut self.bytes, partition.partition.0.into());
    }

    pub fn finish(
        &self,
        head: BlockHead,
        position: FilePosition,
        block_bytes: usize,
        mut out: Vec<u8>,
    ) -> Vec<u8> {
        let length = HEAD_BYTES + self.bytes.len();
        out.clear();
        out.reserve(length + CRC_BYTES);
        out.put_u128_le(!head.ring.0);
        out.put_u32_le(length as u32);
        out.put_u64_le(head.sequence.0);
        out.put_u64_le(position.0);
        out.put_u32_le(block_bytes as u32);
        out.put_slice(&self.bytes);
        out.put_u32_le(checksum(&[&out]));
        out
    }
}

/// What a block summary records about the data of one append entry.
pub(super) struct Contents {
    pub lead: Option<Checksummed>,
    /// The size and CRC of each batch, in log order.
    pub batches: Vec<Checksummed>,
    pub log_end: Offset,
}

pub(super) struct Summary {
    pub sequence: BlockSequence,
    /// The block's range in the ring file, including its padding.
    pub positions: Range<u64>,
    pub entries: Vec<Entry<Contents>>,
}

impl Summary {
    /// Finds the intact block summaries anywhere in `bytes`. Each starts with the journal file's random id, inverted, which records cannot imitate.
    pub fn find_all(bytes: &[u8], ring: RingId) -> impl Iterator<Item = Self> {
        let mark = (!ring.0).to_le_bytes();
        // Most of a journal file can be zeros, and `contains` passes them a word at a time.
        let pages = bytes.chunks(PAGE_BYTES);
        (0..)
            .step_by(PAGE_BYTES)
            .zip(pages)
            .filter(move |(_, page)| page.contains(&mark[0]))
            .flat_map(|(start, page)| start..start + page.len())
            .filter(move |at| bytes[*at] == mark[0] && bytes[*at..].starts_with(&mark))
            .filter_map(|at| Self::decode(&bytes[at..]))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut head = bytes.get(size_of::<RingId>()..HEAD_BYTES)?;
        let (covered, mut after) = bytes.split_at_checked(head.get_u32_le() as usize)?;
        if after.try_get_u32_le().ok()? != checksum(&[covered]) {
            return None;
        }
        let (sequence, start) = (BlockSequence(head.get_u64_le()), head.get_u64_le());
        let positions = start..start.checked_add(head.get_u32_le().into())?;
        let (mut rest, mut topic, mut entries) = (covered.get(HEAD_BYTES..)?, None, Vec::new());
        while let Ok(flags) = rest.try_get_u8() {
            if flags & HAS_TOPIC != 0 {
                topic = Some(TopicId(Uuid::from_u128(rest.try_get_u128().ok()?)));
            }
            let partition = TopicPartition {
                topic: topic?,
                partition: PartitionIndex(varint::read_i32(&mut rest)?),
            };
            entries.push(if flags & IS_REVOKE == 0 {
                take_append(&mut rest, partition)?
            } else {
                Entry::Revoke(partition)
            });
        }
        Some(Self {
            sequence,
            positions,
            entries,
        })
    }
}

fn take_append(rest: &mut &[u8], partition: TopicPartition) -> Option<Entry<Contents>> {
    let take_u32 = |rest: &mut &[u8]| u32::try_from(varint::read_i64(rest)?).ok();
    let segment = Offset(varint::read_i64(rest).filter(|offset| *offset >= 0)?);
    let position = FilePosition(take_u32(rest)?.into());
    let log_end = Offset(segment.0.checked_add(take_u32(rest)?.into())?);
    let mut take_checksummed = || {
        let size_bytes = take_u32(rest).filter(|size_bytes| *size_bytes > 0)?;
        let crc = rest.try_get_u32_le().ok()?;
        Some(Checksummed { size_bytes, crc })
    };
    let mut batches: Vec<_> = std::iter::from_fn(&mut take_checksummed).collect();
    batches.reverse();
    Some(Entry::Append {
        partition,
        segment,
        position,
        bytes: Contents {
            lead: take_checksummed(),
            batches,
            log_end,
        },
    })
}
