//! Runs the coordinator of one partition of the offsets topic, for one leader epoch. It carries out the effects of each call to the
//! coordinator: it sends responses to pending requests, appends records to the log, and sets the timer to the next deadline.
//!
//! An appended batch is applied when the high watermark passes it, even if its clients got an error. The next coordinator loads the same
//! batches, so a failover changes nothing that clients have read.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use crate::group::{
    CommitRequest, Coordinator, Effects, GroupAnswer, GroupError, GroupId, GroupRequest,
    GroupRules, GroupWrite, GroupWriteId, WriteRefused,
};
use crate::io::clock::Monotonic;
use crate::io::event::{Event, Signal};
use crate::io::executor;
use crate::io::planted::Planted;
use crate::io::turns::Turns;
use crate::metadata::MetadataImage;
use crate::metrics::{Counter, Latency};
use crate::model::{TimestampMs, TopicId, TopicName};
use crate::record::InvalidBatch;
use crate::shard::call::Call;
use crate::shard::command::{AppendReply, GroupReply, PartitionError};
use crate::shard::context::ShardContext;
use crate::shard::groups::batch::GroupBatch;
use crate::shard::groups::late_appends::{LateAppend, LateAppends};
use crate::shard::groups::loader::Loader;
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::hosted::token::AppendReceipt;
use crate::shard::reply_group::ReplySlot;
use crate::shard::write::intake::Intake;

/// The shortest wait of the timer of groups' deadlines.
const GROUP_TICK_MIN_MS: u64 = 1;

/// Groups that a change of all of them takes at a time; between these others may run.
const GROUPS_PER_SLICE: usize = 100;

/// A coordinator, with what this product hands back to those who wait.
pub type HostedCoordinator = Coordinator<ReplySlot<GroupReply>>;

type GroupEffects = Effects<ReplySlot<GroupReply>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Loading,
    Serving,
    /// For good: the next leader has another coordinator.
    Resigned,
}

/// A batch of the coordinator on its way to the disk.
struct OwnAppend {
    writes: Vec<GroupWriteId>,
    size_bytes: usize,
    receipt: AppendReceipt,
    done: Call<Vec<AppendReply>>,
}

pub struct HostedGroups {
    context: Rc<ShardContext>,
    intake: Rc<Intake>,
    partition: Rc<HostedPartition>,
    coordinator: RefCell<HostedCoordinator>,
    phase: Cell<Phase>,
    /// The groups may hold offsets of deleted topics.
    has_deletions: Cell<bool>,
    /// To be appended at the end of this turn.
    writes: RefCell<Vec<GroupWrite>>,
    has_writes: Signal,
    /// Appended and not yet confirmed, in the log's order.
    appends: RefCell<VecDeque<OwnAppend>>,
    is_confirming: Cell<bool>,
    /// In the log before all of `appends`.
    late: RefCell<LateAppends>,
    is_awaiting_late: Cell<bool>,
    /// Changes of all groups that are under way, some groups at a time.
    sliced_count: Cell<usize>,
    /// The last append was confirmed, a change of all groups has ended, or it has resigned.
    settled: Event,
    /// The deadline that the timer is set to.
    timer: Cell<Option<Monotonic>>,
    /// There may be an earlier one.
    earlier: Signal,
}

impl HostedGroups {
    /// Serves at once if the log is empty, else after `load`.
    pub fn start(
        context: &Rc<ShardContext>,
        intake: &Rc<Intake>,
        partition: &Rc<HostedPartition>,
        rules: GroupRules,
    ) -> Rc<Self> {
        let groups = Rc::new(Self {
            context: context.clone(),
            intake: intake.clone(),
            partition: partition.clone(),
            coordinator: RefCell::new(Coordinator::new(rules)),
            phase: Cell::new(Phase::Loading),
            has_deletions: Cell::new(false),
            writes: RefCell::default(),
            has_writes: Signal::new(),
            appends: RefCell::default(),
            is_confirming: Cell::new(false),
            late: RefCell::default(),
            is_awaiting_late: Cell::new(false),
            sliced_count: Cell::new(0),
            settled: Event::new(),
            timer: Cell::new(None),
            earlier: Signal::new(),
        });
        let replica = partition.replica.borrow();
        if replica.log().start() == replica.log().end().offset {
            groups.coordinator().loaded(context.clock().monotonic());
            groups.phase.set(Phase::Serving);
        }
        drop(replica);
        executor::spawn_local(groups.clone().append_writes()).detach();
        executor::spawn_local(groups.clone().keep_deadlines()).detach();
        groups
    }

    pub fn is_loading(&self) -> bool {
        self.phase.get() == Phase::Loading
    }

    pub fn is_coordinating(&self) -> bool {
        self.phase.get() == Phase::Serving && self.partition.may_coordinate(&self.context)
    }

    /// For figures and settings, which have no effects to pass on.
    pub fn coordinator(&self) -> RefMut<'_, HostedCoordinator> {
        self.coordinator.borrow_mut()
    }

    /// Completes when it serves, or never will. It reads in its turn of `loads`. `image` is the metadata at the election.
    pub async fn load(&self, loads: &Turns, image: &MetadataImage) {
        // The coordinator before may have appended what is not confirmed yet, and will be.
        let end = self.partition.replica.borrow().log().end().offset;
        let is_confirmed = |it: &HostedPartition| it.replica.borrow().high_watermark() >= end;
        let waited = self
            .partition
            .until(|it| is_confirmed(it) || !self.is_loading())
            .await;
        if waited.is_err() && self.partition.replication.is_replicated() {
            return self.resign();
        }
        let turn = loads.take().await;
        let clock = self.context.clock();
        let started = clock.monotonic();
        let is_wanted = || self.is_loading() && !self.context.is_stopping();
        let topic_ids = topic_ids_of(image);
        let _turn = Loader::new(
            &self.context,
            &self.partition,
            &self.coordinator,
            &topic_ids,
        )
        .replay_log(loads, turn, is_wanted)
        .await;
        if !is_wanted() {
            return;
        }
        self.coordinator().loaded(clock.monotonic());
        // The last coordinator may have stopped before it wrote the tombstones for a deleted topic.
        self.has_deletions.set(true);
        self.forget_what_was_deleted().await;
        // Late, since no heartbeat is taken before the end.
        self.run_in_slices(Coordinator::begin_sessions).await;
        self.forget_what_was_deleted().await;
        if !is_wanted() {
            return;
        }
        self.phase.set(Phase::Serving);
        self.earlier.raise();
        let took = clock.monotonic().since(started);
        self.context
            .metrics()
            .record_latency(Latency::GroupLoad, took.as_nanos() as u64);
        let index = self.partition.partition.partition;
        tracing::debug!(partition = %index, took_ms = took.as_millis() as u64, "loaded groups");
    }

    pub fn execute(&self, request: GroupRequest, slot: ReplySlot<GroupReply>) {
        match self.phase.get() {
            // Another coordinator may have taken later commits.
            Phase::Serving if !self.partition.may_coordinate(&self.context) => self
                .context
                .router()
                .fill(slot, Err(GroupError::NotCoordinator)),
            Phase::Serving => {
                if let GroupRequest::Commit(commit) = &request
                    && let Err(error) = self.check_topic_ids(commit)
                {
                    return self.context.router().fill(slot, Err(error));
                }
                self.apply_late_appends();
                self.run(|it, now, wall| it.execute(request, slot, now, wall));
            }
            Phase::Loading => self
                .context
                .router()
                .fill(slot, Err(GroupError::CoordinatorLoading)),
            Phase::Resigned => self
                .context
                .router()
                .fill(slot, Err(GroupError::NotCoordinator)),
        }
    }

    /// A commit is accepted only if one image has both its topics and this leader epoch. Every later coordinator has a later image, so a
    /// topic id that is missing there was deleted, and is not just unknown yet.
    fn check_topic_ids(&self, commit: &CommitRequest) -> Result<(), GroupError> {
        let image = self.context.committed_image();
        let state = image.partition(self.partition.partition);
        if state.map(|state| state.leader_epoch) != self.partition.leader_epoch().ok() {
            return Err(GroupError::NotCoordinator);
        }
        let mut topic_ids = commit.offsets.iter().map(|offset| offset.topic_id);
        if topic_ids.any(|id| image.topic_by_id(id).is_none()) {
            // A topic was deleted after the request arrived. The client's retry looks the name up again.
            return Err(GroupError::CoordinatorLoading);
        }
        Ok(())
    }

    /// Deletes the offsets of deleted topics: now, or at the end of the load.
    pub async fn on_topics_deleted(&self) {
        self.has_deletions.set(true);
        if !self.is_loading() {
            self.forget_what_was_deleted().await;
        }
    }

    /// Completes when everything that the coordinator had to write is confirmed or refused.
    pub async fn settle(&self) {
        while !self.writes.borrow().is_empty()
            || self.is_confirming.get()
            || self.sliced_count.get() > 0
        {
            self.settled.wait().await;
        }
    }

    /// Everybody who waits is told NOT_COORDINATOR, nothing more is appended, and its tasks end.
    pub fn resign(&self) {
        self.phase.set(Phase::Resigned);
        self.writes.take();
        let answers = self.coordinator().stop();
        for (slot, answer) in answers {
            self.context.router().fill(slot, Ok(answer));
        }
        self.has_writes.raise();
        self.earlier.raise();
        self.settled.notify();
        self.partition.changes.notify();
    }

    /// Nothing is left to forget when it completes.
    async fn forget_what_was_deleted(&self) {
        while self.has_deletions.take() {
            self.run_in_slices(|coordinator, ids, now, wall| {
                // Between two slices a topic may be created and get commits, so each slice needs the current image.
                let image = self.context.committed_image();
                coordinator.forget_deleted_topics(ids, &topic_ids_of(&image), now, wall)
            })
            .await;
        }
    }

    /// Calls the coordinator, unless it has resigned, and passes on what comes of it.
    fn run(
        &self,
        call: impl FnOnce(&mut HostedCoordinator, Monotonic, TimestampMs) -> GroupEffects,
    ) {
        if self.phase.get() == Phase::Resigned {
            return;
        }
        let (now, wall) = (
            self.context.clock().monotonic(),
            self.context.stamping_time(),
        );
        let effects = call(&mut self.coordinator(), now, wall);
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
            self.writes.borrow_mut().extend(effects.writes);
            self.has_writes.raise();
        }
        if let Some(deadline) = self.deadline()
            && self.timer.get().is_none_or(|timer| deadline < timer)
        {
            self.earlier.raise();
        }
    }

    /// The same for all groups, some at a time, between which others run.
    async fn run_in_slices(
        &self,
        call: impl Fn(&mut HostedCoordinator, &[GroupId], Monotonic, TimestampMs) -> GroupEffects,
    ) {
        self.sliced_count.update(|count| count + 1);
        let ids = self.coordinator().group_ids();
        for slice in ids.chunks(GROUPS_PER_SLICE) {
            self.run(|it, now, wall| call(it, slice, now, wall));
            executor::yield_if_needed().await;
        }
        self.sliced_count.update(|count| count - 1);
        self.settled.notify();
    }

    fn deadline(&self) -> Option<Monotonic> {
        let is_serving = self.phase.get() == Phase::Serving && !self.context.is_stopping();
        self.coordinator().next_deadline().filter(|_| is_serving)
    }

    /// Lets the coordinator do what is due, when it is.
    async fn keep_deadlines(self: Rc<Self>) {
        let clock = self.context.clock();
        while self.phase.get() != Phase::Resigned {
            self.timer.set(self.deadline());
            match self.timer.get() {
                None => self.earlier.wait().await,
                Some(deadline) => {
                    let wait = deadline
                        .since(clock.monotonic())
                        .max(Duration::from_millis(GROUP_TICK_MIN_MS));
                    // Either way the deadline is looked at anew.
                    let _ = executor::timeout(wait, self.earlier.wait()).await;
                }
            }
            if self.deadline().is_some_and(|it| it <= clock.monotonic()) {
                let judging = self.context.judging_time();
                let image = self.context.committed_image();
                self.run(|it, now, wall| it.tick(now, wall, judging, &topic_ids_of(&image)));
            }
        }
    }

    /// At the end of each turn, appends what the coordinator has to write.
    async fn append_writes(self: Rc<Self>) {
        while self.phase.get() != Phase::Resigned {
            self.has_writes.wait().await;
            for batch in GroupBatch::all_of(self.writes.take(), self.context.clock().now()) {
                let (records, writes) = batch.build();
                if self.late.borrow().is_full() {
                    self.refuse(writes, WriteRefused::Unavailable);
                    continue;
                }
                let (size_bytes, receipt) = (records.len(), AppendReceipt::default());
                let done = self
                    .intake
                    .append_own(&self.partition, records, receipt.clone());
                self.appends.borrow_mut().push_back(OwnAppend {
                    writes,
                    size_bytes,
                    receipt,
                    done,
                });
            }
            if !self.is_confirming.replace(true) {
                executor::spawn_local(self.clone().confirm_writes()).detach();
            }
        }
    }

    /// Tells the coordinator of its writes, one batch after the other, until none is left.
    async fn confirm_writes(self: Rc<Self>) {
        let next = || self.appends.borrow_mut().pop_front();
        while let Some(append) = next() {
            let failure = if Planted::CommitBeforeWrite.is_here() {
                None
            } else {
                append.done.await.remove(0).err()
            };
            if self.phase.get() == Phase::Resigned {
                continue;
            }
            let Some(error) = failure else {
                self.apply_late_appends();
                self.confirm(append.writes);
                continue;
            };
            let (topic, index) = (&self.partition.topic, self.partition.partition.partition);
            match append.receipt.get() {
                Some(base_offset) if !Planted::TimedOutGroupWriteDropped.is_here() => {
                    tracing::warn!(%topic, partition = %index, %error, "group records were not committed in time; they take effect if the high watermark passes them");
                    let late = LateAppend {
                        base_offset,
                        size_bytes: append.size_bytes,
                        writes: append.writes,
                    };
                    self.time_out(late, refusal(&error));
                }
                _ => {
                    tracing::warn!(%topic, partition = %index, %error, "cannot write group records");
                    self.refuse(append.writes, refusal(&error));
                }
            }
        }
        self.is_confirming.set(false);
        self.settled.notify();
    }

    fn confirm(&self, writes: Vec<GroupWriteId>) {
        for write in writes {
            self.run(|coordinator, now, wall| coordinator.on_confirmed(write, now, wall));
        }
    }

    fn refuse(&self, writes: Vec<GroupWriteId>, why: WriteRefused) {
        for write in writes {
            self.run(|coordinator, now, wall| coordinator.on_refused(write, why, now, wall));
        }
    }

    /// Fails the clients of a batch that is in the log, and keeps its writes until the high watermark passes it.
    fn time_out(self: &Rc<Self>, append: LateAppend, why: WriteRefused) {
        for &write in &append.writes {
            self.run(|coordinator, now, wall| coordinator.on_timed_out(write, why, now, wall));
        }
        self.late.borrow_mut().push(append);
        if !self.is_awaiting_late.replace(true) {
            executor::spawn_local(self.clone().await_late_appends()).detach();
        }
    }

    async fn await_late_appends(self: Rc<Self>) {
        let first_offset = || self.late.borrow().first_offset();
        let has_resigned = || self.phase.get() == Phase::Resigned;
        while let Some(offset) = first_offset() {
            let waited = self
                .partition
                .until(|partition| {
                    partition.replica.borrow().high_watermark() > offset || has_resigned()
                })
                .await;
            if waited.is_err() || has_resigned() {
                break;
            }
            self.apply_late_appends();
        }
        self.is_awaiting_late.set(false);
    }

    /// Applies the timed-out batches that the high watermark has passed.
    fn apply_late_appends(&self) {
        let high_watermark = self.partition.replica.borrow().high_watermark();
        let next = || self.late.borrow_mut().pop_below(high_watermark);
        while let Some(append) = next() {
            self.confirm(append.writes);
        }
    }
}

fn topic_ids_of(image: &MetadataImage) -> impl Fn(&TopicName) -> Option<TopicId> {
    |name| image.topic(name.as_str()).map(|topic| topic.id)
}

fn refusal(error: &PartitionError) -> WriteRefused {
    match error {
        PartitionError::InvalidBatch(InvalidBatch::TooLarge { .. }) => WriteRefused::TooLarge,
        PartitionError::NotOpened(_)
        | PartitionError::NoRoom(_)
        | PartitionError::DiskFull(_)
        | PartitionError::Shortage(_)
        | PartitionError::InvalidBatch(_)
        | PartitionError::Producer(_)
        | PartitionError::Unverified(_)
        | PartitionError::NotEnoughReplicas { .. }
        | PartitionError::NotEnoughReplicasAfterAppend
        | PartitionError::TimedOut
        | PartitionError::OffsetNotAvailable
        | PartitionError::Read(_)
        | PartitionError::Checkpoint(_) => WriteRefused::Unavailable,
        PartitionError::Unknown(_)
        | PartitionError::NotLeader
        | PartitionError::FencedLeaderEpoch { .. }
        | PartitionError::UnknownLeaderEpoch { .. }
        | PartitionError::OffsetOutOfRange { .. }
        | PartitionError::OnlyCompacted
        | PartitionError::LogDirOffline(_)
        | PartitionError::Stopping => WriteRefused::NotCoordinator,
    }
}
