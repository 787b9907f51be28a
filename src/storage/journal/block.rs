//! The format of a journal block, which is one disk write to the journal (the shard's write-ahead log). Numbers are little-endian.
//!
//! ```text
//!  0      3         4        8               24         32              40             48        length
//! | CLJ  | version | length | ring identity | sequence | written below | synced below | entries | CRC-32 | zeros to the end of the page
//!
//!          0   1          17          21        29         37       41
//! append  | 1 | topic id | partition | segment | position | length | bytes
//! revoke  | 2 | topic id | partition |
//! ```
//!
//! The CRC covers everything before it. The ring identity is a random id of the journal file, so record bytes cannot imitate a block.
//! The last entry may hold block summaries, which help to salvage damaged blocks (see `summary`).

use bytes::{Buf, BufMut};
use uuid::Uuid;

use super::entry::{ENTRY_HEAD_BYTES, Entry};
use super::ring::{BlockHead, BlockSequence, RingId, RingProgress};
use super::slots::JOURNAL_VERSION;
use super::summary::{Checksummed, NO_PARTITION, SummaryBuilder};
use crate::reading::byte_run::ByteRun;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_base::model::{FilePosition, Offset, PartitionIndex, TopicId, TopicPartition};
use corelog_io::checksum_frame::checksum;
use corelog_io::chunk::{Chunk, ChunkPool};
use corelog_io::reached::Reached;

pub(super) const MAGIC: [u8; 3] = *b"CLJ";
pub(super) const HEAD_BYTES: usize = 48;
pub(super) const CRC_BYTES: usize = 4;
const APPEND: u8 = 1;
const REVOKE: u8 = 2;
pub(super) const REVOKE_BYTES: usize = 21;

/// Collects the entries of one journal block.
#[derive(Default)]
pub struct BlockBuilder {
    entries: Vec<Entry<ByteRun>>,
    entry_bytes: usize,
    summary: SummaryBuilder,
}

impl BlockBuilder {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The block's size without its padding.
    pub fn size_bytes(&self) -> usize {
        HEAD_BYTES + self.entry_bytes + CRC_BYTES
    }

    pub fn append(&mut self, partition: TopicPartition, segment: Offset, bytes: ByteRun) {
        self.entry_bytes += ENTRY_HEAD_BYTES + bytes.len();
        self.entries.push(Entry::Append {
            partition,
            segment,
            position: bytes.start(),
            bytes,
        });
    }

    /// Like `append`, but also records the size and CRC of the entry's batches in the block summary, which helps to salvage a damaged block.
    /// `newest_first` yields the log's batches, of which only those within `bytes` are recorded.
    pub(crate) fn append_batches(
        &mut self,
        partition: TopicPartition,
        (segment, log_end): (Offset, Offset),
        bytes: ByteRun,
        newest_first: impl Iterator<Item = Checksummed>,
    ) {
        self.summary
            .append(partition, (segment, log_end), &bytes, newest_first);
        self.append(partition, segment, bytes);
    }

    /// This block's summary (the list of its partitions and batches). Returns `None` if it does not describe every entry of the block.
    pub(super) fn summary(&self) -> Option<&SummaryBuilder> {
        Some(&self.summary).filter(|summary| summary.entry_count() == self.entries.len())
    }

    pub fn revoke(&mut self, partition: TopicPartition) {
        Reached::JournalRevoked.count();
        self.summary.revoke(partition);
        self.entry_bytes += REVOKE_BYTES;
        self.entries.push(Entry::Revoke(partition));
    }

    pub fn encode(mut self, head: BlockHead, pool: &ChunkPool) -> Chunk {
        let mut chunk = pool.take(self.size_bytes());
        self.put_pieces(head, |piece| chunk.append(piece));
        chunk.append(&checksum(&[chunk.bytes()]).to_le_bytes());
        chunk.freeze()
    }

    /// Encodes the block into `out`, which must have the size of the block including its padding.
    pub fn encode_into(mut self, head: BlockHead, out: &mut [u8]) {
        drain_into(&mut self, head, out);
    }

    /// Encodes everything before the CRC, and passes it to `put` piece by piece.
    fn put_pieces(&mut self, head: BlockHead, mut put: impl FnMut(&[u8])) {
        let mut room = [0; HEAD_BYTES];
        let mut fields = &mut room[..];
        fields.put_slice(&MAGIC);
        fields.put_u8(JOURNAL_VERSION);
        fields.put_u32_le((HEAD_BYTES + self.entry_bytes) as u32);
        fields.put_u128_le(head.ring.0);
        fields.put_u64_le(head.sequence.0);
        head.progress.put(&mut fields);
        put(&room);
        for entry in self.entries.drain(..) {
            let mut fields = &mut room[..];
            match entry {
                Entry::Append {
                    partition,
                    segment,
                    position,
                    bytes,
                } => {
                    fields.put_u8(APPEND);
                    put_partition(&mut fields, partition);
                    fields.put_i64_le(segment.0);
                    fields.put_u64_le(position.0);
                    fields.put_u32_le(bytes.len() as u32);
                    put(&room[..ENTRY_HEAD_BYTES]);
                    bytes.slices().for_each(&mut put);
                }
                Entry::Revoke(partition) => {
                    fields.put_u8(REVOKE);
                    put_partition(&mut fields, partition);
                    put(&room[..REVOKE_BYTES]);
                }
            }
        }
    }
}

/// Encodes `block` into `out`, which must have the size of the block including its padding. The builder keeps its memory for the next block.
pub fn drain_into(block: &mut BlockBuilder, head: BlockHead, out: &mut [u8]) {
    let (covered, mut after) = out.split_at_mut(HEAD_BYTES + block.entry_bytes);
    let mut rest = &mut *covered;
    block.put_pieces(head, |piece| rest.put_slice(piece));
    after.put_u32_le(checksum(&[covered]));
    after.fill(0);
    block.entry_bytes = 0;
    block.summary.clear();
}

/// Where the bytes of an append entry lie within their journal block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InBlock {
    pub start_bytes: usize,
    pub len_bytes: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Block {
    pub head: BlockHead,
    pub entries: Vec<Entry<InBlock>>,
    /// The block's size including its padding.
    pub size_bytes: usize,
}

impl Block {
    /// Decodes the journal block at the start of `bytes`. Returns `None` if there is no valid block, or if `is_wanted` rejects its head.
    pub fn decode(bytes: &[u8], is_wanted: impl Fn(&BlockHead) -> bool) -> Option<Self> {
        let mut fields = bytes
            .strip_prefix(&MAGIC)?
            .strip_prefix(&[JOURNAL_VERSION])?;
        let length = fields.try_get_u32_le().ok()? as usize;
        let head = BlockHead {
            ring: RingId(fields.try_get_u128_le().ok()?),
            sequence: BlockSequence(fields.try_get_u64_le().ok()?),
            progress: RingProgress::take(&mut fields)?,
        };
        let (covered, mut after) = bytes.split_at_checked(length)?;
        if !is_wanted(&head) || after.try_get_u32_le().ok()? != checksum(&[covered]) {
            return None;
        }
        let mut rest = covered.get(HEAD_BYTES..)?;
        let mut entries = Vec::new();
        while let Some((&kind, mut after_kind)) = rest.split_first() {
            if kind == REVOKE {
                entries.push(Entry::Revoke(take_partition(&mut after_kind)?));
                rest = after_kind;
                continue;
            }
            let append = take_append(&mut rest)?;
            let Entry::Append {
                partition,
                bytes: len_bytes,
                ..
            } = append
            else {
                return None;
            };
            let start_bytes = length - rest.len();
            rest = rest.get(len_bytes..)?;
            if partition == NO_PARTITION {
                continue;
            }
            entries.push(append.with_bytes(|_| InBlock {
                start_bytes,
                len_bytes,
            }));
        }
        Some(Self {
            head,
            entries,
            size_bytes: (length + CRC_BYTES).next_multiple_of(PAGE_BYTES),
        })
    }
}

/// Decodes the head of an append entry and advances `bytes` past it. The `bytes` field of the result is the length of the appended data.
pub(super) fn take_append(bytes: &mut &[u8]) -> Option<Entry<usize>> {
    bytes.try_get_u8().ok().filter(|kind| *kind == APPEND)?;
    Some(Entry::Append {
        partition: take_partition(bytes)?,
        segment: Offset(bytes.try_get_i64_le().ok().filter(|offset| *offset >= 0)?),
        position: FilePosition(u32::try_from(bytes.try_get_u64_le().ok()?).ok()?.into()),
        bytes: bytes.try_get_u32_le().ok()? as usize,
    })
}

pub(super) fn put_partition(out: &mut impl BufMut, partition: TopicPartition) {
    out.put_slice(partition.topic.0.as_bytes());
    out.put_i32_le(partition.partition.0);
}

pub(super) fn take_partition(bytes: &mut &[u8]) -> Option<TopicPartition> {
    Some(TopicPartition {
        topic: TopicId(Uuid::from_u128(bytes.try_get_u128().ok()?)),
        partition: PartitionIndex(bytes.try_get_i32_le().ok()?),
    })
}
