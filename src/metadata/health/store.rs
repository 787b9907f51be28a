//! Adds the brokers that cannot use the remote store to a health report.

use serde::Serialize;

use super::command::ConnectionFlags;
use super::problem::{
    Problem, ProblemKind, RESTART_COMMAND, Remedy, STOP_COMMAND, STORE_LOG_COMMAND,
};
use super::verdict::{HealthReport, Verdict};
use corelog_base::model::NodeId;

/// Why a broker cannot use the remote store (the object store of tiered storage) that the cluster's topics need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFault {
    pub kind: StoreFaultKind,
    pub reason: String,
    /// The token that an operator can set as `remote.storage.takeover`, to make the broker claim the store for this cluster despite the fault.
    pub takeover_token: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum StoreFaultKind {
    #[serde(rename = "store_unusable")]
    Unusable,
    /// A clone of this cluster, such as one restored from a backup, may be using the same remote store.
    #[serde(rename = "store_conflict")]
    Conflict,
    /// The broker uses the remote store read-only. This is only a warning, because a clone of a cluster should run that way.
    #[serde(rename = "store_read_only")]
    ReadOnly,
}

impl StoreFault {
    pub fn unusable(reason: impl ToString) -> Self {
        Self {
            kind: StoreFaultKind::Unusable,
            reason: reason.to_string(),
            takeover_token: None,
        }
    }

    /// Encodes the fault for a DescribeLogDirs response: `kind`, `takeover_token` and `reason`, separated by line breaks.
    pub fn encode(&self) -> String {
        let kind = match self.kind {
            StoreFaultKind::Unusable => "unusable",
            StoreFaultKind::Conflict => "conflict",
            StoreFaultKind::ReadOnly => "read-only",
        };
        let token = self.takeover_token.as_deref().unwrap_or_default();
        format!("{kind}\n{token}\n{}", self.reason)
    }

    /// Decodes the output of `encode`. The text is sanitized: the result is safe to print, and `takeover_token` is safe to paste into a shell.
    pub fn decode(text: &str) -> Option<Self> {
        let (kind, rest) = text.split_once('\n')?;
        let (token, reason) = rest.split_once('\n')?;
        let is_token = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_alphanumeric());
        Some(Self {
            kind: match kind {
                "conflict" => StoreFaultKind::Conflict,
                "read-only" => StoreFaultKind::ReadOnly,
                _ => StoreFaultKind::Unusable,
            },
            reason: reason.replace(char::is_control, " "),
            takeover_token: is_token.then(|| token.to_owned()),
        })
    }

    pub fn read_only() -> Self {
        Self {
            kind: StoreFaultKind::ReadOnly,
            ..Self::unusable("remote.storage.read.only is set")
        }
    }

    pub fn unconfigured() -> Self {
        Self::unusable("its config lacks remote.log.storage.system.enable=true")
    }
}

impl HealthReport {
    pub fn add_store_fault(&mut self, node: NodeId, fault: &StoreFault, flags: &ConnectionFlags) {
        let (kind, effect, fix, takeover) = match fault.kind {
            StoreFaultKind::ReadOnly => (
                ProblemKind::StoreReadOnly,
                "uploads, evicts and deletes nothing",
                Remedy::new(
                    "unless this cluster is a copy, remove that config and restart the broker",
                    RESTART_COMMAND,
                ),
                "",
            ),
            StoreFaultKind::Conflict => (
                ProblemKind::StoreConflict,
                "has stopped its uploads and deletions in the remote store",
                Remedy::new(
                    "if this cluster is a copy, stop it, or restart it with remote.storage.read.only=true",
                    STOP_COMMAND,
                ),
                "if no other copy of this cluster will run again, take the store over; this deletes the records that only another copy has uploaded",
            ),
            StoreFaultKind::Unusable => (
                ProblemKind::StoreUnusable,
                "cannot use the remote store",
                Remedy::new(
                    format!(
                        "check remote.storage.url, the mount and the credentials on broker {node}"
                    ),
                    STORE_LOG_COMMAND,
                ),
                "if the cluster's store is lost, make this store the cluster's; the records that it lacks stay unreadable",
            ),
        };
        let takeover = fault.takeover_token.as_ref().map(|token| {
            let arguments =
                format!("config alter --broker {node} --set remote.storage.takeover={token}");
            Remedy::new(takeover, flags.command(&arguments))
        });
        if fault.kind != StoreFaultKind::ReadOnly {
            self.verdict = self.verdict.max(Verdict::Degraded);
        }
        let problem = Problem {
            kind,
            summary: format!("broker {node} {effect}: {}", fault.reason),
            nodes: vec![node.0],
            partitions: Vec::new(),
            ranges: Vec::new(),
            replicas: Vec::new(),
            remedies: [fix].into_iter().chain(takeover).collect(),
        };
        self.problems.push(problem);
        // Stalled uploads come last, after the fault that causes them.
        self.problems
            .sort_by_key(|problem| problem.kind == ProblemKind::UploadsStalled);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::health::{ClusterState, assess};

    #[test]
    fn a_store_fault_is_listed_before_the_uploads_that_it_stalls() {
        let mut report = assess(&ClusterState::example(&[], &[]), &[]);
        report.add_upload_stall(NodeId(1), Duration::from_secs(3600));
        report.add_store_fault(
            NodeId(1),
            &StoreFault::unconfigured(),
            &ConnectionFlags::default(),
        );
        let kinds = report.problems.iter().map(|problem| problem.kind);
        assert!(kinds.eq([ProblemKind::StoreUnusable, ProblemKind::UploadsStalled]));
        assert_eq!(report.verdict, Verdict::Degraded);
    }
}
