//! Randomness: unique ids, random numbers, and hash map seeds that clients cannot guess.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;

use siphasher::sip::SipHasher13;
use uuid::Uuid;

#[cfg(feature = "simulation")]
use super::simulation;

/// Returns a random (version 4) UUID, as in RFC 9562.
pub fn uuid() -> Uuid {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        let bits =
            u128::from(simulation::random_u64()) << 64 | u128::from(simulation::random_u64());
        return uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid();
    }
    Uuid::new_v4()
}

/// Bytes from a cryptographic generator, for salts and nonces.
pub fn secret_bytes<const COUNT: usize>() -> [u8; COUNT] {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        return std::array::from_fn(|_| simulation::random_u64() as u8);
    }
    let mut bytes = [0; COUNT];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system provides random bytes");
    bytes
}

/// Returns a random number from 0 to `most`, inclusive. `most` must be far below 2^62.
pub fn up_to(most: u64) -> u64 {
    uuid().as_u64_pair().1 % (most + 1)
}

/// Returns the seed for a randomized test: `CORELOG_SEED`, or 1. Prints the seed, so that the output of a failed test shows it.
#[cfg(feature = "simulation")]
pub fn test_seed() -> u64 {
    let chosen = std::env::var("CORELOG_SEED");
    let seed = chosen.map_or(1, |seed| seed.parse().expect("CORELOG_SEED is a number"));
    println!("CORELOG_SEED={seed}");
    seed
}

/// A map for keys that clients choose. Each map has a random hash seed, so a client cannot force collisions.
pub type KeyedMap<K, V> = HashMap<K, V, KeyedHash>;

/// A set with a random hash seed, like [`KeyedMap`].
pub type KeyedSet<K> = HashSet<K, KeyedHash>;

/// Builds the hashers of one map from that map's random seed.
#[derive(Clone, Debug)]
pub struct KeyedHash {
    keys: (u64, u64),
}

impl Default for KeyedHash {
    fn default() -> Self {
        Self {
            keys: uuid().as_u64_pair(),
        }
    }
}

impl BuildHasher for KeyedHash {
    type Hasher = SipHasher13;

    fn build_hasher(&self) -> SipHasher13 {
        SipHasher13::new_with_keys(self.keys.0, self.keys.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uuids_differ_and_so_do_the_hash_seeds_of_maps() {
        assert_ne!(uuid(), uuid());
        assert_eq!(uuid().get_version_num(), 4);
        let hash = |it: &KeyedHash| it.hash_one("group");
        let (one, other) = (KeyedHash::default(), KeyedHash::default());
        assert_eq!(hash(&one), hash(&one.clone()));
        assert_ne!(hash(&one), hash(&other));
    }
}
