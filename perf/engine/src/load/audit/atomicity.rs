//! Checks that transactions in doubt (the producer never learned their outcome) are atomic. A transaction is torn if only some of its
//! records are visible.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};

use crate::load::record::ProducerNumber;

/// The visible and missing records of one transaction in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub topic: String,
    pub partition: usize,
    pub producer: ProducerNumber,
    pub transaction: u64,
    pub visible_count: u64,
    pub missing_count: u64,
}

/// The audit results so far, by partition, for each transaction whose producer never learned whether it committed. In JSON, this is just
/// the number of such transactions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TransactionsInDoubt(BTreeMap<(ProducerNumber, u64), Parts>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Parts {
    is_any_visible: bool,
    /// The partitions in which records of this transaction are missing. Once another of its records is visible, they are reported and removed.
    incomplete: Vec<Part>,
}

impl TransactionsInDoubt {
    pub fn of(part: Part) -> Self {
        let key = (part.producer, part.transaction);
        let parts = Parts {
            is_any_visible: part.visible_count > 0,
            incomplete: Vec::from_iter((part.missing_count > 0).then_some(part)),
        };
        Self(BTreeMap::from([(key, parts)]))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the results in `other`. Returns the parts of torn transactions: those with missing records, although other records of the same
    /// transaction are visible. Each part is returned only once.
    pub fn merge(&mut self, other: Self) -> Vec<Part> {
        let mut torn = Vec::new();
        for (key, added) in other.0 {
            let parts = self.0.entry(key).or_default();
            parts.is_any_visible |= added.is_any_visible;
            parts.incomplete.extend(added.incomplete);
            if parts.is_any_visible {
                torn.append(&mut parts.incomplete);
            }
        }
        torn
    }
}

impl Serialize for TransactionsInDoubt {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.len().serialize(serializer)
    }
}
