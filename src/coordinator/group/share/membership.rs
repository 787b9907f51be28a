//! The heartbeats and sessions of a share group's members. A member has nothing to revoke, so it takes the group epoch at its next heartbeat.

use std::time::Duration;

use super::assignment::Assignment;
use super::{Plan, ShareEntry, ShareGroup, ShareProfile, Then};
use crate::group::answer::GroupError;
use crate::group::call_context::CallContext;
use crate::group::consumer_messages::{
    ConsumerHeartbeat, DescribedConsumer, DescribedConsumerGroup, Partitions,
};
use crate::group::id::{MemberEpoch, MemberId};
use crate::group::share_messages::{ShareAnswer, ShareHeartbeatRequest};
use crate::group::timers::TimerKey;
use corelog_base::config::Assignor;

/// The delay before the removal of a member is retried, after its write to `__consumer_offsets` has failed.
const REMOVAL_BACKOFF: Duration = Duration::from_secs(1);

impl ShareGroup {
    pub(super) fn heartbeat<T>(
        &mut self,
        context: &mut CallContext<'_, T>,
        request: ShareHeartbeatRequest,
    ) -> Result<Plan, GroupError> {
        let (id, epoch) = (request.member, request.epoch);
        let known = self.members.get_mut(&id);
        let before = match known {
            None if epoch != MemberEpoch::JOIN => return Err(GroupError::UnknownMember),
            None => None,
            Some(_) if epoch == MemberEpoch::LEAVE => {
                let left = ConsumerHeartbeat {
                    member: id.clone(),
                    epoch,
                    interval: Duration::ZERO,
                    assignment: None,
                };
                return Ok(Plan::Write(
                    self.member_entries(id, None),
                    Then::Answer(ShareAnswer::Heartbeat(left)),
                ));
            }
            Some(member)
                if epoch == MemberEpoch::JOIN
                    || (member.sent_epoch..=self.written_epoch).contains(&epoch) =>
            {
                member.sent_epoch = epoch;
                Some(member.profile.clone())
            }
            Some(_) => return Err(GroupError::FencedMemberEpoch),
        };
        let rules = context.cluster().share_rules(&self.id);
        if before.is_none() && self.members.len() + self.joining_count >= rules.member_count_max {
            return Err(GroupError::GroupFull);
        }
        self.set_session(context, &id, rules.session_timeout);
        let is_full = request.topics.is_some();
        let profile = ShareProfile {
            rack: request
                .rack
                .map(Into::into)
                .or_else(|| before.as_ref()?.rack.clone()),
            topics: request
                .topics
                .or_else(|| Some(before.as_ref()?.topics.clone()))
                .unwrap_or_default(),
            client_id: request.client_id.into(),
            client_host: request.client_host.into(),
        };
        if before.as_ref() != Some(&profile) {
            self.add_subscribed(context, &profile.topics.iter().cloned().collect());
            return Ok(Plan::Write(
                self.member_entries(id.clone(), Some(profile)),
                Then::Assign(id),
            ));
        }
        if self.epoch_write_count == 0 && self.is_outdated(context) {
            let profiles = self.members.values().map(|member| &member.profile);
            let names = profiles.flat_map(|profile| profile.topics.iter().cloned());
            self.add_subscribed(context, &names.collect());
            return Ok(Plan::Write(vec![self.next_epoch()], Then::Assign(id)));
        }
        let lacks_assignment = is_full || Some(epoch) != self.epoch;
        Ok(Plan::Answer(ShareAnswer::Heartbeat(self.assign(
            context,
            &id,
            lacks_assignment,
        )?)))
    }

    fn member_entries(&mut self, id: MemberId, profile: Option<ShareProfile>) -> Vec<ShareEntry> {
        vec![ShareEntry::Member(id, profile), self.next_epoch()]
    }

    /// Whether the assignment needs a new group epoch: the subscribed topics have changed, or it comes from an earlier coordinator.
    fn is_outdated<T>(&mut self, context: &CallContext<'_, T>) -> bool {
        self.is_inherited
            || (self.assignment.as_mut())
                .is_some_and(|assignment| !assignment.fits(&*context.cluster().topics()))
    }

    /// Moves the member to the group epoch, restarts its session timeout, and builds its heartbeat response.
    pub(super) fn assign<T>(
        &mut self,
        context: &mut CallContext<'_, T>,
        id: &MemberId,
        with_assignment: bool,
    ) -> Result<ConsumerHeartbeat, GroupError> {
        let (rules, epoch) = (
            context.cluster().share_rules(&self.id),
            self.epoch.unwrap_or(MemberEpoch::FIRST),
        );
        self.members
            .get_mut(id)
            .ok_or(GroupError::UnknownMember)?
            .epoch = epoch;
        self.set_session(context, id, rules.session_timeout);
        Ok(ConsumerHeartbeat {
            member: id.clone(),
            epoch,
            interval: rules.heartbeat_interval,
            assignment: with_assignment.then(|| self.partitions_of(context, id)),
        })
    }

    fn partitions_of<T>(&mut self, context: &mut CallContext<'_, T>, id: &MemberId) -> Partitions {
        let assignment = self.assignment.get_or_insert_with(|| {
            context.effects.generation_count += 1;
            let members = self
                .members
                .iter()
                .map(|(id, member)| (id, &member.profile.topics));
            Assignment::new(members, &*context.cluster().topics())
        });
        assignment.of(id)
    }

    pub(super) fn describe<T>(
        &mut self,
        context: &mut CallContext<'_, T>,
    ) -> DescribedConsumerGroup {
        let ids: Vec<_> = self.members.keys().cloned().collect();
        let epoch = self.epoch.unwrap_or(MemberEpoch::FIRST);
        let members = ids.into_iter().map(|id| {
            let (assigned, member) = (self.partitions_of(context, &id), &self.members[&id]);
            let ShareProfile {
                rack,
                client_id,
                client_host,
                topics,
            } = member.profile.clone();
            DescribedConsumer {
                epoch: if member.epoch == MemberEpoch::JOIN {
                    epoch
                } else {
                    member.epoch
                },
                member: id,
                instance: None,
                rack,
                client_id,
                client_host,
                topics,
                regex: None,
                target: assigned.clone(),
                assigned,
                is_classic: false,
                is_blocking: false,
            }
        });
        DescribedConsumerGroup {
            members: members.collect(),
            group: self.id.clone(),
            state: self.state(),
            epoch,
            assignment_epoch: epoch,
            assignor: Assignor::Uniform,
        }
    }

    /// Starts the members' session timers after the coordinator has loaded the group. Each member gets a full session timeout to send a heartbeat.
    pub fn resume<T>(&mut self, context: &mut CallContext<'_, T>) {
        self.is_inherited = !self.members.is_empty();
        let timeout = context.cluster().share_rules(&self.id).session_timeout;
        for id in Vec::from_iter(self.members.keys().cloned()) {
            self.set_session(context, &id, timeout);
        }
    }

    pub fn on_session_alarm<T>(&mut self, context: &mut CallContext<'_, T>, id: MemberId) {
        let key = TimerKey::ShareSession(self.id.clone(), id.clone());
        if self.members.get_mut(&id).is_some_and(|member| {
            context
                .timers
                .take_if_due(&mut member.session, context.now, key)
        }) {
            let entries = self.member_entries(id, None);
            self.write(context, entries, Then::Nothing, None);
        }
    }

    pub(super) fn retry_removal<T>(&mut self, context: &mut CallContext<'_, T>, id: &MemberId) {
        self.set_session(context, id, REMOVAL_BACKOFF);
    }

    fn set_session<T>(
        &mut self,
        context: &mut CallContext<'_, T>,
        id: &MemberId,
        timeout: Duration,
    ) {
        if let Some(member) = self.members.get_mut(id) {
            let key = || TimerKey::ShareSession(self.id.clone(), id.clone());
            context
                .timers
                .set(&mut member.session, context.now + timeout, key);
        }
    }

    pub(super) fn end_session<T>(&mut self, context: &mut CallContext<'_, T>, id: &MemberId) {
        if let Some(member) = self.members.get_mut(id) {
            let key = || TimerKey::ShareSession(self.id.clone(), id.clone());
            context.timers.cancel(&mut member.session, key);
        }
    }
}
