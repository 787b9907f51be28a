//! Runs the transaction coordinator of one partition of `__transaction_state`, for one leader epoch. It carries out the effects of each
//! call to the coordinator: it answers pending requests, wakes the writer, and starts a task for the markers of each prepared transaction.

mod commit_check;

use std::cell::{Cell, Ref, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use futures_lite::FutureExt;

use crate::context::ShardContext;
use crate::coordinators::batches::{BatchPacker, StateBatch, record_bytes_max};
use crate::coordinators::hosted_coordinator::HostedCoordinator;
use crate::coordinators::loader::{self, Unreadable};
use crate::coordinators::state_writer::StateWriter;
use crate::coordinators::tasks::start_tasks;
use crate::coordinators::tenure::{NotServing, Tenure};
use crate::coordinators::writes::apply_late_appends;
use crate::hosted::partition::HostedPartition;
use crate::reply_group::ReplySlot;
use crate::shared_budgets::Usage;
use crate::transaction_calls::calls::TransactionCalls;
use crate::write::intake::Intake;
use corelog_base::metrics::Counter;
use corelog_base::model::{BrokerEpoch, CoordinatorEpoch, Marker, ProducerId, TransactionOutcome};
use corelog_base::record::header::RecordBatchHeader;
use corelog_base::record::records::Record;
use corelog_coordinator::WriteOutcome;
use corelog_coordinator::transaction::{
    Coordinator, Effects, Memory, PreparedTransaction, Time, TransactionAnswer, TransactionError,
    TransactionReply, TransactionRequest, TransactionState, TransactionWriteId,
};
use corelog_io::clock::Monotonic;
use corelog_io::event::Event;
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLock;
use corelog_peer::shard_call::{ForcedAbort, Tracking};

/// How long a coordinator waits before it resends markers that were rejected for a stale coordinator epoch. Such a coordinator has been replaced,
/// and usually resigns before the retry.
const FENCED_MARKERS_RETRY: Duration = Duration::from_secs(1);

type Slot = ReplySlot<TransactionReply>;

pub struct HostedTransactions {
    this: Weak<Self>,
    tenure: Tenure,
    writer: StateWriter<TransactionWriteId>,
    calls: TransactionCalls,
    epoch: CoordinatorEpoch,
    coordinator: RefCell<Coordinator<Slot>>,
    /// The newest broker epoch in the cluster at the last request. It changes whenever a broker restarts.
    broker_epoch: Cell<Option<BrokerEpoch>>,
    /// Ends the tasks that write markers.
    stopped: Event,
    usage: Usage,
}

impl HostedTransactions {
    /// Starts the coordinator. It serves requests at once if its log is empty, and otherwise after `load`.
    pub fn start(
        context: &Rc<ShardContext>,
        intake: &Rc<Intake>,
        calls: &TransactionCalls,
        partition: &Rc<HostedPartition>,
    ) -> Rc<Self> {
        let leader_epoch = partition.leader_epoch().expect("the partition is led");
        let transactions = Rc::new_cyclic(|this| Self {
            this: this.clone(),
            tenure: Tenure::new(context, partition),
            writer: StateWriter::new(intake),
            calls: calls.clone(),
            epoch: CoordinatorEpoch(leader_epoch.0),
            coordinator: RefCell::new(Coordinator::new(context.config().transactions)),
            broker_epoch: Cell::new(None),
            stopped: Event::new(),
            usage: context.budgets().transactions.usage(),
        });
        start_tasks(&transactions);
        transactions
    }

    pub fn coordinator(&self) -> Ref<'_, Coordinator<Slot>> {
        self.coordinator.borrow()
    }

    fn context(&self) -> &ShardContext {
        self.tenure.context()
    }

    /// Completes when the coordinator is serving or the load is abandoned.
    pub async fn load(&self, loads: &FifoLock) {
        let context = self.context();
        let image = context.committed_image();
        let (now, judging) = (context.clock().monotonic(), context.judging_time());
        let replay = |header: &RecordBatchHeader, record: &Record<'_>| {
            // Skip control batches: a WriteTxnMarkers request can write a marker to this topic too.
            if header.attributes.is_control() {
                return Ok(());
            }
            let key = record.key.ok_or(Unreadable::NoKey)?;
            let topic_id = |name: &str| image.topic(name).map(|topic| topic.id);
            let mut coordinator = self.coordinator.borrow_mut();
            Ok(coordinator.replay(key, record.value, topic_id, now, judging)?)
        };
        let skipped = Counter::TransactionRecordsSkipped;
        if loader::load(self, loads, skipped, replay).await.is_some() {
            self.tenure.begin_serving();
            self.run(|coordinator, time| coordinator.loaded(time.now));
        }
    }

    /// Rejects a request to add partitions that are not in the current metadata. A coordinator treats an unknown topic as deleted and writes no
    /// marker to it, so a topic may be added to a transaction only if every later coordinator will know the topic too.
    fn check_topic_ids(&self, request: &TransactionRequest) -> Result<(), TransactionError> {
        if let TransactionRequest::Add { partitions, .. } = request {
            let image = self.tenure.current_image()?;
            if partitions.iter().any(|id| image.partition(*id).is_none()) {
                return Err(TransactionError::UnknownTopic);
            }
        }
        Ok(())
    }

    /// Refuses InitProducerId before it changes anything, if the log would refuse the new epoch. Otherwise each retry would use up an epoch.
    fn check_can_store_epoch(&self, request: &TransactionRequest) -> Result<(), TransactionError> {
        if !matches!(request, TransactionRequest::Init(_)) {
            return Ok(());
        }
        let replica = self.tenure.partition().replica();
        let lacks_replicas = replica.leader().is_ok_and(|leader| {
            let followers = leader.followers();
            self.context().in_sync_count(followers) < followers.min_in_sync_count()
        });
        if lacks_replicas {
            return Err(TransactionError::Unavailable);
        }
        Ok(())
    }

    /// Aborts the ongoing transaction of which an operator wants to abort a part, and fences its producer.
    pub fn force_abort(&self, abort: &ForcedAbort) -> Tracking {
        apply_late_appends(self);
        let producer_id = ProducerId(abort.producer_id);
        let open = self.coordinator().open_in(producer_id, abort.partition);
        let Some((id, transaction)) = open else {
            return Tracking::Untracked;
        };
        match transaction.state {
            TransactionState::Prepare(TransactionOutcome::Commit) => Tracking::Committing,
            TransactionState::Prepare(TransactionOutcome::Abort) => Tracking::Aborting,
            // The marker of an older producer epoch cannot end this transaction.
            TransactionState::Ongoing if transaction.producer.epoch.0 <= abort.producer_epoch => {
                tracing::warn!(transactional_id = ?id.as_str(), "aborting a whole transaction: an operator has asked to abort it in one partition");
                self.run(|coordinator, time| coordinator.abort_incomplete(&id, time));
                Tracking::Aborting
            }
            _ => Tracking::Untracked,
        }
    }

    /// Runs `call` on the coordinator, unless it has resigned, and carries out the returned effects: answers, log writes and markers.
    fn run(&self, call: impl FnOnce(&mut Coordinator<Slot>, Time) -> Effects<Slot>) {
        if self.tenure.has_resigned() {
            return;
        }
        let context = self.context();
        let time = Time {
            now: context.clock().monotonic(),
            wall: context.stamping_time(),
        };
        let mut coordinator = self.coordinator.borrow_mut();
        // Transactions may use the coordinator memory that consumer groups leave free, but at most half of all coordinator memory.
        let total_bytes = context.coordinator_bytes_max();
        let left_bytes = total_bytes.saturating_sub(context.budgets().groups.bytes());
        coordinator.set_memory(Memory {
            used_by_others_bytes: self.usage.of_others_bytes(),
            bytes_max: left_bytes.min(total_bytes / 2),
        });
        let effects = call(&mut coordinator, time);
        self.usage.set(coordinator.bytes());
        let evicted_count = coordinator.take_evicted_count();
        context
            .metrics()
            .count(Counter::TransactionalIdEvictions, evicted_count);
        if coordinator.has_writes() {
            self.writer.wake();
        }
        self.tenure.set_deadline(coordinator.next_deadline());
        drop(coordinator);
        for (slot, reply) in effects.answers {
            if let Err(TransactionError::Limit(limit)) = reply {
                context
                    .metrics()
                    .count(Counter::TransactionLimitRefusals, 1);
                tracing::warn!(reason = %limit, "refused a transactional request");
            }
            context.router().fill(slot, reply);
        }
        for id in effects.timed_out {
            context.metrics().count(Counter::TransactionTimeouts, 1);
            tracing::info!(transactional_id = ?id.as_str(), "aborting a transaction that has exceeded its timeout");
        }
        for prepared in effects.prepared {
            let this = self.this.upgrade().expect("the caller holds a reference");
            executor::spawn_local(self.stopped.wait().or(this.write_markers(prepared))).detach();
        }
    }

    async fn write_markers(self: Rc<Self>, prepared: PreparedTransaction) {
        let PreparedTransaction { id, outcome, .. } = &prepared;
        let marker = Marker {
            producer_id: prepared.producer.id,
            producer_epoch: prepared.producer.epoch,
            coordinator_epoch: self.epoch,
            outcome: *outcome,
        };
        let write = || {
            self.calls
                .write_markers(marker, prepared.flow, prepared.partitions.clone())
        };
        while write().await.is_err() {
            tracing::warn!(transactional_id = ?id.as_str(), coordinator_epoch = %self.epoch, "a partition has seen a newer transaction coordinator");
            executor::sleep(FENCED_MARKERS_RETRY).await;
        }
        let counter = match outcome {
            TransactionOutcome::Commit => Counter::TransactionCommits,
            TransactionOutcome::Abort => Counter::TransactionAborts,
        };
        self.context().metrics().count(counter, 1);
        self.run(|coordinator, time| coordinator.on_markers_written(id, time));
    }
}

impl HostedCoordinator for HostedTransactions {
    type Request = TransactionRequest;
    type Answer = TransactionAnswer;
    type Error = TransactionError;
    type WriteId = TransactionWriteId;

    fn tenure(&self) -> &Tenure {
        &self.tenure
    }

    /// Whether the broker must verify that it still leads before it returns `error`. An error from outdated state, such as an unknown producer
    /// id, would be fatal for the producer.
    fn needs_leader_check(error: &TransactionError) -> bool {
        use TransactionError::{Concurrent, Loading, NotCoordinator, Unavailable};
        !matches!(error, Concurrent | Loading | NotCoordinator | Unavailable)
    }

    fn writer(&self) -> &StateWriter<TransactionWriteId> {
        &self.writer
    }

    fn execute(self: &Rc<Self>, request: TransactionRequest, slot: Slot) {
        let checked = self.check_topic_ids(&request);
        if let Err(error) = checked.and_then(|()| self.check_can_store_epoch(&request)) {
            return self.context().router().fill(slot, Err(error));
        }
        apply_late_appends(&**self);
        if matches!(request, TransactionRequest::Init(_)) {
            let judging = self.context().judging_time();
            self.coordinator.borrow_mut().set_judging_time(judging);
        }
        self.note_broker_restarts();
        match self.commit_check(&request) {
            Some(check) => {
                executor::spawn_local(self.clone().commit_if_whole(check, request, slot)).detach()
            }
            None => self.run(|coordinator, time| coordinator.execute(request, slot, time)),
        }
    }

    fn take_batches(&self) -> Vec<StateBatch<TransactionWriteId>> {
        let image = self.context().committed_image();
        let topic_name = |id| image.topic_by_id(id).map(|topic| topic.name.clone());
        let now = self.context().stamping_time();
        let mut packer = BatchPacker::default();
        for write in self.coordinator.borrow_mut().take_writes(topic_name) {
            let write_bytes = record_bytes_max(&write.key, write.value.as_ref());
            let batch = packer.batch_for(write.id, write_bytes);
            batch.push(now, Some(&write.key[..]), write.value.as_deref(), &[]);
        }
        packer.finish()
    }

    fn has_unwritten(&self) -> bool {
        self.coordinator().has_writes()
    }

    fn on_write(&self, write: TransactionWriteId, outcome: WriteOutcome) {
        self.run(|coordinator, time| coordinator.on_write(write, outcome, time.now));
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.coordinator().next_deadline()
    }

    fn tick(&self) {
        let judging = self.context().judging_time();
        self.run(|coordinator, time| coordinator.tick(time, judging));
    }

    fn stop(&self) {
        self.stopped.notify();
        self.usage.set(0);
        let slots = self.coordinator.borrow_mut().stop();
        for slot in slots {
            let reply = Err(TransactionError::NotCoordinator);
            self.context().router().fill(slot, reply);
        }
    }
}

impl From<NotServing> for TransactionError {
    fn from(why: NotServing) -> Self {
        match why {
            NotServing::Loading => Self::Loading,
            NotServing::NotCoordinator => Self::NotCoordinator,
        }
    }
}
