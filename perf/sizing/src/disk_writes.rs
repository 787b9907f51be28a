//! What a load writes to a broker's disk, in bytes and in operations. `src/writer/README.md` describes the writes that are counted here.
//!
//! The operation counts are overestimates, because a busy broker merges the journal (write-ahead log) writes of several requests.

use crate::broker_capacity::BrokerCapacity;
use crate::demand::{Demand, WritePath};
use crate::source::{Source, Sourced};

/// The largest read or write that cloud volumes count as one I/O operation.
const OPERATION_BYTES_MAX: f64 = 256.0 * 1024.0;

/// The default of `log.journal.bypass.bytes`. A partition's write that is smaller than this goes to the journal first.
const JOURNAL_BYPASS_BYTES: f64 = 24.0 * 1024.0;
/// The size from which a write bypasses the journal with `flush.messages=1`.
const FLUSH_BYPASS_BYTES: f64 = 8.0 * JOURNAL_BYPASS_BYTES;

/// The bytes per write for which the advised ack buffer is sized: twice the journal bypass size, as a margin for partitions below the mean.
const ADVISED_GATHER_BYTES: f64 = 2.0 * JOURNAL_BYPASS_BYTES;

/// One disk page. A batch that bypasses the journal still writes its last page to the journal.
const PAGE_BYTES: f64 = 4096.0;

/// The write amplification from partial pages, indexes and checkpoints. Long runs with 1 KB messages write 1.02 to 1.05 bytes per payload
/// byte, of which 0.01 is record framing.
pub const PADDING_FACTOR: f64 = 1.025;

/// How long a partition's bytes may accumulate in the ack buffer before they are written: the default `flush.ms` minus 200 ms.
const GATHER_S_MAX: f64 = 0.8;

/// A benchmark's measured write factor also applies to partitions that accumulate at least this fraction of its bytes per write.
const SIMILAR_GATHER_SHARE: f64 = 0.8;

/// The default total size of a broker's ack buffers. Each shard's buffer is at least `SHARD_ACK_BUFFER_BYTES_MIN`, even if that is more.
const ACK_BUFFERS_BYTES: u64 = 16 << 20;
const SHARD_ACK_BUFFER_BYTES_MIN: u64 = 1 << 20;

/// Why partitions accumulate too little in the ack buffer to bypass the journal, so that their bytes are written twice.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Spill {
    /// A partition receives too little within `flush.ms`.
    SlowPartitions,
    /// Too many partitions share the ack buffers. With `log.ack.buffer.bytes` set to `shard_bytes_needed`, each would accumulate enough.
    SmallBuffer { shard_bytes_needed: u64 },
}

/// The disk writes of a load at its peak rate.
#[derive(Clone, Copy, Debug)]
pub struct DiskWrites {
    /// The write factor: what a replica writes for each byte of compressed payload.
    pub factor: f64,
    /// The disk operations per second for one replica of every partition.
    pub operations_per_s: u128,
    pub spill: Option<Spill>,
    /// True if the measured write factor is too low for this load: the benchmark's partitions accumulated more per write, so it did not
    /// include these journal writes.
    is_spill_unmeasured: bool,
}

impl DiskWrites {
    /// Computes the writes in a cluster of `brokers` brokers, with the replicas spread evenly.
    pub fn of(demand: &Demand, broker: &BrokerCapacity, brokers: u64) -> Self {
        let shards = broker.cores.value;
        match demand.write_path.value {
            WritePath::AckBuffer => Self::buffered(demand, broker, brokers),
            WritePath::Journal => Self::unbuffered(demand, shards, JOURNAL_BYPASS_BYTES),
            WritePath::Flush => {
                // Double the operations, because an fdatasync follows each write.
                let writes = Self::unbuffered(demand, shards, FLUSH_BYPASS_BYTES);
                Self {
                    operations_per_s: 2 * writes.operations_per_s,
                    ..writes
                }
            }
        }
    }

    /// The writes with `WritePath::AckBuffer`. A partition writes its accumulated bytes when the oldest reaches the older half of the ack
    /// buffer, or when `flush.ms` has nearly passed.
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
        // Count the journal writes as full-size operations: no ack waits for them, so they are as large as the later segment writes.
        Self {
            is_spill_unmeasured: gathered
                < SIMILAR_GATHER_SHARE * broker.measured_gather_bytes as f64,
            ..Self::new(2.0 * once, 2.0 * bytes / OPERATION_BYTES_MAX, Some(spill))
        }
    }

    /// The writes without an ack buffer. Each Produce request then causes one journal write on each shard that owns one of its partitions.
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

    /// The modeled bytes written per MB of payload, if that should replace `broker.written_bytes_per_mb`. None if the broker's value stands.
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

/// The bytes that a partition accumulates in the ack buffer for one write, given its rate and its share (`buffer_bytes`) of the buffers.
pub fn gathered_bytes(bytes_per_s: f64, buffer_bytes: f64, batch_bytes: f64) -> f64 {
    let gathered = (bytes_per_s * GATHER_S_MAX).min(buffer_bytes / 2.0);
    gathered.min(OPERATION_BYTES_MAX).max(batch_bytes)
}

/// The number of disk operations needed to read `bytes` sequentially.
pub fn in_large_operations(bytes: u128) -> u128 {
    bytes.div_ceil(OPERATION_BYTES_MAX as u128)
}
