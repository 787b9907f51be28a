//! A health report that also has the kinds of problems added after release 0.2.0. Programs may match `ProblemKind` exhaustively,
//! so new kinds go here.

use serde::{Serialize, Serializer};

use super::problem::{AffectedPartition, Problem, ProblemKind, Remedy};
use super::store::StoreFaultKind;
use super::verdict::{HealthReport, Verdict};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum FindingKind {
    Cluster(ProblemKind),
    Store(StoreFaultKind),
}

/// Like [`Problem`], and with the same JSON format, but its kind may also be a fault of the remote store.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub kind: FindingKind,
    pub summary: String,
    pub nodes: Vec<i32>,
    pub partitions: Vec<AffectedPartition>,
    pub remedies: Vec<Remedy>,
}

impl From<&Problem> for Finding {
    fn from(problem: &Problem) -> Self {
        Self {
            kind: FindingKind::Cluster(problem.kind),
            summary: problem.summary.clone(),
            nodes: problem.nodes.clone(),
            partitions: problem.partitions.clone(),
            remedies: problem.remedies.clone(),
        }
    }
}

/// A full report has the JSON format of a [`HealthReport`], with all findings under `problems`.
#[derive(Clone, Debug)]
pub struct FullReport {
    /// The report on the cluster. Its verdict also takes `store_faults`, the faults of the remote store, into account.
    pub cluster: HealthReport,
    pub(super) store_faults: Vec<Finding>,
}

impl FullReport {
    pub fn new(cluster: HealthReport) -> Self {
        Self {
            cluster,
            store_faults: Vec::new(),
        }
    }

    /// All problems. Stalled uploads come last, so that they follow the fault of the remote store that causes them.
    pub fn findings(&self) -> Vec<Finding> {
        let problems = self.cluster.problems.iter().map(Finding::from);
        let mut findings: Vec<_> = problems.chain(self.store_faults.iter().cloned()).collect();
        let stalled = FindingKind::Cluster(ProblemKind::UploadsStalled);
        findings.sort_by_key(|finding| finding.kind == stalled);
        findings
    }
}

impl Serialize for FullReport {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Json {
            verdict: Verdict,
            controller: Option<i32>,
            broker_count: usize,
            serving_broker_count: usize,
            topic_count: usize,
            partition_count: usize,
            problems: Vec<Finding>,
        }
        let json = Json {
            verdict: self.cluster.verdict,
            controller: self.cluster.controller,
            broker_count: self.cluster.broker_count,
            serving_broker_count: self.cluster.serving_broker_count,
            topic_count: self.cluster.topic_count,
            partition_count: self.cluster.partition_count,
            problems: self.findings(),
        };
        json.serialize(serializer)
    }
}
