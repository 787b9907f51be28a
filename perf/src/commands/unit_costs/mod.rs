//! `corelog-perf unit-costs`: measures a broker's CPU and memory cost per byte, request and partition in short runs, and checks that they
//! predict a mixed load. It also measures the bytes written to disk per payload byte, by batch size.
//!
//! This module chooses the loads, fits the model and validates it, but does not know how a run measures. It runs on the main thread.

mod disk_writes;
mod error;
mod fit;
mod flags;
mod measure;
mod measurement;
mod partitions;
mod quiet;
mod replication_runs;
mod tls;

pub use self::flags::UnitCostsArgs;
pub use self::measure::measure;
