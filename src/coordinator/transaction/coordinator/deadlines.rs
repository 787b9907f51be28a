//! The periodic work of a transaction coordinator: transaction timeouts, id expiry and write retries. Each check runs at a fixed interval while
//! there is something to check, so that individual transactions need no timers.

use std::ops::Bound;
use std::time::Duration;

use super::{Coordinator, Time};
use crate::transaction::{Effects, TransactionError, TransactionState};
use corelog_base::model::{TimestampMs, TransactionalId};
use corelog_io::clock::Monotonic;
use corelog_io::planted::Planted;

/// How long a request waits for its id's previous transaction to finish writing markers. The next check then answers CONCURRENT_TRANSACTIONS.
const BLOCKED_FOR_MAX: Duration = Duration::from_millis(750);

/// The interval at which blocked requests are checked and refused writes are repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The maximum number of transactional ids that one tick checks for expiry. If more are left, the next tick is due immediately.
const IDS_CHECKED_PER_TICK_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    retries: Option<Monotonic>,
    timeouts: Option<Monotonic>,
    expiry: Option<Monotonic>,
    /// The last transactional id that an unfinished expiry scan has checked. The scan continues after it.
    expiry_cursor: Option<TransactionalId>,
}

impl<T> Coordinator<T> {
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let deadlines = &self.deadlines;
        let all = [deadlines.retries, deadlines.timeouts, deadlines.expiry];
        all.into_iter().flatten().min()
    }

    /// Runs the checks that are due. `judging` is the current time for expiring transactional ids. It ignores forward jumps of the wall clock.
    pub fn tick(&mut self, time: Time, judging: TimestampMs) -> Effects<T> {
        let mut effects = Effects::default();
        let is_due = |deadline: &mut Monotonic| *deadline <= time.now;
        if self.deadlines.retries.take_if(is_due).is_some() {
            self.release_blocked(time.now, &mut effects);
            for id in std::mem::take(&mut self.unwritten) {
                self.store(&id, time.now);
            }
        }
        if self.deadlines.timeouts.take_if(is_due).is_some()
            && !Planted::TransactionTimeoutIgnored.is_here()
        {
            self.abort_overdue(time, &mut effects);
        }
        if self.deadlines.expiry.take_if(is_due).is_some() {
            self.expire_idle(time.now, judging);
        }
        self.schedule(time.now);
        self.assert_invariants();
        effects
    }

    pub(super) fn schedule(&mut self, now: Monotonic) {
        let deadlines = &mut self.deadlines;
        if self.blocked_count > 0 || !self.unwritten.is_empty() {
            deadlines.retries.get_or_insert(now + RETRY_INTERVAL);
        }
        if !self.open.is_empty() {
            let interval = self.config.timeout_check_interval;
            deadlines.timeouts.get_or_insert(now + interval);
        }
        if !self.entries.is_empty() {
            let interval = self.config.expiry_check_interval;
            deadlines.expiry.get_or_insert(now + interval);
        }
    }

    fn release_blocked(&mut self, now: Monotonic, effects: &mut Effects<T>) {
        self.blocked.retain(|_, requests| {
            let is_overdue = |since| now.since(since) >= BLOCKED_FOR_MAX;
            for waiting in requests.extract_if(.., |waiting| is_overdue(waiting.since)) {
                self.blocked_count -= 1;
                let reply = Err(TransactionError::Concurrent);
                effects.answers.push((waiting.token, reply));
            }
            !requests.is_empty()
        });
    }

    fn abort_overdue(&mut self, time: Time, effects: &mut Effects<T>) {
        for (id, began) in &self.open {
            let entry = self.entries.get_mut(id).expect("an open id never expires");
            let transaction = &mut entry.transaction;
            let timeout = Duration::from_millis(transaction.timeout_ms as u64);
            if transaction.state == TransactionState::Ongoing && began.age(time.now) > timeout {
                transaction.abort(Some(transaction.producer), time.wall);
                effects.timed_out.push(id.clone());
            }
        }
        for id in &effects.timed_out {
            self.store(id, time.now);
        }
    }

    fn expire_idle(&mut self, now: Monotonic, judging: TimestampMs) {
        let cursor = self.deadlines.expiry_cursor.take();
        let after = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let entries = self.entries.range((after, Bound::Unbounded));
        let mut expired = Vec::new();
        for (checked_count, (id, entry)) in (1..).zip(entries) {
            let idle_ms = judging.0.saturating_sub(entry.transaction.updated.0);
            if idle_ms >= self.config.id_expiration_ms
                && self.is_settled(id)
                && !self.open.contains_key(id)
            {
                expired.push(id.clone());
            }
            if IDS_CHECKED_PER_TICK_MAX == checked_count {
                self.deadlines.expiry_cursor = Some(id.clone());
                self.deadlines.expiry = Some(now);
                break;
            }
        }
        for id in expired {
            self.expire(&id);
        }
    }
}
