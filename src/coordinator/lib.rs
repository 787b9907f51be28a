//! What the group coordinator and the transaction coordinator have in common: the field encoding of their records, and the outcomes of
//! their writes.
//!
//! Owns: no state.
//! Must never know: groups, transactions, shards, files.
//! Runs on: the shard that hosts the coordinator.
//! After a crash: nothing survives, because this module persists nothing itself.

pub mod bad_record;
pub mod field_reader;
pub mod field_writer;
mod write_outcome;

pub use write_outcome::{WriteOutcome, WriteRefused};
