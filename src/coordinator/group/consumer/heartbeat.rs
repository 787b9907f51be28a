//! Handles ConsumerGroupHeartbeat. Every check comes before the first change, so a refused request changes nothing.

use std::sync::Arc;
use std::time::Duration;

use super::ConsumerGroup;
use super::entry::{Current, Entry, Holding, Profile, Progress};
use super::reconcile::Report;
use super::sessions::Timeout;
use crate::group::answer::GroupError;
use crate::group::call_context::CallContext;
use crate::group::consumer_messages::{ConsumerHeartbeat, ConsumerHeartbeatRequest};
use crate::group::id::MemberEpoch;
use crate::group::rules::ConsumerRules;

impl<T> ConsumerGroup<T> {
    pub(super) fn heartbeat(
        &mut self,
        context: &mut CallContext<'_, T>,
        rules: &ConsumerRules,
        request: &ConsumerHeartbeatRequest,
    ) -> Result<ConsumerHeartbeat, GroupError> {
        if matches!(
            request.epoch,
            MemberEpoch::LEAVE | MemberEpoch::STATIC_LEAVE
        ) {
            return self.leave(context, rules, request);
        }
        let (id, instance) = (&request.member, request.instance.as_ref());
        let is_join = request.epoch == MemberEpoch::JOIN;
        let (profile, replaced) = if is_join {
            let replaced = self.admit(rules, id, instance, false)?;
            (updated(Profile::default(), request), replaced)
        } else {
            let profile = self.roster.check(id, instance)?;
            check_epoch(&self.roster.current(id), request)?;
            (updated(profile.clone(), request), None)
        };
        let regex = profile.regex.clone();
        if let Some(regex) = &regex {
            self.check_regex(regex)?;
        }

        if let Some(replaced) = replaced {
            self.replace(context, &replaced, id);
        }
        let has_resubscribed = self.set_profile(rules, id, profile);
        if let Some(regex) = regex {
            self.match_regex_if_due(context, regex, &request.caller);
        }
        self.renew_target_if_due(context, rules);
        let before = self.roster.current(id);
        let report = Report {
            epoch: request.epoch,
            owned: request.owned.as_deref(),
            has_resubscribed,
        };
        let current = self.reconcile(context, id, &report);
        if current.progress != Progress::Unrevoked {
            self.sessions.cancel(context.timers, id, Timeout::Rebalance);
        } else if current.revoking != before.revoking {
            self.start_rebalance_timeout(context, id);
        }
        self.touch(context, rules, id);

        let assigned = current.assigned.partitions();
        let is_news = is_join || is_full(request) || assigned != before.assigned.partitions();
        Ok(ConsumerHeartbeat {
            member: id.clone(),
            epoch: current.epoch,
            interval: self.next_interval(context.now, rules, id, current.progress),
            assignment: is_news.then(|| assigned.clone()),
        })
    }

    fn leave(
        &mut self,
        context: &mut CallContext<'_, T>,
        rules: &ConsumerRules,
        request: &ConsumerHeartbeatRequest,
    ) -> Result<ConsumerHeartbeat, GroupError> {
        let id = &request.member;
        let profile = self.roster.check(id, request.instance.as_ref())?;
        if request.epoch == MemberEpoch::STATIC_LEAVE && profile.instance.is_some() {
            let before = self.roster.current(id);
            let away = Current {
                epoch: MemberEpoch::STATIC_LEAVE,
                previous_epoch: before.previous_epoch,
                progress: Progress::Stable,
                assigned: Holding::all_since(
                    before.assigned.partitions().clone(),
                    MemberEpoch::JOIN,
                ),
                revoking: Holding::default(),
            };
            if away != before {
                self.set(Entry::Current(id.clone(), Some(away)));
                self.sessions.cancel(context.timers, id, Timeout::Rebalance);
                self.touch(context, rules, id);
            }
        } else {
            self.remove_members(context, std::slice::from_ref(id));
        }
        Ok(ConsumerHeartbeat {
            member: id.clone(),
            epoch: request.epoch,
            interval: Duration::ZERO,
            assignment: None,
        })
    }
}

/// Validates the request's member epoch. The previous epoch is also accepted if the client has merely missed a response, that is, if
/// all partitions that it reports as owned are still assigned to it.
fn check_epoch(current: &Current, request: &ConsumerHeartbeatRequest) -> Result<(), GroupError> {
    let has_missed_response = || {
        request.epoch < current.epoch
            && request.epoch == current.previous_epoch
            && request.owned.as_ref().is_some_and(|owned| {
                owned
                    .iter()
                    .all(|partition| current.assigned.since(partition).is_some())
            })
    };
    if request.epoch == current.epoch || has_missed_response() {
        return Ok(());
    }
    Err(GroupError::FencedMemberEpoch)
}

/// Whether this is a full heartbeat, with every field set. A client sends one after an error or a timeout, and needs its assignment resent.
fn is_full(request: &ConsumerHeartbeatRequest) -> bool {
    request.rebalance_timeout_ms.is_some()
        && (request.topics.is_some() || request.regex.is_some())
        && request.owned.is_some()
}

fn updated(old: Profile, request: &ConsumerHeartbeatRequest) -> Profile {
    let regex = match request.regex.as_deref() {
        None => old.regex,
        Some("") => None,
        Some(regex) => Some(regex.into()),
    };
    Profile {
        instance: request.instance.clone().or(old.instance),
        rack: request.rack.as_deref().map(Arc::from).or(old.rack),
        client_id: request.client_id.as_str().into(),
        client_host: request.client_host.as_str().into(),
        topics: request.topics.clone().unwrap_or(old.topics),
        regex,
        rebalance_timeout_ms: request
            .rebalance_timeout_ms
            .unwrap_or(old.rebalance_timeout_ms),
        assignor: request.assignor.or(old.assignor),
        classic: None,
    }
}
