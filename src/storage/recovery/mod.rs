//! Recovers a partition's directory after a crash into a log that accepts appends. Also truncates logs.
//!
//! Owns: deciding which batches are valid, where the log ends, what is rebuilt, salvaged or set aside.
//! Must never know: other partitions.
//! Runs on: blocking threads, for several partitions in parallel.
//! After a crash during recovery: the next start reaches the same result.
//!
//! `tail_removal` decides whether the bytes that a recovery truncates are deleted or set aside.

pub(super) mod crash;
pub mod gap;
pub mod long_scans;
pub mod recover;
pub(super) mod recovered;
mod recovery_start;
pub mod reopen;
mod replay;
pub mod rules;
mod salvage;
pub mod scan;
pub mod sealed_scan;
mod tail_removal;
mod transaction_rewind;
pub mod truncation;
pub mod truncation_error;

pub use recovery_start::Distrust;
mod unfinished;
