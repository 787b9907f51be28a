//! The state of a replica in the leader role: its followers and its pending acks. The state lasts for one leader epoch.

use crate::followers::Followers;
use crate::pending_acks::PendingAcks;
use corelog_base::model::{LeaderEpoch, NodeId, Offset};
use corelog_io::clock::Monotonic;

/// Which replicas must have a batch before the leader acknowledges it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    Leader,
    All,
}

/// A leadership transfer or controlled shutdown in progress. The leader stops accepting batches, so that its successor has every batch that
/// the leader has acknowledged.
#[derive(Clone, Copy, Debug)]
pub struct LeadershipTransfer {
    /// The successor. `None` if the broker is shutting down and no replica can take over.
    pub to: Option<NodeId>,
    pub since: Monotonic,
    /// The broker may as well remain leader, and has not asked the controller for the transfer yet.
    pub is_optional: bool,
}

/// The offset that the token of a held batch waits for. No log reaches it.
const HELD: Offset = Offset(i64::MAX);

/// The state of a leader for one leader epoch. `A` is the caller's token for a pending ack, returned when its batch can be acknowledged.
///
/// The invariants:
/// - The log reaches `inherited_end`, unless the leader is unverified (it may have lost records in a crash).
/// - No ack waits for an offset that has been reached. The exception: when records below `inherited_end` commit, their acks may complete later.
pub struct Leader<A> {
    epoch: LeaderEpoch,
    elected_at: Monotonic,
    /// The end offset of the records inherited from earlier leaders. Those leaders may have committed any of these records.
    inherited_end: Offset,
    followers: Followers,
    leadership_transfer: Option<LeadershipTransfer>,
    /// Whether the leader accepts batches again, because no controller can complete the leadership transfer at present.
    is_transfer_paused: bool,
    /// The log end offset when an optional transfer was last cancelled.
    transfer_cancelled_at: Offset,
    acks_of_leader: PendingAcks<A>,
    acks_of_all: PendingAcks<A>,
}

/// The pending acks and waiting fetches that can complete after the log has advanced.
#[must_use]
pub struct Progress<A, W> {
    pub acks: Vec<A>,
    pub waiters: Vec<W>,
    /// An fdatasync must run before the remaining written records can be acknowledged.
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

/// The `inherited_end` of an unverified leader, whose log may lack any number of committed records.
pub(super) const UNKNOWN_END: Offset = Offset(i64::MAX);

impl<A> Leader<A> {
    pub(super) fn new(epoch: LeaderEpoch, inherited_end: Offset, now: Monotonic) -> Self {
        Self {
            epoch,
            elected_at: now,
            is_transfer_paused: false,
            transfer_cancelled_at: Offset(0),
            inherited_end,
            followers: Followers::default(),
            leadership_transfer: None,
            acks_of_leader: PendingAcks::default(),
            acks_of_all: PendingAcks::default(),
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

    /// Whether this leader may have lost records in a crash, and so only serves reads below its high watermark. See
    /// [`Partition::has_unverified_leader`].
    pub fn is_unverified(&self) -> bool {
        self.inherited_end == UNKNOWN_END
    }

    pub fn followers(&self) -> &Followers {
        &self.followers
    }

    pub fn followers_mut(&mut self) -> &mut Followers {
        &mut self.followers
    }

    pub fn leadership_transfer(&self) -> Option<LeadershipTransfer> {
        self.leadership_transfer
    }

    /// Starts a leadership transfer. The transfer cannot be cancelled: only a new leader epoch ends it.
    pub fn begin_leadership_transfer(&mut self, to: Option<NodeId>, now: Monotonic) {
        self.begin_optional_transfer(to, now);
        self.require_leadership_transfer();
    }

    /// Starts a leadership transfer that can be cancelled until `require_leadership_transfer`.
    pub fn begin_optional_transfer(&mut self, to: Option<NodeId>, now: Monotonic) {
        self.leadership_transfer.get_or_insert(LeadershipTransfer {
            to,
            since: now,
            is_optional: true,
        });
    }

    /// Call this before asking the controller, which may grant the request at any later time.
    pub fn require_leadership_transfer(&mut self) {
        if let Some(transfer) = &mut self.leadership_transfer {
            transfer.is_optional = false;
        }
    }

    pub fn cancel_optional_transfer(&mut self, log_end: Offset) {
        let cancelled = self.leadership_transfer.take();
        assert!(cancelled.is_some_and(|transfer| transfer.is_optional));
        self.transfer_cancelled_at = log_end;
    }

    /// Whether acks still wait for the follower that made this leader cancel a transfer.
    pub fn postpones_transfers(&self, high_watermark: Offset) -> bool {
        high_watermark < self.transfer_cancelled_at && self.has_pending_acks()
    }

    /// Pauses or resumes the transfer. The controller may still grant a paused transfer at any time, so a batch accepted during the pause
    /// is acknowledged only when the whole ISR has it.
    pub fn set_leadership_transfer_paused(&mut self, is_paused: bool) {
        self.is_transfer_paused = is_paused;
    }

    /// Whether the leader holds back new batches instead of appending them, because of a leadership transfer or controlled shutdown.
    pub fn holds_batches(&self) -> bool {
        self.leadership_transfer.is_some_and(|leadership_transfer| {
            leadership_transfer.to.is_none() || !self.is_transfer_paused
        })
    }

    pub(super) fn wait_for_ack(&mut self, acks: Acks, ack_at: Offset, token: A) {
        match acks {
            Acks::Leader => self.acks_of_leader.push(ack_at, token),
            Acks::All => self.acks_of_all.push(ack_at, token),
        }
    }

    /// Parks the ack token of a batch that was not appended because of a leadership transfer. The token is returned when the leader resigns, so
    /// that the produce response can name the new leader. `take_acks` can remove the token earlier.
    pub fn hold(&mut self, token: A) {
        self.acks_of_leader.push(HELD, token);
    }

    /// Adds to `acks` those that can complete, now that the local log is durable up to `durable`.
    pub(super) fn advance(&mut self, durable: Offset, high_watermark: Offset, acks: &mut Vec<A>) {
        for (pending, reached) in [
            (&mut self.acks_of_leader, durable),
            (&mut self.acks_of_all, high_watermark),
        ] {
            if pending.has_due(reached) {
                acks.extend(pending.complete(reached));
            }
        }
    }

    /// Whether an appended batch awaits its ack. Held batches do not count.
    pub fn has_pending_acks(&self) -> bool {
        self.acks_of_leader.has_due(Offset(HELD.0 - 1)) || !self.acks_of_all.is_empty()
    }

    /// Removes and returns the pending acks of level `acks` for which `is_over` is true. These stop waiting without being acknowledged.
    pub fn take_acks(&mut self, acks: Acks, is_over: impl Fn(&A) -> bool) -> Vec<A> {
        match acks {
            Acks::Leader => self.acks_of_leader.take_where(is_over),
            Acks::All => self.acks_of_all.take_where(is_over),
        }
    }

    /// Removes and returns all pending acks, because this leader will commit nothing more.
    pub(super) fn give_up(&mut self) -> Vec<A> {
        let of_leader = self.acks_of_leader.fail_all();
        of_leader.chain(self.acks_of_all.fail_all()).collect()
    }

    pub(super) fn assert_invariants(&self, high_watermark: Offset, durable: Offset, end: Offset) {
        assert!(
            self.is_unverified() || self.inherited_end <= end,
            "a leader has the records that it has inherited"
        );
        assert!(
            !self.acks_of_leader.has_due(durable),
            "no ack waits below the durable end {durable}"
        );
        assert!(
            high_watermark <= self.inherited_end || !self.acks_of_all.has_due(high_watermark),
            "no ack waits below the high watermark {high_watermark}"
        );
        self.followers.assert_invariants();
    }
}
