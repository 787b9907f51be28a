//! Adds stalled tiered storage uploads to a health report. They are a warning, which leaves the verdict unchanged: the records are safe on
//! the replicas' disks, and the remote store may only be slow.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::problem::{AffectedPartition, Problem, ProblemKind, Remedy, STORE_LOG_COMMAND, named};
use super::state::ClusterState;
use super::verdict::HealthReport;
use corelog_base::model::{NodeId, counted};

/// Uploads that have waited longer than this count as stalled. The alert CorelogUploadsStalled has the same threshold.
const STALL_MAX: Duration = Duration::from_secs(300);

/// The stalled tiered storage uploads, by topic and partition: the broker that reports the stall, and how long the stall has lasted.
pub type StalledUploads = BTreeMap<(String, i32), (NodeId, Duration)>;

impl HealthReport {
    /// Reports stalled uploads on `node` without naming partitions. `stall` is the longest time that one of its partitions has waited for an upload.
    pub fn add_upload_stall(&mut self, node: NodeId, stall: Duration) {
        if stall > STALL_MAX {
            self.problems.push(stall_problem(&[node].into(), stall));
        }
    }

    pub fn add_stalled_uploads(&mut self, cluster: &ClusterState, stalled: &StalledUploads) {
        let Some(longest) = stalled.values().map(|(_, stall)| *stall).max() else {
            return;
        };
        let nodes = stalled.values().map(|(node, _)| *node).collect();
        let partitions = cluster
            .partitions()
            .filter(|(topic, state)| stalled.contains_key(&((*topic).to_owned(), state.index)))
            .map(|(topic, state)| AffectedPartition::new(topic, state));
        self.problems.push(Problem {
            partitions: partitions.collect(),
            ..stall_problem(&nodes, longest)
        });
    }
}

fn stall_problem(nodes: &BTreeSet<NodeId>, stall: Duration) -> Problem {
    let time = match stall.as_secs() {
        seconds @ ..120 => counted(seconds, "second"),
        seconds => counted(seconds / 60, "minute"),
    };
    let brokers = named("broker", nodes);
    Problem {
        kind: ProblemKind::UploadsStalled,
        summary: format!(
            "uploads from {brokers} to the remote store have been stalled for {time}, so local disks are filling"
        ),
        nodes: nodes.iter().map(|node| node.0).collect(),
        partitions: Vec::new(),
        ranges: Vec::new(),
        replicas: Vec::new(),
        remedies: vec![
            Remedy::new(
                "find the store's error in the broker's log",
                STORE_LOG_COMMAND,
            ),
            Remedy::new(
                "until uploads continue, grow the disks or slow the producers; delete-records or a lower retention would delete the records in the store first",
                "corelog quota set --client-id CLIENT --producer-byte-rate BYTES",
            ),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{Verdict, assess};

    #[test]
    fn a_long_stall_is_a_warning() {
        let mut report = assess(&ClusterState::example(&[], &[]), &[]);
        report.add_upload_stall(NodeId(1), STALL_MAX);
        assert!(report.problems.is_empty());
        report.add_upload_stall(NodeId(1), 2 * STALL_MAX);
        assert_eq!(
            (report.verdict, report.problems[0].kind),
            (Verdict::Healthy, ProblemKind::UploadsStalled)
        );
    }

    #[test]
    fn stalled_partitions_are_named_with_their_brokers() {
        let cluster = ClusterState::example(&[], &[(&[1], &[1], 1), (&[2], &[2], 1)]);
        let mut report = assess(&cluster, &[]);
        report.add_stalled_uploads(&cluster, &StalledUploads::new());
        assert!(report.problems.is_empty());
        let stalled = [(("t".to_owned(), 1), (NodeId(2), STALL_MAX))];
        report.add_stalled_uploads(&cluster, &stalled.into());
        let problem = &report.problems[0];
        assert!(problem.summary.contains("broker 2") && problem.summary.contains("5 minutes"));
        let indexes = problem.partitions.iter().map(|affected| affected.partition);
        assert!(indexes.eq([1]));
        assert_eq!(
            (report.verdict, &problem.nodes[..]),
            (Verdict::Healthy, &[2][..])
        );
    }
}
