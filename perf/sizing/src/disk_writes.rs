//! What a load writes to a broker's disk, in bytes and in operations. `src/writer/README.md` describes the writes that are counted here.
//!
//! Operations are counted as the kernel does: a sync is one. Under a high load they are
//! overestimates, because a busy broker merges the journal writes of several requests.

use crate::broker_capacity::BrokerCapacity;
use crate::demand::{Demand, WritePath};
use crate::fan_out::shard_count;
use crate::periodic_writes::{GATHER_S_MAX, PeriodicWrites};
use crate::source::{Source, Sourced};

/// The largest read or write that cloud volumes count as one I/O operation.
const OPERATION_BYTES_MAX: f64 = 256.0 * 1024.0;

/// The default of `log.journal.bypass.bytes`. A partition's write that is smaller than this goes to the journal (the write-ahead log) first.
const JOURNAL_BYPASS_BYTES: f64 = 24.0 * 1024.0;
/// The size from which a write bypasses the journal with `flush.messages=1`.
const FLUSH_BYPASS_BYTES: f64 = 8.0 * JOURNAL_BYPASS_BYTES;
/// The same at a transaction's commit.
const COMMIT_BYPASS_BYTES: f64 = 2.0 * JOURNAL_BYPASS_BYTES;
/// The default of `transaction.flush.defer.bytes.per.second`. A slower partition syncs each transactional batch.
const DEFERRED_BYTES_PER_S_MIN: f64 = 32.0 * 1024.0;

/// The recommended `log.ack.buffer.bytes` lets an average partition buffer this many bytes for each disk write. It is twice
/// `JOURNAL_BYPASS_BYTES`, so that slower partitions also write enough at once to bypass the journal.
const ADVISED_GATHER_BYTES: f64 = 2.0 * JOURNAL_BYPASS_BYTES;

/// One disk page. A batch that bypasses the journal still writes its last page to the journal.
const PAGE_BYTES: f64 = 4096.0;

/// The write amplification from partial pages, indexes and checkpoints. Long runs with 1 KB messages write 1.02 to 1.05 bytes per payload
/// byte, of which 0.01 is record framing.
pub const PADDING_FACTOR: f64 = 1.025;

/// The write amplification measured in a benchmark is used for a load whose disk writes are at least this fraction of the benchmark's in size.
const SIMILAR_GATHER_SHARE: f64 = 0.8;
/// Bytes that are written twice are reported from this share of the load on.
const NOTABLE_SPILL_SHARE: f64 = 0.1;

/// The default total size of a broker's ack buffers, of which each shard has one. The total is higher if a shard would otherwise get less
/// than `SHARD_ACK_BUFFER_BYTES_MIN`.
const ACK_BUFFERS_BYTES: u64 = 16 << 20;
const SHARD_ACK_BUFFER_BYTES_MIN: u64 = 3 << 19;

/// Why a load's bytes are written twice, first to the journal (the write-ahead log) and then to their segment. That happens if a partition has
/// buffered less than `JOURNAL_BYPASS_BYTES` by the time it must write.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Spill {
    /// A partition receives too little within `flush.ms`.
    SlowPartitions,
    /// A partition receives too little between two commits.
    ShortTransactions,
    /// Too many partitions share each shard's buffer for unwritten log bytes. Raising `log.ack.buffer.bytes` to `shard_bytes_needed` fixes that.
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
    /// True if the benchmark's write amplification is too low for this load. The benchmark's partitions buffered more bytes per write, so it
    /// missed the extra writes to the journal (the write-ahead log) that this load causes.
    is_spill_unmeasured: bool,
}

/// Partitions that are written alike.
#[derive(Clone, Copy)]
struct Stream {
    bytes_per_s: f64,
    partitions: f64,
    batch_bytes: f64,
    commit_interval_s: Option<f64>,
    path: WritePath,
}

impl Stream {
    fn all(demand: &Demand) -> Vec<Self> {
        let whole = Self {
            bytes_per_s: demand.peak_log_bytes_per_s() as f64,
            partitions: demand.partitions.value as f64,
            batch_bytes: demand.stored_batch_bytes() as f64,
            commit_interval_s: demand
                .commit_interval_ms
                .as_ref()
                .map(|ms| ms.value as f64 / 1e3),
            path: demand.write_path.value,
        };
        let Some(mix) = demand
            .topics
            .as_ref()
            .filter(|mix| mix.log_bytes_per_s > 0.0)
        else {
            return whole.split_off_quiet(demand);
        };
        let has_own_batches = demand
            .batch_bytes
            .as_ref()
            .is_some_and(|size| size.source == Source::Capture);
        let mut streams = Vec::new();
        for topic in mix
            .cohorts
            .iter()
            .filter(|topic| topic.log_bytes_per_s > 0.0)
        {
            let is_flushed = topic.is_flushed && demand.write_path.source != Source::Flag;
            streams.extend(topic.levels.iter().map(|level| Self {
                bytes_per_s: whole.bytes_per_s * topic.log_bytes_per_s / mix.log_bytes_per_s
                    * level.share
                    * level.count,
                partitions: whole.partitions * level.count / mix.partitions as f64,
                batch_bytes: if has_own_batches {
                    topic.batch_bytes
                } else {
                    whole.batch_bytes
                },
                commit_interval_s: whole.commit_interval_s.or(topic.commit_interval_s),
                path: if is_flushed {
                    WritePath::Flush
                } else {
                    whole.path
                },
            }));
        }
        streams
    }

    fn split_off_quiet(self, demand: &Demand) -> Vec<Self> {
        let message_bytes = demand.message_bytes.value as f64 / demand.compression_ratio.value;
        let quiet = Self {
            bytes_per_s: self.bytes_per_s * demand.quiet_share(),
            partitions: demand.quiet_partitions() as f64,
            batch_bytes: message_bytes * demand.framing_factor.value,
            commit_interval_s: None,
            ..self
        };
        let busy = Self {
            bytes_per_s: self.bytes_per_s - quiet.bytes_per_s,
            partitions: demand.busy_partitions() as f64,
            ..self
        };
        let streams = [busy, quiet].into_iter();
        streams.filter(|stream| stream.bytes_per_s > 0.0).collect()
    }
}

impl DiskWrites {
    /// The writes of a broker that holds the fraction `held` of all partitions.
    pub fn of(demand: &Demand, broker: &BrokerCapacity, held: f64) -> Self {
        let (mut all, mut spilled_share) = (Self::new(0.0, 0.0, None), 0.0);
        let mut periodic = PeriodicWrites::default();
        for stream in Stream::all(demand) {
            let shards = broker.cores.value;
            let writes = match stream.path {
                WritePath::AckBuffer => Self::buffered(stream, demand, broker, held),
                WritePath::Journal => {
                    Self::unbuffered(stream, demand, shards, JOURNAL_BYPASS_BYTES)
                }
                WritePath::Flush => {
                    // Double the operations, because an fdatasync follows each write.
                    let writes = Self::unbuffered(stream, demand, shards, FLUSH_BYPASS_BYTES);
                    Self {
                        operations_per_s: 2 * writes.operations_per_s,
                        ..writes
                    }
                }
            };
            periodic.add(
                stream.partitions * held,
                stream.bytes_per_s * held,
                stream.batch_bytes,
                writes.spill.is_some(),
            );
            let share = stream.bytes_per_s / demand.peak_log_bytes_per_s() as f64;
            all.factor += share * writes.factor;
            all.operations_per_s += writes.operations_per_s;
            all.is_spill_unmeasured |= writes.is_spill_unmeasured || demand.topics.is_some();
            spilled_share += writes.spill.map_or(0.0, |_| share);
            all.spill = all.spill.or(writes
                .spill
                .filter(|_| spilled_share >= NOTABLE_SPILL_SHARE));
        }
        let of_broker =
            periodic.operations_per_s(shard_count(broker.cores.value), broker.disk_count.value);
        all.operations_per_s += (of_broker / held).ceil() as u128;
        all
    }

    /// The writes with `WritePath::AckBuffer`. A partition writes its buffered bytes when half of
    /// the buffer has been filled since the oldest arrived, when `flush.ms` has nearly passed, and
    /// when a transaction commits.
    fn buffered(stream: Stream, demand: &Demand, broker: &BrokerCapacity, held: f64) -> Self {
        let Stream {
            bytes_per_s: bytes,
            partitions,
            batch_bytes: batch,
            ..
        } = stream;
        let shards = broker.cores.value;
        let buffers = match &broker.ack_buffer_bytes {
            Some(shard_bytes) => shard_bytes.value.saturating_mul(shards),
            None => ACK_BUFFERS_BYTES.max(shards * SHARD_ACK_BUFFER_BYTES_MIN),
        };
        // The broker's load, counted in replicas as busy as this stream's.
        let replicas =
            (partitions * held * (demand.peak_log_bytes_per_s() as f64 / bytes)).max(1.0);
        let commit_interval_s = stream.commit_interval_s.unwrap_or(f64::INFINITY);
        let in_time = bytes / partitions * GATHER_S_MAX.min(commit_interval_s);
        let gathered = gathered_bytes(bytes / partitions, buffers as f64 / replicas, batch)
            .min(in_time.max(batch));
        let once = demand.framing_factor.value * PADDING_FACTOR;
        // At a commit, each shard of the transaction writes to its journal and syncs it.
        let commits = partitions / commit_interval_s;
        let commit_operations = 2.0 * commits * (shards as f64 / held / partitions).min(1.0);
        let bypass_bytes = if commit_interval_s < GATHER_S_MAX {
            COMMIT_BYPASS_BYTES
        } else {
            JOURNAL_BYPASS_BYTES
        };
        let mut writes = if gathered >= JOURNAL_BYPASS_BYTES && in_time.max(batch) >= bypass_bytes {
            let writes = bytes / gathered * (gathered / OPERATION_BYTES_MAX).ceil();
            // One fdatasync per partition and `flush.ms` or commit, but at most one per write.
            let syncs = (partitions / GATHER_S_MAX)
                .max(commits)
                .min(bytes / gathered);
            // Each write costs about one page more than its bytes. `PADDING_FACTOR` has that for 256 KiB.
            let pages = (PAGE_BYTES / gathered - PAGE_BYTES / OPERATION_BYTES_MAX).max(0.0);
            // Just above the rate at which partitions bypass the journal, many writes are still below
            // it. A higher rate never writes fewer bytes.
            let at_threshold = if batch < bypass_bytes {
                2.0 * once * bypass_bytes / in_time
            } else {
                0.0
            };
            Self::new(
                (once + pages).max(at_threshold),
                writes + syncs + commit_operations,
                None,
            )
        } else {
            let spill = if in_time >= bypass_bytes {
                let needed = 2.0 * replicas * ADVISED_GATHER_BYTES / shards as f64;
                Spill::SmallBuffer {
                    shard_bytes_needed: needed.ceil() as u64,
                }
            } else if commit_interval_s < GATHER_S_MAX {
                Spill::ShortTransactions
            } else {
                Spill::SlowPartitions
            };
            // No ack waits for these journal writes, so they are as large as the later segment writes.
            Self::new(
                2.0 * once,
                2.0 * bytes / OPERATION_BYTES_MAX + commit_operations,
                Some(spill),
            )
        };
        if stream.commit_interval_s.is_some() {
            // A faster load passes through this rate outside its peak.
            let bytes_per_s = bytes.min(partitions * DEFERRED_BYTES_PER_S_MIN);
            let slow = Self::unbuffered(
                Stream {
                    bytes_per_s,
                    ..stream
                },
                demand,
                shards,
                FLUSH_BYPASS_BYTES,
            );
            writes.factor = writes.factor.max(slow.factor * bytes_per_s / bytes);
            writes.operations_per_s = writes.operations_per_s.max(2 * slow.operations_per_s);
        }
        let is_near_spill = gathered < ADVISED_GATHER_BYTES && batch < bypass_bytes;
        Self {
            is_spill_unmeasured: is_near_spill
                && gathered < SIMILAR_GATHER_SHARE * broker.measured_gather_bytes as f64,
            ..writes
        }
    }

    /// The writes for `WritePath::Journal` and `Flush`. Each Produce request causes one journal write on each shard that owns one of its partitions.
    fn unbuffered(stream: Stream, demand: &Demand, shards: u64, bypass_bytes: f64) -> Self {
        let (bytes, batch) = (stream.bytes_per_s, stream.batch_bytes);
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

    /// The write amplification that this model predicts, in bytes written per MB of payload. None if `broker.written_bytes_per_mb` should be
    /// kept, because it is a fixed input or a measurement that holds for this load.
    pub fn bytes_per_mb(&self, broker: &BrokerCapacity) -> Option<Sourced<u64>> {
        let (derived, given) = (
            (self.factor * 1e6).round() as u64,
            &broker.written_bytes_per_mb,
        );
        let counts = match given.source {
            Source::Derived => true,
            Source::Report(_) => self.is_spill_unmeasured && derived > given.value,
            Source::Flag | Source::Default | Source::Text | Source::Capture => false,
        };
        counts.then_some(Sourced::new(derived, Source::Derived))
    }
}

/// The size of a partition's typical disk write: the bytes that it buffers first, given its rate and its share (`buffer_bytes`) of the
/// broker's ack buffers (the page-cache files that hold unwritten log bytes).
pub fn gathered_bytes(bytes_per_s: f64, buffer_bytes: f64, batch_bytes: f64) -> f64 {
    let gathered = (bytes_per_s * GATHER_S_MAX).min(buffer_bytes / 2.0);
    gathered.min(OPERATION_BYTES_MAX).max(batch_bytes)
}

/// The number of disk operations needed to read `bytes` sequentially.
pub fn in_large_operations(bytes: u128) -> u128 {
    bytes.div_ceil(OPERATION_BYTES_MAX as u128)
}
