//! The full-load runs: each broker gets the load that it would have in a six-broker cluster at 1 GB/s. On three brokers, that is 500 MB/s.

pub mod earlier;
pub mod plan;
pub mod runs;
