//! The queue of one partition's batches that have arrived but are not appended yet, in arrival order.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use bytes::Bytes;

use crate::hosted::token::AppendToken;
use corelog_partition::checked_batch::CheckedBatch;
use corelog_storage::copied_run::CopiedRun;
use corelog_storage::log::Extent;

/// Whose batch it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchSource {
    /// The rules of the topic hold for it.
    Producer,
    /// The broker wrote it.
    Broker,
    /// The broker wrote it, and it is a transaction marker.
    Marker,
}

/// A batch of which nothing is known yet.
pub struct UncheckedBatch {
    pub records: Bytes,
    pub source: BatchSource,
    pub token: AppendToken,
}

pub enum Parked {
    /// Waits for its check: it takes long, or there were others before it.
    Unchecked(UncheckedBatch),
    /// Waits for room in the log, or for memory.
    Checked {
        batch: CheckedBatch,
        token: AppendToken,
    },
}

impl Parked {
    fn token(&self) -> &AppendToken {
        match self {
            Self::Unchecked(UncheckedBatch { token, .. }) | Self::Checked { token, .. } => token,
        }
    }

    fn into_token(self) -> AppendToken {
        match self {
            Self::Unchecked(UncheckedBatch { token, .. }) | Self::Checked { token, .. } => token,
        }
    }
}

/// One batch is checked at a time, so that a quick check does not overtake a slow one: while that lasts the batch is not in the queue, and
/// nothing else of the partition is appended. Bounded by what connections may have under way.
#[derive(Default)]
pub struct ParkedBatches {
    queue: RefCell<VecDeque<Parked>>,
    is_checking: Cell<bool>,
    /// Of a follower: what waits for room. Bounded by its connection's window.
    copied: RefCell<VecDeque<CopiedRun>>,
}

impl ParkedBatches {
    /// Whether a batch that comes now may be appended at once.
    pub fn is_empty(&self) -> bool {
        !self.is_checking.get() && self.queue.borrow().is_empty()
    }

    pub fn push(&self, parked: Parked) {
        self.queue.borrow_mut().push_back(parked);
    }

    // ---- the check

    pub fn is_checking(&self) -> bool {
        self.is_checking.get()
    }

    /// Whether the caller is to check what is in front. It then does so until `next_unchecked` gives nothing more.
    pub fn begin_check(&self) -> bool {
        let is_due = !self.is_checking.get()
            && matches!(self.queue.borrow().front(), Some(Parked::Unchecked(_)));
        if is_due {
            self.is_checking.set(true);
        }
        is_due
    }

    /// The batch to check next; `None` ends the check.
    pub fn next_unchecked(&self) -> Option<UncheckedBatch> {
        assert!(self.is_checking.get(), "a check was begun");
        let mut queue = self.queue.borrow_mut();
        let next = match queue.pop_front() {
            Some(Parked::Unchecked(batch)) => Some(batch),
            Some(checked) => {
                queue.push_front(checked);
                None
            }
            None => None,
        };
        self.is_checking.set(next.is_some());
        next
    }

    // ---- the wait for room

    /// The room that is waited for.
    pub fn first_extent(&self) -> Option<Extent> {
        match self.queue.borrow().front() {
            Some(Parked::Checked { batch, .. }) => Some(Extent::of(batch.header())),
            _ => self.copied.borrow().front().map(CopiedRun::extent),
        }
    }

    /// Whether the next batch to append must wait while the shard's memory for appends is full.
    pub fn first_needs_memory(&self) -> bool {
        match self.queue.borrow().front() {
            Some(Parked::Checked { token, .. }) => !token.is_of_broker(),
            _ => !self.copied.borrow().is_empty(),
        }
    }

    pub fn push_copied(&self, run: CopiedRun) {
        self.copied.borrow_mut().push_back(run);
    }

    /// Hands the runs to `append` until it gives one back.
    pub fn append_copied(&self, append: impl Fn(CopiedRun) -> Result<(), CopiedRun>) {
        let mut copied = self.copied.borrow_mut();
        while let Some(run) = copied.pop_front() {
            if let Err(run) = append(run) {
                return copied.push_front(run);
            }
        }
    }

    /// True if there were any.
    pub fn drop_copied(&self) -> bool {
        !self.copied.take().is_empty()
    }

    /// Takes the batch that waits for room, if none that came before it is being checked.
    pub fn take_checked(&self) -> Option<(CheckedBatch, AppendToken)> {
        let mut queue = self.queue.borrow_mut();
        match queue.pop_front() {
            Some(Parked::Checked { batch, token }) if !self.is_checking.get() => {
                Some((batch, token))
            }
            Some(other) => {
                queue.push_front(other);
                None
            }
            None => None,
        }
    }

    /// Puts a batch in front that found no room.
    pub fn put_back(&self, batch: CheckedBatch, token: AppendToken) {
        let mut queue = self.queue.borrow_mut();
        queue.push_front(Parked::Checked { batch, token });
    }

    /// Everyone who waits, but for the batch that is being checked: whoever checks it looks whether it may still be appended.
    pub fn take_tokens(&self) -> impl Iterator<Item = AppendToken> {
        let parked = std::mem::take(&mut *self.queue.borrow_mut());
        parked.into_iter().map(Parked::into_token)
    }

    /// Removes the batches whose connections have closed.
    pub fn take_abandoned(&self) -> Vec<AppendToken> {
        let mut queue = self.queue.borrow_mut();
        let abandoned: VecDeque<_>;
        (abandoned, *queue) = std::mem::take(&mut *queue)
            .into_iter()
            .partition(|parked| parked.token().is_abandoned());
        abandoned.into_iter().map(Parked::into_token).collect()
    }
}
