//! The leader's part of a replica: its followers, and who may be answered when the log gets on. It lasts one epoch.

use crate::io::clock::Monotonic;
use crate::metadata::Partition;
use crate::model::{LeaderEpoch, NodeId, Offset};
use crate::partition::fetch_waiters::{FetchWaiters, WaitsForBytes};
use crate::partition::followers::Followers;
use crate::partition::pending_acks::PendingAcks;

/// What the metadata and the topic's settings tell a leader.
#[derive(Clone, Copy, Debug)]
pub struct Leadership<'a> {
    pub state: &'a Partition,
    pub min_in_sync_count: usize,
    pub now: Monotonic,
}

/// Who must have a batch before it is confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    Leader,
    All,
}

/// A leader that is about to end its epoch takes no more batches, so that its successor has all that it has confirmed.
#[derive(Clone, Copy, Debug)]
pub struct HandOver {
    /// `None`: the broker stops, and nobody can follow it.
    pub to: Option<NodeId>,
    pub since: Monotonic,
}

/// `A` is handed back when a batch is confirmed, `W` when there is enough to read.
pub struct Leader<A, W> {
    epoch: LeaderEpoch,
    elected_at: Monotonic,
    /// Up to here a leader before may have confirmed.
    inherited_end: Offset,
    followers: Followers,
    hand_over: Option<HandOver>,
    /// No controller can complete the leadership transfer at present, so the leader accepts batches again.
    is_hand_over_paused: bool,
    acks_of_leader: PendingAcks<A>,
    acks_of_all: PendingAcks<A>,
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
    pub(super) fn new(epoch: LeaderEpoch, inherited_end: Offset, now: Monotonic) -> Self {
        Self {
            epoch,
            elected_at: now,
            is_hand_over_paused: false,
            inherited_end,
            followers: Followers::default(),
            hand_over: None,
            acks_of_leader: PendingAcks::default(),
            acks_of_all: PendingAcks::default(),
            waiters: FetchWaiters::default(),
        }
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub fn elected_at(&self) -> Monotonic {
        self.elected_at
    }

    pub fn inherited_end(&self) -> Offset {
        self.inherited_end
    }

    pub fn followers(&self) -> &Followers {
        &self.followers
    }

    pub fn followers_mut(&mut self) -> &mut Followers {
        &mut self.followers
    }

    pub fn hand_over(&self) -> Option<HandOver> {
        self.hand_over
    }

    /// There is no way back but a new epoch.
    pub fn begin_hand_over(&mut self, to: Option<NodeId>, now: Monotonic) {
        self.hand_over.get_or_insert(HandOver { to, since: now });
    }

    /// The controller may still grant a paused transfer at any time, so only the whole ISR acknowledges the batches accepted meanwhile.
    pub fn set_hand_over_paused(&mut self, is_paused: bool) {
        self.is_hand_over_paused = is_paused;
    }

    /// Whether new batches wait for the successor.
    pub fn holds_batches(&self) -> bool {
        self.hand_over
            .is_some_and(|hand_over| hand_over.to.is_none() || !self.is_hand_over_paused)
    }

    pub(super) fn wait_for_ack(&mut self, acks: Acks, confirm_at: Offset, token: A) {
        match acks {
            Acks::Leader => self.acks_of_leader.push(confirm_at, token),
            Acks::All => self.acks_of_all.push(confirm_at, token),
        }
    }

    /// Keeps the token of a batch that came during the hand-over until the role ends: then its producer can be told who leads.
    pub fn hold(&mut self, token: A) {
        self.acks_of_leader.push(Offset(i64::MAX), token);
    }

    /// Has `token` told of what consumers may see from now on, up to `room_bytes`, and handed back once it has enough.
    pub fn wait_for_data(&mut self, token: W, room_bytes: u64) {
        self.waiters.push(token, room_bytes);
    }

    /// Who may go on now that the log is `durable` here, and the high watermark has passed `grown_bytes` more.
    pub(super) fn advance(
        &mut self,
        durable: Offset,
        high_watermark: Offset,
        grown_bytes: u64,
    ) -> Progress<A, W> {
        Progress {
            acks: self
                .acks_of_leader
                .complete(durable)
                .chain(self.acks_of_all.complete(high_watermark))
                .collect(),
            waiters: self.waiters.on_grown(grown_bytes).collect(),
            needs_sync: false,
        }
    }

    /// Of the batches that wait for `acks`, those whose wait is over without them.
    pub fn take_acks(&mut self, acks: Acks, is_over: impl Fn(&A) -> bool) -> Vec<A> {
        match acks {
            Acks::Leader => self.acks_of_leader.take_where(is_over),
            Acks::All => self.acks_of_all.take_where(is_over),
        }
    }

    /// Everybody who waits, because nothing more will be confirmed here.
    pub fn give_up(&mut self) -> Progress<A, W> {
        Progress {
            acks: self
                .acks_of_leader
                .fail_all()
                .chain(self.acks_of_all.fail_all())
                .collect(),
            waiters: self.waiters.fire_all().collect(),
            needs_sync: false,
        }
    }
}
