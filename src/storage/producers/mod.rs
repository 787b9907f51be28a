//! Tracks the state of a partition's idempotent producers.
//!
//! Owns: sequence numbers, producer epochs, the last batches of each producer, and the producer snapshot.
//! Must never know: which client receives a response.
//! Runs on: the core that owns the partition.
//! After a crash: the state is rebuilt from the snapshot of the last checkpoint and the batches after it.

pub mod expiry;
pub mod latest_state;
pub mod producer_snapshot;
pub mod producer_state;
pub mod roll_snapshot;
pub mod stored_batches;
