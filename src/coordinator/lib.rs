//! The state machines of the group coordinator (`group`) and the transaction coordinator (`transaction`).
//!
//! Owns: both state machines and their records. The other modules hold what they share: the field encoding and the outcomes of writes.
//! Must never know: shards, logs, files, sockets or Kafka's requests. Neither state machine knows the other.
//! Runs on: the shard that hosts the coordinator.
//! After a crash: the shard rebuilds the state from `__consumer_offsets` and `__transaction_state`.

pub mod bad_record;
pub mod field_reader;
pub mod field_writer;
pub mod group;
pub mod transaction;
mod write_outcome;

pub use write_outcome::{WriteOutcome, WriteRefused};
