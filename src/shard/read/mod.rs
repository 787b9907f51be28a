//! Fetches, long polls and questions about a log.
//!
//! Owns: how much of a fetch is read, and in which slices. Must never know: how a log is written; a reader takes no turn at a directory, and
//! waits only where its segment is just being replaced. Runs on: the shard's core. After a crash: nothing, since it changes nothing.

mod count;
pub(super) mod lookups;
pub(super) mod polls;
mod position;
pub(super) mod reader;
