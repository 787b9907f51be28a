//! From a directory as a crash has left it to a log that can be appended to, and a log that is cut on purpose.
//!
//! Owns: which batches count, where the log ends, what is made anew and what is given up. Must never know: other partitions. Runs on: blocking
//! threads, several partitions side by side. After a crash in here: the next start comes to the same result.

pub mod recover;
pub(super) mod recovered;
mod recovery_start;
mod replay;
pub mod scan;
pub mod sealed_scan;
pub mod truncation;

pub use recovery_start::Distrust;
mod unfinished;
