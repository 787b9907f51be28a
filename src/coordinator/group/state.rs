//! The states of a consumer group, with Kafka's names.

/// A group's state, with Kafka's names.
///
/// ```text
///            first member                all members joined, or
///          ┌──────────────┐              the rebalance timeout
///  Empty ──┘              └─> PreparingRebalance ──────────────────> CompletingRebalance
///    ^                            ^   │    ^                          │   leader's assignment
///    │      no member is left     │   │    │ a member joins, leaves   │   is committed
///    └────────────────────────────┼───┘    │ or times out             v
///                                 │        └───────────────────────── ┤
///                                 └────────────────────────────────── Stable
/// ```
///
/// `Dead` means that the group does not exist. A group of the consumer protocol is `Empty`, `Assigning`, `Reconciling` or `Stable`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GroupState {
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
    Dead,
    /// The target assignment is older than the group epoch.
    Assigning,
    /// A member has not reached its target assignment.
    Reconciling,
}

impl GroupState {
    const ALL: [Self; 7] = [
        Self::Empty,
        Self::PreparingRebalance,
        Self::CompletingRebalance,
        Self::Stable,
        Self::Dead,
        Self::Assigning,
        Self::Reconciling,
    ];

    /// The name that Kafka's tools print.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
        }
    }

    /// Parses a state name from a ListGroups filter, ignoring case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|state| state.name().eq_ignore_ascii_case(name))
    }
}
