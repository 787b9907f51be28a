//! Checks the invariants that [`Coordinator`] lists.

use super::{Coordinator, TransactionState, bytes_of};

/// Debug builds run the full check only while the coordinator has at most this many transactional ids.
const CHECKED_IDS_MAX: usize = 32;

impl<T> Coordinator<T> {
    pub(super) fn assert_invariants(&self) {
        debug_assert_eq!(
            self.open.len() + self.idle.len(),
            self.entries.len(),
            "an id is either open or idle"
        );
        if !cfg!(debug_assertions) || self.entries.len() > CHECKED_IDS_MAX {
            return;
        }
        let (mut id_bytes, mut partition_count) = (0, 0);
        for (id, entry) in &self.entries {
            let transaction = &entry.transaction;
            assert!(transaction.is_valid(), "the state is valid: {entry:?}");
            let is_listed = if transaction.state.is_open() {
                self.open.contains_key(id)
            } else {
                entry
                    .kept_until
                    .is_some_and(|until| self.idle.contains(&(until, id.clone())))
            };
            assert!(is_listed, "an id is listed by its state: {entry:?}");
            id_bytes += bytes_of(id);
            partition_count += transaction.partitions.len();
        }
        for id in self.blocked.keys() {
            let state = self.entries.get(id).map(|entry| entry.transaction.state);
            assert!(
                matches!(state, Some(TransactionState::Prepare(_))),
                "only a prepared transaction blocks requests: {id:?}"
            );
        }
        for id in &self.unwritten {
            assert!(
                self.entries
                    .get(id)
                    .is_some_and(|entry| entry.write.is_none()),
                "an unwritten id exists and has no write in flight: {id:?}"
            );
        }
        let blocked_count = self.blocked.values().map(Vec::len).sum();
        assert_eq!(
            (self.id_bytes, self.partition_count, self.blocked_count),
            (id_bytes, partition_count, blocked_count),
            "the counts are exact"
        );
    }
}

#[cfg(test)]
mod tests {
    use crate::transaction::coordinator::*;
    use corelog_base::config::BrokerConfig;
    use corelog_base::model::ProducerId;

    fn initialized() -> (Coordinator<()>, TransactionalId) {
        let mut coordinator = Coordinator::new(BrokerConfig::default().transactions);
        let id = TransactionalId::new("t");
        let init = InitRequest {
            id: id.clone(),
            timeout_ms: 1,
            present: None,
            unused_id: Some(ProducerId(1)),
        };
        let time = Time {
            now: Monotonic::ZERO,
            wall: TimestampMs(0),
        };
        let _ = coordinator.execute(TransactionRequest::Init(init), (), time);
        (coordinator, id)
    }

    #[test]
    #[should_panic(expected = "listed by its state")]
    fn an_open_transaction_cannot_be_evicted() {
        let (mut coordinator, id) = initialized();
        coordinator.entries.get_mut(&id).unwrap().transaction.state = TransactionState::Ongoing;
        coordinator.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "blocks requests")]
    fn an_idle_id_blocks_no_request() {
        let (mut coordinator, id) = initialized();
        coordinator.blocked.insert(id, Vec::new());
        coordinator.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "an unwritten id")]
    fn a_write_in_flight_is_not_repeated() {
        let (mut coordinator, id) = initialized();
        coordinator.unwritten.insert(id);
        coordinator.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "counts are exact")]
    fn an_id_is_counted_once() {
        let (mut coordinator, id) = initialized();
        coordinator.id_bytes += bytes_of(&id);
        coordinator.assert_invariants();
    }
}
