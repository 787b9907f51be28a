//! Handles JoinGroup: decides whether a member is admitted, which member id it gets, and whether the join triggers a rebalance.

use super::{Membership, refused_join};
use crate::group::answer::{GroupAnswer, GroupError};
use crate::group::call_context::CallContext;
use crate::group::embedded_protocol::subscribed_topics;
use crate::group::id::MemberId;
use crate::group::member::{Member, Protocols, millis};
use crate::group::pending_writes::{Awaited, Takeover};
use crate::group::request::JoinRequest;
use crate::group::state::GroupState;
use crate::group::timers::{Alarm, TimerKey};
use crate::group::write::WriteRefused;
use corelog_base::model::limits::PENDING_MEMBER_IDS_PER_GROUP_MAX;

/// How long a new member may wait for its first rebalance, as in Kafka. The coordinator cannot tell whether such a client is still alive.
/// After this time the join fails with UNKNOWN_MEMBER_ID, and the client may join again.
const NEW_MEMBER_JOIN_MS_MAX: u64 = 300_000;

impl<T> Membership<T> {
    /// Handles a JoinGroup that has already passed the checks that do not depend on the group.
    pub fn join(&mut self, context: &mut CallContext<'_, T>, request: &JoinRequest, token: T) {
        if !self.has_room_for(context, &request.member) {
            let unknown = MemberId::new("");
            self.forget_member(context, &request.member);
            context.refuse_join(token, GroupError::GroupFull, unknown);
            return self.complete_if_all_joined(context);
        }
        if !self.supports_protocols(request) {
            let error = GroupError::InconsistentProtocol;
            return context.refuse_join(token, error, request.member.clone());
        }
        match request.member.is_unknown() {
            true => self.join_new(context, request, token),
            false => self.join_known(context, request, token),
        }
    }

    /// Estimates the additional memory that the join needs.
    pub fn join_growth(&self, request: &JoinRequest) -> usize {
        let wanted = Protocols::bytes_wanted(&request.protocols);
        match self.members.get(&request.member) {
            Some(member) => wanted.saturating_sub(member.protocols.bytes()),
            None => wanted + Member::<T>::FIXED_BYTES,
        }
    }

    /// Whether `group.max.size` allows this member to join. During the join phase, only members that have already rejoined count. So if the
    /// limit was lowered, the last members to rejoin are removed.
    fn has_room_for(&self, context: &CallContext<'_, T>, member: &MemberId) -> bool {
        let max = context.rules.max_size;
        match self.state {
            GroupState::Empty
            | GroupState::Dead
            | GroupState::Assigning
            | GroupState::Reconciling => true,
            GroupState::PreparingRebalance => {
                let known = self.members.get(member);
                known.is_some_and(|known| known.joining.is_some())
                    || self.members.joining_count() < max
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                self.members.contains(member) || self.members.len() < max
            }
        }
    }

    fn supports_protocols(&self, request: &JoinRequest) -> bool {
        if self.members.is_empty() {
            return !request.protocol_type.is_empty() && !request.protocols.is_empty();
        }
        let names = request.protocols.iter();
        self.protocol_type.as_deref() == Some(&request.protocol_type)
            && self
                .members
                .all_have_any(names.map(|protocol| &*protocol.name))
    }

    fn join_new(&mut self, context: &mut CallContext<'_, T>, request: &JoinRequest, token: T) {
        let id = request.new_member_id();
        let Some(instance) = &request.instance else {
            return match request.member_id_required {
                true => self.require_member_id(context, request, id, token),
                false => self.add(context, request, id, token),
            };
        };
        match self.members.with_instance(instance).cloned() {
            Some(old) => self.take_over(context, request, &old, id, token),
            None => self.add(context, request, id, token),
        }
    }

    /// Assigns a member id with which the client must join again. A client that times out and retries is then not added twice (KIP-394).
    fn require_member_id(
        &mut self,
        context: &mut CallContext<'_, T>,
        request: &JoinRequest,
        id: MemberId,
        token: T,
    ) {
        if self.pending_member_ids.len() >= PENDING_MEMBER_IDS_PER_GROUP_MAX {
            return context.refuse_join(token, GroupError::GroupFull, MemberId::new(""));
        }
        let mut session = Alarm::default();
        let due = context.now + millis(request.session_timeout_ms);
        let key = || TimerKey::Session(self.group.clone(), id.clone());
        context.timers.set(&mut session, due, key);
        self.pending_member_ids.insert(id.clone(), session);
        context.refuse_join(token, GroupError::MemberIdRequired, id);
    }

    fn add(
        &mut self,
        context: &mut CallContext<'_, T>,
        request: &JoinRequest,
        id: MemberId,
        token: T,
    ) {
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type.as_str().into());
        }
        self.note_new_member();
        let mut member = Member::new(id.clone(), request);
        member.joining = Some(token);
        // The coordinator cannot tell whether a waiting client is alive, so the wait is limited. A live client retries.
        let due = context.now + std::time::Duration::from_millis(NEW_MEMBER_JOIN_MS_MAX);
        let key = || TimerKey::Session(self.group.clone(), id.clone());
        context.timers.set(&mut member.session, due, key);
        self.members.insert(member);
        self.rebalance(context);
    }

    fn join_known(&mut self, context: &mut CallContext<'_, T>, request: &JoinRequest, token: T) {
        let id = &request.member;
        // Only dynamic members get an id through MEMBER_ID_REQUIRED.
        if request.instance.is_none()
            && let Some(mut session) = self.pending_member_ids.remove(id)
        {
            let key = || TimerKey::Session(self.group.clone(), id.clone());
            context.timers.cancel(&mut session, key);
            return self.add(context, request, id.clone(), token);
        }
        if let Err(error) = self.members.check(id, request.instance.as_ref()) {
            return context.refuse_join(token, error, id.clone());
        }
        let member = self.members.get(id).expect("it was just checked");
        let is_same = member.protocols.same_as(&request.protocols);
        let is_leader = self.members.is_leader(id);
        match self.state {
            GroupState::PreparingRebalance => self.rejoin(context, request, token),
            // The member has lost its JoinGroup response, so send the response again.
            GroupState::CompletingRebalance if is_same => {
                let members = match is_leader {
                    true => self.joined_members(),
                    false => Vec::new(),
                };
                let answer = self.joined(id.clone(), members, false);
                context.answer(token, answer);
            }
            // A non-leader with unchanged metadata needs no rebalance. A JoinGroup from the group leader always starts one, because rejoining is how
            // the leader asks for a new assignment when topic metadata changes.
            GroupState::Stable if is_same && !is_leader => {
                let answer = self.joined(id.clone(), Vec::new(), false);
                context.answer(token, answer);
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                self.rejoin(context, request, token);
            }
            GroupState::Empty
            | GroupState::Dead
            | GroupState::Assigning
            | GroupState::Reconciling => {
                context.refuse_join(token, GroupError::UnknownMember, id.clone());
            }
        }
    }

    fn rejoin(&mut self, context: &mut CallContext<'_, T>, request: &JoinRequest, token: T) {
        self.renew(context, &request.member, request, token);
        self.rebalance(context);
    }

    /// Updates the member from `request`, and holds the JoinGroup for a later response. Fails an earlier pending JoinGroup, which the client has
    /// abandoned.
    fn renew(
        &mut self,
        context: &mut CallContext<'_, T>,
        id: &MemberId,
        request: &JoinRequest,
        token: T,
    ) {
        let waited = self.members.update(id, |member| {
            member.protocols = Protocols::new(&request.protocols);
            member.session_timeout_ms = request.session_timeout_ms;
            member.rebalance_timeout_ms = request.rebalance_timeout_ms;
            member.joining.replace(token)
        });
        if let Some(token) = waited.flatten() {
            context.refuse_join(token, GroupError::RebalanceInProgress, id.clone());
        }
    }

    /// Lets a returning static member take over its previous state under a new member id. Any client that still uses the old id is fenced.
    fn take_over(
        &mut self,
        context: &mut CallContext<'_, T>,
        request: &JoinRequest,
        old_id: &MemberId,
        id: MemberId,
        token: T,
    ) {
        let old_leader = self.members.leader().cloned();
        let old = self
            .members
            .get(old_id)
            .expect("an instance id belongs to a member");
        let old_topics = self.topics_of(&old.protocols);
        let takeover = Takeover {
            generation: self.generation,
            member: id.clone(),
            can_skip_assignment: request.can_skip_assignment,
            old_leader,
            old_member: old_id.clone(),
            old_protocols: old.protocols.clone(),
            old_session_timeout_ms: old.session_timeout_ms,
            old_rebalance_timeout_ms: old.rebalance_timeout_ms,
        };
        self.replace_id(context, old_id, id.clone());
        self.renew(context, &id, request, token);
        // A returning static member is not new, so `NEW_MEMBER_JOIN_MS_MAX` does not apply, even if it has never completed a rebalance.
        self.members.update(&id, |member| member.is_new = false);
        self.touch(context, &id);
        let renewed = self.members.get(&id).expect("it was just renamed");
        let skips_rebalance = self.state == GroupState::Stable
            && self.members.choose_protocol() == self.protocol
            && self.topics_of(&renewed.protocols) == old_topics;
        if skips_rebalance {
            let record = self.record(context, None);
            context.write(&self.group, vec![record], Awaited::Takeover(takeover));
        } else {
            self.rebalance(context);
        }
    }

    /// The topics that a member subscribes to. `None` if the group's protocol type is not `consumer` or the subscription cannot be decoded.
    fn topics_of(
        &self,
        protocols: &Protocols,
    ) -> Option<std::collections::BTreeSet<corelog_base::model::TopicName>> {
        let protocol = self
            .protocol
            .as_deref()
            .filter(|_| self.is_consumer_type())?;
        subscribed_topics(&protocols.metadata(protocol))
    }

    fn replace_id(&mut self, context: &mut CallContext<'_, T>, old: &MemberId, new: MemberId) {
        let group = self.group.clone();
        let waited = self.members.update(old, |member| {
            let key = || TimerKey::Session(group, old.clone());
            context.timers.cancel(&mut member.session, key);
            (member.joining.take(), member.syncing.take())
        });
        let (joining, syncing) = waited.unwrap_or_default();
        let error = GroupError::FencedInstance;
        if let Some(token) = joining {
            context.answer(token, refused_join(error, old.clone()));
        }
        if let Some(token) = syncing {
            context.answer(token, GroupAnswer::Sync(Err(error)));
        }
        if self.unsynced.remove(old) {
            self.unsynced.insert(new.clone());
        }
        self.members.rename(old, new);
    }

    /// Answers a returning static member's JoinGroup once the group record with its new member id is committed to `__consumer_offsets`. If a
    /// rebalance has begun meanwhile, that rebalance answers the JoinGroup instead.
    pub fn on_takeover_committed(&mut self, context: &mut CallContext<'_, T>, takeover: Takeover) {
        let Some(token) = self.take_pending_join(&takeover) else {
            return;
        };
        let id = &takeover.member;
        let is_leader = self.members.is_leader(id);
        let skips = takeover.can_skip_assignment && is_leader;
        let members = match skips {
            true => self.joined_members(),
            false => Vec::new(),
        };
        let mut answer = self.joined(id.clone(), members, skips);
        if let (GroupAnswer::Join(Ok(joined)), false) = (&mut answer, takeover.can_skip_assignment)
        {
            // A client without KIP-814's `skip_assignment` would compute a new assignment if it were named as leader. So report the old leader id.
            joined.leader = takeover.old_leader.unwrap_or_else(|| joined.leader.clone());
        }
        context.answer(token, answer);
        self.touch(context, id);
    }

    /// Fails a returning static member's JoinGroup because the record with its new member id was appended but not committed in time. The member
    /// keeps the new id, to match the log, and its client joins again.
    pub fn on_takeover_timed_out(
        &mut self,
        context: &mut CallContext<'_, T>,
        takeover: &Takeover,
        why: WriteRefused,
    ) {
        if let Some(token) = self.take_pending_join(takeover) {
            context.refuse_join(token, why.error(), MemberId::new(""));
            self.touch(context, &takeover.member);
        }
    }

    /// Fails a returning static member's JoinGroup because the record with its new member id will never be written. Restores the old member id.
    pub fn on_takeover_refused(
        &mut self,
        context: &mut CallContext<'_, T>,
        takeover: Takeover,
        why: WriteRefused,
    ) {
        let Some(token) = self.take_pending_join(&takeover) else {
            return;
        };
        context.refuse_join(token, why.error(), MemberId::new(""));
        self.replace_id(context, &takeover.member, takeover.old_member.clone());
        self.members.update(&takeover.old_member, |member| {
            member.protocols = takeover.old_protocols;
            member.session_timeout_ms = takeover.old_session_timeout_ms;
            member.rebalance_timeout_ms = takeover.old_rebalance_timeout_ms;
        });
        self.touch(context, &takeover.old_member);
    }

    /// Removes and returns the JoinGroup of a returning static member, which waits for its new member id to be written to `__consumer_offsets`.
    /// Returns `None` if a rebalance has begun since.
    fn take_pending_join(&mut self, takeover: &Takeover) -> Option<T> {
        if self.state != GroupState::Stable || self.generation != takeover.generation {
            return None;
        }
        let joining = self
            .members
            .update(&takeover.member, |member| member.joining.take());
        joining.flatten()
    }
}
