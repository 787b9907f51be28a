//! One entry of the aborted-transaction index.

use corelog_base::model::{Offset, ProducerId};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    pub marker_offset: Offset,
    /// The last stable offset after this marker: no transaction that ends later starts below this offset.
    pub stable_offset: Offset,
}
