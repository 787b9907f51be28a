//! Adds a node's stalled uploads to a health report.

use std::time::Duration;

use super::problem::{Problem, ProblemKind, Remedy};
use super::verdict::HealthReport;
use corelog_base::model::NodeId;

/// As in the alert CorelogUploadsStalled.
const STALL_MAX: Duration = Duration::from_secs(300);

impl HealthReport {
    /// A warning, which leaves the verdict unchanged: the records are safe on the replicas' disks.
    pub fn add_upload_stall(&mut self, node: NodeId, stall: Duration) {
        if stall <= STALL_MAX {
            return;
        }
        let minutes = stall.as_secs() / 60;
        self.problems.push(Problem {
            kind: ProblemKind::UploadsStalled,
            summary: format!(
                "broker {node} has not been able to upload to the remote store for {minutes} minutes, so local disks are filling"
            ),
            nodes: vec![node.0],
            partitions: Vec::new(),
            remedies: vec![Remedy::new("find the store's error in the broker's log", "journalctl --unit corelog --grep remote")],
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Verdict;
    use crate::health::detailed::{ClusterState, assess};

    #[test]
    fn a_long_stall_is_a_warning() {
        let mut report = assess(&ClusterState::example(&[], &[]));
        report.add_upload_stall(NodeId(1), STALL_MAX);
        assert!(report.problems.is_empty());
        report.add_upload_stall(NodeId(1), 2 * STALL_MAX);
        assert_eq!(
            (report.verdict, report.problems[0].kind),
            (Verdict::Healthy, ProblemKind::UploadsStalled)
        );
    }
}
