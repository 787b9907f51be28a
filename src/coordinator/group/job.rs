//! Computations that would stall a shard. The shard runs them on another thread, and reports each result to the coordinator.

use super::consumer::{AssignJob, MatchJob};

#[derive(Debug)]
pub enum Job {
    /// Computes a target assignment. The result goes to `Coordinator::on_assigned`.
    Assign(AssignJob),
    /// Matches a subscription regex against the topic names. The result goes to `Coordinator::on_matched`.
    Match(MatchJob),
}

/// Identifies a job. It is unique within one coordinator, so that a late result cannot reach a recreated group of the same name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobId(pub u64);
