//! What a load writes to a broker's disk, in bytes and in operations. `src/writer/README.md` describes the writes that are counted here.
//!
//! The operations err on the high side: a busy broker merges the journal writes of several requests.

use crate::broker_capacity::BrokerCapacity;
use crate::demand::{Demand, WritePath};
use crate::source::{Source, Sourced};

/// Cloud volumes count a larger read or write as several operations.
const OPERATION_BYTES_MAX: f64 = 256.0 * 1024.0;

/// The default of `log.journal.bypass.bytes`: a partition writes less than this to the journal first.
const JOURNAL_BYPASS_BYTES: f64 = 24.0 * 1024.0;
/// The same with `flush.messages=1`.
const FLUSH_BYPASS_BYTES: f64 = 8.0 * JOURNAL_BYPASS_BYTES;

/// Leaves a margin for partitions that receive less than the mean.
const ADVISED_GATHER_BYTES: f64 = 2.0 * JOURNAL_BYPASS_BYTES;

/// A batch that bypasses the journal still writes its last page there.
const PAGE_BYTES: f64 = 4096.0;

/// Partial pages, indexes and checkpoints. Long runs with 1 KB messages write 1.02 to 1.05 bytes per payload byte, including 0.01 of framing.
pub const PADDING_FACTOR: f64 = 1.025;

/// How long a partition may gather bytes in the ack buffer: the default `flush.ms` minus 200 ms.
const GATHER_S_MAX: f64 = 0.8;

/// A partition that gathers this share of what the measured ones did has about their write factor.
const SIMILAR_GATHER_SHARE: f64 = 0.8;

/// By default all ack buffers together have this size, or `SHARD_ACK_BUFFER_BYTES_MIN` each if that is more.
const ACK_BUFFERS_BYTES: u64 = 16 << 20;
const SHARD_ACK_BUFFER_BYTES_MIN: u64 = 1 << 20;

/// Why the bytes of an ack buffer go through the journal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Spill {
    /// A partition receives too little within `flush.ms`.
    SlowPartitions,
    /// Too many partitions share the buffers. With this `log.ack.buffer.bytes`, each would gather enough.
    SmallBuffer { shard_bytes_needed: u64 },
}

/// At the peak.
#[derive(Clone, Copy, Debug)]
pub struct DiskWrites {
    /// The write factor: what a replica writes for each byte of compressed payload.
    pub factor: f64,
    /// For one replica of every partition.
    pub operations_per_s: u128,
    pub spill: Option<Spill>,
    /// Whether the broker's measured factor is that of partitions that gathered more, and so lacks this spill.
    is_spill_unmeasured: bool,
}

impl DiskWrites {
    /// In a cluster of `brokers`, each of which has its share of the replicas.
    pub fn of(demand: &Demand, broker: &BrokerCapacity, brokers: u64) -> Self {
        let shards = broker.cores.value;
        match demand.write_path.value {
            WritePath::AckBuffer => Self::buffered(demand, broker, brokers),
            WritePath::Journal => Self::unbuffered(demand, shards, JOURNAL_BYPASS_BYTES),
            WritePath::Flush => {
                // An fdatasync follows each write.
                let writes = Self::unbuffered(demand, shards, FLUSH_BYPASS_BYTES);
                Self {
                    operations_per_s: 2 * writes.operations_per_s,
                    ..writes
                }
            }
        }
    }

    /// A partition writes what it has gathered when its oldest byte reaches the older half of the buffer, or `flush.ms` is nearly up.
    fn buffered(demand: &Demand, broker: &BrokerCapacity, brokers: u64) -> Self {
        let (bytes, batch) = (
            demand.peak_log_bytes_per_s() as f64,
            demand.stored_batch_bytes() as f64,
        );
        let (partitions, shards) = (demand.partitions.value as f64, broker.cores.value);
        let buffers = match &broker.ack_buffer_bytes {
            Some(shard_bytes) => shard_bytes.value.saturating_mul(shards),
            None => ACK_BUFFERS_BYTES.max(shards * SHARD_ACK_BUFFER_BYTES_MIN),
        };
        let replicas =
            (partitions * demand.replication_factor.value as f64 / brokers as f64).max(1.0);
        let in_time = bytes / partitions * GATHER_S_MAX;
        let gathered = gathered_bytes(bytes / partitions, buffers as f64 / replicas, batch);
        let once = demand.framing_factor.value * PADDING_FACTOR;
        if gathered >= JOURNAL_BYPASS_BYTES {
            let writes = bytes / gathered * (gathered / OPERATION_BYTES_MAX).ceil();
            // Each partition that was written to is synced once in `flush.ms`.
            let syncs = partitions.min(bytes / gathered);
            // Each write costs about a page more than its bytes. `PADDING_FACTOR` includes that page for the largest writes.
            let pages = (PAGE_BYTES / gathered - PAGE_BYTES / OPERATION_BYTES_MAX).max(0.0);
            return Self::new(once + pages, writes + syncs, None);
        }
        let spill = if in_time < JOURNAL_BYPASS_BYTES {
            Spill::SlowPartitions
        } else {
            let needed = 2.0 * replicas * ADVISED_GATHER_BYTES / shards as f64;
            Spill::SmallBuffer {
                shard_bytes_needed: needed.ceil() as u64,
            }
        };
        // No ack waits for these journal writes, so they are as large as those of the write-back.
        Self {
            is_spill_unmeasured: gathered
                < SIMILAR_GATHER_SHARE * broker.measured_gather_bytes as f64,
            ..Self::new(2.0 * once, 2.0 * bytes / OPERATION_BYTES_MAX, Some(spill))
        }
    }

    /// A request writes to the journal of each shard that it reaches.
    fn unbuffered(demand: &Demand, shards: u64, bypass_bytes: f64) -> Self {
        let (bytes, batch) = (
            demand.peak_log_bytes_per_s() as f64,
            demand.stored_batch_bytes() as f64,
        );
        let batches = bytes / batch;
        let reached_shards = shards.min(demand.partitions.value) as f64;
        let journal = batches.min(demand.peak_requests_per_s() as f64 * reached_shards);
        let once = demand.framing_factor.value * PADDING_FACTOR;
        if batch >= bypass_bytes {
            let segments = batches * (batch / OPERATION_BYTES_MAX).ceil();
            return Self::new(once + PAGE_BYTES / batch, journal + segments, None);
        }
        let write_back = bytes / OPERATION_BYTES_MAX;
        Self::new(2.0 * once, journal.max(write_back) + write_back, None)
    }

    fn new(factor: f64, operations_per_s: f64, spill: Option<Spill>) -> Self {
        Self {
            factor,
            operations_per_s: operations_per_s.ceil() as u128,
            spill,
            is_spill_unmeasured: false,
        }
    }

    /// The write factor times 10^6, if it replaces that of `broker`.
    pub fn bytes_per_mb(&self, broker: &BrokerCapacity) -> Option<Sourced<u64>> {
        let (derived, given) = (
            (self.factor * 1e6).round() as u64,
            &broker.written_bytes_per_mb,
        );
        let counts = match given.source {
            Source::Derived => true,
            Source::Report(_) => self.is_spill_unmeasured && derived > given.value,
            Source::Flag | Source::Default | Source::Text => false,
        };
        counts.then_some(Sourced::new(derived, Source::Derived))
    }
}

/// What one write takes from the ack buffer, for a partition with this rate and this part of the buffers.
pub fn gathered_bytes(bytes_per_s: f64, buffer_bytes: f64, batch_bytes: f64) -> f64 {
    let gathered = (bytes_per_s * GATHER_S_MAX).min(buffer_bytes / 2.0);
    gathered.min(OPERATION_BYTES_MAX).max(batch_bytes)
}

/// The operations that read `bytes` sequentially.
pub fn in_large_operations(bytes: u128) -> u128 {
    bytes.div_ceil(OPERATION_BYTES_MAX as u128)
}
