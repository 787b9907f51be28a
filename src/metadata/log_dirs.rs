//! The metadata about a broker's log directories: which directories are offline or cordoned, and which replicas are offline as a result.
//!
//! The broker decides where its replicas are, and reports to the controller. A broker that has only ever had one directory reports nothing,
//! unless its properties file cordons that directory or logs are missing from it.
//!
//! - For its partition, an offline replica counts as a replica on a fenced broker: see [`Nodes::for_partition`].
//! - A replica that goes offline may have lost unsynced records, so it moves to the last-known ELR (KIP-966), even if no other replica can lead.
//! - A report stays in the metadata when its broker restarts, because the directory may still be offline. The next report replaces it.

use std::borrow::Cow;
use std::path::Path;

use super::image::MetadataImage;
use super::nodes::{NodeRecord, Nodes};
use super::partition::{Loss, Partition};
use super::record::MetadataRecord;
use corelog_base::config::healing::cordons;
use corelog_base::config::{CORDONED_LOG_DIRS, is_cordoned};
use corelog_base::model::{NodeId, TopicPartition};

/// A broker's report on its log directories. The archived (rkyv) layout is part of the file format: see `MetadataRecord`.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct LogDirReport {
    pub node: NodeId,
    /// The broker's log directories. If this is empty, the report only removes the broker's earlier report from the metadata.
    pub directories: Vec<ReportedLogDir>,
    /// The partitions whose replica on this broker is in an offline log directory, sorted.
    pub offline_replicas: Vec<TopicPartition>,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct ReportedLogDir {
    /// An absolute path.
    pub path: String,
    pub is_offline: bool,
    /// Whether `cordoned.log.dirs` in the broker's properties file cordons the directory. A dynamic value replaces that config.
    pub is_cordoned_in_file: bool,
}

/// Why logs are missing although no disk has failed. A report has an extra offline entry for each directory with a gap. The gap is a suffix of
/// that entry's path, so that the record keeps its layout, and an older release shows it as part of the path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogDirGap {
    /// The directory has replicas, and has left `log.dirs`.
    Unlisted,
    /// The directory is online, and lacks partition directories that it had.
    LacksLogs,
    /// The directory is online, and has lost a journal file or an ack buffer with acknowledged records.
    LacksJournal,
}

impl LogDirGap {
    fn suffix(self) -> &'static str {
        match self {
            Self::Unlisted => " (not in log.dirs)",
            Self::LacksLogs => " (lacks logs)",
            // An older controller must recognize a gap too, or it would refuse the unclean election.
            Self::LacksJournal => " (journal) (lacks logs)",
        }
    }

    pub fn entry_for(self, path: &Path) -> ReportedLogDir {
        ReportedLogDir {
            path: format!("{}{}", path.display(), self.suffix()),
            is_offline: true,
            is_cordoned_in_file: false,
        }
    }

    /// Splits the path of a report's entry into the gap and the directory's path. `None` for an ordinary entry.
    pub fn parse(entry: &str) -> Option<(Self, &str)> {
        let mut all = [Self::Unlisted, Self::LacksJournal, Self::LacksLogs].into_iter();
        all.find_map(|gap| Some((gap, entry.strip_suffix(gap.suffix())?)))
    }
}

/// The partition after an operator's unclean election that no online replica can win. It elects a replica whose log is missing, which tells
/// that broker to start an empty log. `None` if there is no such replica. A broker with a failed or unmounted disk is passed over, because its
/// report does not say which of its offline replicas are on that disk.
pub fn give_up_missing_logs(image: &MetadataImage, id: TopicPartition) -> Option<Partition> {
    let mut nodes = image.nodes().clone();
    for report in image.nodes().log_dir_reports() {
        let has_failed =
            |dir: &ReportedLogDir| dir.is_offline && LogDirGap::parse(&dir.path).is_none();
        if report.directories.iter().any(has_failed) {
            nodes.show_as_fenced(report.node);
        }
    }
    image.partition(id)?.after_unclean_election(&nodes)
}

impl LogDirReport {
    pub fn empty(node: NodeId) -> Self {
        Self {
            node,
            directories: Vec::new(),
            offline_replicas: Vec::new(),
        }
    }

    /// Whether this report must be written to the metadata: it differs from the stored report, and its broker is registered.
    pub fn is_due(&self, nodes: &Nodes) -> bool {
        let known = nodes.log_dirs(self.node);
        known.map_or(!self.directories.is_empty(), |known| known != self)
            && nodes.broker(self.node).is_some()
    }

    /// The metadata record that stores this report. `None` unless `is_due` is true.
    pub fn grant(&self, nodes: &Nodes) -> Option<MetadataRecord> {
        let record = || NodeRecord::LogDirsReported(Box::new(self.clone())).into();
        self.is_due(nodes).then(record)
    }

    pub fn has_offline_replica(&self, id: TopicPartition) -> bool {
        self.offline_replicas.binary_search(&id).is_ok()
    }
}

impl Nodes {
    /// Whether the replica of `id` on `node` is in an offline log directory.
    pub fn is_replica_offline(&self, node: NodeId, id: TopicPartition) -> bool {
        (self.log_dirs(node)).is_some_and(|report| report.has_offline_replica(id))
    }

    /// The view of the nodes that elections and ISR changes of partition `id` use: a broker whose replica of `id` is offline appears fenced.
    pub fn for_partition(&self, id: TopicPartition) -> Cow<'_, Self> {
        let mut nodes = Cow::Borrowed(self);
        for report in self.log_dir_reports() {
            if report.has_offline_replica(id) {
                nodes.to_mut().show_as_fenced(report.node);
            }
        }
        nodes
    }
}

impl MetadataImage {
    /// Whether `node` must get no new replicas, because `cordoned.log.dirs` names all of its online log directories.
    pub fn is_draining(&self, node: NodeId) -> bool {
        let overrides = self.broker_settings(Some(node));
        let Some(report) = self.nodes().log_dirs(node) else {
            return is_cordoned(&overrides);
        };
        let is_dir_cordoned = |dir: &ReportedLogDir| {
            let dynamic = overrides.get(CORDONED_LOG_DIRS);
            dynamic.map_or(dir.is_cordoned_in_file, |value| {
                cordons(value, Path::new(&dir.path))
            })
        };
        let has_online = report.directories.iter().any(|dir| !dir.is_offline);
        let mut directories = report.directories.iter();
        directories.all(|dir| is_dir_cordoned(dir) || dir.is_offline && has_online)
    }

    /// Returns the new state of each partition whose replica on `node` has gone offline or come back online between `before` and this image.
    pub(super) fn changes_after_report(
        &self,
        node: NodeId,
        before: &Nodes,
    ) -> Vec<(TopicPartition, Partition)> {
        let reports = [before.log_dirs(node), self.nodes().log_dirs(node)];
        let ids = (reports.into_iter().flatten()).flat_map(|report| &report.offline_replicas);
        let change = |&id: &TopicPartition| {
            let is_offline = self.nodes().is_replica_offline(node, id);
            if is_offline == before.is_replica_offline(node, id) {
                return None;
            }
            let (state, nodes) = (self.partition(id)?, self.nodes().for_partition(id));
            let after = if !is_offline {
                state.after_fencing(node, Loss::Nothing, &nodes, |_| 0)?
            } else if state.isr.contains(&node) {
                // Start a new leader epoch, so that the leader forgets what this in-sync replica has acknowledged: the replica may have lost it.
                let after = state.after_withdrawal(node, Loss::Something, &nodes);
                after.checked(state, self.nodes())
            } else {
                state.after_fencing(node, Loss::Something, &nodes, |_| 0)?
            };
            Some((id, after))
        };
        ids.filter_map(change).collect()
    }
}

#[cfg(test)]
mod tests;
