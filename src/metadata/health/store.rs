//! Adds the brokers that cannot use the remote store to a health report.

use super::problem::{Problem, ProblemKind, Remedy};
use super::verdict::{HealthReport, Verdict};
use corelog_base::model::NodeId;

/// Why a broker cannot use the store that the cluster's topics need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFault {
    /// Another copy of the cluster may be using the store.
    pub is_conflict: bool,
    pub reason: String,
    /// The value of `remote.storage.takeover` that overrides this fault.
    pub takeover_token: Option<String>,
}

impl StoreFault {
    pub fn unusable(reason: impl ToString) -> Self {
        Self {
            is_conflict: false,
            reason: reason.to_string(),
            takeover_token: None,
        }
    }

    /// For DescribeLogDirs: the kind, the token and the reason, separated by line breaks.
    pub fn encode(&self) -> String {
        let kind = if self.is_conflict {
            "conflict"
        } else {
            "unusable"
        };
        let token = self.takeover_token.as_deref().unwrap_or_default();
        format!("{kind}\n{token}\n{}", self.reason)
    }

    /// The result is safe to print, and its token safe to paste into a shell.
    pub fn decode(text: &str) -> Option<Self> {
        let (kind, rest) = text.split_once('\n')?;
        let (token, reason) = rest.split_once('\n')?;
        let is_token = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_alphanumeric());
        Some(Self {
            is_conflict: kind == "conflict",
            reason: reason.replace(char::is_control, " "),
            takeover_token: is_token.then(|| token.to_owned()),
        })
    }

    pub fn unconfigured() -> Self {
        Self::unusable("its config lacks remote.log.storage.system.enable=true")
    }
}

impl HealthReport {
    pub fn add_store_fault(&mut self, node: NodeId, fault: &StoreFault) {
        let (kind, effect, fix, takeover) = if fault.is_conflict {
            (
                ProblemKind::StoreConflict,
                "has stopped its uploads and deletions in the remote store",
                Remedy::new(
                    "if this cluster is a copy, stop it, or restart it with remote.storage.read.only=true",
                    "systemctl stop corelog",
                ),
                "if no other copy of this cluster will run again, take the store over; this deletes the records that only another copy has uploaded",
            )
        } else {
            (
                ProblemKind::StoreUnusable,
                "cannot use the remote store",
                Remedy::new(
                    format!(
                        "check remote.storage.url, the mount and the credentials on broker {node}"
                    ),
                    "journalctl --unit corelog --grep remote",
                ),
                "if the cluster's store is lost, make this store the cluster's; the records that it lacks stay unreadable",
            )
        };
        let takeover = fault.takeover_token.as_ref().map(|token| {
            let command = format!(
                "corelog config alter --broker {node} --set remote.storage.takeover={token}"
            );
            Remedy::new(takeover, command)
        });
        self.verdict = self.verdict.max(Verdict::Degraded);
        self.problems.push(Problem {
            kind,
            summary: format!("broker {node} {effect}: {}", fault.reason),
            nodes: vec![node.0],
            partitions: Vec::new(),
            remedies: [fix].into_iter().chain(takeover).collect(),
        });
    }
}
