//! Compares the log with the producers' acks to verify that no record was lost, duplicated, reordered or changed.
//!
//! The audit makes one pass over each partition in offset order. It reports a gap in the offsets, a missing acked record, and any record that
//! is duplicated, follows a later record of its producer, has changed bytes, has a different offset than its ack, or is present although
//! the broker rejected it. A record that was sent but never acked may be present or missing.
//!
//! A record of a committed transaction counts as acked, and one of an aborted transaction as rejected. If a commit failed, either all or
//! none of the transaction's records must be visible. That is checked when the findings of the partitions are merged.
//!
//! If retention or compaction may delete records before the final pass, readers also check them during the load, into a [`Scan`]. A record
//! that was deleted before any reader reached it counts as neither verified nor lost.
//!
//! This module defines the anomalies and does not know how records are fetched. It runs on the thread that reads the partition.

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
