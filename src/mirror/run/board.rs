//! What the threads of a running mirror know about each topic.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use corelog_base::model::Offset;
use corelog_base::model::mirror::MirrorState;
use corelog_client::metadata::TopicPartition;
use corelog_client::time::now;

use crate::copy::FETCH_GAP_MAX;
use crate::inventory::MirrorTopic;
use crate::lock;
use crate::state::{
    IdentityCheck, PartitionReport, Problem, ProblemKind, TopicHistory, TopicReport,
};

#[derive(Clone)]
pub(super) struct TopicEntry {
    pub(super) topic: MirrorTopic,
    pub(super) problem: Option<Problem>,
    /// Whether a topic id identifies the source.
    pub(super) has_id: bool,
    pub(super) history: TopicHistory,
    /// The workers update these in place.
    pub(super) partitions: Vec<Arc<Mutex<PartitionReport>>>,
}

/// The planner replaces the whole board after each pass.
#[derive(Clone, Default)]
pub(super) struct Board {
    pub(super) topics: BTreeMap<String, TopicEntry>,
    pub(super) unmirrored: BTreeMap<String, Problem>,
    pub(super) warnings: Vec<String>,
    pub(super) source_addresses: Vec<String>,
}

impl TopicEntry {
    pub(super) fn is_copying(&self) -> bool {
        self.topic.config.state == MirrorState::Copying && self.problem.is_none()
    }

    pub(super) fn has_diverged(&self) -> bool {
        self.partitions
            .iter()
            .any(|partition| lock(partition).has_diverged())
    }

    pub(super) fn is_truncated(&self) -> bool {
        let mut kinds = self
            .partitions
            .iter()
            .filter_map(|partition| Some(lock(partition).problem.as_ref()?.kind));
        kinds.any(|kind| kind == ProblemKind::SourceTruncated)
    }

    /// The partitions that wait for a check of the source's identity.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &Arc<Mutex<PartitionReport>>> {
        let partitions = self.partitions.iter();
        partitions.filter(|partition| lock(partition).identity_check == IdentityCheck::Asked)
    }

    pub(super) fn report(&self, name: &str, reported_ms: i64, expires_ms: i64) -> TopicReport {
        let partitions = self
            .partitions
            .iter()
            .map(|partition| lock(partition).clone());
        TopicReport {
            topic: name.to_owned(),
            reported_ms,
            expires_ms,
            problem: self.problem.clone(),
            history: self.history,
            partitions: partitions.collect(),
        }
    }
}

impl Board {
    /// `None` unless the offsets up to the end are known to mean the same in both clusters.
    pub(super) fn copied_end(&self, name: &TopicPartition) -> Option<Offset> {
        let entry = self.topics.get(&name.topic)?;
        let report = lock(entry.partitions.get(name.partition as usize)?);
        let recent_ms = now().0 - FETCH_GAP_MAX.as_millis() as i64;
        let is_identified = entry.has_id || report.fetched_ms > Some(recent_ms);
        report
            .copied_end
            .filter(|_| is_identified && report.is_compared && !report.has_diverged())
            .map(Offset)
    }

    pub(super) fn partition_count(&self) -> usize {
        self.topics
            .values()
            .map(|entry| entry.partitions.len())
            .sum()
    }
}
