//! Copies the batches of the partitions that one source broker leads.
//!
//! Owns: each partition's position, the comparison with the source, fillers and the log start.
//! Must never know: topic creation, configs or groups. It gets its partitions as `Task`s.
//! Runs on: one thread for each source broker.
//! After a crash: the position is read from the target again.

mod comparison;
mod cursor;
mod outbox;
mod pace;
mod quota;
mod session;
mod stitch;
#[cfg(test)]
mod tests;
mod tombstones;
mod upkeep;
mod worker;

use std::sync::{Arc, Mutex};

use corelog_base::model::TopicId;
use corelog_client::metadata::TopicPartition;

use crate::state::PartitionReport;
use crate::wire::Leader;
pub(crate) use comparison::{Comparison, compare, is_filler, is_same_batch};
pub(crate) use pace::Pace;
pub(crate) use worker::{FETCH_GAP_MAX, Setup, WorkerHandle};

/// A partition to copy.
pub(crate) struct Task {
    pub(crate) name: TopicPartition,
    pub(crate) topic: Arc<TopicTask>,
    pub(crate) source: Leader,
    pub(crate) target: Leader,
    /// Outlives the task, and carries what the partition's next worker must know.
    pub(crate) report: Arc<Mutex<PartitionReport>>,
}

pub(crate) struct TopicTask {
    pub(crate) source_id: TopicId,
    /// Whether a topic id identifies the source. Otherwise only its logs do.
    pub(crate) has_id: bool,
    pub(crate) target_id: TopicId,
    /// The text of `corelog.mirror`, which every copy carries.
    pub(crate) config: String,
    /// `delete.retention.ms`, if the topic is compacted.
    pub(crate) tombstone_retention_ms: Option<i64>,
}
