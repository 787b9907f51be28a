//! Tracks the durable end of a log: the offset up to which its records may be acknowledged. `flush.messages` decides whether an ack waits
//! for the write or for the sync.

use corelog_base::model::Offset;

/// The durable end of a replica, which is the offset that a follower acknowledges to its leader. It never moves backwards.
///
/// ```text
/// flush.messages = 1    every ack waits for an fdatasync that covers its batch
/// flush.messages = n    the ack that brings the unsynced records to n waits for an fdatasync, and so do later acks
/// unset                 an ack waits for no sync, only for the write to the ack buffer (a mapped file), the journal (WAL) or the segment
/// ```
///
/// Every ack also waits while a transactional write that needs a sync (see `TransactionSync`) has not had it.
#[derive(Debug)]
pub struct DurableEnd {
    flush_messages: u64,
    /// The records below this offset count as durable only when they are synced, whatever `flush.messages` is.
    sync_required_end: Offset,
    durable_offset: Offset,
}

/// The durable end after a write or a sync has completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DurableProgress {
    pub up_to: Offset,
    /// An fdatasync must run before the remaining written records can be acknowledged.
    pub needs_sync: bool,
}

impl DurableEnd {
    pub fn new(flush_messages: u64, durable_offset: Offset) -> Self {
        assert!(flush_messages > 0, "flush.messages is at least 1");
        Self {
            flush_messages,
            sync_required_end: Offset::ZERO,
            durable_offset,
        }
    }

    pub fn set_flush_messages(&mut self, flush_messages: u64) {
        assert!(flush_messages > 0, "flush.messages is at least 1");
        self.flush_messages = flush_messages;
    }

    pub(crate) fn require_sync_up_to(&mut self, end: Offset) {
        self.sync_required_end = end;
    }

    #[inline]
    pub(crate) fn required_sync_end(&self) -> Offset {
        self.sync_required_end
    }

    /// Whether the next ack waits for an fdatasync in any case, given that the log is synced up to `synced`.
    pub(crate) fn syncs_next_ack(&self, synced: Offset) -> bool {
        self.flush_messages == 1 || self.sync_required_end > synced
    }

    pub fn durable_offset(&self) -> Offset {
        self.durable_offset
    }

    /// Advances the durable end, given that the log is written up to `written` and synced up to `synced`.
    pub fn advance(&mut self, written: Offset, synced: Offset) -> DurableProgress {
        let unsynced_count =
            u64::try_from(written.since(synced)).expect("synced records have been written");
        let needs_sync = unsynced_count >= self.flush_messages
            || unsynced_count > 0 && self.syncs_next_ack(synced);
        let candidate = if needs_sync { synced } else { written };
        self.durable_offset = self.durable_offset.max(candidate);
        DurableProgress {
            up_to: self.durable_offset,
            needs_sync,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_flush_messages_a_completed_write_can_be_acknowledged() {
        let mut durable_end = DurableEnd::new(u64::MAX, Offset(0));
        assert_eq!(
            durable_end.advance(Offset(9), Offset(0)),
            DurableProgress {
                up_to: Offset(9),
                needs_sync: false
            }
        );
    }

    #[test]
    fn with_flush_messages_1_only_synced_records_can_be_acknowledged() {
        let mut durable_end = DurableEnd::new(1, Offset(0));
        assert_eq!(
            durable_end.advance(Offset(9), Offset(0)),
            DurableProgress {
                up_to: Offset(0),
                needs_sync: true
            }
        );
        assert_eq!(durable_end.advance(Offset(12), Offset(9)).up_to, Offset(9));
        assert_eq!(
            durable_end.advance(Offset(12), Offset(12)),
            DurableProgress {
                up_to: Offset(12),
                needs_sync: false
            }
        );
    }

    #[test]
    fn the_write_that_reaches_flush_messages_waits_and_the_durable_end_never_decreases() {
        let mut durable_end = DurableEnd::new(10, Offset(0));
        assert_eq!(durable_end.advance(Offset(9), Offset(0)).up_to, Offset(9));
        assert_eq!(
            durable_end.advance(Offset(11), Offset(0)),
            DurableProgress {
                up_to: Offset(9),
                needs_sync: true
            }
        );
        assert_eq!(
            durable_end.advance(Offset(12), Offset(11)).up_to,
            Offset(12)
        );
    }
}
