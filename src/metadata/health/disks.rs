//! Adds the problems of disks to a health report.

use std::collections::BTreeMap;

use super::problem::{Problem, ProblemKind, RESTART_COMMAND, Remedy, named};
use super::verdict::{HealthReport, Verdict};
use corelog_base::model::NodeId;

/// The disk usage from which a disk is reported as nearly full. By default, brokers reject produce requests from 95 %.
pub const NEARLY_FULL_RATIO: f64 = 0.9;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum DiskState {
    /// The used part of the disk, from 0 to 1.
    Writable { used_ratio: f64 },
    /// The disk is full or its log directory is offline.
    Unwritable,
}

impl HealthReport {
    /// Adds disk problems to the report. An unwritable disk degrades the cluster. A nearly full disk is only a warning and leaves
    /// the verdict unchanged.
    pub fn add_disks(&mut self, disks: &BTreeMap<NodeId, DiskState>) {
        let (mut unwritable, mut nearly_full) = (Vec::new(), Vec::new());
        let is_reported = |node: NodeId| {
            (self.problems.iter()).any(|problem| {
                problem.kind == ProblemKind::DiskUnwritable && problem.nodes.contains(&node.0)
            })
        };
        for (&node, &disk) in disks {
            match disk {
                DiskState::Unwritable if is_reported(node) => {}
                DiskState::Unwritable => unwritable.push(node),
                DiskState::Writable { used_ratio } if used_ratio >= NEARLY_FULL_RATIO => {
                    nearly_full.push(node)
                }
                DiskState::Writable { .. } => {}
            }
        }
        if !unwritable.is_empty() {
            self.verdict = self.verdict.max(Verdict::Degraded);
            let brokers = named("broker", &unwritable);
            let summary =
                format!("{brokers} cannot write: the disk is full or the log directory is offline");
            let restart = Remedy::new(
                "if the broker's log reports an I/O error, repair or replace the disk and restart the broker",
                RESTART_COMMAND,
            );
            let problem = disk_problem(ProblemKind::DiskUnwritable, summary, &unwritable);
            self.problems.push(problem.with([restart]));
        }
        if !nearly_full.is_empty() {
            let (brokers, percent) = (
                named("broker", &nearly_full),
                (1.0 - NEARLY_FULL_RATIO) * 100.0,
            );
            let summary = format!("{percent:.0} % or less of the disk is free on {brokers}");
            self.problems.push(disk_problem(
                ProblemKind::DiskNearlyFull,
                summary,
                &nearly_full,
            ));
        }
    }
}

fn disk_problem(kind: ProblemKind, summary: String, nodes: &[NodeId]) -> Problem {
    Problem {
        kind,
        summary,
        nodes: nodes.iter().map(|node| node.0).collect(),
        partitions: Vec::new(),
        ranges: Vec::new(),
        replicas: Vec::new(),
        remedies: vec![
            Remedy::new("find the large topics", "corelog topic list"),
            Remedy::new(
                "for a tiered topic, keep less on disk; this loses no records, but frees space only while the remote store is reachable",
                "corelog config alter --topic TOPIC --set local.retention.bytes=BYTES",
            ),
            Remedy::new(
                "for a topic that is not tiered, limit the size of each partition; its oldest records are lost",
                "corelog config alter --topic TOPIC --set retention.bytes=BYTES",
            ),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{ClusterState, assess};

    fn judged(disk: DiskState) -> (Verdict, Vec<ProblemKind>) {
        let mut report = assess(&ClusterState::example(&[], &[]), &[]);
        report.add_disks(&BTreeMap::from([(NodeId(2), disk)]));
        let kinds = report.problems.iter().map(|problem| problem.kind);
        (report.verdict, kinds.collect())
    }

    #[test]
    fn a_nearly_full_disk_is_a_warning_and_an_unwritable_disk_degrades_the_cluster() {
        let used = |used_ratio| judged(DiskState::Writable { used_ratio });
        assert_eq!(used(0.89), (Verdict::Healthy, vec![]));
        assert_eq!(
            used(0.9),
            (Verdict::Healthy, vec![ProblemKind::DiskNearlyFull])
        );
        assert_eq!(
            judged(DiskState::Unwritable),
            (Verdict::Degraded, vec![ProblemKind::DiskUnwritable])
        );
    }
}
