//! Stores the metrics of each shard and lets the admin thread read them.
//!
//! Owns: the catalogue of all counters, gauges and latency histograms; the memory that holds their values; the registry of all shards; the
//! queue through which another thread asks a shard for a sample of its topics and groups.
//! Must never know: how requests, partitions or sockets work, or the text format in which metrics are exported (see `admin`).
//! Runs on: the shard's own thread for recording, and any thread for reading. A shard is the only writer of its metrics, so an update is a
//! plain load, add and store, with no locked instruction.
//! After a crash: nothing survives. Every metric restarts at 0.

mod api;
mod catalogue;
mod directory;
mod histogram;
mod log_lines;
mod registry;
mod sample;
mod shard;
mod single_writer;
mod unavailable;

pub use api::ApiMetrics;
pub use catalogue::{Counter, Deletion, Gauge, Latency, Stage, UnavailableReason};
pub use directory::{DirectoryMetrics, DirectorySpace, LogDirStatus};
pub use histogram::LatencyHistogram;
pub use log_lines::{LOG_LINES_DROPPED, LOG_LINES_SUPPRESSED, LineCount};
pub use registry::{BudgetPart, MetricsRegistry};
pub use sample::{GroupOffset, TieredSample};
pub use sample::{GroupSample, LeaderSample, ReplicaSample, SampleReply, ShardSample, Traffic};
pub use shard::{ShardMetricValues, ShardMetrics};
pub use unavailable::UnavailableCount;
