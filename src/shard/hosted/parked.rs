//! The queue of one partition's *parked* batches: those that have arrived but are not appended yet, in arrival order.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use bytes::Bytes;

use crate::hosted::token::AppendToken;
use corelog_base::record::header::{ParsedHeader, RecordBatchHeader};
use corelog_partition::checked_batch::CheckedBatch;
use corelog_storage::extent::Extent;
use corelog_storage::replicated_run::ReplicatedRun;

/// The origin of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchSource {
    /// A client's batch. The topic's validation rules apply.
    Producer,
    /// A batch that the broker built itself, such as a coordinator's records.
    Broker,
    /// A transaction marker, which the broker itself wrote.
    Marker,
    /// A batch that a mirror has copied from another cluster.
    Copy,
}

/// A batch that has not been validated yet.
pub struct UncheckedBatch {
    pub records: Bytes,
    pub header: ParsedHeader,
    pub source: BatchSource,
    pub token: AppendToken,
}

impl UncheckedBatch {
    #[inline]
    pub fn new(records: Bytes, source: BatchSource, token: AppendToken) -> Self {
        Self {
            header: RecordBatchHeader::parse(&records),
            records,
            source,
            token,
        }
    }
}

pub enum Parked {
    /// The batch waits for validation, because its validation is slow or earlier batches are still queued.
    Unchecked(UncheckedBatch),
    /// The batch is validated, and waits for memory or until the log can accept it.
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

    fn records(&self) -> &Bytes {
        match self {
            Self::Unchecked(batch) => &batch.records,
            Self::Checked { batch, .. } => batch.bytes(),
        }
    }

    fn into_token(self) -> AppendToken {
        match self {
            Self::Unchecked(UncheckedBatch { token, .. }) | Self::Checked { token, .. } => token,
        }
    }
}

/// Batches are validated one at a time, so that a fast validation cannot overtake a slow one. The batch being validated is outside the queue,
/// and no other batch of the partition is appended meanwhile. The connections' limits on requests in flight bound the queue.
#[derive(Default)]
pub struct ParkedBatches {
    queue: RefCell<VecDeque<Parked>>,
    is_checking: Cell<bool>,
    /// On a follower: batches from the leader that the log cannot accept yet. The replication connection's flow-control window bounds them.
    replicated: RefCell<VecDeque<ReplicatedRun>>,
}

impl ParkedBatches {
    /// Whether no batch is queued or being validated, so that a new batch may be appended at once.
    pub fn is_empty(&self) -> bool {
        !self.is_checking.get() && self.queue.borrow().is_empty()
    }

    pub fn push(&self, parked: Parked) {
        self.queue.borrow_mut().push_back(parked);
    }

    // ---- batches that wait for validation

    pub fn is_checking(&self) -> bool {
        self.is_checking.get()
    }

    /// Returns true if the caller must start validating. The caller then calls `next_unchecked` until it returns `None`.
    pub fn begin_check(&self) -> bool {
        let is_due = !self.is_checking.get()
            && matches!(self.queue.borrow().front(), Some(Parked::Unchecked(_)));
        if is_due {
            self.is_checking.set(true);
        }
        is_due
    }

    /// Takes the next batch to validate. Returning `None` ends the work that `begin_check` started.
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

    // ---- validated batches that wait until the log can accept them

    /// The bytes and offsets that the first waiting batch would take up in the log.
    pub fn first_extent(&self) -> Option<Extent> {
        match self.queue.borrow().front() {
            Some(Parked::Checked { batch, .. }) => Some(Extent::of(batch.header())),
            _ => self.replicated.borrow().front().map(ReplicatedRun::extent),
        }
    }

    /// Whether the next batch is subject to the shard's memory limit for appends. Markers and coordinator records are not.
    pub fn first_needs_memory(&self) -> bool {
        match self.queue.borrow().front() {
            Some(Parked::Checked { token, .. }) => !token.is_of_broker(),
            _ => !self.replicated.borrow().is_empty(),
        }
    }

    pub fn push_replicated(&self, run: ReplicatedRun) {
        self.replicated.borrow_mut().push_back(run);
    }

    /// Passes the queued runs of batches from the leader to `append` in order. A run that `append` returns as `Err` stays queued,
    /// with all later runs.
    pub fn append_replicated(&self, append: impl Fn(ReplicatedRun) -> Result<(), ReplicatedRun>) {
        let mut replicated = self.replicated.borrow_mut();
        while let Some(run) = replicated.pop_front() {
            if let Err(run) = append(run) {
                return replicated.push_front(run);
            }
        }
    }

    /// Discards the replicated batches that are waiting. Returns whether there were any.
    pub fn drop_replicated(&self) -> bool {
        !self.replicated.take().is_empty()
    }

    /// Takes the first batch if it is already validated and no earlier batch is being validated.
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

    /// Returns a batch that could not be appended yet to the front of the queue.
    pub fn put_back(&self, batch: CheckedBatch, token: AppendToken) {
        let mut queue = self.queue.borrow_mut();
        queue.push_front(Parked::Checked { batch, token });
    }

    /// Empties the queue and returns the batches with their pending acks. A batch that is being validated is not included: after the validation, its task
    /// checks whether the partition still accepts it.
    pub fn take_all(&self) -> impl Iterator<Item = (Bytes, AppendToken)> {
        let parked = std::mem::take(&mut *self.queue.borrow_mut());
        parked
            .into_iter()
            .map(|batch| (batch.records().clone(), batch.into_token()))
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
