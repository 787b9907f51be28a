//! Estimates the CPU cost of replication from a run without replication. The constants are ratios, so they hold on a faster machine too.
//!
//! A leader's work has three parts. A follower repeats only two of them:
//!
//! | Part | Leader | Follower |
//! |---|---|---|
//! | For each stored byte | 1 | `FOLLOWER_BYTE_COST` |
//! | For each batch | `BATCH_COST_BYTES` | the same |
//! | For each decompressed byte | by codec | none |

use corelog_perf_engine::kafka::compression::Compression;

/// A follower validates no records, and receives the batches of many requests at once.
const FOLLOWER_BYTE_COST: f64 = 0.57;

/// A batch costs as much as this many of its bytes.
const BATCH_COST_BYTES: f64 = 10_000.0;

/// What the controller's heartbeats and its replication take on each broker of a cluster, whatever the load.
pub const CLUSTER_MEMBER_MILLICORES: u64 = 5;

/// The batches of the run.
#[derive(Clone, Copy, Debug)]
pub struct Batches {
    /// Of one batch, after compression.
    pub stored_bytes: f64,
    pub compression: Compression,
    /// Stored bytes per payload byte.
    pub compressed_share: f64,
}

impl Batches {
    /// `c_follow`, which is per stored GB, divided by `c_lead`, which is per uncompressed GB.
    pub fn follow_share(self) -> f64 {
        let leader = decompression_cost(self.compression)
            + self.compressed_share * (1.0 + self.batch_cost());
        (FOLLOWER_BYTE_COST + self.batch_cost()) / leader
    }

    /// `c_send` divided by `c_fetch`.
    pub fn send_share(self) -> f64 {
        (FOLLOWER_BYTE_COST + self.batch_cost()) / (1.0 + self.batch_cost())
    }

    /// Per stored byte.
    fn batch_cost(self) -> f64 {
        BATCH_COST_BYTES / self.stored_bytes.max(1.0)
    }
}

/// Per decompressed byte, measured with the records of `scripts/bench-sizing`.
fn decompression_cost(compression: Compression) -> f64 {
    match compression {
        Compression::None => 0.0,
        Compression::Lz4 => 0.6,
        Compression::Snappy => 0.5,
        Compression::Zstd => 1.4,
        Compression::Gzip => 4.0,
    }
}
