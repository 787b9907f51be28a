//! `AppendToken`: the pending ack that accompanies a batch until the batch is acknowledged or refused.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use crate::command::AppendReply;
use crate::context::ShardContext;
use crate::countdown::Countdown;
use crate::partition_error::PartitionError;
use crate::reply_group::ReplySlot;
use crate::unanswered_batches::BatchCost;
use corelog_base::metrics::{Gauge, Stage};
use corelog_base::model::Offset;
use corelog_base::model::api_key::PRODUCE;
use corelog_io::clock::Monotonic;
use corelog_io::semaphore::Permit;
use corelog_io::work_meter::{self, WorkMeter};
use corelog_partition::leader::Acks;
use corelog_partition::transaction_guard::TransactionalAppend;

/// Receives a batch's base offset when it is appended. A coordinator needs this because an error reply does not say whether its batch is in the log.
pub type AppendReceipt = Rc<Cell<Option<Offset>>>;

/// A pending ack: the slot for one batch's reply, and the reply itself once it is known.
pub struct AppendToken {
    slot: ReplySlot<AppendReply>,
    answer: Option<AppendReply>,
    /// When the batch was appended to the log.
    appended_at: Option<Monotonic>,
    acks: Acks,
    /// The offset that the log must reach before the reply is sent: the end of the batch. Set by `appended`.
    ack_at: Offset,
    /// When the wait for followers times out.
    deadline: Monotonic,
    /// The reservation for the memory by which recompression has enlarged the batch. It is held until the batch is appended.
    growth: Option<Permit>,
    cost: BatchCost,
    receipt: Option<AppendReceipt>,
    transaction: TransactionalAppend,
    /// If set, the batch is refused unless the log ends at this offset when it is appended.
    expected_end: Option<Offset>,
    is_copy: bool,
    /// Set if the producer has a quota of request time.
    meter: Option<WorkMeter>,
}

impl AppendToken {
    pub fn new(
        slot: ReplySlot<AppendReply>,
        acks: Acks,
        deadline: Monotonic,
        context: &ShardContext,
    ) -> Self {
        context.metrics().raise_gauge(Gauge::AcksWaiting, 1);
        Self {
            slot,
            answer: None,
            appended_at: None,
            acks,
            ack_at: Offset::ZERO,
            deadline,
            receipt: None,
            transaction: TransactionalAppend::None,
            expected_end: None,
            is_copy: false,
            meter: WorkMeter::current(),
            growth: None,
            cost: BatchCost::default(),
        }
    }

    /// Stores what this batch has added to the shard's byte count of unanswered batches, so that `answer` can subtract it again.
    pub fn with_cost(self, cost: BatchCost) -> Self {
        Self { cost, ..self }
    }

    /// Charges `work` to the batch's producer, although one task validates the batches of many.
    pub fn metered<F: Future>(&self, work: Pin<&mut F>) -> impl Future<Output = F::Output> {
        work_meter::measure_polls(|| self.meter.clone(), work)
    }

    pub fn is_of_broker(&self) -> bool {
        self.cost.is_of_broker
    }

    /// Whether the batch came from a producer whose connection has closed.
    pub fn is_abandoned(&self) -> bool {
        !self.is_of_broker() && self.slot.is_abandoned()
    }

    /// The countdown of the batch's request, if that has batches for other shards too.
    pub(crate) fn countdown(&self) -> Option<Arc<Countdown>> {
        self.slot.countdown()
    }

    pub fn with_growth(self, growth: Option<Permit>) -> Self {
        Self { growth, ..self }
    }

    pub fn take_growth(&mut self) -> Option<Permit> {
        self.growth.take()
    }

    pub fn with_receipt(mut self, receipt: AppendReceipt) -> Self {
        self.receipt = Some(receipt);
        self
    }

    pub fn with_transaction(self, transaction: TransactionalAppend) -> Self {
        Self {
            transaction,
            ..self
        }
    }

    pub fn transaction(&self) -> TransactionalAppend {
        self.transaction
    }

    pub fn with_expected_end(self, expected_end: Option<Offset>) -> Self {
        Self {
            expected_end,
            ..self
        }
    }

    /// Marks a batch that a mirror has copied, and that must get the offset `base_offset`.
    pub fn of_copy(self, base_offset: Offset) -> Self {
        Self {
            is_copy: true,
            expected_end: Some(base_offset),
            ..self
        }
    }

    pub fn is_copy(&self) -> bool {
        self.is_copy
    }

    pub fn expected_end(&self) -> Option<Offset> {
        self.expected_end
    }

    pub fn acks(&self) -> Acks {
        self.acks
    }

    pub fn with_acks(self, acks: Acks) -> Self {
        Self { acks, ..self }
    }

    pub fn ack_at(&self) -> Offset {
        self.ack_at
    }

    pub fn is_appended(&self) -> bool {
        self.appended_at.is_some()
    }

    pub fn is_late(&self, now: Monotonic) -> bool {
        now >= self.deadline
    }

    /// Stores the result of the append. `answer` is sent once the log is acknowledged up to `ack_at`.
    pub fn appended(self, answer: AppendReply, ack_at: Offset, at: Monotonic) -> Self {
        if let (Some(receipt), Ok(done)) = (&self.receipt, &answer) {
            receipt.set(Some(done.base_offset));
        }
        Self {
            ack_at,
            answer: Some(answer),
            appended_at: Some(at),
            ..self
        }
    }

    pub fn refuse(mut self, why: PartitionError, context: &ShardContext) {
        self.answer = Some(Err(why));
        self.answer(context);
    }

    /// Sends the stored reply.
    pub fn answer(self, context: &ShardContext) {
        let metrics = context.metrics();
        metrics.lower_gauge(Gauge::AcksWaiting, 1);
        context.unanswered().remove(self.cost);
        // Like the other stages, this one has a sample for each command and not for each batch.
        if let Some(appended_at) = self.appended_at.filter(|_| self.slot.is_last()) {
            let waited = context.clock().monotonic().since(appended_at);
            metrics.record_stage(PRODUCE, Stage::Disk, waited.as_nanos() as u64);
        }
        let answer = self.answer.expect("a completed token has a result");
        context.router().fill(self.slot, answer);
    }
}
