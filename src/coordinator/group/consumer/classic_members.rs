//! Handles JoinGroup, SyncGroup and Heartbeat from classic members of a consumer group (KIP-848), during a migration between the protocols.
//!
//! A classic member gets its member epoch as its generation, and is never the group leader. Its JoinGroup reports the partitions that it owns and
//! triggers reconciliation. Its SyncGroup fetches the resulting assignment. REBALANCE_IN_PROGRESS makes it send both again.

use super::ConsumerGroup;
use super::entry::{ClassicProfile, Current, Profile, Progress};
use super::reconcile::Report;
use super::sessions::Timeout;
use crate::group::answer::{GroupError, JoinRefused, Joined, Synced};
use crate::group::call_context::CallContext;
use crate::group::check::GROUP_NAME_BYTES_MAX;
use crate::group::embedded_protocol::{CONSUMER, Subscription, encode_assignment};
use crate::group::id::{Generation, InstanceId, MemberId};
use crate::group::member::Protocols;
use crate::group::request::{HeartbeatRequest, JoinRequest, SyncRequest};
use crate::group::rules::ConsumerRules;
use corelog_base::config::MigrationPolicy;

/// The length limit of a classic member id. The coordinator generates the id from a client id or an instance id, plus a UUID suffix.
const CLASSIC_MEMBER_ID_BYTES_MAX: usize = GROUP_NAME_BYTES_MAX + 64;

impl<T> ConsumerGroup<T> {
    pub(super) fn classic_join(
        &mut self,
        context: &mut CallContext<'_, T>,
        rules: &ConsumerRules,
        request: &JoinRequest,
    ) -> Result<Joined, JoinRefused> {
        let id = if request.member.is_unknown() {
            request.new_member_id()
        } else {
            request.member.clone()
        };
        self.classic_join_as(context, rules, request, &id)
            .map_err(|error| {
                let member = if error == GroupError::MemberIdRequired {
                    id.clone()
                } else {
                    request.member.clone()
                };
                JoinRefused { error, member }
            })
    }

    fn classic_join_as(
        &mut self,
        context: &mut CallContext<'_, T>,
        rules: &ConsumerRules,
        request: &JoinRequest,
        id: &MemberId,
    ) -> Result<Joined, GroupError> {
        let instance = request.instance.as_ref();
        if id.as_str().len() > CLASSIC_MEMBER_ID_BYTES_MAX {
            return Err(GroupError::UnknownMember);
        }
        if instance.is_some() && !request.member.is_unknown() {
            self.roster.check(id, instance)?;
        }
        let replaced = self.admit(rules, id, instance, true)?;
        let known = self.roster.profile(replaced.as_ref().unwrap_or(id));
        let adds_classic_member = known.is_none_or(|profile| profile.classic.is_none());
        let mut names = request.protocols.iter().map(|protocol| &protocol.name);
        if (adds_classic_member && rules.migration_policy == MigrationPolicy::Disabled)
            || request.protocol_type != CONSUMER
            || !names.any(|name| self.roster.all_classic_members_support(name))
        {
            return Err(GroupError::InconsistentProtocol);
        }
        if request.member.is_unknown() && instance.is_none() && request.member_id_required {
            return Err(GroupError::MemberIdRequired);
        }
        let preferred = &request.protocols[0];
        let subscription =
            Subscription::decode(&preferred.metadata).ok_or(GroupError::InconsistentProtocol)?;

        let owned = subscription.owned_partitions(&*context.cluster().topics());
        let profile = Profile {
            instance: request.instance.clone(),
            rack: subscription.rack,
            client_id: request.client_id.as_str().into(),
            client_host: request.client_host.as_str().into(),
            topics: subscription.topics,
            regex: None,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            assignor: None,
            classic: Some(ClassicProfile {
                session_timeout_ms: request.session_timeout_ms,
                protocols: Protocols::new(&request.protocols),
            }),
        };
        if let Some(replaced) = replaced {
            self.replace(context, &replaced, id);
        }
        let has_resubscribed = self.set_profile(rules, id, profile);
        self.renew_target_if_due(context, rules);
        let report = Report {
            epoch: self.roster.current(id).epoch,
            owned: Some(&owned),
            has_resubscribed,
        };
        let current = self.reconcile(context, id, &report);
        self.touch(context, rules, id);
        self.start_rebalance_timeout(context, id);
        Ok(Joined {
            member: id.clone(),
            generation: Generation(current.epoch.0),
            protocol_type: CONSUMER.into(),
            protocol_name: preferred.name.as_str().into(),
            leader: MemberId::new(""),
            members: Vec::new(),
            skip_assignment: false,
        })
    }

    pub(super) fn classic_sync(
        &mut self,
        context: &mut CallContext<'_, T>,
        rules: &ConsumerRules,
        request: &SyncRequest,
    ) -> Result<Synced, GroupError> {
        let id = &request.member;
        let (classic, current) =
            self.check_classic(id, request.instance.as_ref(), request.generation)?;
        let (name, metadata) = classic
            .protocols
            .iter()
            .next()
            .ok_or(GroupError::InconsistentProtocol)?;
        if request
            .protocol_type
            .as_ref()
            .is_some_and(|said| said != CONSUMER)
            || request
                .protocol_name
                .as_ref()
                .is_some_and(|said| **said != **name)
        {
            return Err(GroupError::InconsistentProtocol);
        }
        // A member with an outdated epoch must rejoin, unless it has partitions to revoke: then it needs this response to learn which ones it keeps.
        if current.epoch != self.roster.assignment_epoch()
            && current.progress != Progress::Unrevoked
        {
            return Err(GroupError::RebalanceInProgress);
        }
        let topics = context.cluster().topics();
        let synced = Synced {
            protocol_type: CONSUMER.into(),
            protocol_name: name.clone(),
            assignment: encode_assignment(metadata, current.assigned.partitions(), &*topics),
        };
        self.touch(context, rules, id);
        self.sessions.cancel(context.timers, id, Timeout::Rebalance);
        Ok(synced)
    }

    pub(super) fn classic_heartbeat(
        &mut self,
        context: &mut CallContext<'_, T>,
        rules: &ConsumerRules,
        request: &HeartbeatRequest,
    ) -> Result<(), GroupError> {
        let id = &request.member;
        let (_, current) = self.check_classic(id, request.instance.as_ref(), request.generation)?;
        self.touch(context, rules, id);
        self.renew_target_if_due(context, rules);
        // A member with an eager assignor stops consuming when it rejoins. So make it rejoin only once other members have released all
        // partitions of its target assignment.
        let is_target_free = || {
            let target = self.wanted_target(context, id);
            !target
                .iter()
                .any(|partition| self.roster.is_held_by_other(partition, &current))
        };
        let must_rejoin = current.epoch != self.roster.assignment_epoch()
            || match current.progress {
                Progress::Stable => false,
                Progress::Unrevoked => true,
                Progress::Unreleased => is_target_free(),
            };
        if !must_rejoin {
            return Ok(());
        }
        if !self.sessions.is_running(id, Timeout::Rebalance) {
            self.start_rebalance_timeout(context, id);
        }
        Err(GroupError::RebalanceInProgress)
    }

    fn check_classic(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
        generation: Generation,
    ) -> Result<(&ClassicProfile, Current), GroupError> {
        let profile = self.roster.check(id, instance)?;
        let classic = profile.classic.as_ref().ok_or(GroupError::UnknownMember)?;
        let current = self.roster.current(id);
        if generation.0 != current.epoch.0 {
            return Err(GroupError::IllegalGeneration);
        }
        Ok((classic, current))
    }
}
