//! The part of `corelog-perf` whose speed affects a measurement: producers, consumers, the audit, histograms and baselines.
//!
//! Release builds optimize this crate and do not optimize `corelog-perf` itself. A generic function is compiled in the crate that calls
//! it, so a function that `corelog-perf` calls must not be generic if it works through records or batches: take `&mut dyn FnMut`.

#![deny(unsafe_code)]

pub mod baseline;
pub mod input;
pub mod kafka;
pub mod load;
pub mod plural;
pub mod probe;

/// The optimization level at which the load generator was compiled.
pub const OPT_LEVEL: &str = env!("CORELOG_PERF_OPT_LEVEL");
