//! Tracks how long each replica has been in an offline log directory, as this controller has seen it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_metadata::MetadataImage;

pub(super) type Replica = (NodeId, TopicPartition);

#[derive(Default)]
pub(super) struct OfflineReplicas {
    since: BTreeMap<Replica, Monotonic>,
}

impl OfflineReplicas {
    /// Updates the set of offline replicas from `image`. It leaves out the replicas of fenced brokers, so when a broker restarts after a disk
    /// repair, `self.healing.delay.ms` starts again for its replicas.
    pub fn observe(&mut self, image: &MetadataImage, now: Monotonic) {
        let nodes = image.nodes();
        let reports = (nodes.log_dir_reports()).filter(|report| nodes.serves(report.node));
        let reported =
            reports.flat_map(|report| report.offline_replicas.iter().map(|id| (report.node, *id)));
        let assigned = reported.filter(|(node, id)| {
            (image.partition(*id)).is_some_and(|state| state.replicas.contains(node))
        });
        let since = |replica| (replica, self.since.get(&replica).copied().unwrap_or(now));
        self.since = assigned.map(since).collect();
    }

    pub fn first_broker(&self) -> Option<NodeId> {
        self.since.keys().next().map(|(node, _)| *node)
    }

    pub fn offline_for(&self, time: Duration, now: Monotonic) -> BTreeSet<Replica> {
        let due = self.since.iter().filter(|(_, at)| now.since(**at) >= time);
        due.map(|(replica, _)| *replica).collect()
    }
}
