//! The state machine of a replica's recovery: what it does next, and which records it may delete.
//!
//! ```text
//! facts + metadata --> step::next_step --> a role, an action, and a request to the controller
//! a step + a leader's own request --> request::request_of_open --> the request that is sent
//! facts + metadata + a cause --> removal::plan --> what remains of the log, and what is set aside
//! ```
//!
//! Three rules hold:
//! 1. Only `next_step` decides whether a replica leads, follows, reports its log end, withdraws,
//!    resets, skips forward or waits. Each wait has a reason. Only `request_of_open` delays a
//!    withdrawal.
//! 2. Only `removal::plan` decides to remove records. It deletes them with a proof, and sets all
//!    others aside. Before a log opens, `src/storage/recovery/tail_removal.rs` decides the same for
//!    the bytes after its last intact batch.
//! 3. The log start offset and the compacted end only rise. `corelog_metadata::lowered_bounds` has
//!    the exception for old metadata.
//!
//! `bounds` and `standing` answer the shard's smaller questions about the same metadata.
//! `cases/` has scenarios to read, and `tests/small_states.rs` enumerates the states of three replicas.

pub mod action;
pub mod bounds;
pub mod divergence;
pub mod facts;
mod following;
pub mod removal;
pub mod request;
pub mod standing;
pub mod step;
#[cfg(test)]
mod tests;
pub mod wait;
