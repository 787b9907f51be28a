//! The states of a transactional id.
//!
//! ```text
//! Empty --add--> Ongoing --end, timeout, init--> Prepare --markers written--> Complete --add--> Ongoing
//!   ^                                                                            |
//!   +------------------------------------init------------------------------------+
//! ```

use corelog_base::model::TransactionOutcome::{self, Abort, Commit};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionState {
    Empty,
    Ongoing,
    /// PrepareCommit or PrepareAbort: the outcome is decided, but some partitions may not have their marker yet.
    Prepare(TransactionOutcome),
    Complete(TransactionOutcome),
}

impl TransactionState {
    const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::Prepare(Commit),
        Self::Prepare(Abort),
        Self::Complete(Commit),
        Self::Complete(Abort),
    ];

    /// The name of this state in Kafka.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::Prepare(Commit) => "PrepareCommit",
            Self::Prepare(Abort) => "PrepareAbort",
            Self::Complete(Commit) => "CompleteCommit",
            Self::Complete(Abort) => "CompleteAbort",
        }
    }

    /// Whether Kafka has a state with this name. Kafka has two more states, which exist only during a transition.
    pub fn is_kafka_name(name: &str) -> bool {
        Self::ALL.iter().any(|state| state.name() == name)
            || ["Dead", "PrepareEpochFence"].contains(&name)
    }

    /// The number that Kafka stores for this state in `__transaction_state`.
    pub(super) fn code(self) -> i8 {
        let index = Self::ALL.iter().position(|state| *state == self);
        index.expect("every state is listed") as i8
    }

    pub(super) fn from_code(code: i8) -> Option<Self> {
        Self::ALL.get(usize::try_from(code).ok()?).copied()
    }

    /// Whether the transaction is ongoing or prepared, so that some of its partitions may not have their marker yet.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Ongoing | Self::Prepare(_))
    }
}
