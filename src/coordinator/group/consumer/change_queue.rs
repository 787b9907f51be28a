//! The changes of one consumer group that are applied in memory and not replicated yet, and the responses that wait for them.
//!
//! A group has at most one write to `__consumer_offsets` in flight. With two, the log could refuse the first and accept the second, and a change
//! without its predecessor could give a partition two owners. Changes that arrive meanwhile are batched into the next write. So the log always
//! holds a prefix of the changes, and a refused write rolls back all changes after that prefix.

use std::collections::VecDeque;
use std::mem;

use super::entry::Entry;
use crate::group::answer::{GroupAnswer, GroupError};
use crate::group::call_context::CallContext;
use crate::group::id::GroupId;
use crate::group::pending_writes::Awaited;
use crate::group::write::{GroupRecord, WriteRefused};

/// Queued changes are batched into one write up to this size, which is far below the maximum batch size of `__consumer_offsets`.
const WRITE_BYTES: usize = 128 * 1024;

/// At this size of unreplicated records, the group's requests get COORDINATOR_NOT_AVAILABLE.
const QUEUED_BYTES_MAX: usize = 16 * 1024 * 1024;

#[derive(Debug)]
pub struct ChangeQueue<T> {
    /// The change that is still being built: the current call to the coordinator adds its records here.
    open: Change<T>,
    changes: VecDeque<Change<T>>,
    /// The number of changes at the front of `changes` that belong to the write in flight.
    in_flight_count: usize,
    has_timed_out: bool,
    bytes: usize,
}

/// One atomic change to the group. Its records always go into the same write.
#[derive(Debug)]
struct Change<T> {
    records: Vec<GroupRecord>,
    bytes: usize,
    undo: Vec<Entry>,
    /// The response to the request that made the change.
    author: Option<(T, GroupAnswer)>,
    /// Responses to requests that changed nothing but saw the state after this change. They are held until this change is replicated.
    readers: Vec<(T, GroupAnswer)>,
}

impl<T> Default for Change<T> {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            bytes: 0,
            undo: Vec::new(),
            author: None,
            readers: Vec::new(),
        }
    }
}

impl<T> Default for ChangeQueue<T> {
    fn default() -> Self {
        Self {
            open: Change::default(),
            changes: VecDeque::new(),
            in_flight_count: 0,
            has_timed_out: false,
            bytes: 0,
        }
    }
}

impl<T> ChangeQueue<T> {
    /// Whether all changes are replicated, so that the state in memory equals the replicated state.
    pub fn is_idle(&self) -> bool {
        self.changes.is_empty() && self.open.undo.is_empty()
    }

    /// Whether new requests must be refused: the write in flight has timed out, or the queued records have reached `QUEUED_BYTES_MAX`.
    pub fn is_stalled(&self) -> bool {
        self.has_timed_out || self.bytes >= QUEUED_BYTES_MAX
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn assert_invariants(&self) {
        assert!(
            self.in_flight_count <= self.changes.len()
                && (self.in_flight_count > 0 || !self.has_timed_out),
            "a write in flight has changes"
        );
        let mut bytes = self.open.bytes;
        for (index, change) in self.changes.iter().enumerate() {
            assert_eq!(
                change.records.is_empty(),
                index < self.in_flight_count,
                "changes are written in order"
            );
            bytes += change.bytes;
        }
        assert_eq!(self.bytes, bytes, "the size is that of the changes");
    }

    pub fn push(&mut self, record: GroupRecord, undo: Entry) {
        let bytes = record.key.len() + record.value.as_ref().map_or(0, |value| value.len());
        self.bytes += bytes;
        self.open.bytes += bytes;
        self.open.records.push(record);
        self.open.undo.push(undo);
    }

    /// Ends the change being built if it has reached `WRITE_BYTES`, so that further records can go into a later write to `__consumer_offsets`. Call
    /// this only where the group's state is valid even if those further records are lost.
    pub fn split_if_large(&mut self) {
        if self.open.bytes >= WRITE_BYTES {
            self.close();
        }
    }

    fn close(&mut self) {
        if !self.open.undo.is_empty() {
            self.changes.push_back(mem::take(&mut self.open));
        }
    }

    /// Sends the response once every change so far is replicated.
    pub fn respond(&mut self, context: &mut CallContext<'_, T>, token: T, answer: GroupAnswer) {
        if !self.open.undo.is_empty() {
            self.open.author = Some((token, answer));
            return self.close();
        }
        match self.changes.back_mut() {
            Some(last) => last.readers.push((token, answer)),
            None => context.answer(token, answer),
        }
    }

    /// Queues the change being built, and starts writing the queued changes to `__consumer_offsets` unless a write is already in flight.
    pub fn flush(&mut self, context: &mut CallContext<'_, T>, group: &GroupId) {
        self.close();
        if self.in_flight_count > 0 || self.changes.is_empty() {
            return;
        }
        let (mut records, mut bytes) = (Vec::new(), 0);
        for change in &mut self.changes {
            bytes += change.bytes;
            if self.in_flight_count > 0 && bytes > WRITE_BYTES {
                break;
            }
            records.append(&mut change.records);
            self.in_flight_count += 1;
        }
        context.write(group, records, Awaited::ConsumerChanges);
    }

    pub fn on_committed(&mut self, context: &mut CallContext<'_, T>) {
        self.has_timed_out = false;
        for change in self.changes.drain(..mem::take(&mut self.in_flight_count)) {
            self.bytes -= change.bytes;
            context.effects.answers.extend(change.author);
            context.effects.answers.extend(change.readers);
        }
    }

    /// Fails the waiting responses after the write has timed out. Nothing is rolled back, because the records are already in the log.
    pub fn on_timed_out(&mut self, context: &mut CallContext<'_, T>, why: WriteRefused) {
        self.has_timed_out = true;
        context
            .effects
            .answers
            .extend(self.fail_responses(why.error()));
    }

    /// Fails the waiting responses and drops all queued changes, after the log has refused the write. Returns the undo entries that restore
    /// the replicated state, in the order in which to apply them.
    pub fn on_refused(
        &mut self,
        context: &mut CallContext<'_, T>,
        why: WriteRefused,
    ) -> Vec<Entry> {
        let mut error = why.error();
        if why == WriteRefused::TooLarge {
            // Clients do not retry the error for oversized records. Send it only to the request that made the change, and a retriable one to others.
            let cause = self
                .changes
                .front_mut()
                .and_then(|first| first.author.take());
            if let Some((token, answer)) = cause {
                context.answer(token, answer.failed(error));
            }
            error = GroupError::CoordinatorNotAvailable;
        }
        context.effects.answers.extend(self.fail_responses(error));
        let changes = mem::take(self).changes.into_iter();
        changes.flat_map(|change| change.undo).rev().collect()
    }

    pub fn fail_responses(&mut self, error: GroupError) -> Vec<(T, GroupAnswer)> {
        let mut failed = Vec::new();
        for change in &mut self.changes {
            let waiting = change
                .author
                .take()
                .into_iter()
                .chain(change.readers.drain(..));
            failed.extend(waiting.map(|(token, answer)| (token, answer.failed(error))));
        }
        failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "in order")]
    fn a_change_keeps_its_records_until_it_is_written() {
        let mut queue = ChangeQueue::<()>::default();
        queue.changes.push_back(Change::default());
        queue.assert_invariants();
    }
}
