//! The join phase of a rebalance, from the first JoinGroup to the new generation: how long the group waits, and which members it drops.

use std::time::Duration;

use super::Membership;
use crate::group::answer::{GroupAnswer, GroupError, Joined};
use crate::group::call_context::CallContext;
use crate::group::id::{Generation, MemberId};
use crate::group::state::GroupState;

/// The wait of a previously empty group for more members. It lasts `group.initial.rebalance.delay.ms`. In the group's very first rebalance, it is
/// extended by the same delay while new members keep joining, up to the rebalance timeout.
#[derive(Debug)]
pub struct InitialDelay {
    step: Duration,
    remaining: Duration,
    has_new_member: bool,
}

impl<T> Membership<T> {
    /// Starts a rebalance. If the group is already in the join phase, completes that phase if all members have joined.
    pub(super) fn rebalance(&mut self, context: &mut CallContext<'_, T>) {
        match self.state {
            GroupState::PreparingRebalance => self.complete_if_all_joined(context),
            GroupState::Empty | GroupState::CompletingRebalance | GroupState::Stable => {
                self.prepare_rebalance(context);
            }
            GroupState::Dead | GroupState::Assigning | GroupState::Reconciling => {}
        }
    }

    fn prepare_rebalance(&mut self, context: &mut CallContext<'_, T>) {
        if self.state == GroupState::CompletingRebalance {
            self.fail_syncs(context, GroupError::RebalanceInProgress);
        }
        self.unsynced.clear();
        self.cancel_alarm(context);
        let is_first = self.state == GroupState::Empty;
        self.enter(context, GroupState::PreparingRebalance);
        let delay = context.rules.initial_rebalance_delay;
        if is_first && !delay.is_zero() {
            self.initial = Some(InitialDelay {
                step: delay,
                remaining: self.rebalance_timeout().saturating_sub(delay),
                has_new_member: false,
            });
            self.set_alarm(context, delay);
        } else {
            self.set_alarm(context, self.rebalance_timeout());
            self.complete_if_all_joined(context);
        }
    }

    pub(super) fn note_new_member(&mut self) {
        if self.generation == Generation::BEFORE_FIRST
            && let Some(initial) = &mut self.initial
        {
            initial.has_new_member = true;
        }
    }

    pub(super) fn complete_if_all_joined(&mut self, context: &mut CallContext<'_, T>) {
        if self.state == GroupState::PreparingRebalance
            && self.initial.is_none()
            && self.members.all_are_joining()
            && self.pending_member_ids.is_empty()
        {
            self.complete_join(context);
        }
    }

    /// Handles the timeout of the join phase or the sync phase.
    pub fn on_alarm(&mut self, context: &mut CallContext<'_, T>) {
        match self.state {
            GroupState::PreparingRebalance => self.on_join_timeout(context),
            GroupState::CompletingRebalance | GroupState::Stable => self.on_sync_timeout(context),
            GroupState::Empty
            | GroupState::Dead
            | GroupState::Assigning
            | GroupState::Reconciling => {}
        }
    }

    fn on_join_timeout(&mut self, context: &mut CallContext<'_, T>) {
        if let Some(mut initial) = self.initial.take()
            && initial.has_new_member
            && !initial.remaining.is_zero()
        {
            let step = initial
                .remaining
                .min(context.rules.initial_rebalance_delay)
                .max(Duration::from_millis(1));
            initial.remaining = initial.remaining.saturating_sub(initial.step);
            initial.step = step;
            initial.has_new_member = false;
            self.initial = Some(initial);
            self.set_alarm(context, step);
            return;
        }
        self.complete_join(context);
    }

    /// Ends the join phase. Removes the dynamic members that have not rejoined. Static members stay until their sessions expire. If members
    /// remain but none has rejoined, the join phase continues.
    fn complete_join(&mut self, context: &mut CallContext<'_, T>) {
        self.initial = None;
        self.cancel_alarm(context);
        for id in self.members.ids() {
            let member = self.members.get(&id);
            if member.is_some_and(|member| member.joining.is_none() && member.instance.is_none()) {
                self.forget_member(context, &id);
            }
        }
        if self.members.is_empty() {
            return self.become_empty(context);
        }
        if !self.members.elect_joined_leader() {
            self.set_alarm(context, self.rebalance_timeout());
            return;
        }
        self.generation = self.generation.next();
        context.effects.generation_count += 1;
        self.protocol = self.members.choose_protocol();
        self.subscribed = self.find_subscribed();
        self.enter(context, GroupState::CompletingRebalance);
        self.unsynced = self.members.ids().into_iter().collect();
        let all_members = self.joined_members();
        for id in self.members.ids() {
            let members = match self.members.is_leader(&id) {
                true => all_members.clone(),
                false => Vec::new(),
            };
            let answer = self.joined(id.clone(), members, false);
            let joining = self.members.update(&id, |member| {
                member.is_new = false;
                member.joining.take()
            });
            if let Some(token) = joining.flatten() {
                context.answer(token, answer);
            }
            self.touch(context, &id);
        }
        self.set_alarm(context, self.rebalance_timeout());
    }

    fn become_empty(&mut self, context: &mut CallContext<'_, T>) {
        self.generation = self.generation.next();
        self.protocol = None;
        self.enter(context, GroupState::Empty);
        self.subscribed = self.find_subscribed();
        self.write_metadata(context);
    }

    pub(super) fn joined(
        &self,
        member: MemberId,
        members: Vec<crate::group::answer::JoinedMember>,
        skip_assignment: bool,
    ) -> GroupAnswer {
        GroupAnswer::Join(Ok(Joined {
            member,
            generation: self.generation,
            protocol_type: self.protocol_type(),
            protocol_name: self.protocol_name(),
            leader: self
                .members
                .leader()
                .cloned()
                .expect("a group with members has a leader"),
            members,
            skip_assignment,
        }))
    }
}
