//! Finds the batches that a `read_committed` consumer drops. Like the audit, it shares no code with the broker.

use std::collections::BTreeSet;

use crate::kafka::client::batches::Batch;

/// Tracks the aborted transactions of one partition in one Fetch response, to find the batches that `read_committed` hides.
pub struct Hidden {
    /// The first offset and producer id of each aborted transaction that the reader has not reached yet, by descending offset.
    ahead: Vec<(i64, i64)>,
    aborting: BTreeSet<i64>,
}

impl Hidden {
    /// `aborted` is the Fetch response's raw `aborted_transactions` list. Each 16-byte entry has a producer id and a first offset.
    pub fn new(aborted: &[u8]) -> Self {
        let numbers: Vec<_> = aborted
            .as_chunks()
            .0
            .iter()
            .map(|bytes| i64::from_be_bytes(*bytes))
            .collect();
        let mut ahead: Vec<_> = numbers
            .as_chunks()
            .0
            .iter()
            .map(|&[producer_id, first_offset]| (first_offset, producer_id))
            .collect();
        ahead.sort_unstable_by(|a, b| b.cmp(a));
        Self {
            ahead,
            aborting: BTreeSet::new(),
        }
    }

    /// Whether the batch is a transaction marker or belongs to an aborted transaction. Call it for each batch in offset order.
    pub fn includes(&mut self, batch: &Batch<'_>) -> bool {
        while let Some((_, producer)) = self.ahead.pop_if(|(first, _)| *first < batch.next_offset())
        {
            self.aborting.insert(producer);
        }
        if batch.is_control() {
            self.aborting.remove(&batch.producer_id);
            return true;
        }
        self.aborting.contains(&batch.producer_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::client::batches::whole_batches;

    #[test]
    fn a_producers_batches_are_hidden_from_the_aborted_offset_to_its_next_marker() {
        let (data, marker) = (0x10, 0x30);
        let log = [
            (7, data),
            (7, marker),
            (7, data),
            (8, data),
            (7, marker),
            (7, data),
        ];
        let mut bytes = Vec::new();
        for (offset, (producer, attributes)) in (0i64..).zip(log) {
            let mut batch = [0; 61];
            batch[..8].copy_from_slice(&offset.to_be_bytes());
            (batch[11], batch[22], batch[50]) = (49, attributes, producer);
            bytes.extend(batch);
        }
        let mut hidden = Hidden::new(&[7i64.to_be_bytes(), 2i64.to_be_bytes()].concat());
        let visible = whole_batches(&bytes).filter(|batch| !hidden.includes(batch));
        assert_eq!(
            visible.map(|batch| batch.base_offset).collect::<Vec<_>>(),
            [0, 3, 5]
        );
    }
}
