//! The produce path: validates and appends a partition's batches in arrival order, and answers each batch once its acks are satisfied.
//!
//! A batch that must wait, for a slow validation, for space in the log or for memory, is *parked*. Every later batch of its partition is
//! parked too.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use crate::call::{Call, ReplyTo};
use crate::command::{AppendDone, AppendReply, AppendRequest, ProducerTransaction};
use crate::context::ShardContext;
use crate::continuing_producers::ContinuingProducers;
use crate::hosted::parked::{BatchSource, Parked, UncheckedBatch};
use crate::hosted::partition::{HostedPartition, HostedReplica};
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::hosted::token::{AppendReceipt, AppendToken};
use crate::partition_error::PartitionError;
use crate::reply_group::{Complete, ReplyGroup, ReplySlot};
use crate::write::at_once::AtOnce;
use crate::write::checker::Checker;
use crate::write::producer_memory::{self, ProducerMemory};
use crate::write::transaction_sync::{self, SyncChoice};
use corelog_base::metrics::{Counter, Stage};
use corelog_base::model::api_key::PRODUCE;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_io::semaphore::Permit;
use corelog_partition::checked_batch::CheckedBatch;
use corelog_partition::leader::Acks;
use corelog_partition::producer_refusal::ProducerRefusal;
use corelog_partition::replica::Outcome;
use corelog_storage::log::Admission;
use corelog_writer::{AppendPriority, Appended, WaitingAppend, WaitingAppends, WriteError};

mod copies;
mod first_batches;
mod held;
mod replicated;
#[cfg(test)]
mod tests;
mod transactions;

/// How long a batch of a coordinator waits for followers (Kafka's `offsets.commit.timeout.ms`).
const OWN_BATCH_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Intake {
    context: Rc<ShardContext>,
    continuing: Rc<ContinuingProducers>,
    table: Rc<PartitionTable>,
    replies: Rc<Replies>,
    checker: Checker,
    producer_memory: ProducerMemory,
    verifications: transactions::Verifications,
    held: held::HeldBatches,
    transaction_sync: SyncChoice,
}

impl Intake {
    pub fn new(
        context: &Rc<ShardContext>,
        continuing: &Rc<ContinuingProducers>,
        table: &Rc<PartitionTable>,
        replies: &Rc<Replies>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            continuing: continuing.clone(),
            table: table.clone(),
            replies: replies.clone(),
            checker: Checker::new(context),
            producer_memory: ProducerMemory::new(context, table),
            verifications: transactions::Verifications::default(),
            held: held::HeldBatches::default(),
            transaction_sync: SyncChoice::new(context),
        })
    }

    pub fn producer_memory(&self) -> &ProducerMemory {
        &self.producer_memory
    }

    pub fn append(self: &Rc<Self>, request: AppendRequest, reply: ReplyTo<Vec<AppendReply>>) {
        let AppendRequest {
            items,
            transaction,
            acks,
            timeout,
            sent_at,
        } = request;
        let mut at_once = AtOnce::begin(&self.context);
        let started = at_once.now;
        let metrics = self.context.metrics();
        metrics.record_stage(
            PRODUCE,
            Stage::Queue,
            started.since(sent_at).as_nanos() as u64,
        );
        self.free_memory();

        match ReplyGroup::open(items.len(), reply) {
            Ok(slots) => {
                for (item, slot) in items.into_iter().zip(slots) {
                    let token = AppendToken::new(slot, acks, started + timeout, &self.context)
                        .with_expected_end(item.expected_end)
                        .with_cost(self.context.unanswered().add(false, item.records.len()));
                    let batch = UncheckedBatch::new(item.records, BatchSource::Producer, token);
                    let (id, transaction) = (item.partition, transaction.as_ref());
                    if let Some(batch) = self.held.keep_if_held(id, batch, transaction) {
                        self.accept(id, batch, transaction, &mut at_once);
                    }
                }
            }
            Err(Complete { reply, replies }) => self.context.router().answer(reply, replies),
        }
        let executed = self.context.clock().monotonic().since(started);
        metrics.record_stage(PRODUCE, Stage::Execute, executed.as_nanos() as u64);
    }

    /// Appends, queues or refuses a producer's batch.
    #[inline]
    fn accept(
        self: &Rc<Self>,
        id: TopicPartition,
        batch: UncheckedBatch,
        transaction: Option<&ProducerTransaction>,
        at_once: &mut AtOnce,
    ) {
        let led = self.table.led(id);
        self.note_arrival(id, led.as_deref().ok(), &batch.header, at_once.now);
        match (self.admit_to(led, batch.token.acks()), transaction) {
            (Ok(partition), None) => self.append_unchecked(&partition, batch, at_once),
            (Ok(partition), Some(transaction)) => {
                self.append_in_transaction(&partition, batch, transaction, at_once)
            }
            (Err(why), _) => match self.table.get(id) {
                Some(partition) => {
                    self.replies
                        .refuse_unless_stored(&partition, &batch.records, batch.token, why)
                }
                None => self.replies.refuse(batch.token, why),
            },
        }
    }

    fn free_memory(self: &Rc<Self>) {
        self.producer_memory.enforce();
        if !self.context.unanswered().begin_sweep() {
            return;
        }
        self.drop_abandoned_held();
        for partition in self.table.all() {
            self.replies.drop_abandoned(&partition);
            // Restart validation: with the batches of closed connections dropped, the first queued batch may be one that is not validated yet.
            self.check_parked(&partition);
        }
    }

    /// Appends a batch that the broker itself wrote, such as coordinator records, if the partition accepts writes. The topic's limits for producers
    /// do not apply. A stopping shard still accepts such batches, so that it can finish its work.
    pub fn append_own(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        records: Bytes,
        receipt: AppendReceipt,
    ) -> Call<Vec<AppendReply>> {
        let (reply, call) = self.context.router().open_call();

        let token = self.own_token(ReplySlot::of_one(reply));
        self.append_broker_batch(
            partition,
            records,
            BatchSource::Broker,
            token.with_receipt(receipt),
        );
        call
    }

    fn own_token(&self, slot: ReplySlot<AppendReply>) -> AppendToken {
        let deadline = self.context.clock().monotonic() + OWN_BATCH_TIMEOUT;
        AppendToken::new(slot, Acks::All, deadline, &self.context)
    }

    fn append_broker_batch(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        records: Bytes,
        source: BatchSource,
        token: AppendToken,
    ) {
        let unanswered = self.context.unanswered();
        let has_memory = unanswered.takes_broker_batch()
            && partition.writer().has_memory(AppendPriority::Reserve);
        let token = token.with_cost(unanswered.add(true, records.len()));
        match self
            .checker
            .check_accepts_batches(partition, source)
            .and_then(|()| self.checker.check_enough_replicas(partition, Acks::All))
        {
            Err(why) => self.replies.refuse(token, why),
            Ok(()) if !has_memory => self.replies.refuse(token, PartitionError::TimedOut),
            Ok(()) => {
                let batch = UncheckedBatch::new(records, source, token);
                self.append_unchecked(partition, batch, &mut AtOnce::begin(&self.context));
            }
        }
    }

    fn counting_memory<T>(
        &self,
        replica: &mut HostedReplica,
        append: impl FnOnce(&mut HostedReplica) -> T,
    ) -> T {
        let state_bytes = producer_memory::memory_bytes(replica.producers());
        let outcome = append(replica);
        self.producer_memory.on_grown(
            producer_memory::memory_bytes(replica.producers()).saturating_sub(state_bytes),
        );
        outcome
    }

    /// Returns the partition if it currently accepts a producer's batch. `led` is the table's answer.
    fn admit_to(
        &self,
        led: Result<Rc<HostedPartition>, PartitionError>,
        acks: Acks,
    ) -> Result<Rc<HostedPartition>, PartitionError> {
        if self.context.is_stopping() {
            return Err(PartitionError::Stopping);
        }
        let partition = led?;
        if partition.replica().leads_mirror() {
            return Err(PartitionError::MirrorReadOnly);
        }
        self.check_writable(&partition, acks)?;
        Ok(partition)
    }

    fn check_writable(
        &self,
        partition: &HostedPartition,
        acks: Acks,
    ) -> Result<(), PartitionError> {
        self.checker
            .check_accepts_batches(partition, BatchSource::Producer)?;
        if let Some(why) = partition.writer().status().shortage {
            return Err(PartitionError::Shortage(why));
        }
        self.checker.check_enough_replicas(partition, acks)
    }

    /// Validates and appends the batch at once, or queues (parks) it.
    fn append_unchecked(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        batch: UncheckedBatch,
        at_once: &mut AtOnce,
    ) {
        let checked = if partition.parked().is_empty() {
            self.checker.check_at_once(partition, &batch, at_once)
        } else {
            Ok(None)
        };
        match checked {
            Ok(Some(valid)) => {
                self.append_checked(
                    partition,
                    CheckedBatch::of(valid, batch.records),
                    batch.token,
                    at_once,
                );
                self.make_room(partition);
            }
            Ok(None) => {
                partition.parked().push(Parked::Unchecked(batch));
                self.check_parked(partition);
            }
            Err(why) => {
                self.replies
                    .refuse_unless_stored(partition, &batch.records, batch.token, why)
            }
        }
    }

    /// Appends the partition's next validated batch. Returns false if it must wait for space in the log or for memory: it then heads the queue.
    fn append_checked(
        &self,
        partition: &Rc<HostedPartition>,
        batch: CheckedBatch,
        mut token: AppendToken,
        at_once: &AtOnce,
    ) -> bool {
        if token.is_copy() && !self.accepts_copies(partition) {
            self.replies.refuse(token, PartitionError::MirrorMismatch);
            return true;
        }
        if !token.is_of_broker() && !partition.writer().has_memory(AppendPriority::Normal) {
            partition.parked().put_back(batch, token);
            return false;
        }
        let (now, wall) = (at_once.now, at_once.stamping_time);
        let end_before = partition.replica().log().end().offset;
        if let Some(offset) = token.expected_end().filter(|&offset| offset != end_before) {
            let (start, end) = (partition.replica().log().start(), end_before);
            let why = PartitionError::OffsetOutOfRange { offset, start, end };
            if let Some(token) =
                self.replies
                    .answer_if_stored(partition, batch.bytes(), token, &why)
            {
                self.replies.refuse(token, why);
            }
            return true;
        }
        if batch.header().attributes.is_transactional() {
            self.transaction_sync.apply(
                partition,
                std::slice::from_ref(batch.header()),
                &self.context,
                now,
            );
        }
        let held_bytes = partition.replica().log().held_bytes();
        let outcome = if partition.writer().status().is_rolling {
            Outcome::NotNow(Admission::AfterRoll)
        } else if token.is_copy() {
            self.counting_memory(&mut partition.replica_mut(), |replica| {
                replica.append_copy(&batch, wall)
            })
        } else {
            let first_batch = self.admit_first_batch(partition, batch.header());
            self.counting_memory(&mut partition.replica_mut(), |replica| {
                replica.append(&batch, token.transaction(), first_batch, wall, now.as_ns())
            })
        };
        let may_be_replaced = partition.may_be_replaced(&self.context);
        let mut replica = partition.replica_mut();
        let (answer, ack_at) = match outcome {
            Outcome::NotNow(_) => {
                partition.parked().put_back(batch, token);
                return false;
            }
            Outcome::NotLeader => {
                self.replies.refuse(token, PartitionError::NotLeader);
                return true;
            }
            Outcome::TransferringLeadership => {
                drop((replica, token.take_growth()));
                let why = PartitionError::NotLeader;
                if let Some(token) =
                    self.replies
                        .answer_if_stored(partition, batch.bytes(), token, &why)
                {
                    partition
                        .leader_mut()
                        .expect("only a leader transfers leadership")
                        .hold(token);
                }
                return true;
            }
            Outcome::Refused {
                why: why @ ProducerRefusal::OutOfOrder { .. },
                ..
            } if may_be_replaced => {
                drop(replica);
                self.refuse_if_leader(partition, token, PartitionError::Producer(why));
                return true;
            }
            Outcome::Refused { why, ack_at } => {
                let why = transaction_sync::explain_gap(why, batch.header(), &replica);
                (Err(PartitionError::Producer(why)), ack_at)
            }
            Outcome::InLog {
                base_offset,
                log_append_time,
                ack_at,
            } => {
                // A duplicate batch has the offset of its original, and is not appended or counted again.
                if base_offset >= end_before {
                    let header = batch.header();
                    self.continuing
                        .on_appended(partition.id(), header.producer_id);
                    let record_count = header.record_count as u64;
                    let metrics = self.context.metrics();
                    metrics.count(Counter::BatchesAppended, 1);
                    metrics.count(Counter::RecordsAppended, record_count);
                    partition
                        .traffic()
                        .count_append(header.size_bytes(), record_count);
                }
                let done = AppendDone {
                    base_offset,
                    log_append_time,
                    log_start: replica.log().start(),
                };
                (Ok(done), ack_at)
            }
        };
        partition.writer().set_paced(false);
        if ack_at > replica.high_watermark() {
            replica.on_batch_accepted(token.acks());
        }
        // The ack also waits for the high watermark while an only replica moves, and on a leader
        // that may have been replaced.
        let acks = if !partition.replication().allows_leader_acks()
            || may_be_replaced && !Planted::LoneAckWithoutLease.is_here()
        {
            Acks::All
        } else {
            token.acks()
        };
        let growth = token.take_growth();
        let token = token.with_acks(acks).appended(answer, ack_at, now);
        let ready = replica.wait_for_ack(acks, ack_at, token);
        drop(replica);
        if let Some(growth) = growth {
            release_when_written(growth, partition.clone(), ack_at);
        }
        self.on_appended(partition, batch.header().size_bytes(), held_bytes, now);
        if let Some(token) = ready {
            self.replies.acknowledge(partition, token);
        }
        true
    }

    fn on_appended(
        &self,
        partition: &HostedPartition,
        size_bytes: usize,
        held_before_bytes: usize,
        at: Monotonic,
    ) {
        self.context.send_turns().on_produce();
        let held_bytes = partition.replica().log().held_bytes();
        partition.writer().append(Appended {
            size_bytes,
            allocated_bytes: held_bytes.saturating_sub(held_before_bytes),
            at,
        });
    }

    /// Rejects an out-of-order batch only after verifying that this broker still leads. A newer leader may have the missing batches, and this
    /// error is fatal to producers.
    fn refuse_if_leader(
        &self,
        partition: &Rc<HostedPartition>,
        token: AppendToken,
        why: PartitionError,
    ) {
        let (context, partition) = (self.context.clone(), partition.clone());
        executor::spawn_local(async move {
            let not_leader = partition.check_knows_end(&context).await.err();
            token.refuse(not_leader.unwrap_or(why), &context);
        })
        .detach();
    }

    /// Starts the task that validates the queued (parked) batches, unless it is running. A batch that needs only one step is appended in this call.
    fn check_parked(self: &Rc<Self>, partition: &Rc<HostedPartition>) {
        if !partition.parked().begin_check() {
            return;
        }
        let (intake, partition) = (self.clone(), partition.clone());
        executor::spawn_local(async move {
            while let Some(UncheckedBatch {
                records,
                source,
                token,
                ..
            }) = partition.parked().next_unchecked()
            {
                let checker = &intake.checker;
                let check = pin!(checker.check_in_steps(&partition, records.clone(), source));
                let checked = token.metered(check).await;
                match checked {
                    Ok((batch, growth)) => {
                        let at_once = AtOnce::begin(&intake.context);
                        intake.append_checked(
                            &partition,
                            batch,
                            token.with_growth(growth),
                            &at_once,
                        );
                    }
                    Err(why) => {
                        intake.replies.refuse_unless_stored(
                            &partition,
                            &records,
                            token,
                            why.clone(),
                        );
                        // The producer will retry this batch, so later batches must not be appended ahead of it.
                        if matches!(why, PartitionError::NoRoom(_)) {
                            intake.replies.refuse_parked(&partition, &why);
                        }
                    }
                }
            }
            partition.changes().notify();
            intake.make_room(&partition);
        })
        .detach();
    }

    /// Has the writer make room in the log if the partition needs it, for example by rolling the segment. The queued batches are appended then.
    fn make_room(self: &Rc<Self>, partition: &Rc<HostedPartition>) {
        partition.writer().make_room(ParkedAppends {
            intake: self.clone(),
            partition: partition.clone(),
        });
    }
}

/// The writer's view of the batches that wait to be appended to one partition.
struct ParkedAppends {
    intake: Rc<Intake>,
    partition: Rc<HostedPartition>,
}

impl WaitingAppends for ParkedAppends {
    fn first(&self) -> Option<WaitingAppend> {
        let parked = self.partition.parked();
        Some(WaitingAppend {
            extent: parked.first_extent()?,
            append_time: self.intake.context.stamping_time(),
            needs_memory: parked.first_needs_memory(),
        })
    }

    fn append(&self) {
        let Self { intake, partition } = self;
        let at_once = AtOnce::begin(&intake.context);
        while let Some((batch, token)) = partition.parked().take_checked() {
            if !intake.append_checked(partition, batch, token, &at_once) {
                break;
            }
        }
        intake.append_parked_runs(partition);
        intake.check_parked(partition);
    }

    fn refuse(&self, error: WriteError) {
        let why = self.partition.error_for(error);
        self.intake.replies.refuse_parked(&self.partition, &why);
    }
}

/// Releases `growth`, the memory that recompression added, once the local log is durable up to `end`. Waiting for the followers too would let
/// a stalled follower block recompression for other topics.
fn release_when_written(growth: Permit, partition: Rc<HostedPartition>, end: Offset) {
    executor::spawn_local(async move {
        let is_written =
            |partition: &HostedPartition| partition.replica().log().durable().offset >= end;
        // Release the memory after an error too, because nothing more will be written.
        let _unusable = partition.until(is_written).await;
        drop(growth);
    })
    .detach();
}
