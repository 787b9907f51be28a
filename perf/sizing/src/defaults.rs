//! What is assumed unless a flag or a report says otherwise.

use corelog_perf_engine::input::quantity::Percent;

pub const UTILISATION_MAX: Percent = Percent { hundredths: 7_000 };

pub const DISK_BYTES_PER_S: u64 = 500_000_000;
pub const NIC_BYTES_PER_S: u64 = 1_000_000_000;
pub const CORES: u64 = 16;
pub const MEMORY_BYTES: u64 = 64_000_000_000;
pub const PARTITIONS_PER_BROKER: u64 = 4_000;
/// The memory per replica: two chunks (write buffers) of half this size, one being filled and one being written.
pub const PARTITION_MEMORY_BYTES: u64 = 1_000_000;
/// The default CPU costs of a leader's write and of serving a consumer. They roughly match measurements with large batches and no replication.
/// A follower's write, and sending to a follower, cost `replication_cost::replica_share` of them.
pub const LEAD_NS_PER_GB: u64 = 1_200_000_000;
pub const FETCH_NS_PER_GB: u64 = 500_000_000;
/// The default costs of a Produce request, and of delivering its data to a consumer. With them, a
/// default Java producer and a consumer cost 3.5 CPU-s/GB. They were measured at 3.4 at 100 MB/s.
pub const REQUEST_NS: u64 = 20_000;
pub const FETCH_REQUEST_NS: u64 = 10_000;
/// The default for a cost that is not measured separately, because the per-byte costs include it.
pub const IN_THE_BYTES: u64 = 0;

pub const MESSAGE_BYTES: u64 = 1_000;
/// The Java producer's `batch.size`.
pub const BATCH_BYTES: u64 = 16_384;
/// The default of `segment.ms`.
pub const SEGMENT_S_MAX: u64 = 7 * 86_400;
pub const REPLICATION_FACTOR: u64 = 3;
pub const RACKS: u64 = 3;
pub const RETENTION_S: u64 = 7 * 86_400;
pub const CONSUMER_BYTES_PER_S: u64 = 50_000_000;
pub const SEGMENT_BYTES: u64 = 1_000_000_000;
pub const CACHED_S: u64 = 10;

/// The assumed object storage prices in US dollars, of the order of a large cloud provider's standard storage class.
pub const PRICE_PER_GB_MONTH: f64 = 0.023;
pub const PRICE_PER_1000_PUTS: f64 = 0.005;
pub const PRICE_PER_1000_GETS: f64 = 0.0004;

/// A twelfth of a year, as cloud providers bill it.
pub const HOURS_PER_MONTH: f64 = 730.0;
pub const SECONDS_PER_MONTH: f64 = HOURS_PER_MONTH * 3600.0;

/// A longer retention counts as unlimited.
pub const TIME_S_MAX: u64 = 100 * 365 * 86_400;

/// The mean time between two messages of a quiet partition.
pub const QUIET_GAP_MS: u64 = 10_000;
