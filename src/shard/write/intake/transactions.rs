//! The produce path for transactional batches and transaction markers.
//!
//! A transaction's first batch waits until its coordinator has verified it. Later batches of that producer queue up after it. Markers and
//! other producers' batches do not wait, because a coordinator may hold its answer until the previous transaction's markers are written.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rustc_hash::FxHashMap;

use crate::call::Call;
use crate::command::{AppendReply, MarkerItem, MarkerSender, ProducerTransaction};
use crate::hosted::parked::{BatchSource, UncheckedBatch};
use crate::hosted::partition::HostedPartition;
use crate::hosted::token::{AppendReceipt, AppendToken};
use crate::partition_error::PartitionError;
use crate::reply_group::ReplySlot;
use crate::verification::{TransactionVerifier, VerifyRefusal, VerifyRequest};
use crate::write::at_once::AtOnce;
use corelog_base::model::mirror::MirrorState;
use corelog_base::model::{ProducerEpoch, ProducerId, Sequence, TopicPartition, TransactionFlow};
use corelog_base::record::{RecordBatchHeader, marker};
use corelog_io::executor;
use corelog_partition::leader::Acks;
use corelog_partition::producer_refusal::ProducerRefusal;
use corelog_partition::transaction_guard::{self, TransactionGuard, TransactionalAppend};

use super::Intake;

/// The most batches on one shard that may wait for verification by a coordinator. Further ones get a retriable error. Their bytes count
/// towards the memory limits of their connections.
const WAITING_BATCHES_MAX: usize = 16 * 1024;

/// The most producers for which a shard remembers a refused batch. At this limit it forgets them all.
const REFUSED_BATCHES_MAX: usize = 16 * 1024;

/// The pauses between retries of a transactions V2 verification while the producer's previous transaction completes. Then the client must retry.
const CONCURRENT_RETRY_MS: [u64; 7] = [1, 2, 4, 8, 16, 32, 37];

type ProducerKey = (TopicPartition, ProducerId);

#[derive(Default)]
pub(super) struct Verifications {
    verifier: OnceCell<Rc<dyn TransactionVerifier>>,
    /// Each producer's batches that wait for verification. A producer has an entry exactly while a task verifies its batches.
    waiting: RefCell<FxHashMap<ProducerKey, VecDeque<WaitingBatch>>>,
    waiting_count: Cell<usize>,
    /// The epoch and sequence of the first refused batch of each producer, which it must send again. A partition accepts any sequence from a
    /// producer that it does not know, so a later batch that is already in flight would otherwise leave a gap.
    refused: RefCell<FxHashMap<ProducerKey, (ProducerEpoch, Sequence)>>,
}

struct WaitingBatch {
    request: VerifyRequest,
    sequence: Sequence,
    batch: UncheckedBatch,
}

impl Verifications {
    pub fn has_waiting(&self, id: TopicPartition) -> bool {
        let waiting = self.waiting.borrow();
        waiting.keys().any(|(partition, _)| *partition == id)
    }

    fn note_refused(&self, key: ProducerKey, epoch: ProducerEpoch, sequence: Sequence) {
        let mut refused = self.refused.borrow_mut();
        if refused.len() >= REFUSED_BATCHES_MAX {
            refused.clear();
        }
        let first = refused.entry(key).or_insert((epoch, sequence));
        if first.0 < epoch || first.0 == epoch && first.1.0 > sequence.0 {
            *first = (epoch, sequence);
        }
    }

    /// For a producer that is unknown to the partition: fails if this batch would overtake an earlier batch that was rejected.
    fn check_no_gap(
        &self,
        key: ProducerKey,
        epoch: ProducerEpoch,
        given: Sequence,
    ) -> Result<(), PartitionError> {
        match self.refused.borrow().get(&key) {
            Some(&(refused_epoch, expected)) if refused_epoch == epoch && given.0 > expected.0 => {
                let gap = ProducerRefusal::OutOfOrder { given, expected };
                Err(PartitionError::Producer(gap))
            }
            _ => Ok(()),
        }
    }
}

impl Intake {
    /// Sets the client that asks the transaction coordinators. Until this is called, every verification fails with `CoordinatorUnavailable`.
    pub fn set_verifier(&self, verifier: Rc<dyn TransactionVerifier>) {
        let is_first = self.verifications.verifier.set(verifier).is_ok();
        assert!(is_first, "a shard has one verifier");
    }

    /// Verifies that the partition is in the producer's transaction, and returns a `TransactionGuard` with which its batches may be appended.
    /// Asks the coordinator unless the transaction is already open in this partition.
    pub async fn verify(
        &self,
        partition: &Rc<HostedPartition>,
        request: VerifyRequest,
    ) -> Result<TransactionGuard, PartitionError> {
        let (id, epoch) = (request.producer_id, request.producer_epoch);
        let guard = guard_for(partition, id, epoch, request.flow)?;
        if guard.verified_at.is_none() {
            return Ok(guard);
        }
        let verifier = self.verifications.verifier.get();
        let unavailable = PartitionError::Unverified(VerifyRefusal::CoordinatorUnavailable);
        let verifier = verifier.ok_or(unavailable)?;
        let mut answer = verifier.verify(request.clone()).await;
        for pause_ms in CONCURRENT_RETRY_MS {
            if answer != Err(VerifyRefusal::Concurrent) || request.flow != TransactionFlow::V2 {
                break;
            }
            executor::sleep(Duration::from_millis(pause_ms)).await;
            answer = verifier.verify(request.clone()).await;
        }
        answer.map_err(PartitionError::Unverified)?;
        // Under transactions V2, return a retriable error if a marker that arrived during the verification may have ended the transaction,
        // because that marker may belong to the previous transaction. Under the classic protocol, the append itself rejects the batch.
        let replica = partition.replica();
        if guard.flow == TransactionFlow::V2
            && guard.is_voided(replica.producers().transactions(), id)
        {
            return Err(PartitionError::Unverified(VerifyRefusal::Concurrent));
        }
        Ok(guard)
    }

    /// Handles a batch of a produce request that has a transactional id.
    pub(super) fn append_in_transaction(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        batch: UncheckedBatch,
        transaction: &ProducerTransaction,
        at_once: &mut AtOnce,
    ) {
        let Some(header) = batch.header.ok().filter(is_transactional_data) else {
            return self.append_unchecked(partition, batch, at_once);
        };
        let (id, epoch) = (header.producer_id, header.producer_epoch);
        let (key, verifications) = ((partition.id(), id), &self.verifications);
        let is_verifying = verifications.waiting.borrow().contains_key(&key);
        match guard_for(partition, id, epoch, transaction.flow) {
            Err(why) => return self.replies.refuse(batch.token, why),
            Ok(guard) if guard.verified_at.is_none() && !is_verifying => {
                return self.append_unchecked(partition, guarded(batch, guard), at_once);
            }
            Ok(guard)
                if guard.verified_at.is_some()
                    && !self.producer_memory.takes_transaction(partition, id) =>
            {
                let why = PartitionError::Producer(ProducerRefusal::TooManyTransactions);
                return self.replies.refuse(batch.token, why);
            }
            Ok(_) => {}
        }
        if verifications.waiting_count.get() >= WAITING_BATCHES_MAX {
            verifications.note_refused(key, epoch, header.base_sequence);
            let why = PartitionError::Unverified(VerifyRefusal::CoordinatorUnavailable);
            return self.refuse_unverified(partition.id(), batch, why);
        }
        verifications.waiting_count.update(|count| count + 1);
        let request = VerifyRequest {
            transactional_id: transaction.id.clone(),
            producer_id: id,
            producer_epoch: epoch,
            partition: partition.id(),
            topic: partition.topic().clone(),
            flow: transaction.flow,
        };
        let mut waiting = verifications.waiting.borrow_mut();
        waiting.entry(key).or_default().push_back(WaitingBatch {
            request,
            sequence: header.base_sequence,
            batch,
        });
        drop(waiting);
        if !is_verifying {
            executor::spawn_local(self.clone().verify_waiting(key)).detach();
        }
    }

    /// Verifies and appends the producer's waiting batches. One coordinator answer covers all consecutive batches that need the same verification.
    async fn verify_waiting(self: Rc<Self>, key: ProducerKey) {
        let waiting = &self.verifications.waiting;
        let first = || Some(waiting.borrow()[&key].front()?.request.clone());
        while let Some(request) = first() {
            let answer = match self.table.led(key.0) {
                Ok(partition) => self.verify(&partition, request.clone()).await,
                Err(why) => Err(why),
            };
            let is_answered = |next: &WaitingBatch| {
                let asked = &next.request;
                (asked.producer_epoch, asked.flow) == (request.producer_epoch, request.flow)
                    && asked.transactional_id == request.transactional_id
            };
            let next = || {
                let mut waiting = waiting.borrow_mut();
                let queue = waiting.get_mut(&key)?;
                is_answered(queue.front()?).then(|| queue.pop_front())?
            };
            let mut at_once = AtOnce::begin(&self.context);
            while let Some(answered) = next() {
                self.verifications.waiting_count.update(|count| count - 1);
                self.append_answered(answered, answer.clone(), &mut at_once);
            }
        }
        waiting.borrow_mut().remove(&key);
    }

    fn append_answered(
        self: &Rc<Self>,
        waiting: WaitingBatch,
        answer: Result<TransactionGuard, PartitionError>,
        at_once: &mut AtOnce,
    ) {
        let WaitingBatch {
            request,
            sequence,
            batch,
        } = waiting;
        let (id, epoch) = (request.producer_id, request.producer_epoch);
        let (key, verifications) = ((request.partition, id), &self.verifications);
        let admitted = answer.and_then(|guard| {
            // Drop a batch whose connection has closed, because the earlier batches of that connection may have been dropped already.
            if batch.token.is_abandoned() {
                return Err(PartitionError::TimedOut);
            }
            let partition = self.admit_to(self.table.led(request.partition), batch.token.acks())?;
            if !partition.replica().producers().knows(id) {
                verifications.check_no_gap(key, epoch, sequence)?;
            }
            Ok((partition, guard))
        });
        match admitted {
            Ok((partition, guard)) => {
                verifications.refused.borrow_mut().remove(&key);
                self.append_unchecked(&partition, guarded(batch, guard), at_once);
            }
            Err(why) => {
                if !matches!(why, PartitionError::Unverified(refusal) if !refusal.is_retriable()) {
                    verifications.note_refused(key, epoch, sequence);
                }
                self.refuse_unverified(request.partition, batch, why);
            }
        }
    }

    /// Refuses the batch, unless it is a retry whose original has opened the transaction meanwhile.
    fn refuse_unverified(&self, id: TopicPartition, batch: UncheckedBatch, why: PartitionError) {
        let unanswered = match self.table.get(id) {
            Some(partition) => {
                self.replies
                    .answer_if_stored(&partition, &batch.records, batch.token, &why)
            }
            None => Some(batch.token),
        };
        if let Some(token) = unanswered {
            self.replies.refuse(token, why);
        }
    }

    /// Like `append_own`, for a transactional batch that the broker writes on behalf of the producer that `guard` verifies. Skips the sequence check.
    pub fn append_own_transactional(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        records: Bytes,
        receipt: AppendReceipt,
        guard: TransactionGuard,
    ) -> Call<Vec<AppendReply>> {
        let (reply, call) = self.context.router().open_call();
        let token = self
            .own_token(ReplySlot::of_one(reply))
            .with_receipt(receipt)
            .with_transaction(TransactionalAppend::Own(guard));
        self.append_broker_batch(partition, records, BatchSource::Broker, token);
        call
    }

    /// Like `append_own`, for a transaction marker.
    pub fn append_own_marker(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        item: MarkerItem,
        receipt: AppendReceipt,
    ) -> Call<Vec<AppendReply>> {
        let (reply, call) = self.context.router().open_call();
        let token = self.own_token(ReplySlot::of_one(reply));
        self.append_marker(partition, item, token.with_receipt(receipt));
        call
    }

    /// Appends a transaction marker, and answers through `slot` when the whole ISR has it.
    pub fn write_marker(self: &Rc<Self>, item: MarkerItem, slot: ReplySlot<AppendReply>) {
        let (token, memory) = (self.own_token(slot), &self.producer_memory);
        memory.enforce();
        match self.table.led(item.partition) {
            Ok(_) if self.context.is_stopping() => {
                self.replies.refuse(token, PartitionError::Stopping);
            }
            // The memory for transactional producers is full, so fail and let the coordinator retry. The producer has no open transaction
            // here, so no consumer of this partition waits for the marker.
            Ok(partition) if !memory.takes_producer(&partition, item.marker.producer_id) => {
                self.replies.refuse(token, PartitionError::TimedOut);
            }
            Ok(partition) => self.append_marker(&partition, item, token),
            Err(why) => self.replies.refuse(token, why),
        }
    }

    fn append_marker(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        item: MarkerItem,
        token: AppendToken,
    ) {
        debug_assert_eq!(token.acks(), Acks::All);
        if partition.replica().leads_mirror() {
            match item.sender {
                // The producer has added the partition, but could not write to it. Its marker would
                // take an offset of the source.
                MarkerSender::Coordinator => {
                    return self.answer_with_log_end(partition, token, MirrorState::Copying);
                }
                MarkerSender::Operator if self.accepts_copies(partition) => {
                    return self.replies.refuse(token, PartitionError::MirrorReadOnly);
                }
                MarkerSender::Operator => {}
            }
        }
        let marker = match item.sender {
            MarkerSender::Coordinator => item.marker,
            MarkerSender::Operator => {
                let replica = partition.replica();
                transaction_guard::forced_marker(replica.producers().transactions(), item.marker)
            }
        };
        let records = marker::encode(&marker, self.context.stamping_time()).into();
        let token = token.with_transaction(TransactionalAppend::Marker(item.flow));
        self.append_broker_batch(partition, records, BatchSource::Marker, token);
    }
}

/// Whether this is a transactional data batch with a valid producer. Validation rejects all other batches that have the transactional flag.
fn is_transactional_data(header: &RecordBatchHeader) -> bool {
    header.attributes.is_transactional()
        && !header.attributes.is_control()
        && header.producer_id.is_some()
        && header.producer_epoch.0 >= 0
}

/// Builds the `TransactionGuard` that permits this producer epoch to append. If the transaction is not open in the partition yet, `verified_at`
/// is set, and the caller must have the coordinator verify the transaction before it uses the guard.
fn guard_for(
    partition: &HostedPartition,
    id: ProducerId,
    epoch: ProducerEpoch,
    flow: TransactionFlow,
) -> Result<TransactionGuard, PartitionError> {
    let replica = partition.replica();
    let (leader_epoch, state) = (
        replica.leader()?.epoch(),
        replica.producers().transactions(),
    );
    transaction_guard::check_epoch(state, id, epoch).map_err(PartitionError::Producer)?;
    let is_open = transaction_guard::continues(state, id, epoch);
    Ok(TransactionGuard {
        leader_epoch,
        flow,
        verified_at: (!is_open).then(|| replica.log().end().offset),
    })
}

fn guarded(batch: UncheckedBatch, guard: TransactionGuard) -> UncheckedBatch {
    let kind = TransactionalAppend::Produced(guard);
    UncheckedBatch {
        token: batch.token.with_transaction(kind),
        ..batch
    }
}
