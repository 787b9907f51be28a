//! Handles Heartbeat, LeaveGroup and session timeouts.

use super::{Membership, refused_join};
use crate::group::answer::{GroupAnswer, GroupError};
use crate::group::call_context::CallContext;
use crate::group::id::MemberId;
use crate::group::request::{HeartbeatRequest, LeavingMember};
use crate::group::state::GroupState;
use crate::group::timers::TimerKey;

impl<T> Membership<T> {
    pub fn heartbeat(
        &mut self,
        context: &mut CallContext<'_, T>,
        request: &HeartbeatRequest,
    ) -> Result<(), GroupError> {
        self.members
            .check(&request.member, request.instance.as_ref())?;
        if request.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        self.touch(context, &request.member);
        match self.state {
            GroupState::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Handles LeaveGroup and returns one result per member, in request order. All removals together cause at most one rebalance.
    pub fn leave(
        &mut self,
        context: &mut CallContext<'_, T>,
        leaving: &[LeavingMember],
    ) -> Vec<Result<(), GroupError>> {
        let count = self.members.len();
        let results = leaving
            .iter()
            .map(|leaving| self.leave_one(context, leaving))
            .collect();
        match self.members.len() < count {
            true => self.rebalance_after_removal(context),
            // The request may have removed a pending member id (see `pending_member_ids`), which may be all that the rebalance was waiting for.
            false => self.complete_if_all_joined(context),
        }
        results
    }

    fn leave_one(
        &mut self,
        context: &mut CallContext<'_, T>,
        leaving: &LeavingMember,
    ) -> Result<(), GroupError> {
        let mut id = leaving.member.clone();
        if id.is_unknown() {
            let holder = leaving.instance.as_ref();
            let holder = holder.and_then(|instance| self.members.with_instance(instance));
            id = holder.cloned().ok_or(GroupError::UnknownMember)?;
        } else if !self.pending_member_ids.contains_key(&id) {
            self.members.check(&id, leaving.instance.as_ref())?;
        }
        self.forget_member(context, &id);
        Ok(())
    }

    /// Handles a session timeout. A member with a pending request cannot send heartbeats, so it stays in the group. A new member is removed
    /// even then, because its client may be gone.
    pub fn on_session_end(&mut self, context: &mut CallContext<'_, T>, id: &MemberId) {
        let key = || TimerKey::Session(self.group.clone(), id.clone());
        if let Some(session) = self.pending_member_ids.get_mut(id) {
            if !context.timers.take_if_due(session, context.now, key()) {
                return;
            }
            self.forget_member(context, id);
            self.complete_if_all_joined(context);
        } else if let Some(member) = self.members.session_mut(id) {
            let has_ended = context
                .timers
                .take_if_due(&mut member.session, context.now, key());
            if !has_ended || (member.is_waiting() && !member.is_new) {
                return;
            }
            self.forget_member(context, id);
            self.rebalance_after_removal(context);
        }
    }

    /// Whether the group's rebalance timer, which `Timers::pop` has just returned, is really due. If it was postponed, it is queued again instead.
    pub fn take_due_alarm(&mut self, context: &mut CallContext<'_, T>) -> bool {
        let key = TimerKey::Rebalance(self.group.clone());
        context
            .timers
            .take_if_due(&mut self.alarm, context.now, key)
    }

    /// Removes a member or a pending member id. The member's pending requests fail with UNKNOWN_MEMBER_ID.
    pub(super) fn forget_member(&mut self, context: &mut CallContext<'_, T>, id: &MemberId) {
        let key = || TimerKey::Session(self.group.clone(), id.clone());
        if let Some(mut session) = self.pending_member_ids.remove(id) {
            context.timers.cancel(&mut session, key);
        }
        let Some(mut member) = self.members.remove(id) else {
            return;
        };
        context.timers.cancel(&mut member.session, key);
        self.unsynced.remove(id);
        let error = GroupError::UnknownMember;
        if let Some(token) = member.joining {
            context.answer(token, refused_join(error, id.clone()));
        }
        if let Some(token) = member.syncing {
            context.answer(token, GroupAnswer::Sync(Err(error)));
        }
    }

    /// Invalidates all member ids that were handed out with MEMBER_ID_REQUIRED and not used yet, so that no client can join with them.
    pub fn clear_pending_member_ids(&mut self, context: &mut CallContext<'_, T>) {
        let ids: Vec<MemberId> = self.pending_member_ids.keys().cloned().collect();
        for id in ids {
            self.forget_member(context, &id);
        }
    }

    /// Starts or advances a rebalance after members were removed.
    fn rebalance_after_removal(&mut self, context: &mut CallContext<'_, T>) {
        match self.state {
            GroupState::Stable | GroupState::CompletingRebalance => self.rebalance(context),
            GroupState::PreparingRebalance => self.complete_if_all_joined(context),
            GroupState::Empty
            | GroupState::Dead
            | GroupState::Assigning
            | GroupState::Reconciling => {}
        }
    }
}
