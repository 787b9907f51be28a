//! Counts the most frequent keys of a stream in bounded memory (Misra-Gries, with weights).

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

/// At this many keys, the sketch subtracts the median weight from all of them and drops those that reach 0.
const KEYS_MAX: usize = 16_384;

/// Longer keys are counted by a hash of all their bytes, but only this prefix is kept.
const KEY_PREFIX_BYTES_MAX: usize = 128;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct CountedKey {
    pub(super) prefix: Vec<u8>,
    pub(super) size_bytes: usize,
    /// The key's estimated weight (record count). It is never above the true weight, and below it by at most 2 / `KEYS_MAX` of the total weight.
    pub(super) weight: f64,
}

#[derive(Debug, Default)]
pub(super) struct KeySketch {
    by_hash: BTreeMap<u64, CountedKey>,
}

impl KeySketch {
    pub(super) fn add(&mut self, key: &[u8], weight: f64) {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let new = || CountedKey {
            prefix: key[..key.len().min(KEY_PREFIX_BYTES_MAX)].to_vec(),
            size_bytes: key.len(),
            weight: 0.0,
        };
        let counted = self.by_hash.entry(hasher.finish()).or_insert_with(new);
        counted.weight += weight;
        if self.by_hash.len() == KEYS_MAX {
            self.drop_lighter_half();
        }
    }

    fn drop_lighter_half(&mut self) {
        let mut weights: Vec<f64> = self.by_hash.values().map(|key| key.weight).collect();
        let (_, &mut median, _) = weights.select_nth_unstable_by(KEYS_MAX / 2, f64::total_cmp);
        self.by_hash.retain(|_, key| {
            key.weight -= median;
            key.weight > 0.0
        });
        assert!(self.by_hash.len() <= KEYS_MAX / 2);
    }

    /// Returns the `count` keys with the highest weights, in descending order.
    pub(super) fn into_top(self, count: usize) -> Vec<CountedKey> {
        let mut keys: Vec<CountedKey> = self.by_hash.into_values().collect();
        keys.sort_by(|a, b| (b.weight.total_cmp(&a.weight)).then_with(|| a.prefix.cmp(&b.prefix)));
        keys.truncate(count);
        keys
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn the_top_five_of_zipf_keys_are_found_within_the_error_bound() {
        const RECORDS: usize = 200_000;
        let mut random = StdRng::seed_from_u64(1);
        let (mut sketch, mut exact) = (KeySketch::default(), BTreeMap::<Vec<u8>, f64>::new());
        for _ in 0..RECORDS {
            // A rank that is uniform on a logarithmic scale follows Zipf's law.
            let rank = 1e6_f64.powf(random.random::<f64>()) as u64;
            let key = rank.to_string().into_bytes();
            sketch.add(&key, 1.0);
            *exact.entry(key).or_default() += 1.0;
            assert!(sketch.by_hash.len() < KEYS_MAX);
        }
        assert!(exact.len() > 2 * KEYS_MAX);
        let top = sketch.into_top(5);
        let names: Vec<&[u8]> = top.iter().map(|key| key.prefix.as_slice()).collect();
        assert_eq!(names, [b"1", b"2", b"3", b"4", b"5"]);
        for key in top {
            let missing = exact[&key.prefix] - key.weight;
            assert!((0.0..=(2 * RECORDS / KEYS_MAX) as f64).contains(&missing));
        }
    }

    #[test]
    fn long_keys_with_the_same_prefix_are_counted_separately() {
        let key = |last: u8| [vec![b'x'; 1000], vec![last]].concat();
        let mut sketch = KeySketch::default();
        for last in [1, 2, 2] {
            sketch.add(&key(last), 1.0);
        }
        let top = sketch.into_top(5);
        let found = |key: &CountedKey| (key.prefix.len(), key.size_bytes, key.weight);
        assert_eq!(
            top.iter().map(found).collect::<Vec<_>>(),
            [
                (KEY_PREFIX_BYTES_MAX, 1001, 2.0),
                (KEY_PREFIX_BYTES_MAX, 1001, 1.0)
            ]
        );
    }
}
