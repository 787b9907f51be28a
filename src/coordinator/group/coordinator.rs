//! The coordinator of all groups in one `__consumer_offsets` partition.

mod invariants;
mod jobs;
mod markers;

use std::rc::Rc;

use super::answer::{GroupAnswer, GroupError, ListedGroup};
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
use super::turn::Turn;
use super::write::{Effects, GroupWriteId, WriteRefused};
use corelog_base::metrics::GroupSample;
use corelog_base::model::limits::GROUP_BYTES_PER_PARTITION_MAX;
use corelog_base::model::{ProducerId, TimestampMs, TopicId, TopicName};
use corelog_io::clock::Monotonic;
use corelog_io::random::KeyedMap;

/// Groups of one partition of `__consumer_offsets`, those included that only hold offsets. At the limit a join to a new one:
/// GROUP_MAX_SIZE_REACHED, a commit to a new one: INVALID_COMMIT_OFFSET_SIZE.
pub const GROUPS_PER_PARTITION_MAX: usize = 10_000;

/// Groups that are looked through at a time for offsets that have expired.
const GROUPS_SWEPT_PER_TICK_MAX: usize = 100;

/// Timers of consumer group members that one tick handles, so that the loss of a large group does not stall the shard.
const CONSUMER_TIMERS_PER_TICK_MAX: usize = 200;

/// All groups of one partition of `__consumer_offsets`. `T` is where an answer goes; each one that came with a request is handed
/// back with its answer exactly once.
///
/// The life of one: `new`, `replay` of every record in the log's order, `loaded`, then `execute`, `tick` and the outcomes of writes in any
/// order, at last `stop`. Every write in `Effects` ends exactly once: with `on_confirmed` when the high watermark has passed its records,
/// or with `on_refused` if they were never appended. Writes are confirmed in the order of their ids. `on_timed_out` may come before
/// `on_confirmed`; it answers the clients and does not end the write.
///
/// The invariants, besides those of each group:
/// - The counts of bytes and members are those of the groups.
/// - The groups count every pending write, so that no group is removed before its write ends.
#[derive(Debug)]
pub struct Coordinator<T> {
    rules: GroupRules,
    /// Without it the coordinator keeps only classic groups.
    cluster: Option<Rc<dyn Cluster>>,
    last_job_id: JobId,
    groups: KeyedMap<GroupId, Group<T>>,
    timers: Timers,
    writes: PendingWrites<T>,
    open_transactions: OpenTransactions,
    sweep: Sweep,
    /// Of `groups`.
    bytes: usize,
    bytes_max: usize,
    member_count: usize,
}

/// What came of a record that was replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replayed {
    Applied,
    /// A record of a kind that this coordinator does not keep (that of a streams group, for example), by the version of its key.
    OtherKind(i16),
}

impl<T> Coordinator<T> {
    pub fn new(rules: GroupRules) -> Self {
        Self {
            rules,
            cluster: None,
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

    /// A coordinator that also keeps groups of the consumer protocol.
    #[doc(hidden)]
    pub fn in_cluster(rules: GroupRules, cluster: Rc<dyn Cluster>) -> Self {
        Self {
            cluster: Some(cluster),
            ..Self::new(rules)
        }
    }

    /// New settings. They count from the next request, and for sessions from the next join, on.
    pub fn set_rules(&mut self, rules: GroupRules) {
        self.rules = rules;
    }

    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    pub fn member_count(&self) -> usize {
        self.member_count
    }

    /// From now on the groups may take so much memory, where that is less than `GROUP_BYTES_PER_PARTITION_MAX`. What they take already stays.
    pub fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max.min(GROUP_BYTES_PER_PARTITION_MAX);
    }

    /// What the groups take in memory, roughly.
    pub fn bytes(&self) -> usize {
        self.bytes + self.open_transactions.bytes()
    }

    /// One record of the log, at the start. `value` is `None` for a tombstone. A bad record changes nothing. `topic_id` is asked for an
    /// offset whose value has none. `producer` is set in a transactional batch, whose offsets are pending until `on_marker`.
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
        if group.is_nothing() {
            self.groups.remove(&id);
        } else {
            self.bytes += group.bytes();
        }
    }

    /// Everything was replayed. What is left is to `begin_sessions` in every group.
    pub fn loaded(&mut self, now: Monotonic) {
        self.member_count = self.groups.values().map(Group::member_count).sum();
        self.sweep
            .put_off(now + self.rules.offsets_retention_check_interval);
    }

    pub fn sample(&self, id: &GroupId) -> Option<GroupSample> {
        self.groups.get(id).map(Group::sample)
    }

    pub fn group_ids(&self) -> Vec<GroupId> {
        self.groups.keys().cloned().collect()
    }

    /// The sessions of the members of `groups` begin anew.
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
                self.on_group(&id, now, wall, &mut effects, |group, turn| {
                    group.execute(turn, request, token);
                });
            }
            Ok(Admitted::Answered(answer)) => effects.answers.push((token, answer)),
            Err(error) => effects.answers.push((token, request.refused(error))),
        }
        effects
    }

    /// Whether the request goes to its group, which is made where a request may make one.
    fn admit(&mut self, request: &GroupRequest, now: Monotonic) -> Result<Admitted, GroupError> {
        check(request, &self.rules)?;
        let (id, if_missing) = match request {
            GroupRequest::List(request) => {
                return Ok(Admitted::Answered(GroupAnswer::List(self.list(request))));
            }
            GroupRequest::FetchOffsets(request) => {
                let offsets = match self.groups.get(&request.group) {
                    Some(group) => group.fetch(request),
                    None => Group::<T>::new(request.group.clone()).fetch(request),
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
            // Somebody who uses the group only to keep offsets makes it with the first.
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
            Some(group) if group.is_ending() => return Err(GroupError::CoordinatorLoading),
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
            self.sweep.hurry(now);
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

    /// Lets one group do something; what it then takes is counted, and if it is nothing any more it goes.
    fn on_group(
        &mut self,
        id: &GroupId,
        now: Monotonic,
        wall: TimestampMs,
        effects: &mut Effects<T>,
        change: impl FnOnce(&mut Group<T>, &mut Turn<'_, T>),
    ) {
        let Some(group) = self.groups.get_mut(id) else {
            return;
        };
        let bytes = group.bytes();
        let member_count = group.member_count();
        let mut turn = Turn {
            rules: &self.rules,
            cluster: self.cluster.as_deref(),
            last_job_id: &mut self.last_job_id,
            now,
            wall,
            timers: &mut self.timers,
            writes: &mut self.writes,
            effects,
            written: 0,
            is_logged: false,
        };
        change(group, &mut turn);
        let (written, is_logged) = (turn.written, turn.is_logged);
        group.count_writes(written, is_logged);
        self.bytes = self.bytes + group.bytes() - bytes;
        self.member_count = self.member_count + group.member_count() - member_count;
        if group.is_nothing() {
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

    /// What is due: sessions, rebalances, offsets that have expired or whose topic is deleted; how old an offset is goes by `judging`, the
    /// time without what the wall clock may have jumped ahead. To be called when `next_deadline` has come; earlier or more often does no harm.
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
                self.on_group(id, now, wall, &mut effects, |group, turn| {
                    group.on_consumer(turn, |consumer, turn| {
                        consumer.on_timeout(turn, member, timeout)
                    });
                });
            };
            match key {
                TimerKey::Session(id, member) => {
                    self.on_group(&id, now, wall, &mut effects, |group, turn| {
                        if let Some(classic) = group.classic() {
                            classic.on_session_end(turn, &member);
                        }
                    });
                }
                TimerKey::Rebalance(id) => {
                    self.on_group(&id, now, wall, &mut effects, |group, turn| {
                        if let Some(classic) = group.classic()
                            && classic.alarm_came(turn)
                        {
                            classic.on_alarm(turn);
                        }
                    });
                }
                TimerKey::ConsumerSession(id, member) => on_timeout(&id, member, Timeout::Session),
                TimerKey::ConsumerRebalance(id, member) => {
                    on_timeout(&id, member, Timeout::Rebalance)
                }
                TimerKey::ShareSession(id, member) => {
                    self.on_group(&id, now, wall, &mut effects, |group, turn| {
                        group.on_share(turn, |share, turn| share.on_session_alarm(turn, member));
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
            self.on_group(&id, now, wall, &mut effects, |group, turn| {
                group.expire(turn, judging);
                group.forget_deleted_topics(turn, topic_ids);
            });
        }
        effects
    }

    /// When `tick` has something to do. It may turn out to be nothing.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let sweep = self.sweep.next().filter(|_| !self.groups.is_empty());
        [self.timers.next(), sweep].into_iter().flatten().min()
    }

    /// The high watermark has passed the records of that write.
    pub fn on_confirmed(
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
            self.on_group(&id, now, wall, &mut effects, |group, turn| {
                group.on_confirmed(turn, awaited);
            });
        }
        effects
    }

    /// The records of that write are in the log, but the high watermark did not pass them in time. It still may.
    pub fn on_timed_out(
        &mut self,
        write: GroupWriteId,
        why: WriteRefused,
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        if let Some((id, awaited)) = self.writes.end(write) {
            self.on_group(&id, now, wall, &mut effects, |group, turn| {
                let left = group.on_timed_out(turn, awaited, why);
                turn.writes.resume(write, id.clone(), left);
            });
        }
        effects
    }

    /// The records of that write will never be in the log.
    pub fn on_refused(
        &mut self,
        write: GroupWriteId,
        why: WriteRefused,
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        if let Some((id, awaited)) = self.writes.end(write) {
            self.on_group(&id, now, wall, &mut effects, |group, turn| {
                group.on_refused(turn, awaited, why);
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
            self.on_group(id, now, wall, &mut effects, |group, turn| {
                group.forget_deleted_topics(turn, topic_ids);
            });
        }
        effects
    }

    /// This is not the coordinator any more: everybody who waits is told so.
    pub fn stop(&mut self) -> Vec<(T, GroupAnswer)> {
        let mut answers: Vec<_> = self.writes.drain().filter_map(Awaited::stopped).collect();
        for group in self.groups.values_mut() {
            answers.extend(group.stop());
        }
        answers
    }
}

/// Where a request goes.
enum Admitted {
    ToGroup(GroupId),
    Answered(GroupAnswer),
}
