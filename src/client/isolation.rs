//! The client's part of `read_committed`. A broker sends aborted records along with a list of their transactions, and the client drops them.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use corelog_base::model::{IsolationLevel, Offset, ProducerId};
use corelog_base::record::RecordBatchHeader;

/// The `IsolationLevel` field of Fetch and ListOffsets.
pub fn wire_code(isolation: IsolationLevel) -> i8 {
    match isolation {
        IsolationLevel::ReadUncommitted => 0,
        IsolationLevel::ReadCommitted => 1,
    }
}

/// Decides which batches of one partition in one Fetch response the application sees.
#[derive(Clone, Debug, Default)]
pub struct TransactionFilter {
    /// The aborted transactions whose first offset has not been reached yet, sorted by descending first offset.
    ahead: Vec<(ProducerId, Offset)>,
    /// The producers whose current transaction is aborted.
    aborted: BTreeSet<ProducerId>,
}

impl TransactionFilter {
    /// Takes the response's aborted transactions in any order: each one's producer id and first offset. Under `read_uncommitted` there
    /// are none, and the filter hides only markers.
    pub fn new(aborted: impl IntoIterator<Item = (ProducerId, Offset)>) -> Self {
        let mut ahead: Vec<_> = aborted.into_iter().collect();
        ahead.sort_unstable_by_key(|(_, first_offset)| Reverse(*first_offset));
        Self {
            ahead,
            aborted: BTreeSet::new(),
        }
    }

    /// Whether the batch is a marker or belongs to an aborted transaction. Call this for every batch of the response, in order.
    pub fn hides(&mut self, header: &RecordBatchHeader) -> bool {
        if !header.attributes.is_transactional() {
            return header.attributes.is_control();
        }
        while let Some((producer, _)) = self
            .ahead
            .pop_if(|(_, first_offset)| *first_offset <= header.last_offset())
        {
            self.aborted.insert(producer);
        }
        if header.attributes.is_control() {
            // A producer has one transaction at a time, so its next marker ends the aborted one.
            self.aborted.remove(&header.producer_id);
            return true;
        }
        self.aborted.contains(&header.producer_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{ProducerEpoch, Sequence, TimestampMs};
    use corelog_base::record::encode::BatchBuilder;
    use corelog_base::record::header::Attributes;

    const PLAIN: i16 = 0;
    const DATA: i16 = 0x10;
    const MARKER: i16 = 0x30;

    /// The visible offsets of a log that begins at `start` and has one record in each batch.
    fn visible(start: i64, log: &[(i64, i16)], aborted: &[(i64, i64)]) -> Vec<i64> {
        let aborted = aborted
            .iter()
            .map(|&(producer, first)| (ProducerId(producer), Offset(first)));
        let mut filter = TransactionFilter::new(aborted);
        let mut visible = Vec::new();
        for (offset, &(producer, attributes)) in (start..).zip(log) {
            let batch = BatchBuilder::new()
                .attributes(Attributes(attributes as _))
                .base_offset(Offset(offset))
                .producer(ProducerId(producer), ProducerEpoch(0), Sequence(0))
                .record(TimestampMs(1), None, None)
                .build();
            if !filter.hides(&RecordBatchHeader::parse(&batch).unwrap()) {
                visible.push(offset);
            }
        }
        visible
    }

    #[test]
    fn only_the_aborted_transactions_of_a_producer_are_hidden() {
        let transaction = [(1, DATA), (2, DATA), (1, MARKER), (3, PLAIN)];
        let log = transaction.repeat(4);
        assert_eq!(
            visible(0, &log, &[(1, 12), (1, 4)]),
            [0, 1, 3, 5, 7, 8, 9, 11, 13, 15]
        );
    }

    #[test]
    fn a_transaction_that_began_before_the_fetch_offset_is_hidden_up_to_its_marker() {
        assert_eq!(
            visible(10, &[(1, DATA), (1, MARKER), (1, DATA)], &[(1, 2)]),
            [12]
        );
        assert_eq!(visible(10, &[(1, MARKER), (1, DATA)], &[(1, 2)]), [11]);
    }

    #[test]
    fn without_aborted_transactions_only_markers_are_hidden() {
        assert_eq!(
            visible(0, &[(1, DATA), (1, MARKER), (2, PLAIN)], &[]),
            [0, 2]
        );
    }
}
