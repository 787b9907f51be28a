//! Handles SyncGroup: writes the group leader's assignment to `__consumer_offsets`, then sends each member its own assignment.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Membership;
use crate::group::answer::{GroupAnswer, GroupError, Synced};
use crate::group::call_context::CallContext;
use crate::group::id::{Generation, MemberId};
use crate::group::pending_writes::Awaited;
use crate::group::request::SyncRequest;
use crate::group::state::GroupState;
use crate::group::write::WriteRefused;

impl<T> Membership<T> {
    pub fn sync(&mut self, context: &mut CallContext<'_, T>, request: &SyncRequest, token: T) {
        if let Err(error) = self.check_sync(request) {
            return context.answer(token, GroupAnswer::Sync(Err(error)));
        }
        let id = &request.member;
        self.unsynced.remove(id);
        if self.unsynced.is_empty() {
            self.cancel_alarm(context);
        }
        if self.state == GroupState::Stable {
            context.answer(token, self.synced(id));
            return self.touch(context, id);
        }
        let waited = self
            .members
            .update(id, |member| member.syncing.replace(token));
        if let Some(token) = waited.flatten() {
            let error = GroupError::RebalanceInProgress;
            context.answer(token, GroupAnswer::Sync(Err(error)));
        }
        if self.members.is_leader(id) && !self.is_storing {
            self.store_assignments(context, request);
        }
    }

    /// The additional memory that the request's assignments need.
    pub fn sync_growth(&self, request: &SyncRequest) -> usize {
        let wanted = request.assignments.iter();
        let wanted: usize = wanted.map(|(_, assignment)| assignment.len()).sum();
        match wanted {
            0 => 0,
            _ => {
                let held = self.members.iter().map(|member| member.assignment.len());
                wanted.saturating_sub(held.sum())
            }
        }
    }

    fn check_sync(&self, request: &SyncRequest) -> Result<(), GroupError> {
        let id = &request.member;
        self.members.check(id, request.instance.as_ref())?;
        if request.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        let differs = |said: &Option<String>, own: &Option<std::sync::Arc<str>>| {
            said.is_some() && said.as_deref() != own.as_deref()
        };
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            return Err(GroupError::InconsistentProtocol);
        }
        match self.state {
            GroupState::CompletingRebalance | GroupState::Stable => Ok(()),
            GroupState::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            GroupState::Empty
            | GroupState::Dead
            | GroupState::Assigning
            | GroupState::Reconciling => Err(GroupError::UnknownMember),
        }
    }

    /// Begins writing the group leader's assignments. Members that it omitted get an empty assignment, and unknown member ids are dropped.
    fn store_assignments(&mut self, context: &mut CallContext<'_, T>, request: &SyncRequest) {
        let mut assignments: BTreeMap<MemberId, Bytes> = BTreeMap::new();
        for (id, assignment) in &request.assignments {
            if self.members.contains(id) {
                assignments.insert(id.clone(), Bytes::copy_from_slice(assignment));
            }
        }
        self.is_storing = true;
        let record = self.record(context, Some(&assignments));
        let awaited = Awaited::Assignment {
            generation: self.generation,
            assignments,
        };
        context.write(&self.group, vec![record], awaited);
    }

    /// Sends the members their assignments once the record is committed. Does nothing if another rebalance has begun meanwhile.
    pub fn on_assignment_committed(
        &mut self,
        context: &mut CallContext<'_, T>,
        generation: Generation,
        mut assignments: BTreeMap<MemberId, Bytes>,
    ) {
        if self.state != GroupState::CompletingRebalance || self.generation != generation {
            return;
        }
        self.is_storing = false;
        self.enter(context, GroupState::Stable);
        for id in self.members.ids() {
            let assignment = assignments.remove(&id).unwrap_or_default();
            let waiting = self.members.update(&id, |member| {
                member.assignment = assignment;
                member.syncing.take()
            });
            if let Some(token) = waiting.flatten() {
                context.answer(token, self.synced(&id));
            }
            // The session timeout is ignored while the member waits for its SyncGroup response, so the timer may have stopped. Restart it.
            self.touch(context, &id);
        }
    }

    /// Fails the pending SyncGroup requests and starts a rebalance, because the assignment could not be written.
    pub fn on_assignment_refused(
        &mut self,
        context: &mut CallContext<'_, T>,
        generation: Generation,
        why: WriteRefused,
    ) {
        if self.state != GroupState::CompletingRebalance || self.generation != generation {
            return;
        }
        self.fail_syncs(context, why.error());
        self.rebalance(context);
    }

    /// Fails all pending SyncGroup requests with `error`, and clears the members' assignments.
    pub(super) fn fail_syncs(&mut self, context: &mut CallContext<'_, T>, error: GroupError) {
        self.is_storing = false;
        for id in self.members.ids() {
            let waiting = self.members.update(&id, |member| {
                member.assignment = Bytes::new();
                member.syncing.take()
            });
            if let Some(token) = waiting.flatten() {
                context.answer(token, GroupAnswer::Sync(Err(error)));
                self.touch(context, &id);
            }
        }
    }

    /// Removes the members that have not sent SyncGroup within the rebalance timeout, and starts a rebalance for the others.
    pub(super) fn on_sync_timeout(&mut self, context: &mut CallContext<'_, T>) {
        let late = std::mem::take(&mut self.unsynced);
        if late.is_empty() {
            return;
        }
        for id in late {
            self.forget_member(context, &id);
        }
        self.rebalance(context);
    }

    fn synced(&self, id: &MemberId) -> GroupAnswer {
        let member = self.members.get(id);
        GroupAnswer::Sync(Ok(Synced {
            protocol_type: self.protocol_type(),
            protocol_name: self.protocol_name(),
            assignment: member
                .map(|member| member.assignment.clone())
                .unwrap_or_default(),
        }))
    }
}
