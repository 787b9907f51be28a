//! The full-load runs: each broker gets the load that one of six has at 1 GB/s. Three brokers are enough for that, at 500 MB/s.

pub mod earlier;
pub mod plan;
pub mod report;
pub mod runs;
pub mod sections;
