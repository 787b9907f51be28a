//! `corelog-perf commits`: measures the rate, latency and CPU cost of offset commits, and verifies that acknowledged commits are stored.
//!
//! This module produces and consumes no records. Each connection has a thread, and the main thread samples the counters.

mod error;
mod flags;
mod measure;

pub use self::flags::CommitsArgs;
pub use self::measure::measure;
