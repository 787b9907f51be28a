//! Maps each key to its latest offset, using a bounded amount of memory.

use std::hash::Hasher;

use siphasher::sip128::{Hash128, Hasher128, SipHasher13};

use corelog_base::model::Offset;
use corelog_io::random;

/// The largest percentage of slots in use, which keeps searches short (Kafka's `log.cleaner.io.buffer.load.factor`).
const LOAD_PERCENT_MAX: usize = 90;

/// A key is identified by 128 bits of a keyed hash. Two keys with the same hash would be treated as one key, and the older record would be
/// lost. Each map draws its own secret, so a client cannot choose such keys, and a chance collision is negligible.
///
/// A slot holds the hash and the offset plus 1. So an all-zero slot is free, and zeroed memory costs nothing until it is used.
type Slot = [u64; 3];

const FREE: Slot = [0; 3];

/// The memory that one key takes.
pub const SLOT_BYTES: usize = size_of::<Slot>();

/// A compaction pass first fills this map in offset order, and then queries it while it rewrites the segments. If the map fills up, the pass
/// ends after the last batch that fitted completely, and later batches wait for the next pass.
pub struct OffsetMap {
    slots: Vec<Slot>,
    used: usize,
    used_max: usize,
    secret: (u64, u64),
    /// Compaction may remove only records below this offset, because the map has the keys up to here. All later records are kept.
    end: Offset,
}

impl OffsetMap {
    /// Creates a map for at most `key_count` keys in at most `bytes_max` of memory. The map always has room for one key.
    pub fn new(key_count: u64, bytes_max: usize, start: Offset) -> Self {
        let slots_max = (bytes_max / SLOT_BYTES).max(2);
        let slots = (Self::bytes_for(key_count) / SLOT_BYTES).min(slots_max);
        Self {
            slots: vec![FREE; slots],
            used: 0,
            used_max: (slots * LOAD_PERCENT_MAX / 100).max(1),
            secret: random::uuid().as_u64_pair(),
            end: start,
        }
    }

    /// The memory of a map that has room for `key_count` keys.
    pub fn bytes_for(key_count: u64) -> usize {
        let slots = key_count.saturating_mul(100) / LOAD_PERCENT_MAX as u64 + 2;
        usize::try_from(slots).map_or(usize::MAX, |slots| slots.saturating_mul(SLOT_BYTES))
    }

    /// Records that `key` is at `offset`, which must be above all earlier offsets. Returns false if there is no room for another key.
    #[must_use]
    pub fn put(&mut self, key: &[u8], offset: Offset) -> bool {
        let hash = self.hash(key);
        let at = self.find(hash);
        if self.slots[at] == FREE {
            if self.used == self.used_max {
                return false;
            }
            self.used += 1;
        }
        let above_zero = u64::try_from(offset.0).expect("an offset is not negative") + 1;
        self.slots[at] = [hash[0], hash[1], above_zero];
        true
    }

    /// The last offset at which `key` was put.
    pub fn latest(&self, key: &[u8]) -> Option<Offset> {
        let [_, _, above_zero] = self.slots[self.find(self.hash(key))];
        above_zero
            .checked_sub(1)
            .map(|offset| Offset(offset as i64))
    }

    /// Records that the keys of all records below `end` are in the map.
    pub fn advance(&mut self, end: Offset) {
        debug_assert!(end >= self.end, "a log is read forward");
        self.end = end;
    }

    /// The offset up to which the map has the keys, and so the offset at which this compaction ends.
    pub fn end(&self) -> Offset {
        self.end
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.used
    }

    /// The memory that the map's slots take.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> usize {
        self.slots.len() * SLOT_BYTES
    }

    /// The slot that holds `hash`, or the free slot in which it belongs.
    fn find(&self, hash: [u64; 2]) -> usize {
        // Multiply the hash's first word by the slot count and take the high bits. This picks a slot without a division.
        let mut at = ((u128::from(hash[0]) * self.slots.len() as u128) >> 64) as usize;
        loop {
            let slot = &self.slots[at];
            if *slot == FREE || slot[..2] == hash {
                return at;
            }
            at += 1;
            if at == self.slots.len() {
                at = 0;
            }
        }
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        let mut hasher = SipHasher13::new_with_keys(self.secret.0, self.secret.1);
        hasher.write(key);
        let Hash128 { h1, h2 } = hasher.finish128();
        [h1, h2]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn the_latest_offset_of_each_key_is_found_up_to_the_last_slot() {
        let mut map = OffsetMap::new(1_000, 1 << 20, Offset::ZERO);
        let mut model = HashMap::new();
        for n in 0..5_000i64 {
            let key = (n * n % 1_000).to_string();
            assert!(map.put(key.as_bytes(), Offset(n)));
            model.insert(key, Offset(n));
        }
        assert_eq!(map.len(), model.len());
        for n in 0..1_000 {
            let key = n.to_string();
            assert_eq!(
                map.latest(key.as_bytes()),
                model.get(&key).copied(),
                "{key}"
            );
        }
    }

    #[test]
    fn a_full_map_takes_known_keys_and_no_new_one() {
        let mut map = OffsetMap::new(u64::MAX, 20 * SLOT_BYTES, Offset::ZERO);
        assert_eq!(map.bytes(), 20 * SLOT_BYTES);
        for n in 0..18i64 {
            assert!(map.put(&n.to_be_bytes(), Offset(n)), "{n}");
        }
        assert!(!map.put(b"one more", Offset(18)));
        assert!(map.put(&3i64.to_be_bytes(), Offset(19)));
        assert_eq!(map.latest(b"one more"), None);
        assert_eq!(map.latest(&3i64.to_be_bytes()), Some(Offset(19)));
    }

    #[test]
    fn the_map_is_sized_by_the_key_count_within_its_memory_limit() {
        assert!(OffsetMap::new(10, 1 << 30, Offset::ZERO).bytes() < 20 * SLOT_BYTES);
        let mut smallest = OffsetMap::new(10, 0, Offset::ZERO);
        assert!(smallest.put(b"a", Offset(0)));
        assert!(!smallest.put(b"b", Offset(1)));
    }
}
