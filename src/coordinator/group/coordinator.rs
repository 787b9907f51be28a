//! The coordinator of all groups in one `__consumer_offsets` partition.

mod invariants;
mod jobs;
mod losses;
mod markers;

pub use losses::LossReports;

use std::rc::Rc;

use super::answer::{GroupAnswer, GroupError, ListedGroup};
use super::call_context::CallContext;
use super::check::check;
use super::classic::Membership;
use super::cluster::Cluster;
use super::consumer::Timeout;
use super::group_offsets::{StoredOffset, TopicIds};
use super::id::{GroupId, MemberEpoch, MemberId};
use super::job::JobId;
use super::one_group::Group;
use super::open_transactions::OpenTransactions;
use super::pending_writes::{Awaited, PendingWrites};
use super::record::{
    BadRecord, GroupValue, OffsetValue, RecordKey, decode_entry, decode_share_entry,
};
use super::request::{
    DeleteOffsetsRequest, GroupRequest, HeartbeatRequest, LeaveRequest, ListRequest, SyncRequest,
};
use super::rules::GroupRules;
use super::share_messages::ShareRequest;
use super::sweep::Sweep;
use super::timers::{TimerKey, Timers};
use super::write::{Effects, GroupWriteId, WriteRefused};
use corelog_base::metrics::GroupSample;
use corelog_base::model::limits::GROUP_BYTES_PER_PARTITION_MAX;
use corelog_base::model::{ProducerId, TimestampMs, TopicId, TopicName};
use corelog_io::clock::Monotonic;
use corelog_io::random::KeyedMap;

/// The maximum number of groups in one `__consumer_offsets` partition, including groups that only hold offsets. At the limit, a join to a
/// new group gets GROUP_MAX_SIZE_REACHED, and a commit to a new group gets INVALID_COMMIT_OFFSET_SIZE.
pub const GROUPS_PER_PARTITION_MAX: usize = 10_000;

/// The maximum number of groups that one call of `tick` scans for expired offsets.
const GROUPS_SWEPT_PER_TICK_MAX: usize = 100;

/// The maximum number of consumer group member timeouts that one tick handles, so that a large group that times out does not stall the shard.
const CONSUMER_TIMERS_PER_TICK_MAX: usize = 200;

/// All groups of one `__consumer_offsets` partition. `T` is a token that identifies a pending request. The coordinator returns each token
/// exactly once, together with the response.
///
/// The order of calls: `new`, `replay` of every record in log order, `loaded`, then `execute`, `tick` and the write outcomes in any order,
/// and last `stop`. Every write in `Effects` ends exactly once: with `on_committed` when the high watermark has passed its records, or
/// with `on_refused` if they were never appended. Writes are committed in the order of their ids. `on_timed_out` may come before
/// `on_committed`. It fails the waiting requests but does not end the write.
///
/// The invariants, besides those of each group:
/// - `bytes` and `member_count` equal the sums over all groups.
/// - Every write in flight is counted by its group, so that no group is removed before its write ends.
#[derive(Debug)]
pub struct Coordinator<T> {
    rules: GroupRules,
    /// If `None`, the coordinator supports only classic groups.
    cluster: Option<Rc<dyn Cluster>>,
    /// If `None`, OffsetFetch returns all offsets as they were committed.
    losses: Option<Rc<dyn LossReports>>,
    last_job_id: JobId,
    groups: KeyedMap<GroupId, Group<T>>,
    timers: Timers,
    writes: PendingWrites<T>,
    open_transactions: OpenTransactions,
    sweep: Sweep,
    /// The estimated memory use of `groups`.
    bytes: usize,
    bytes_max: usize,
    member_count: usize,
}

/// The result of replaying one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replayed {
    Applied,
    /// The record has a type that this coordinator does not support, such as a streams group record. Holds the version of the key.
    OtherKind(i16),
}

impl<T> Coordinator<T> {
    pub fn new(rules: GroupRules) -> Self {
        Self {
            rules,
            cluster: None,
            losses: None,
            last_job_id: JobId::default(),
            groups: KeyedMap::default(),
            timers: Timers::default(),
            writes: PendingWrites::default(),
            open_transactions: OpenTransactions::default(),
            sweep: Sweep::default(),
            bytes: 0,
            bytes_max: GROUP_BYTES_PER_PARTITION_MAX,
            member_count: 0,
        }
    }

    /// Creates a coordinator that also supports groups of the consumer protocol (KIP-848), which need the cluster metadata.
    pub fn in_cluster(rules: GroupRules, cluster: Rc<dyn Cluster>) -> Self {
        Self {
            cluster: Some(cluster),
            ..Self::new(rules)
        }
    }

    /// Replaces the configs. They apply from the next request. Session timeout limits apply from each member's next join.
    pub fn set_rules(&mut self, rules: GroupRules) {
        self.rules = rules;
    }

    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    pub fn member_count(&self) -> usize {
        self.member_count
    }

    /// Sets the memory limit of the groups, capped at `GROUP_BYTES_PER_PARTITION_MAX`. Lowering it below the current use removes no group.
    pub fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max.min(GROUP_BYTES_PER_PARTITION_MAX);
    }

    /// The estimated memory use of all groups.
    pub fn bytes(&self) -> usize {
        self.bytes + self.open_transactions.bytes()
    }

    /// Applies one record while the log is loaded. `value` is `None` for a tombstone. A bad record changes nothing. `topic_id` looks up the id for an
    /// offset record that has none. `producer` is set for a record of a transactional batch, whose offsets are pending until `on_marker`.
    pub fn replay(
        &mut self,
        producer: Option<ProducerId>,
        key: &[u8],
        value: Option<&[u8]>,
        topic_id: impl FnOnce(&TopicName) -> Option<TopicId>,
    ) -> Result<Replayed, BadRecord> {
        match RecordKey::decode(key)? {
            RecordKey::Offset {
                group,
                topic,
                partition,
            } => {
                let stored = value.map(OffsetValue::decode).transpose()?;
                let mut stored = stored.as_ref().map(StoredOffset::of);
                if let Some(stored) = &mut stored
                    && stored.topic_id == TopicId::ZERO
                {
                    stored.topic_id = topic_id(&topic).unwrap_or(TopicId::ZERO);
                }
                if let Some(producer) = producer {
                    self.open_transactions
                        .add(producer, &group, &topic, partition);
                }
                self.apply_to(group, |group| {
                    group.restore_offset(&topic, partition, stored, producer);
                });
            }
            RecordKey::Group(id) => {
                let value = value.map(GroupValue::decode).transpose()?;
                let membership = value.map(|value| Membership::restored(id.clone(), &value));
                self.apply_to(id, |group| group.restore_classic(membership));
            }
            RecordKey::Other(kind) => {
                let decoded = self
                    .cluster
                    .as_ref()
                    .map(|_| decode_share_entry(key, value));
                if let Some((id, entry)) = decoded.transpose()?.flatten() {
                    self.apply_to(id, |group| group.restore_share(entry));
                    return Ok(Replayed::Applied);
                }
                let decoded = self.cluster.as_ref().map(|_| decode_entry(key, value));
                let Some((id, entry)) = decoded.transpose()?.flatten() else {
                    return Ok(Replayed::OtherKind(kind));
                };
                self.apply_to(id, |group| group.restore_consumer(entry));
            }
        }
        Ok(Replayed::Applied)
    }

    /// Applies a record of the log to its group, which is created or removed as needed.
    fn apply_to(&mut self, id: GroupId, change: impl FnOnce(&mut Group<T>)) {
        let group = self.groups.entry(id.clone()).or_insert_with(|| {
            let group = Group::new(id.clone());
            self.bytes += group.bytes();
            group
        });
        self.bytes -= group.bytes();
        change(group);
        if group.has_no_state() {
            self.groups.remove(&id);
        } else {
            self.bytes += group.bytes();
        }
    }

    /// Ends the replay. The caller must then call `begin_sessions` for every group.
    pub fn loaded(&mut self, now: Monotonic) {
        self.member_count = self.groups.values().map(Group::member_count).sum();
        self.sweep
            .postpone(now + self.rules.offsets_retention_check_interval);
    }

    pub fn sample(&self, id: &GroupId) -> Option<GroupSample> {
        self.groups.get(id).map(Group::sample)
    }

    pub fn group_ids(&self) -> Vec<GroupId> {
        self.groups.keys().cloned().collect()
    }

    /// Restarts the session timeout of every member of `groups`.
    pub fn begin_sessions(
        &mut self,
        groups: &[GroupId],
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        for id in groups {
            self.on_group(id, now, wall, &mut effects, Group::begin_sessions);
        }
        effects
    }

    pub fn execute(
        &mut self,
        request: GroupRequest,
        token: T,
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        match self.admit(&request, now) {
            Ok(Admitted::ToGroup(id)) => {
                self.on_group(&id, now, wall, &mut effects, |group, context| {
                    group.execute(context, request, token);
                });
            }
            Ok(Admitted::Answered(answer)) => effects.answers.push((token, answer)),
            Err(error) => effects.answers.push((token, request.refused(error))),
        }
        effects
    }

    /// Validates the request, and either answers it directly or routes it to its group. Creates the group if the request may do so.
    fn admit(&mut self, request: &GroupRequest, now: Monotonic) -> Result<Admitted, GroupError> {
        check(request, &self.rules)?;
        let (id, if_missing) = match request {
            GroupRequest::List(request) => {
                return Ok(Admitted::Answered(GroupAnswer::List(self.list(request))));
            }
            GroupRequest::FetchOffsets(request) => {
                let offsets = match self.groups.get(&request.group) {
                    Some(group) => group.fetch(request, self.losses.as_deref()),
                    None => Group::<T>::new(request.group.clone())
                        .fetch(request, self.losses.as_deref()),
                };
                return Ok(Admitted::Answered(GroupAnswer::FetchOffsets(offsets)));
            }
            GroupRequest::Describe(id) => {
                let group = self.groups.get(id).ok_or(GroupError::GroupNotFound)?;
                return Ok(Admitted::Answered(GroupAnswer::Describe(group.describe())));
            }
            GroupRequest::ConsumerHeartbeat(_) | GroupRequest::Share(..)
                if self.cluster.is_none() =>
            {
                return Err(GroupError::CoordinatorNotAvailable);
            }
            GroupRequest::ConsumerHeartbeat(request) if request.epoch == MemberEpoch::JOIN => {
                (&request.group, Ok(()))
            }
            GroupRequest::ConsumerHeartbeat(request) => {
                (&request.group, Err(GroupError::GroupNotFound))
            }
            GroupRequest::Share(group, request) => match &**request {
                ShareRequest::Heartbeat(request) if request.epoch == MemberEpoch::JOIN => {
                    (group, Ok(()))
                }
                ShareRequest::AlterOffsets(_) => (group, Ok(())),
                _ => (group, Err(GroupError::GroupNotFound)),
            },
            GroupRequest::Join(request) => (
                &request.group,
                match request.member.is_unknown() {
                    true => Ok(()),
                    false => Err(GroupError::UnknownMember),
                },
            ),
            // A client that only stores offsets in the group creates the group with its first commit.
            GroupRequest::Commit(request) => (
                &request.group,
                if request.generation.0 < 0 {
                    Ok(())
                } else if request.supports_member_epoch && request.transaction.is_none() {
                    Err(GroupError::GroupNotFound)
                } else {
                    Err(GroupError::IllegalGeneration)
                },
            ),
            GroupRequest::Sync(SyncRequest { group, .. })
            | GroupRequest::Heartbeat(HeartbeatRequest { group, .. })
            | GroupRequest::Leave(LeaveRequest { group, .. }) => {
                (group, Err(GroupError::UnknownMember))
            }
            GroupRequest::DeleteOffsets(DeleteOffsetsRequest { group, .. })
            | GroupRequest::ConsumerDescribe(group)
            | GroupRequest::DeleteGroup(group) => (group, Err(GroupError::GroupNotFound)),
        };
        let is_new = match self.groups.get(id) {
            Some(group) if group.is_deleting() => return Err(GroupError::CoordinatorLoading),
            Some(_) => false,
            None => {
                if_missing?;
                true
            }
        };
        let group = self.groups.get(id);
        let growth = match group {
            Some(group) => group.growth(request),
            None => Group::<T>::new(id.clone()).growth(request),
        };
        let is_full = growth > 0 && self.bytes() + growth > self.bytes_max;
        if is_full || (is_new && self.groups.len() >= GROUPS_PER_PARTITION_MAX) {
            self.sweep.bring_forward(now);
            return Err(match request {
                GroupRequest::Commit(_) => GroupError::CommitTooLarge,
                _ => GroupError::GroupFull,
            });
        }
        if is_new {
            let group = Group::new(id.clone());
            self.bytes += group.bytes();
            self.groups.insert(id.clone(), group);
        }
        Ok(Admitted::ToGroup(id.clone()))
    }

    /// Runs `change` on one group and updates the memory and member counts. Removes the group if it has no state left.
    fn on_group(
        &mut self,
        id: &GroupId,
        now: Monotonic,
        wall: TimestampMs,
        effects: &mut Effects<T>,
        change: impl FnOnce(&mut Group<T>, &mut CallContext<'_, T>),
    ) {
        let room_bytes = self.bytes_max.saturating_sub(self.bytes());
        let Some(group) = self.groups.get_mut(id) else {
            return;
        };
        let bytes = group.bytes();
        let member_count = group.member_count();
        let mut context = CallContext {
            rules: &self.rules,
            cluster: self.cluster.as_deref(),
            losses: self.losses.as_deref(),
            last_job_id: &mut self.last_job_id,
            now,
            wall,
            timers: &mut self.timers,
            writes: &mut self.writes,
            effects,
            room_bytes,
            written: 0,
            is_logged: false,
        };
        change(group, &mut context);
        let (written, is_logged) = (context.written, context.is_logged);
        group.count_writes(written, is_logged);
        self.bytes = self.bytes + group.bytes() - bytes;
        self.member_count = self.member_count + group.member_count() - member_count;
        if group.has_no_state() {
            self.bytes -= group.bytes();
            self.groups.remove(id);
        }
        self.assert_invariants(id);
    }

    fn list(&self, request: &ListRequest) -> Vec<ListedGroup> {
        let asked = |state| match &request.states {
            Some(states) => states.contains(&state),
            None => true,
        };
        let listed = self.groups.values().map(Group::listed);
        listed.filter(|group| asked(group.state)).collect()
    }

    /// Handles expired session and rebalance timeouts, and deletes offsets that have expired or whose topic is deleted. Call this at `next_deadline`.
    /// Extra calls are harmless. `judging` is the current time for computing an offset's age. It ignores forward jumps of the wall clock, so that a
    /// wrong clock does not expire offsets early.
    pub fn tick(
        &mut self,
        now: Monotonic,
        wall: TimestampMs,
        judging: TimestampMs,
        topic_ids: TopicIds<'_>,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        let mut consumer_timer_count = 0;
        while consumer_timer_count < CONSUMER_TIMERS_PER_TICK_MAX
            && let Some(key) = self.timers.pop(now)
        {
            let mut on_timeout = |id: &GroupId, member: MemberId, timeout| {
                consumer_timer_count += 1;
                self.on_group(id, now, wall, &mut effects, |group, context| {
                    group.on_consumer(context, |consumer, context| {
                        consumer.on_timeout(context, member, timeout)
                    });
                });
            };
            match key {
                TimerKey::Session(id, member) => {
                    self.on_group(&id, now, wall, &mut effects, |group, context| {
                        if let Some(classic) = group.classic() {
                            classic.on_session_end(context, &member);
                        }
                    });
                }
                TimerKey::Rebalance(id) => {
                    self.on_group(&id, now, wall, &mut effects, |group, context| {
                        if let Some(classic) = group.classic()
                            && classic.take_due_alarm(context)
                        {
                            classic.on_alarm(context);
                        }
                    });
                }
                TimerKey::ConsumerSession(id, member) => on_timeout(&id, member, Timeout::Session),
                TimerKey::ConsumerRebalance(id, member) => {
                    on_timeout(&id, member, Timeout::Rebalance)
                }
                TimerKey::ShareSession(id, member) => {
                    self.on_group(&id, now, wall, &mut effects, |group, context| {
                        group.on_share(context, |share, context| {
                            share.on_session_alarm(context, member)
                        });
                    });
                }
                TimerKey::Rewrite(id) => {
                    self.on_group(&id, now, wall, &mut effects, Group::on_rewrite_alarm);
                }
            }
        }
        let again = now + self.rules.offsets_retention_check_interval;
        if self.sweep.is_due(now) {
            self.sweep.begin(now, again, self.groups.keys().cloned());
        }
        for id in self.sweep.take(GROUPS_SWEPT_PER_TICK_MAX) {
            self.on_group(&id, now, wall, &mut effects, |group, context| {
                group.expire(context, judging);
                group.forget_deleted_topics(context, topic_ids);
            });
        }
        effects
    }

    /// When to call `tick` next. That call may find nothing to do.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let sweep = self.sweep.next().filter(|_| !self.groups.is_empty());
        [self.timers.next(), sweep].into_iter().flatten().min()
    }

    /// Reports that the high watermark has passed the records of `write`.
    pub fn on_committed(
        &mut self,
        write: GroupWriteId,
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        if let Some((id, awaited)) = self.writes.end(write) {
            if let Awaited::Commit {
                offsets,
                producer: Some(producer),
                ..
            } = &awaited
            {
                for offset in offsets {
                    self.open_transactions
                        .add(*producer, &id, &offset.topic, offset.partition);
                }
            }
            self.on_group(&id, now, wall, &mut effects, |group, context| {
                group.on_committed(context, awaited);
            });
        }
        effects
    }

    /// Reports that the records of `write` are in the log, but were not committed in time. They may still be committed later.
    pub fn on_timed_out(
        &mut self,
        write: GroupWriteId,
        why: WriteRefused,
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        if let Some((id, awaited)) = self.writes.end(write) {
            self.on_group(&id, now, wall, &mut effects, |group, context| {
                let left = group.on_timed_out(context, awaited, why);
                context.writes.resume(write, id.clone(), left);
            });
        }
        effects
    }

    /// Reports that the records of `write` will never be in the log.
    pub fn on_refused(
        &mut self,
        write: GroupWriteId,
        why: WriteRefused,
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        if let Some((id, awaited)) = self.writes.end(write) {
            self.on_group(&id, now, wall, &mut effects, |group, context| {
                group.on_refused(context, awaited, why);
            });
        }
        effects
    }

    /// Deletes the offsets of `groups` that were committed for a topic id that no longer exists.
    pub fn forget_deleted_topics(
        &mut self,
        groups: &[GroupId],
        topic_ids: TopicIds<'_>,
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        for id in groups {
            self.on_group(id, now, wall, &mut effects, |group, context| {
                group.forget_deleted_topics(context, topic_ids);
            });
        }
        effects
    }

    /// Resigns as coordinator. Returns a NOT_COORDINATOR response for every pending request.
    pub fn stop(&mut self) -> Vec<(T, GroupAnswer)> {
        let mut answers: Vec<_> = self.writes.drain().filter_map(Awaited::stopped).collect();
        for group in self.groups.values_mut() {
            answers.extend(group.stop());
        }
        answers
    }
}

/// Whether a request still has to run on its group, or already has its response.
enum Admitted {
    ToGroup(GroupId),
    Answered(GroupAnswer),
}
