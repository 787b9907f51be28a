//! Moves a replica to another log directory of this broker. The right column says what a restart does after a crash at that step.
//!
//! ```text
//! the location table records the target directory                    begins the move again
//!   -> the files are copied into TOPIC-N.ID-future (`copy`)          deletes the copy
//!     -> little is left: the replica gives up its role (`switch`)
//!       -> it is checkpointed and closed, and its journal entries are revoked
//!         -> the rest is copied and synced
//!           -> the location table records the new location           renames the copy
//!             -> the copy gets the replica's name, and is opened     deletes the source, once the replica is open
//!               -> the source is deleted
//! ```
//!
//! `mover` runs the moves of a shard. Retention continues during a move, and compaction waits.

mod copy;
mod error;
pub(crate) mod mover;
mod switch;
#[cfg(test)]
mod tests;
