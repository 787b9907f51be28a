//! The age of a cache's entry.

/// Orders the entries of one cache by age.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stamp {
    /// The budget's clock, which compares with the entries of other shards.
    pub(super) used_at: u64,
    pub(super) number: u64,
}

impl Stamp {
    pub fn advance(&mut self) -> Self {
        self.number += 1;
        *self
    }
}
