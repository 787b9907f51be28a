//! Adds the logs that a broker keeps although the metadata does not know them to a health report.

use super::command::shell_word;
use super::problem::{Problem, ProblemKind, RESTART_COMMAND, Remedy};
use super::verdict::{HealthReport, Verdict};
use corelog_base::model::{NodeId, counted};

/// One broker's stray directories for which nothing shows that they were deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownLogs {
    pub count: usize,
    pub first_path: String,
}

impl UnknownLogs {
    /// The form for a DescribeLogDirs response.
    pub fn encode(&self) -> String {
        format!("{} {}", self.count, self.first_path)
    }

    /// The result is safe to print.
    pub fn decode(text: &str) -> Option<Self> {
        let (count, path) = text.split_once(' ')?;
        Some(Self {
            count: count.parse().ok()?,
            first_path: path.replace(char::is_control, " "),
        })
    }
}

impl HealthReport {
    pub fn add_unknown_logs(&mut self, node: NodeId, logs: &UnknownLogs) {
        let path = shell_word(&logs.first_path);
        let summary = format!(
            "broker {node} keeps {} that the metadata does not know, such as {path}",
            counted(logs.count, "log")
        );
        let remedies = [
            Remedy::new(
                "if the metadata is an older copy, put the newer one back; a start then serves the logs again",
                RESTART_COMMAND,
            ),
            Remedy::new(
                format!("otherwise read the records of each *-stray directory on broker {node}"),
                format!("corelog log dump --records {path}"),
            ),
            Remedy::new(
                "then move each directory away, or delete it and its records",
                format!("rm -r {path}"),
            ),
        ];
        self.verdict = self.verdict.max(Verdict::Degraded);
        self.problems.push(Problem {
            nodes: vec![node.0],
            ..Problem::of_nodes(ProblemKind::UnknownLogs, summary, &[], &[]).with(remedies)
        });
    }
}
