//! Finds the partition of *orphans*: intact batches of a journal entry whose header is lost. Only a damaged block without a summary has orphans.
//!
//! Only the entry's header (head) names the partition, and many partitions have the same offsets. So the orphans go to a partition only if:
//! - its next journal entry continues their offsets,
//! - it is missing more bytes than the other damaged ranges can have held, and
//! - no other partition qualifies too.

use std::collections::BTreeMap;

use crate::journal::entry::{ENTRY_HEAD_BYTES, Entry};
use crate::journal::read_bytes::{InRing, ReadBytes, Trust};
use crate::journal::salvage::salvaged::{Append, Salvaged, Unowned};
use corelog_base::model::{FilePosition, Offset, TopicPartition};
use corelog_base::record::RecordBatchHeader;

/// Works out which partition owns each run of orphans: intact batches whose entry header is lost. It must see all entries of a journal file, in
/// the order of writing.
pub struct Claims {
    unowned: Vec<Unowned>,
    /// Each partition's previous entry, with its segment and end position.
    previous: BTreeMap<TopicPartition, (InRing, Offset, u64)>,
    /// The candidate entries for each run of orphan batches, with the run's size, keyed by its place in the ring file.
    claims: BTreeMap<InRing, Vec<(Append, usize)>>,
}

impl Claims {
    /// Returns `None` if `salvaged` has no orphan batches to assign.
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
            // Orphans that end above this entry's base offset belong to another partition, so they do not count in `other_bytes`.
            if let Some((size_bytes, end)) = unowned.orphans.filter(|(_, end)| *end >= base_offset)
            {
                other_bytes -= size_bytes;
                if end == base_offset && continued.replace((unowned, size_bytes)).is_some() {
                    return None;
                }
            }
        }
        let (unowned, size_bytes) = continued?;
        // `hole_bytes` is the size of the segment range that is missing before this entry. Check whether all of that range was in the damaged
        // journal bytes. If not, the segment file may already have a part of it, so only the orphans count as missing. Replay drops orphans whose
        // position the segment has already filled.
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
