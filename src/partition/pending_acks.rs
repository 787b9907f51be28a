//! A queue of acks, each waiting for the log to reach an offset.

use std::collections::VecDeque;

use corelog_base::model::Offset;

/// The pending acks, ordered by offset like the appends. The queue's length is bounded by the requests in flight, which are limited per
/// connection and per shard.
#[derive(Debug)]
pub struct PendingAcks<T> {
    waiting: VecDeque<(Offset, T)>,
}

impl<T> Default for PendingAcks<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
        }
    }
}

impl<T> PendingAcks<T> {
    /// Queues `token` until the log can be acknowledged up to `end`, the offset after the batch's last record.
    pub fn push(&mut self, end: Offset, token: T) {
        // A duplicate batch waits for the end of the original batch, so it is inserted ahead of the acks for later offsets.
        let at = self.waiting.partition_point(|(other, _)| *other <= end);
        self.waiting.insert(at, (end, token));
    }

    pub fn complete(&mut self, reached: Offset) -> impl Iterator<Item = T> {
        let done = self.waiting.partition_point(|(end, _)| *end <= reached);
        self.waiting.drain(..done).map(|(_, token)| token)
    }

    /// Whether an ack waits for an offset at or below `end`.
    pub(crate) fn has_due(&self, end: Offset) -> bool {
        self.waiting.front().is_some_and(|(first, _)| *first <= end)
    }

    /// Removes and returns the tokens for which `is_over` is true.
    pub fn take_where(&mut self, is_over: impl Fn(&T) -> bool) -> Vec<T> {
        if !self.waiting.iter().any(|(_, it)| is_over(it)) {
            return Vec::new();
        }
        let over: VecDeque<_>;
        (over, self.waiting) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|(_, it)| is_over(it));
        over.into_iter().map(|(_, token)| token).collect()
    }

    /// Removes and returns the tokens of all pending acks. Used when the log can acknowledge nothing more.
    pub fn fail_all(&mut self) -> impl Iterator<Item = T> {
        self.waiting.drain(..).map(|(_, token)| token)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acks_complete_in_offset_order_and_only_when_covered() {
        let mut acks = PendingAcks::default();
        acks.push(Offset(5), 'a');
        acks.push(Offset(9), 'b');
        acks.push(Offset(5), 'c');
        assert_eq!(acks.complete(Offset(4)).count(), 0);
        assert_eq!(acks.complete(Offset(8)).collect::<String>(), "ac");
        assert_eq!(acks.complete(Offset(9)).collect::<String>(), "b");
        assert!(acks.is_empty());
    }
}
