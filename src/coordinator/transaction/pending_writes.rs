//! The writes of a coordinator that are not committed yet, and the answers that wait for them.

use std::collections::BTreeMap;

use super::answer::{TransactionError, TransactionReply};
use super::effects::{Effects, TransactionWriteId};
use crate::WriteOutcome;
use corelog_base::model::TransactionalId;

#[derive(Debug)]
struct PendingWrite<T> {
    id: TransactionalId,
    answers: Vec<(T, TransactionReply)>,
    /// The error for this write's requests. Set once the write has timed out; from then on, requests fail instead of waiting for the write.
    failure: Option<TransactionError>,
}

/// The writes in flight. Their number is bounded by the requests in flight and by the shard's limit on appends that have timed out.
#[derive(Debug)]
pub struct PendingWrites<T> {
    writes: BTreeMap<TransactionWriteId, PendingWrite<T>>,
    next: TransactionWriteId,
    first_untaken: TransactionWriteId,
}

impl<T> Default for PendingWrites<T> {
    fn default() -> Self {
        Self {
            writes: BTreeMap::new(),
            next: TransactionWriteId::default(),
            first_untaken: TransactionWriteId::default(),
        }
    }
}

impl<T> PendingWrites<T> {
    /// Returns a write that will store the state of `id`. Reuses the id's `last` write if the shard has not taken it for appending yet, so that
    /// all changes of one event-loop iteration share a record.
    pub fn begin(
        &mut self,
        id: &TransactionalId,
        last: Option<TransactionWriteId>,
    ) -> TransactionWriteId {
        if let Some(untaken) = last.filter(|last| *last >= self.first_untaken) {
            return untaken;
        }
        let write = self.next;
        self.next.0 += 1;
        let pending = PendingWrite {
            id: id.clone(),
            answers: Vec::new(),
            failure: None,
        };
        self.writes.insert(write, pending);
        write
    }

    pub fn answer_after(
        &mut self,
        write: TransactionWriteId,
        token: T,
        reply: TransactionReply,
        effects: &mut Effects<T>,
    ) {
        let pending = self.writes.get_mut(&write).expect("the write is pending");
        match pending.failure {
            Some(error) => effects.answers.push((token, Err(error))),
            None => pending.answers.push((token, reply)),
        }
    }

    pub fn has_untaken(&self) -> bool {
        self.first_untaken < self.next
    }

    pub fn take(&mut self) -> impl Iterator<Item = (TransactionWriteId, &TransactionalId)> {
        let first = std::mem::replace(&mut self.first_untaken, self.next);
        let untaken = self.writes.range(first..);
        untaken.map(|(write, pending)| (*write, &pending.id))
    }

    /// Sends the responses that wait for the write. Returns the write's transactional id, or `None` if the write has only timed out.
    pub fn on_outcome(
        &mut self,
        write: TransactionWriteId,
        outcome: WriteOutcome,
        effects: &mut Effects<T>,
    ) -> Option<TransactionalId> {
        assert!(write < self.first_untaken, "the host has taken the write");
        let pending = self.writes.get_mut(&write).expect("a write ends once");
        if let WriteOutcome::TimedOut(why) | WriteOutcome::Refused(why) = outcome {
            pending.failure = Some(why.into());
        }
        let failure = pending.failure;
        let answers = pending.answers.drain(..);
        effects
            .answers
            .extend(answers.map(|(token, reply)| (token, failure.map_or(reply, Err))));
        match outcome {
            WriteOutcome::TimedOut(_) => None,
            WriteOutcome::Committed | WriteOutcome::Refused(_) => {
                self.writes.remove(&write).map(|pending| pending.id)
            }
        }
    }

    /// Forgets all writes, and returns the tokens that waited for them.
    pub fn drain(&mut self) -> impl Iterator<Item = T> + use<T> {
        self.first_untaken = self.next;
        let writes = std::mem::take(&mut self.writes).into_values();
        writes.flat_map(|pending| pending.answers.into_iter().map(|(token, _)| token))
    }
}
