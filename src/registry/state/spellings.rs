//! Tracks the spellings (the exact bytes) of the keys in `_schemas`. Other registries may write a key with another order of fields, or with more
//! fields. Compaction treats each spelling as its own key, so a deletion needs a tombstone for each one. Otherwise the deleted value returns once
//! the tombstone has expired.

use std::collections::BTreeSet;
use std::hash::BuildHasher;

use rustc_hash::FxBuildHasher;

use super::record::{Key, Record};

/// The memory overhead of one entry.
const ENTRY_BYTES: usize = 56;

#[derive(Debug, Default)]
pub(super) struct Spellings {
    /// The spellings that differ from Corelog's own and have a value in the topic, each with the hash of its parsed key.
    unusual: BTreeSet<(u64, Box<[u8]>)>,
    /// Keys that were deleted, but may still have a value under some spelling.
    leftovers: BTreeSet<Key>,
    size_bytes: usize,
}

impl Spellings {
    pub(super) fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    pub(super) fn on_value(&mut self, key: &Key, spelling: &[u8]) {
        self.leftovers.remove(key);
        if spelling != key.spelling()
            && self
                .unusual
                .insert((FxBuildHasher.hash_one(key), spelling.into()))
        {
            self.size_bytes += ENTRY_BYTES + spelling.len();
        }
    }

    /// `had_value`: whether the state had the key before this tombstone.
    pub(super) fn on_tombstone(&mut self, key: &Key, spelling: &[u8], had_value: bool) {
        if self
            .unusual
            .remove(&(FxBuildHasher.hash_one(key), spelling.into()))
        {
            self.size_bytes -= ENTRY_BYTES + spelling.len();
        }
        if spelling == key.spelling() && self.unusual_of(key).next().is_none() {
            self.leftovers.remove(key);
        } else if had_value {
            self.leftovers.insert(key.clone());
        }
    }

    /// Notes that a CLEAR_SUBJECT record has deleted `key`, which therefore still needs its tombstones.
    pub(super) fn on_forgotten(&mut self, key: Key) {
        self.leftovers.insert(key);
    }

    pub(super) fn leftovers(&self) -> impl Iterator<Item = &Key> {
        self.leftovers.iter()
    }

    /// The tombstones for all spellings of `key`. Corelog's own spelling comes last, so that applying them removes the key from `leftovers`.
    pub(super) fn tombstones(&self, key: &Key) -> Vec<Record> {
        let spellings = self
            .unusual_of(key)
            .map(<[u8]>::to_vec)
            .chain([key.spelling()]);
        spellings.map(|key| Record { key, value: None }).collect()
    }

    fn unusual_of(&self, key: &Key) -> impl Iterator<Item = &[u8]> {
        let hash = FxBuildHasher.hash_one(key);
        (self.unusual.range((hash, Box::<[u8]>::default())..))
            .take_while(move |(other, _)| *other == hash)
            .map(|(_, spelling)| &**spelling)
            .filter(move |spelling| {
                Key::parse(spelling).is_ok_and(|parsed| parsed.as_ref() == Some(key))
            })
    }
}
