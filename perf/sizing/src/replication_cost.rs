//! Estimates the CPU cost of replication from a benchmark at replication factor 1. The constants are ratios, so they hold on a faster machine too.
//!
//! A leader's work has three parts. A follower repeats only two of them:
//!
//! | Part | Leader | Follower |
//! |---|---|---|
//! | For each stored byte | 1 | `FOLLOWER_BYTE_COST` |
//! | For each batch | `BATCH_COST_BYTES` | the same |
//! | For each decompressed byte | depends on the compression codec | none |

use corelog_perf_engine::kafka::compression::Compression;

/// A follower's CPU cost per stored byte, relative to the leader's. It is lower because a follower validates no records, and receives the
/// batches of many requests at once.
const FOLLOWER_BYTE_COST: f64 = 0.57;

/// The fixed CPU cost of one batch, expressed as the number of stored bytes that cost the same.
const BATCH_COST_BYTES: f64 = 10_000.0;

/// The CPU that controller heartbeats and metadata replication use on each broker of a cluster, whatever the load.
pub const CLUSTER_MEMBER_MILLICORES: u64 = 5;

/// The size and compression of the record batches in the benchmark run.
#[derive(Clone, Copy, Debug)]
pub struct Batches {
    /// The size of one batch after compression.
    pub stored_bytes: f64,
    pub compression: Compression,
    /// Stored bytes per payload byte.
    pub compressed_share: f64,
}

impl Batches {
    /// The ratio of a follower's CPU cost per stored GB (`c_follow`) to the leader's cost per uncompressed GB (`c_lead`).
    pub fn follow_share(self) -> f64 {
        let leader = decompression_cost(self.compression)
            + self.compressed_share * (1.0 + self.batch_cost());
        (FOLLOWER_BYTE_COST + self.batch_cost()) / leader
    }

    /// The ratio of the leader's CPU cost of sending to a follower (`c_send`) to its cost of serving a consumer (`c_fetch`).
    pub fn send_share(self) -> f64 {
        replica_share(self.stored_bytes)
    }

    /// The fixed cost of a batch, divided over the batch's stored bytes.
    fn batch_cost(self) -> f64 {
        BATCH_COST_BYTES / self.stored_bytes.max(1.0)
    }
}

/// The cost of replicating uncompressed batches of this size, relative to that of producing and
/// consuming them.
pub fn replica_share(batch_bytes: f64) -> f64 {
    let batch_cost = BATCH_COST_BYTES / batch_bytes.max(1.0);
    (FOLLOWER_BYTE_COST + batch_cost) / (1.0 + batch_cost)
}

/// The CPU cost per decompressed byte, relative to the leader's cost per stored byte. Measured with the records of `scripts/bench-sizing`.
pub fn decompression_cost(compression: Compression) -> f64 {
    match compression {
        Compression::None => 0.0,
        Compression::Lz4 => 0.6,
        Compression::Snappy => 0.5,
        Compression::Zstd => 1.4,
        Compression::Gzip => 4.0,
    }
}
