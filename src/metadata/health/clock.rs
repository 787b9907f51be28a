//! Adds a node with a wrong clock to a health report. That is a warning, which leaves the verdict
//! unchanged, because the clock deletes nothing early.

use std::fmt;

use super::problem::{Problem, ProblemKind, Remedy};
use super::verdict::HealthReport;
use corelog_base::model::NodeId;

/// Why a node does not trust its wall clock, and the difference in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrongClock {
    Ahead(u64),
    Behind(u64),
    /// The clock has moved forward, and retention does not follow it yet.
    Unconfirmed(u64),
}

impl WrongClock {
    /// The form for a DescribeLogDirs response.
    pub fn encode(self) -> String {
        match self {
            Self::Ahead(seconds) => format!("ahead {seconds}"),
            Self::Behind(seconds) => format!("behind {seconds}"),
            Self::Unconfirmed(seconds) => format!("unconfirmed {seconds}"),
        }
    }

    pub fn decode(text: &str) -> Option<Self> {
        let (kind, seconds) = text.split_once(' ')?;
        let seconds = seconds.parse().ok()?;
        match kind {
            "ahead" => Some(Self::Ahead(seconds)),
            "behind" => Some(Self::Behind(seconds)),
            "unconfirmed" => Some(Self::Unconfirmed(seconds)),
            _ => None,
        }
    }
}

impl fmt::Display for WrongClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ahead(seconds) => write!(f, "is {seconds} s ahead of other nodes"),
            Self::Behind(seconds) => write!(f, "is {seconds} s behind other nodes"),
            Self::Unconfirmed(seconds) => write!(
                f,
                "has moved {seconds} s forward, which retention ignores for up to \
                 log.retention.clock.jump.hold.ms"
            ),
        }
    }
}

impl HealthReport {
    pub fn add_wrong_clock(&mut self, node: NodeId, clock: WrongClock) {
        let summary = format!("the clock of node {node} {clock}");
        let remedy = Remedy::new(
            format!("check the time on node {node}, and correct it if it is wrong"),
            "timedatectl",
        );
        self.problems.push(Problem {
            nodes: vec![node.0],
            ..Problem::of_nodes(ProblemKind::WrongClock, summary, &[], &[]).with([remedy])
        });
    }
}
