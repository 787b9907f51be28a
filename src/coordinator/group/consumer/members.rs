//! Admits, updates, replaces and removes the members of a consumer group, whichever protocol they use.

use super::ConsumerGroup;
use super::entry::{Current, Entry, Holding, Profile, Progress, TargetEpoch};
use super::sessions::Timeout;
use crate::group::answer::GroupError;
use crate::group::call_context::CallContext;
use crate::group::id::{InstanceId, MemberEpoch, MemberId};
use crate::group::member::millis;
use crate::group::request::LeavingMember;
use crate::group::rules::ConsumerRules;

/// The hard limit on the members of one consumer group, even if `group.consumer.max.size` is higher. Further joins get GROUP_MAX_SIZE_REACHED.
const CONSUMER_GROUP_MEMBERS_MAX: usize = 10_000;

pub fn member_count_max(rules: &ConsumerRules) -> usize {
    rules.max_size.min(CONSUMER_GROUP_MEMBERS_MAX)
}

impl<T> ConsumerGroup<T> {
    /// Decides whether a member may join. Returns the static member that it replaces, if any.
    pub(super) fn admit(
        &self,
        rules: &ConsumerRules,
        id: &MemberId,
        instance: Option<&InstanceId>,
        is_classic: bool,
    ) -> Result<Option<MemberId>, GroupError> {
        let Some(holder) = instance.and_then(|instance| self.roster.with_instance(instance)) else {
            if !self.roster.contains(id) && self.member_count() >= member_count_max(rules) {
                return Err(GroupError::GroupFull);
            }
            return Ok(None);
        };
        let is_away = self.roster.current(holder).epoch == MemberEpoch::STATIC_LEAVE;
        if holder == id {
            return Ok(is_away.then(|| holder.clone()));
        }
        // Classic static members send no leave request when they stop. So if the old or the new member is classic, the new one fences the old.
        let profile = self.roster.profile(holder);
        let fences = is_classic || profile.is_some_and(|profile| profile.classic.is_some());
        if !is_away && !fences {
            return Err(GroupError::UnreleasedInstance);
        }
        if self.roster.contains(id) {
            return Err(GroupError::FencedInstance);
        }
        Ok(Some(holder.clone()))
    }

    /// Moves a static member to a new member id. The member keeps its partitions, and the group epoch is not bumped.
    pub(super) fn replace(
        &mut self,
        context: &mut CallContext<'_, T>,
        old: &MemberId,
        new: &MemberId,
    ) {
        let (profile, target) = (
            self.roster.profile(old).cloned(),
            self.roster.target(old).cloned(),
        );
        let assigned = self.roster.current(old).assigned.partitions().clone();
        for tombstone in Entry::tombstones_of(old) {
            self.set(tombstone);
        }
        self.sessions.end(context.timers, old);
        self.set(Entry::Profile(new.clone(), profile));
        self.set(Entry::Target(new.clone(), Some(target.unwrap_or_default())));
        let current = Current {
            assigned: Holding::all_since(assigned, MemberEpoch::JOIN),
            ..Current::default()
        };
        self.set(Entry::Current(new.clone(), Some(current)));
        self.target_schedule.invalidate();
    }

    /// Adds a member or updates its metadata. Returns whether its subscription has changed.
    pub(super) fn set_profile(
        &mut self,
        rules: &ConsumerRules,
        id: &MemberId,
        profile: Profile,
    ) -> bool {
        let old = self.roster.profile(id);
        if old == Some(&profile) {
            return false;
        }
        let has_resubscribed =
            old.is_none_or(|old| old.topics != profile.topics || old.regex != profile.regex);
        let has_moved = old.is_some_and(|old| old.rack != profile.rack);
        let old_regex = old.and_then(|old| old.regex.clone());
        let old_assignor = self.roster.assignor(&rules.assignors);
        self.set(Entry::Profile(id.clone(), Some(profile)));
        self.forget_regex_if_unused(old_regex);
        if has_resubscribed || has_moved || self.roster.assignor(&rules.assignors) != old_assignor {
            self.bump_epoch();
        }
        has_resubscribed
    }

    /// Removes the members, and releases their partitions immediately. `ids` must be existing members, without duplicates.
    pub(super) fn remove_members(&mut self, context: &mut CallContext<'_, T>, ids: &[MemberId]) {
        for (index, id) in ids.iter().enumerate() {
            self.changes.split_if_large();
            let regex = self
                .roster
                .profile(id)
                .and_then(|profile| profile.regex.clone());
            for tombstone in Entry::tombstones_of(id) {
                self.set(tombstone);
            }
            self.sessions.end(context.timers, id);
            self.forget_regex_if_unused(regex);
            if index == 0 {
                self.bump_epoch();
            }
        }
        if !ids.is_empty() && self.member_count() == 0 {
            self.set(Entry::TargetEpoch(Some(TargetEpoch {
                epoch: self.roster.epoch(),
                time: context.wall,
            })));
            self.target_schedule.reset();
        }
    }

    /// LeaveGroup: a classic member leaves, or an administrator removes members of either protocol.
    pub(super) fn leave_group(
        &mut self,
        context: &mut CallContext<'_, T>,
        leaving: &[LeavingMember],
    ) -> Vec<Result<(), GroupError>> {
        let mut gone = std::collections::BTreeSet::new();
        let results = leaving.iter().map(|LeavingMember { member, instance }| {
            let holder = instance
                .as_ref()
                .and_then(|instance| self.roster.with_instance(instance));
            let id = holder.filter(|_| member.is_unknown()).unwrap_or(member);
            self.roster.check(id, instance.as_ref())?;
            let is_first = gone.insert(id.clone());
            is_first.then_some(()).ok_or(GroupError::UnknownMember)
        });
        let results = results.collect();
        self.remove_members(context, &Vec::from_iter(gone));
        results
    }

    /// Restarts the session of a member, if it exists.
    pub(super) fn touch(
        &mut self,
        context: &mut CallContext<'_, T>,
        rules: &ConsumerRules,
        id: &MemberId,
    ) {
        if let Some(profile) = self.roster.profile(id) {
            let timeout = match &profile.classic {
                Some(classic) => millis(classic.session_timeout_ms),
                None => rules.timing.session_timeout,
            };
            self.sessions
                .set(context.timers, id, Timeout::Session, context.now + timeout);
        }
    }

    pub(super) fn start_rebalance_timeout(
        &mut self,
        context: &mut CallContext<'_, T>,
        id: &MemberId,
    ) {
        if let Some(profile) = self.roster.profile(id) {
            let due = context.now + millis(profile.rebalance_timeout_ms);
            self.sessions
                .set(context.timers, id, Timeout::Rebalance, due);
        }
    }

    /// Starts the session and rebalance timers that the member's state needs and stops the others, after the group was loaded or a refused write was
    /// rolled back. A classic member's rebalance timeout is not started here, but by its next heartbeat.
    pub(super) fn align_timers(
        &mut self,
        context: &mut CallContext<'_, T>,
        rules: &ConsumerRules,
        id: &MemberId,
    ) {
        let Some(profile) = self.roster.profile(id) else {
            return self.sessions.end(context.timers, id);
        };
        let must_revoke =
            profile.classic.is_none() && self.roster.current(id).progress == Progress::Unrevoked;
        if !must_revoke {
            self.sessions.cancel(context.timers, id, Timeout::Rebalance);
        } else if !self.sessions.is_running(id, Timeout::Rebalance) {
            self.start_rebalance_timeout(context, id);
        }
        if !self.sessions.is_running(id, Timeout::Session) {
            self.touch(context, rules, id);
        }
    }

    pub fn on_timeout(&mut self, context: &mut CallContext<'_, T>, id: MemberId, timeout: Timeout) {
        if self
            .sessions
            .has_expired(context.timers, &id, timeout, context.now)
        {
            self.remove_members(context, &[id]);
        }
    }
}
