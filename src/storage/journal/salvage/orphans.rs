//! Finds the partition of *orphans*: intact batches whose entry head is lost, in a block without a summary.
//!
//! A batch does not name its partition, and many partitions have the same offsets. So a partition gets the orphans only if its next entry
//! continues their offsets, it lacks more bytes than the rest of the damage can have held, and no other partition does the same.

use std::collections::BTreeMap;

use super::{Append, Salvaged};
use crate::journal::block::{ENTRY_HEAD_BYTES, Entry};
use crate::journal::scan::{InRing, ReadBytes, Trust};
use corelog_base::model::{FilePosition, Offset, TopicPartition};
use corelog_base::record::RecordBatchHeader;

/// The bytes from a lost entry head to the next entry.
#[derive(Clone, Copy, Debug)]
pub struct Unowned {
    pub place: InRing,
    pub size_bytes: usize,
    /// The size and the next offset of the intact batches at their end.
    pub orphans: Option<(usize, Offset)>,
}

/// Sees all entries of a ring in the order of writing.
pub struct Claims {
    unowned: Vec<Unowned>,
    /// Each partition's previous entry, with its segment and end position.
    previous: BTreeMap<TopicPartition, (InRing, Offset, u64)>,
    /// By the place of the orphans, with their size.
    claims: BTreeMap<InRing, Vec<(Append, usize)>>,
}

impl Claims {
    /// `None` if there are no orphans.
    pub fn new(salvaged: &Salvaged) -> Option<Self> {
        let has_orphans = salvaged.unowned.iter().any(|bytes| bytes.orphans.is_some());
        has_orphans.then(|| Self {
            unowned: salvaged.unowned.clone(),
            previous: BTreeMap::new(),
            claims: BTreeMap::new(),
        })
    }

    pub fn on_entry(&mut self, entry: Entry<ReadBytes<'_>>) {
        let Entry::Append {
            partition,
            segment,
            position,
            bytes: ReadBytes { place, bytes, .. },
        } = entry
        else {
            return;
        };
        let next = Append {
            partition,
            segment,
            position,
            place,
        };
        if let Some(claim) = self.claim(next, bytes) {
            self.claims.entry(claim.0.place).or_default().push(claim);
        }
        let end = position.0 + bytes.len() as u64;
        self.previous.insert(partition, (place, segment, end));
    }

    fn claim(&self, next: Append, bytes: &[u8]) -> Option<(Append, usize)> {
        let previous = self.previous.get(&next.partition);
        let known_end = previous.filter(|(_, segment, _)| *segment == next.segment);
        let hole_bytes = next
            .position
            .0
            .checked_sub(known_end.map_or(0, |(.., end)| *end));
        let hole_bytes = hole_bytes.filter(|bytes| *bytes > 0)? as usize;
        let base_offset = RecordBatchHeader::parse(bytes).ok()?.base_offset;
        let between = self.unowned.iter().filter(|unowned| {
            unowned.place < next.place && previous.is_none_or(|(place, ..)| *place <= unowned.place)
        });
        let (mut continued, mut other_bytes) = (None, 0);
        for unowned in between {
            other_bytes += unowned.size_bytes;
            // Batches with higher offsets are of another partition.
            if let Some((size_bytes, end)) = unowned.orphans.filter(|(_, end)| *end >= base_offset)
            {
                other_bytes -= size_bytes;
                if end == base_offset && continued.replace((unowned, size_bytes)).is_some() {
                    return None;
                }
            }
        }
        let (unowned, size_bytes) = continued?;
        // Otherwise the segment may have a part of the hole. Replay drops orphans whose place the segment has filled.
        let is_all_lost = match previous {
            Some(_) => ENTRY_HEAD_BYTES + hole_bytes <= other_bytes + size_bytes,
            None => ENTRY_HEAD_BYTES + hole_bytes == unowned.size_bytes,
        };
        let lacking_bytes = if is_all_lost { hole_bytes } else { size_bytes };
        let is_proven = size_bytes <= hole_bytes && ENTRY_HEAD_BYTES + lacking_bytes > other_bytes;
        is_proven.then(|| {
            let append = Append {
                position: FilePosition(next.position.0 - size_bytes as u64),
                place: unowned.place.plus(unowned.size_bytes - size_bytes),
                ..next
            };
            (append, size_bytes)
        })
    }

    pub fn settle(self, salvaged: &mut Salvaged) {
        for claims in self.claims.into_values() {
            if let [(append, size_bytes)] = claims[..] {
                salvaged.keep(append, 0..size_bytes, Trust::Unverified, None);
            }
        }
        salvaged.entries.sort_by_key(|(place, _)| *place);
    }
}
