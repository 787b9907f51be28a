//! The leader's part of a replica: says up to where the log is confirmed, and who may be answered when it gets on.

use crate::model::{LeaderEpoch, LogMark, Offset};
use crate::partition::confirmation::Confirmation;
use crate::partition::confirmed_end::ConfirmedEnd;
use crate::partition::fetch_waiters::{FetchWaiters, WaitsForBytes};
use crate::partition::pending_acks::PendingAcks;

/// What the metadata and the topic's settings tell a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    pub epoch: LeaderEpoch,
    /// Replicas in sync, this one included.
    pub in_sync_count: u32,
    /// `flush.messages`
    pub flush_messages: u64,
}

/// `A` is handed back when a batch is confirmed, `W` when there is enough to read.
pub struct Leader<A, W> {
    epoch: LeaderEpoch,
    in_sync_count: u32,
    confirmation: Confirmation,
    confirmed_end: ConfirmedEnd,
    acks: PendingAcks<A>,
    waiters: FetchWaiters<W>,
}

/// Who may go on after a step of the log.
#[must_use]
pub struct Progress<A, W> {
    pub acks: Vec<A>,
    pub waiters: Vec<W>,
    /// An fdatasync must run for the rest.
    pub needs_sync: bool,
}

impl<A, W> Default for Progress<A, W> {
    fn default() -> Self {
        Self {
            acks: Vec::new(),
            waiters: Vec::new(),
            needs_sync: false,
        }
    }
}

impl<A, W: WaitsForBytes> Leader<A, W> {
    /// Leads a log that is confirmed as far as `confirmed_end` says.
    pub fn new(leadership: Leadership, confirmed_end: ConfirmedEnd) -> Self {
        Self {
            epoch: leadership.epoch,
            in_sync_count: leadership.in_sync_count,
            confirmation: Confirmation::new(leadership.flush_messages, confirmed_end.mark().offset),
            confirmed_end,
            acks: PendingAcks::default(),
            waiters: FetchWaiters::default(),
        }
    }

    /// The end of the role: how far it has confirmed, and everybody who still waits.
    pub fn resign(mut self) -> (ConfirmedEnd, Progress<A, W>) {
        let waiting = self.give_up();
        (self.confirmed_end, waiting)
    }

    pub fn in_sync_count(&self) -> u32 {
        self.in_sync_count
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Takes what has changed within its epoch.
    pub fn renew(&mut self, leadership: Leadership) {
        assert_eq!(leadership.epoch, self.epoch, "a new epoch has a new leader");
        self.in_sync_count = leadership.in_sync_count;
        self.confirmation
            .set_flush_messages(leadership.flush_messages);
    }

    /// The end of what consumers may see.
    pub fn high_watermark(&self) -> Offset {
        self.confirmation.confirmed()
    }

    /// The same to the byte, at the end of a batch.
    pub fn confirmed_end(&self) -> LogMark {
        self.confirmed_end.mark()
    }

    /// A batch was appended that ends at `end`.
    pub fn on_appended(&mut self, end: LogMark) {
        self.confirmed_end.on_appended(end);
    }

    /// Has `token` handed back once `confirm_at` is confirmed; now, if it is already.
    pub fn wait_for_ack(&mut self, confirm_at: Offset, token: A) -> Option<A> {
        if confirm_at <= self.high_watermark() {
            return Some(token);
        }
        self.acks.push(confirm_at, token);
        None
    }

    /// Has `token` told of what consumers may see from now on, up to `room_bytes`, and handed back once it has enough.
    pub fn wait_for_data(&mut self, token: W, room_bytes: u64) {
        self.waiters.push(token, room_bytes);
    }

    /// The log is written up to `written` and synced up to `synced`.
    pub fn advance(&mut self, written: Offset, synced: Offset) -> Progress<A, W> {
        if self.in_sync_count > 1 {
            // The high watermark is the least durable end of all replicas in sync, and no follower has reported one.
            return Progress::default();
        }
        let confirmed = self.confirmation.advance(written, synced);
        let grown_bytes = self.confirmed_end.advance(confirmed.up_to);
        Progress {
            acks: self.acks.complete(confirmed.up_to).collect(),
            waiters: self.waiters.on_grown(grown_bytes).collect(),
            needs_sync: confirmed.needs_sync,
        }
    }

    /// Everybody who waits, because nothing more will be confirmed here.
    pub fn give_up(&mut self) -> Progress<A, W> {
        Progress {
            acks: self.acks.fail_all().collect(),
            waiters: self.waiters.fire_all().collect(),
            needs_sync: false,
        }
    }
}
