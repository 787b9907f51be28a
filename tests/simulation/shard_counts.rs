//! Gives the brokers of one seed in eleven many shards.

use corelog_io::planted::Planted;
use corelog_io::simulation::NodeId;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The scenarios choose their steps by other divisors than 11, so each step also meets many shards.
pub fn are_many_in(seed: u64) -> bool {
    seed % 11 == 5
}

/// The shard counts of one node's starts.
pub enum ShardCounts {
    Few,
    /// Has its own random stream, so that it changes no seed with few shards.
    Many(Box<StdRng>),
    Fixed(usize),
}

impl ShardCounts {
    /// A planted fault keeps few shards, because its search plays many seeds.
    pub fn new(seed: u64, planted: Option<Planted>, node: NodeId) -> Self {
        if !are_many_in(seed) || planted.is_some() {
            return Self::Few;
        }
        let stream = seed.rotate_left(16) ^ u64::from(node.0);
        Self::Many(Box::new(StdRng::seed_from_u64(stream)))
    }

    /// The count of the next start. `None` if that start has few shards.
    pub fn draw(&mut self) -> Option<usize> {
        let rng = match self {
            Self::Few => return None,
            Self::Fixed(count) => return Some(*count),
            Self::Many(rng) => rng,
        };
        match rng.random_range(0..20) {
            0 => Some(rng.random_range(16..=63)),
            1..=3 => Some(rng.random_range(4..8)),
            4..=7 => None,
            _ => Some(rng.random_range(8..=15)),
        }
    }
}
