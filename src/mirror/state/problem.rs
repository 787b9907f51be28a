//! Why a partition or a topic is not being copied.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::wire::Failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    /// A broker or a leader is missing. Only this kind ends without an operator.
    Unavailable,
    Denied,
    SourceTruncated,
    SourceDeleted,
    SourceRecreated,
    MissedTombstones,
    OldFormat,
    /// The target has a topic of that name which does not mirror this source.
    NameTaken,
    /// Also stands for the kinds of later releases.
    #[serde(other)]
    Rejected,
}

impl ProblemKind {
    pub(crate) fn of(failure: &Failure) -> Self {
        if failure.is_denied() {
            Self::Denied
        } else if failure.is_retriable {
            Self::Unavailable
        } else {
            Self::Rejected
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub kind: ProblemKind,
    pub message: String,
}

impl Problem {
    pub(crate) fn new(kind: ProblemKind, message: impl Display) -> Self {
        Self {
            kind,
            message: message.to_string(),
        }
    }

    pub(crate) fn at_source(failure: &Failure) -> Self {
        Self::of(failure, "source")
    }

    pub(crate) fn at_target(failure: &Failure) -> Self {
        Self::of(failure, "target")
    }

    fn of(failure: &Failure, side: &str) -> Self {
        Self::new(ProblemKind::of(failure), format!("{side}: {failure}"))
    }

    pub(crate) fn truncated(evidence: impl Display) -> Self {
        let message = format!(
            "the source was truncated: {evidence}; the copy is kept: promote it with --force, or \
             delete it to copy the topic again"
        );
        Self::new(ProblemKind::SourceTruncated, message)
    }

    /// The message without the remedy, which follows a semicolon.
    pub(crate) fn cause(&self) -> &str {
        self.message.split(';').next().unwrap_or_default()
    }

    pub(crate) fn is_stop(&self) -> bool {
        self.kind != ProblemKind::Unavailable
    }

    /// Whether the copy differs from the source. Such a problem outlasts restarts and other
    /// problems, because retention or compaction may remove its evidence.
    pub(crate) fn is_divergence(&self) -> bool {
        matches!(
            self.kind,
            ProblemKind::SourceTruncated | ProblemKind::MissedTombstones
        )
    }
}
