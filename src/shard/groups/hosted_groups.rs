//! Runs the group coordinator of one partition of the offsets topic, for one leader epoch. It carries out the effects of each call to the
//! coordinator: it answers pending requests, queues records for the log, and sets the timer to the next deadline.

mod jobs;
mod late_commits;
mod offset_fetch;
mod transactions;

use std::cell::{Cell, RefCell, RefMut};
use std::rc::{Rc, Weak};

use self::late_commits::{Commit, Queued, QueuedRequests};
use crate::command::GroupReply;
use crate::context::ShardContext;
use crate::coordinators::batches::{StateBatch, VerifiedProducer};
use crate::coordinators::hosted_coordinator::HostedCoordinator;
use crate::coordinators::loader::{self, Unreadable};
use crate::coordinators::state_writer::StateWriter;
use crate::coordinators::tasks::start_tasks;
use crate::coordinators::tenure::{NotServing, Tenure};
use crate::coordinators::writes::apply_late_appends;
use crate::groups::batch::{LogWrite, QueuedWrite, batches_of, topic_id_in};
use crate::groups::shard_cluster::ShardCluster;
use crate::hosted::partition::HostedPartition;
use crate::reply_group::ReplySlot;
use crate::shared_budgets::Usage;
use crate::write::intake::Intake;
use corelog_base::metrics::{Counter, Latency};
use corelog_base::model::{Offset, TimestampMs, TopicId, TopicName};
use corelog_base::record::header::RecordBatchHeader;
use corelog_base::record::marker;
use corelog_base::record::records::Record;
use corelog_coordinator::WriteOutcome;
use corelog_coordinator::group::{
    CommitRequest, Coordinator, Effects, GroupAnswer, GroupError, GroupId, GroupRequest, GroupRules,
};
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLock;
use corelog_io::work_meter::spawn_metered;
use corelog_metadata::MetadataImage;

/// An operation on all groups yields to other tasks after this many groups.
const GROUPS_PER_SLICE: usize = 100;

type GroupCoordinator = Coordinator<ReplySlot<GroupReply>>;

type GroupEffects = Effects<ReplySlot<GroupReply>>;

pub struct HostedGroups {
    /// A reference to this value, for the tasks that run its background jobs (assignments and regex matches).
    this: Weak<Self>,
    /// Shared by the shard's group coordinators, so that their background jobs use only one blocking thread at a time.
    computations: Rc<FifoLock>,
    context: Rc<ShardContext>,
    cluster: Rc<ShardCluster>,
    tenure: Tenure,
    writer: StateWriter<LogWrite>,
    coordinator: RefCell<GroupCoordinator>,
    /// Set if the groups may still hold committed offsets of deleted topics, which must be removed.
    has_deletions: Cell<bool>,
    /// The writes to append at the end of this event-loop iteration.
    writes: RefCell<Vec<QueuedWrite>>,
    queued_requests: RefCell<QueuedRequests>,
    /// The number of `run_in_slices` calls in progress.
    sliced_count: Cell<usize>,
    usage: Usage,
}

impl HostedGroups {
    /// Creates the coordinator and starts its tasks. It serves at once if the partition's log is empty, and otherwise after `load`.
    pub fn start(
        context: &Rc<ShardContext>,
        intake: &Rc<Intake>,
        partition: &Rc<HostedPartition>,
        rules: GroupRules,
        cluster: &Rc<ShardCluster>,
        computations: &Rc<FifoLock>,
    ) -> Rc<Self> {
        let groups = Rc::new_cyclic(|this| Self {
            this: this.clone(),
            computations: computations.clone(),
            context: context.clone(),
            cluster: cluster.clone(),
            tenure: Tenure::new(context, partition),
            writer: StateWriter::new(intake),
            coordinator: RefCell::new(
                Coordinator::in_cluster(rules, cluster.clone())
                    .with_losses(cluster.known_losses().clone()),
            ),
            has_deletions: Cell::new(false),
            writes: RefCell::default(),
            queued_requests: RefCell::default(),
            sliced_count: Cell::new(0),
            usage: context.budgets().groups.usage(),
        });
        if !groups.is_loading() {
            groups.coordinator().loaded(context.clock().monotonic());
        }
        start_tasks(&groups);
        groups
    }

    pub fn is_loading(&self) -> bool {
        self.tenure.is_loading()
    }

    pub fn is_coordinating(&self) -> bool {
        self.tenure.check_serving().is_ok()
    }

    /// Direct access to the coordinator, for metrics and configs. A call that produces replies or writes (effects) must go through `run` instead.
    pub fn coordinator(&self) -> RefMut<'_, GroupCoordinator> {
        self.coordinator.borrow_mut()
    }

    /// Completes when the coordinator is serving or the load is abandoned. `image` is the metadata at the time of the election.
    pub async fn load(&self, loads: &FifoLock, image: &MetadataImage) {
        let replay =
            |header: &RecordBatchHeader, record: &Record<'_>| self.replay(header, record, image);
        let Some(load) = loader::load(self, loads, Counter::GroupRecordsSkipped, replay).await
        else {
            return;
        };
        let clock = self.context.clock();
        self.coordinator().loaded(clock.monotonic());
        // Check for offsets of deleted topics, because the previous coordinator may have stopped before it wrote their tombstones.
        self.has_deletions.set(true);
        self.delete_offsets_of_deleted_topics().await;
        // Start the session timeouts as late as possible, because heartbeats are rejected until the load ends.
        self.run_in_slices(Coordinator::begin_sessions).await;
        self.delete_offsets_of_deleted_topics().await;
        if !self.tenure.wants_load() {
            return;
        }
        self.tenure.begin_serving();
        let took = clock.monotonic().since(load.started);
        self.context
            .metrics()
            .record_latency(Latency::GroupLoad, took.as_nanos() as u64);
        let index = self.tenure.partition().id().partition;
        tracing::debug!(partition = %index, took_ms = took.as_millis() as u64, "loaded groups");
    }

    /// Applies one record of `__consumer_offsets` during the load. `image` resolves the topics of offsets that an older release stored without
    /// a topic id.
    fn replay(
        &self,
        header: &RecordBatchHeader,
        record: &Record<'_>,
        image: &MetadataImage,
    ) -> Result<(), Unreadable> {
        let key = record.key.ok_or(Unreadable::NoKey)?;
        if header.attributes.is_control() {
            if let Some(outcome) = marker::outcome_of(key) {
                self.coordinator().on_marker(header.producer_id, outcome);
            }
            return Ok(());
        }
        let producer = header
            .attributes
            .is_transactional()
            .then_some(header.producer_id);
        let topic_id =
            |name: &TopicName| topic_id_in(record.headers).or_else(|| topic_ids_of(image)(name));
        self.coordinator()
            .replay(producer, key, record.value, topic_id)?;
        Ok(())
    }

    /// Checks that all topics of an offset commit exist in a metadata image in which this coordinator's leader epoch is still current.
    fn check_topic_ids(&self, commit: &CommitRequest) -> Result<(), GroupError> {
        let image = self.tenure.current_image()?;
        let mut topic_ids = commit.offsets.iter().map(|offset| offset.topic_id);
        if topic_ids.any(|id| image.topic_by_id(id).is_none()) {
            // A topic was deleted after the request arrived. The client's retry looks the name up again.
            return Err(GroupError::CoordinatorLoading);
        }
        Ok(())
    }

    fn execute_for(
        &self,
        producer: Option<VerifiedProducer>,
        request: GroupRequest,
        slot: ReplySlot<GroupReply>,
    ) {
        if let GroupRequest::Commit(commit) = &request
            && let Err(error) = self.check_topic_ids(commit)
        {
            return self.context.router().fill(slot, Err(error));
        }
        // As for an offset commit, a share group request needs a metadata image in which this coordinator's leader epoch is still current,
        // because that image decides whether a topic exists.
        if matches!(request, GroupRequest::Share(..))
            && let Err(why) = self.tenure.current_image()
        {
            return self.context.router().fill(slot, Err(why.into()));
        }
        apply_late_appends(self);
        self.run_for(producer, |coordinator, now, wall| {
            coordinator.execute(request, slot, now, wall)
        });
    }

    /// Deletes the offsets of deleted topics: now, or at the end of the load.
    pub async fn on_topics_deleted(&self) {
        self.has_deletions.set(true);
        if !self.is_loading() {
            self.delete_offsets_of_deleted_topics().await;
        }
    }

    /// Deletes the offsets of deleted topics, including topics that are deleted while this runs.
    async fn delete_offsets_of_deleted_topics(&self) {
        while self.has_deletions.take() {
            self.run_in_slices(|coordinator, ids, now, wall| {
                // Get the current image for each slice of groups, because a topic may be created and get offset commits while this task yields.
                let image = self.context.committed_image();
                coordinator.forget_deleted_topics(ids, &topic_ids_of(&image), now, wall)
            })
            .await;
        }
    }

    /// Calls the group coordinator, unless it has resigned, and carries out the effects that it returns: replies, writes and the next deadline.
    fn run(
        &self,
        call: impl FnOnce(&mut GroupCoordinator, Monotonic, TimestampMs) -> GroupEffects,
    ) {
        self.run_for(None, call);
    }

    /// Like `run`. With a `producer`, the resulting writes belong to its transaction.
    fn run_for(
        &self,
        producer: Option<VerifiedProducer>,
        call: impl FnOnce(&mut GroupCoordinator, Monotonic, TimestampMs) -> GroupEffects,
    ) {
        if self.tenure.has_resigned() {
            return;
        }
        let (now, wall) = (
            self.context.clock().monotonic(),
            self.context.stamping_time(),
        );
        let others_bytes =
            self.usage.of_others_bytes() + self.context.budgets().transactions.bytes();
        let bytes_max = self
            .context
            .coordinator_bytes_max()
            .saturating_sub(others_bytes);
        self.coordinator().set_bytes_max(bytes_max);
        let effects = call(&mut self.coordinator(), now, wall);
        self.usage.set(self.coordinator().bytes());
        let metrics = self.context.metrics();
        metrics.count(Counter::GroupRebalances, effects.generation_count);
        for (slot, answer) in effects.answers {
            if let GroupAnswer::Commit(offsets) = &answer {
                metrics.count(
                    Counter::OffsetCommits,
                    offsets.iter().flatten().count() as u64,
                );
            }
            self.context.router().fill(slot, Ok(answer));
        }
        if !effects.writes.is_empty() {
            self.writes
                .borrow_mut()
                .extend(effects.writes.into_iter().map(|write| (write, producer)));
            self.writer.wake();
        }
        for job in effects.jobs {
            let this = self.this.upgrade().expect("the caller holds a reference");
            spawn_metered(this.run_job(job)).detach();
        }
        self.tenure.set_deadline(self.next_deadline());
    }

    /// Like `run`, for all groups. Yields to other tasks after every `GROUPS_PER_SLICE` groups.
    async fn run_in_slices(
        &self,
        call: impl Fn(&mut GroupCoordinator, &[GroupId], Monotonic, TimestampMs) -> GroupEffects,
    ) {
        self.sliced_count.update(|count| count + 1);
        let ids = self.coordinator().group_ids();
        for slice in ids.chunks(GROUPS_PER_SLICE) {
            self.run(|coordinator, now, wall| call(coordinator, slice, now, wall));
            executor::yield_if_needed().await;
        }
        self.sliced_count.update(|count| count - 1);
        self.writer.notify_settled();
    }

    /// Executes a request that is not a commit.
    fn execute_other(self: &Rc<Self>, request: GroupRequest, slot: ReplySlot<GroupReply>) {
        let unasked = self.unasked_partitions(&request);
        if !unasked.is_empty() {
            spawn_metered(self.clone().fetch_after_asking(unasked, request, slot)).detach();
            return;
        }
        if let Some(regex) = self.new_regex_in(&request) {
            spawn_metered(self.clone().execute_with_regex(regex, request, slot)).detach();
            return;
        }
        self.execute_for(None, request, slot);
    }
}

impl HostedCoordinator for HostedGroups {
    type Request = GroupRequest;
    type Answer = GroupAnswer;
    type Error = GroupError;
    type WriteId = LogWrite;

    fn tenure(&self) -> &Tenure {
        &self.tenure
    }

    fn on_batch_lost(&self, offset: Offset) {
        let replica = self.tenure.partition().replica();
        let transactions = replica.producers().transactions();
        self.coordinator()
            .settle_pending_offsets(|producer| transactions.outcome_at(producer, offset));
    }

    fn writer(&self) -> &StateWriter<LogWrite> {
        &self.writer
    }

    fn execute(self: &Rc<Self>, request: GroupRequest, slot: ReplySlot<GroupReply>) {
        if let GroupRequest::Commit(request) = request {
            return match request.transaction.clone() {
                Some(transaction) => {
                    executor::spawn_local(self.clone().commit_in(transaction, request, slot))
                        .detach()
                }
                None => self.commit(Commit {
                    request,
                    producer: None,
                    slot,
                }),
            };
        }
        if let Some(Queued::Other(request, slot)) =
            self.queue_after_commit(Queued::Other(request, slot))
        {
            self.execute_other(request, slot);
        }
    }

    fn take_batches(&self) -> Vec<StateBatch<LogWrite>> {
        batches_of(self.writes.take(), self.context.stamping_time())
    }

    fn has_unwritten(&self) -> bool {
        !self.writes.borrow().is_empty() || self.sliced_count.get() > 0
    }

    fn on_write(&self, write: LogWrite, outcome: WriteOutcome) {
        let write = match (write, outcome) {
            (LogWrite::Records(write), _) => write,
            (LogWrite::Marker(producer, ended), WriteOutcome::Committed) => {
                return self.coordinator().on_marker(producer, ended);
            }
            // Ignore a marker that failed or timed out: the transaction coordinator sends it again.
            (LogWrite::Marker(..), WriteOutcome::TimedOut(_) | WriteOutcome::Refused(_)) => return,
        };
        self.run(|coordinator, now, wall| match outcome {
            WriteOutcome::Committed => coordinator.on_committed(write, now, wall),
            WriteOutcome::TimedOut(why) => coordinator.on_timed_out(write, why, now, wall),
            WriteOutcome::Refused(why) => coordinator.on_refused(write, why, now, wall),
        });
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.coordinator().next_deadline()
    }

    fn tick(&self) {
        let judging = self.context.judging_time();
        let image = self.context.committed_image();
        self.run(|coordinator, now, wall| {
            coordinator.tick(now, wall, judging, &topic_ids_of(&image))
        });
    }

    fn stop(&self) {
        self.writes.take();
        self.usage.set(0);
        let answers = self.coordinator().stop();
        for (slot, answer) in answers {
            self.context.router().fill(slot, Ok(answer));
        }
    }
}

impl From<NotServing> for GroupError {
    fn from(why: NotServing) -> Self {
        match why {
            NotServing::Loading => Self::CoordinatorLoading,
            NotServing::NotCoordinator => Self::NotCoordinator,
        }
    }
}

fn topic_ids_of(image: &MetadataImage) -> impl Fn(&TopicName) -> Option<TopicId> {
    |name| image.topic(name.as_str()).map(|topic| topic.id)
}
