//! The members and the rebalance state of a group: the state machine of the classic protocol, as Kafka's coordinator runs it.
//!
//! `join` admits members, `rebalance` waits for them and starts a generation, `sync` distributes the generation's assignments, and
//! `session` removes members. Every transition is a method in this module or one of those four, and takes the current `CallContext` as an
//! argument.

mod invariants;
mod join;
mod rebalance;
mod session;
mod sync;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::answer::{DescribedGroup, DescribedMember, GroupAnswer, GroupError, JoinedMember};
use super::call_context::CallContext;
use super::embedded_protocol::{CONSUMER, subscribed_topics};
use super::id::{Generation, GroupId, InstanceId, MemberId};
use super::member::{Member, Protocols, millis};
use super::members::Members;
use super::pending_writes::Awaited;
use super::record::{GroupValue, MemberValue, encode_group_key};
use super::request::GroupRequest;
use super::state::GroupState;
use super::timers::{Alarm, TimerKey};
use super::write::GroupRecord;
use corelog_base::model::{TimestampMs, TopicName};
use rebalance::InitialDelay;

/// The invariants:
/// - An `Empty` group has no members. A `CompletingRebalance` or `Stable` group has some.
/// - `PreparingRebalance` has a deadline, unless the group is suspended for a protocol conversion. Only that state has an initial rebalance delay.
/// - An assignment is being stored, or a SyncGroup waits, only in `CompletingRebalance`. No JoinGroup waits in that state.
/// - The group expects SyncGroup only from members.
#[derive(Debug)]
pub struct Membership<T> {
    group: GroupId,
    state: GroupState,
    generation: Generation,
    /// `None` until the group has had a member.
    protocol_type: Option<Arc<str>>,
    /// The assignor of this generation.
    protocol: Option<Arc<str>>,
    /// The wall clock time of the last state change. `NONE` if the group was loaded from an old record without this field.
    state_time: TimestampMs,
    members: Members<T>,
    /// Member ids assigned with MEMBER_ID_REQUIRED whose clients have not joined again yet. Each id expires after its session timeout.
    pending_member_ids: BTreeMap<MemberId, Alarm>,
    /// The members that have not sent SyncGroup in this generation.
    unsynced: BTreeSet<MemberId>,
    /// Whether the group leader's assignment is being written to `__consumer_offsets`.
    is_storing: bool,
    /// The deadline for the members' JoinGroup or SyncGroup requests, depending on the state.
    alarm: Alarm,
    /// Set while the rebalance of a previously empty group waits for more members.
    initial: Option<InitialDelay>,
    /// The topics that any member subscribes to. `None` if the subscriptions are unknown.
    subscribed: Option<BTreeSet<TopicName>>,
    /// The group was restored from the record written when a KIP-848 consumer group was converted to a classic group. That record's assignments
    /// are incomplete, so `resume` starts a rebalance.
    is_downgraded: bool,
}

impl<T> Membership<T> {
    pub fn new(group: GroupId) -> Self {
        Self {
            group,
            state: GroupState::Empty,
            generation: Generation::BEFORE_FIRST,
            protocol_type: None,
            protocol: None,
            state_time: TimestampMs::NONE,
            members: Members::default(),
            pending_member_ids: BTreeMap::new(),
            unsynced: BTreeSet::new(),
            is_storing: false,
            alarm: Alarm::default(),
            initial: None,
            subscribed: None,
            is_downgraded: false,
        }
    }

    /// Builds the group from its record in the log. The group is `Stable` or `Empty`.
    pub fn restored(group: GroupId, value: &GroupValue<'_>) -> Self {
        let mut membership = Self::new(group);
        membership.generation = value.generation;
        membership.state_time = value.state_time;
        membership.protocol_type = Some(value.protocol_type)
            .filter(|name| !name.is_empty())
            .map(Into::into);
        membership.protocol = value.protocol.map(Into::into);
        for stored in &value.members {
            let id = MemberId::new(stored.member);
            // If the record lists a member id or an instance id twice, the later entry wins.
            membership.members.remove(&id);
            let instance = stored.instance.map(InstanceId::new);
            if let Some(holder) = instance
                .as_ref()
                .and_then(|instance| membership.members.with_instance(instance).cloned())
            {
                membership.members.remove(&holder);
            }
            membership.members.insert(Member {
                id,
                instance,
                client_id: stored.client_id.into(),
                client_host: stored.client_host.into(),
                session_timeout_ms: stored.session_timeout_ms,
                rebalance_timeout_ms: stored.rebalance_timeout_ms,
                protocols: Protocols::chosen(
                    value.protocol.unwrap_or_default(),
                    stored.subscription,
                ),
                assignment: Bytes::copy_from_slice(stored.assignment),
                is_new: false,
                joining: None,
                syncing: None,
                session: Alarm::default(),
            });
        }
        let leader = value.leader.map(MemberId::new);
        if let Some(leader) = leader.filter(|leader| membership.members.contains(leader)) {
            membership.members.set_leader(&leader);
        }
        if !membership.members.is_empty() {
            membership.state = GroupState::Stable;
            membership.is_downgraded = value.leader.is_none();
        }
        membership.subscribed = membership.find_subscribed();
        membership
    }

    /// Starts the group's timers after it was loaded, converted from another protocol, or suspended. Each member gets a full session timeout to
    /// send a heartbeat.
    pub fn resume(&mut self, context: &mut CallContext<'_, T>) {
        for id in self.members.ids() {
            self.touch(context, &id);
        }
        if self.state == GroupState::PreparingRebalance {
            self.set_alarm(context, self.rebalance_timeout());
        }
        if std::mem::take(&mut self.is_downgraded) || self.members.len() > context.rules.max_size {
            self.rebalance(context);
        }
    }

    /// Pauses the group before a conversion to another protocol: stops all timers, and fails pending JoinGroup and SyncGroup requests with
    /// REBALANCE_IN_PROGRESS. A rebalance in progress starts over in `resume`.
    pub fn suspend(&mut self, context: &mut CallContext<'_, T>) {
        self.clear_pending_member_ids(context);
        if self.state == GroupState::CompletingRebalance {
            self.fail_syncs(context, GroupError::RebalanceInProgress);
            self.enter(context, GroupState::PreparingRebalance);
        }
        for id in self.members.ids() {
            let joining = self.members.update(&id, |member| {
                let key = || TimerKey::Session(self.group.clone(), id.clone());
                context.timers.cancel(&mut member.session, key);
                member.joining.take()
            });
            if let Some(token) = joining.flatten() {
                context.refuse_join(token, GroupError::RebalanceInProgress, id);
            }
        }
        self.cancel_alarm(context);
        self.initial = None;
        self.unsynced.clear();
    }

    /// Handles JoinGroup, SyncGroup, Heartbeat and LeaveGroup.
    pub fn execute(&mut self, context: &mut CallContext<'_, T>, request: GroupRequest, token: T) {
        let answer = match &request {
            GroupRequest::Join(request) => return self.join(context, request, token),
            GroupRequest::Sync(request) => return self.sync(context, request, token),
            GroupRequest::Heartbeat(request) => {
                GroupAnswer::Heartbeat(self.heartbeat(context, request))
            }
            GroupRequest::Leave(request) => {
                GroupAnswer::Leave(Ok(self.leave(context, &request.members)))
            }
            other => other.refused(GroupError::GroupNotFound),
        };
        context.answer(token, answer);
    }

    pub fn generation(&self) -> Generation {
        self.generation
    }

    pub fn members(&self) -> impl Iterator<Item = &Member<T>> {
        self.members.iter()
    }

    pub fn group(&self) -> &GroupId {
        &self.group
    }

    pub fn state(&self) -> GroupState {
        self.state
    }

    pub fn state_time(&self) -> TimestampMs {
        self.state_time
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Whether the group is `Empty`, and no client is about to join with a member id that it got from MEMBER_ID_REQUIRED.
    pub fn is_deserted(&self) -> bool {
        self.members.is_empty()
            && self.pending_member_ids.is_empty()
            && self.state == GroupState::Empty
    }

    /// Whether the group has only ever been used to store offsets (a simple consumer group in Kafka).
    pub fn is_simple(&self) -> bool {
        self.protocol_type.is_none()
    }

    pub fn is_consumer_type(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// Whether any member subscribes to `topic`. If the subscriptions are unknown, returns true if the group's protocol type is `consumer`.
    pub fn is_subscribed(&self, topic: &TopicName) -> bool {
        match &self.subscribed {
            Some(topics) => topics.contains(topic),
            None => self.is_consumer_type(),
        }
    }

    pub fn subscribed_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.subscribed.iter().flatten()
    }

    /// Whether the subscribed topics of all members are known.
    pub fn knows_subscriptions(&self) -> bool {
        self.subscribed.is_some()
    }

    /// The estimated memory use of the members and the pending member ids.
    pub fn bytes(&self) -> usize {
        const PENDING_ID_BYTES: usize = 192;
        self.members.bytes() + self.pending_member_ids.len() * PENDING_ID_BYTES
    }

    pub fn protocol_type(&self) -> Arc<str> {
        self.protocol_type.clone().unwrap_or_else(|| "".into())
    }

    fn protocol_name(&self) -> Arc<str> {
        self.protocol.clone().unwrap_or_else(|| "".into())
    }

    /// Whether the rebalance waits for this member.
    fn is_blocking(&self, member: &Member<T>) -> bool {
        if self.state == GroupState::CompletingRebalance {
            return self.members.is_leader(&member.id) && !self.is_storing;
        }
        self.state == GroupState::PreparingRebalance && member.joining.is_none()
    }

    /// The instance id or else the member id of each member that holds up the rebalance.
    pub fn blocking_members(&self) -> impl Iterator<Item = &str> {
        let members = self
            .members
            .iter()
            .take_while(|_| self.state != GroupState::Stable);
        members
            .filter(|member| self.is_blocking(member))
            .map(|member| {
                member
                    .instance
                    .as_ref()
                    .map_or(member.id.as_str(), InstanceId::as_str)
            })
    }

    pub fn describe(&self) -> DescribedGroup {
        let shown = self
            .protocol
            .clone()
            .filter(|_| self.state == GroupState::Stable);
        let members = self.members.iter().map(|member| DescribedMember {
            member: member.id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: shown
                .as_deref()
                .map(|protocol| member.protocols.metadata(protocol))
                .unwrap_or_default(),
            assignment: shown
                .as_ref()
                .map(|_| member.assignment.clone())
                .unwrap_or_default(),
            is_blocking: self.is_blocking(member),
        });
        DescribedGroup {
            group: self.group.clone(),
            state: self.state,
            protocol_type: self.protocol_type(),
            members: members.collect(),
            protocol_name: shown.unwrap_or_else(|| "".into()),
        }
    }

    /// Checks that a client may commit offsets (KIP-211, KIP-345). A client that is not a member, such as a tool, may commit only while
    /// the group is empty. A member's accepted commit counts as a heartbeat.
    pub fn check_commit(
        &mut self,
        context: &mut CallContext<'_, T>,
        generation: Generation,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), GroupError> {
        let is_member = generation.0 >= 0 || !member.is_unknown() || instance.is_some();
        if generation.0 < 0 && self.state == GroupState::Empty {
            return Ok(());
        }
        if !is_member {
            return Err(GroupError::UnknownMember);
        }
        self.members.check(member, instance)?;
        if generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        if self.state == GroupState::CompletingRebalance {
            // The member knows the new generation but not its assignment, so it must send SyncGroup first.
            return Err(GroupError::RebalanceInProgress);
        }
        self.touch(context, member);
        Ok(())
    }

    /// Checks a TxnOffsetCommit (KIP-447). One that names a member must come from the current generation. Producers that name no member are fenced
    /// by their producer epoch alone. A rebalance in progress is no reason to refuse, and the commit does not count as a heartbeat.
    pub fn check_transactional_commit(
        &self,
        generation: Generation,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), GroupError> {
        let is_member = generation.0 >= 0 || !member.is_unknown() || instance.is_some();
        if !is_member || generation.0 < 0 && self.state == GroupState::Empty {
            return Ok(());
        }
        self.members.check(member, instance)?;
        if generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        Ok(())
    }

    /// Fails every pending JoinGroup and SyncGroup with NOT_COORDINATOR.
    pub fn stop(&mut self) -> Vec<(T, GroupAnswer)> {
        let mut answers = Vec::new();
        for id in self.members.ids() {
            let waiting = self
                .members
                .update(&id, |member| (member.joining.take(), member.syncing.take()));
            let (joining, syncing) = waiting.unwrap_or_default();
            let error = GroupError::NotCoordinator;
            answers.extend(joining.map(|token| (token, refused_join(error, id.clone()))));
            answers.extend(syncing.map(|token| (token, GroupAnswer::Sync(Err(error)))));
        }
        answers
    }

    fn enter(&mut self, context: &CallContext<'_, T>, state: GroupState) {
        self.state = state;
        self.state_time = context.wall;
    }

    /// Restarts the member's session timeout. Called after a request from the member or a response to it.
    fn touch(&mut self, context: &mut CallContext<'_, T>, id: &MemberId) {
        let group = &self.group;
        if let Some(member) = self.members.session_mut(id) {
            let due = context.now + member.session_timeout();
            let key = || TimerKey::Session(group.clone(), id.clone());
            context.timers.set(&mut member.session, due, key);
        }
    }

    fn set_alarm(&mut self, context: &mut CallContext<'_, T>, after: std::time::Duration) {
        let key = || TimerKey::Rebalance(self.group.clone());
        context
            .timers
            .set(&mut self.alarm, context.now + after, key);
    }

    fn cancel_alarm(&mut self, context: &mut CallContext<'_, T>) {
        let key = || TimerKey::Rebalance(self.group.clone());
        context.timers.cancel(&mut self.alarm, key);
    }

    /// All members, each with its metadata for the chosen protocol.
    fn joined_members(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol_name();
        let members = self.members.iter().map(|member| JoinedMember {
            member: member.id.clone(),
            instance: member.instance.clone(),
            metadata: member.protocols.metadata(&protocol),
        });
        members.collect()
    }

    fn find_subscribed(&self) -> Option<BTreeSet<TopicName>> {
        if self.members.is_empty() {
            return self.protocol_type.as_ref().map(|_| BTreeSet::new());
        }
        let protocol = self
            .protocol
            .as_deref()
            .filter(|_| self.is_consumer_type())?;
        let mut topics = BTreeSet::new();
        for member in self.members.iter() {
            topics.extend(subscribed_topics(&member.protocols.metadata(protocol))?);
        }
        Some(topics)
    }

    /// Writes the group's current state, with no client waiting. Does nothing during a rebalance, because the rebalance ends with a write.
    pub fn write_metadata(&self, context: &mut CallContext<'_, T>) {
        if matches!(self.state, GroupState::Empty | GroupState::Stable) {
            let record = self.record(context, None);
            context.write(&self.group, vec![record], Awaited::Metadata);
        }
    }

    /// Builds the group metadata record. If `assignments` is `None`, the record has the members' current assignments.
    fn record(
        &self,
        context: &CallContext<'_, T>,
        assignments: Option<&BTreeMap<MemberId, Bytes>>,
    ) -> GroupRecord {
        let protocol = self.protocol_name();
        let metadata: Vec<Bytes> = self
            .members
            .iter()
            .map(|member| member.protocols.metadata(&protocol))
            .collect();
        let members = self.members.iter().zip(&metadata);
        let members = members.map(|(member, metadata)| MemberValue {
            member: member.id.as_str(),
            instance: member.instance.as_ref().map(InstanceId::as_str),
            client_id: &member.client_id,
            client_host: &member.client_host,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout_ms,
            subscription: metadata,
            assignment: match assignments {
                Some(assignments) => assignments
                    .get(&member.id)
                    .map(|assignment| &assignment[..])
                    .unwrap_or_default(),
                None => &member.assignment,
            },
        });
        let value = GroupValue {
            protocol_type: self.protocol_type.as_deref().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.as_deref(),
            leader: self.members.leader().map(MemberId::as_str),
            state_time: match self.state {
                GroupState::Empty => self.state_time,
                _ => context.wall,
            },
            members: members.collect(),
        };
        GroupRecord {
            key: encode_group_key(&self.group),
            value: Some(value.encode()),
            topic_id: None,
        }
    }

    fn rebalance_timeout(&self) -> std::time::Duration {
        // A client may send a timeout of 0 or less, but the other members still need time to rejoin.
        millis(self.members.rebalance_timeout_ms().max(1))
    }
}

fn refused_join(error: GroupError, member: MemberId) -> GroupAnswer {
    GroupAnswer::Join(Err(super::answer::JoinRefused { error, member }))
}
