//! Finds damage and repairs it: in place where that is safe, and otherwise by copying the rest of the log again.
//!
//! ```text
//! stored_batches   reads and checks a segment's batches, past the cache
//! scrub_pace       how long scrubbing waits between its reads and its passes
//! scrubber         scans the replicated logs for damage, pass after pass
//! supplier         on any replica: sends batches to a damaged replica
//! sources          fetches a batch from whichever replica or store has it
//! rebuild          writes a segment again, from its intact batches and fetched ones
//! recheck          on an only replica: reads its damage again, which nothing else can repair
//! repairer         stores the damage, retries, and swaps rebuilt segments in
//! requests         on the leader: checks that the leader can restore what a follower would delete to copy it again
//! ```
//!
//! Owns: the progress of scrubbing, of each repair and of each check.
//! Must never know: sockets.
//! Runs on: the shard's core, in background tasks.
//! After a crash: a segment is the damaged one or the repaired one. Scrubbing and repairs continue from their files.

mod rebuild;
mod recheck;
pub mod repairer;
pub mod requests;
mod scrub_pace;
pub mod scrubber;
mod sources;
mod stored_batches;
pub mod supplier;
