//! Proves, from what is in the log and what the producers were told, that no record was lost, doubled,
//! reordered or changed.
//!
//! One pass over each partition in offset order, no search. Forbidden is: an acked record that is absent, a
//! record that is there twice, behind a later one of its producer, with other bytes than were sent, at another
//! offset than its ack said, or there although the broker refused it; and a hole in the offsets. Allowed is a
//! record that was sent, never acked, and is there or not.
//!
//! A committed record counts as acked and an aborted record as refused. A transaction whose commit failed must be visible wholly or
//! not at all, which is checked as the findings of its partitions are merged.
//!
//! Where the broker may delete records before they are read back, readers also make a [`Scan`] during the load. A record that was deleted
//! before any reader reached it is neither verified nor lost.
//!
//! Owns: what is an anomaly. Must never know: how records came here. Runs on: the thread of whoever reads a partition back.

mod atomicity;
mod findings;
mod partition;
mod retention;
mod scan;
mod stream;
#[cfg(test)]
mod tests;
mod verdict;

pub use findings::{Anomaly, AuditFindings};
pub use partition::{History, PartitionAudit};
pub use retention::Retention;
pub use scan::Scan;
