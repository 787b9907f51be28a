//! Translates a classic group with members into a consumer group, and back.

use std::collections::BTreeSet;
use std::time::Duration;

use super::ConsumerGroup;
use super::entry::{
    ClassicProfile, Current, Entry, GroupEpoch, Holding, Profile, Progress, TargetEpoch,
};
use super::members::member_count_max;
use crate::group::answer::GroupError;
use crate::group::call_context::CallContext;
use crate::group::classic::Membership;
use crate::group::consumer_messages::ConsumerHeartbeatRequest;
use crate::group::embedded_protocol::{Assignment, CONSUMER, Subscription, encode_assignment};
use crate::group::id::{Generation, InstanceId, MemberEpoch};
use crate::group::record::{GroupValue, MemberValue, encode_entry, encode_group_key};
use crate::group::write::GroupRecord;

const DOWNGRADE_RETRY: Duration = Duration::from_secs(10);

/// A classic group whose assignments carry user data can be converted to a consumer group (KIP-848) only if it uses one of these assignors. The
/// conversion drops the user data. These assignors work without it, although librdkafka sends some.
const STANDARD_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

const MALFORMED: GroupError =
    GroupError::UpgradeRefused("the embedded consumer protocol is malformed");

impl<T> ConsumerGroup<T> {
    /// Builds the consumer group that replaces the `classic` group, and the records that store it. Fails if the upgrade is not allowed, or
    /// if the sender of `request` could not join the new group.
    pub fn upgraded(
        context: &CallContext<'_, T>,
        classic: &Membership<T>,
        request: &ConsumerHeartbeatRequest,
    ) -> Result<(Self, Vec<GroupRecord>), GroupError> {
        let mut group = Self::new(classic.group().clone());
        if classic.member_count() == 0 {
            return Ok((group, Vec::new()));
        }
        let rules = context.cluster().rules(&group.id);
        let refusal = if !rules.migration_policy.allows_upgrade() {
            Some("group.consumer.migration.policy does not allow it")
        } else if !classic.is_consumer_type() {
            Some("its protocol type is not consumer")
        } else if classic.member_count() > member_count_max(&rules) {
            Some("it has more members than a consumer group may have")
        } else {
            None
        };
        if let Some(reason) = refusal {
            return Err(GroupError::UpgradeRefused(reason));
        }
        group.adopt_members(context, classic)?;
        group.admit(&rules, &request.member, request.instance.as_ref(), false)?;
        let entries = group.roster.entries().into_iter();
        let records = entries
            .map(|entry| encode_entry(&group.id, &entry))
            .collect();
        Ok((group, records))
    }

    fn adopt_members(
        &mut self,
        context: &CallContext<'_, T>,
        classic: &Membership<T>,
    ) -> Result<(), GroupError> {
        let topics = context.cluster().topics();
        let epoch = MemberEpoch(classic.generation().0);
        let (mut all_assigned, mut members) = (BTreeSet::new(), Vec::new());
        for member in classic.members() {
            let (protocol, metadata) = member.protocols.iter().next().ok_or(MALFORMED)?;
            let subscription = Subscription::decode(metadata).ok_or(MALFORMED)?;
            let assignment = Assignment::decode(&member.assignment, &*topics).ok_or(MALFORMED)?;
            if assignment.has_user_data && !STANDARD_ASSIGNORS.contains(&&**protocol) {
                return Err(GroupError::UpgradeRefused("a custom assignor is in use"));
            }
            all_assigned.extend(assignment.partitions.iter().copied());
            members.push((member, subscription, assignment.partitions));
        }
        for (member, subscription, assigned) in members {
            // In a cooperative rebalance, a member keeps consuming the partitions that it owned at its last JoinGroup until it rejoins. The group
            // leader leaves a moving partition unassigned meanwhile. So treat owned but unassigned partitions as still being revoked.
            let owned = subscription.owned_partitions(&*topics);
            let unassigned = owned
                .iter()
                .filter(|partition| !all_assigned.contains(*partition));
            let revoking: Holding = unassigned.map(|partition| (*partition, epoch)).collect();
            let current = Current {
                epoch,
                previous_epoch: epoch,
                progress: if revoking.partitions().is_empty() {
                    Progress::Stable
                } else {
                    Progress::Unrevoked
                },
                assigned: Holding::all_since(assigned.clone(), epoch),
                revoking,
            };
            let profile = Profile {
                instance: member.instance.clone(),
                rack: subscription.rack,
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                topics: subscription.topics,
                regex: None,
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                assignor: None,
                classic: Some(ClassicProfile {
                    session_timeout_ms: member.session_timeout_ms,
                    protocols: member.protocols.clone(),
                }),
            };
            self.restore(Entry::Profile(member.id.clone(), Some(profile)));
            self.restore(Entry::Target(member.id.clone(), Some(assigned)));
            self.restore(Entry::Current(member.id.clone(), Some(current)));
        }
        let (epoch, time) = (epoch.max(MemberEpoch::FIRST), context.wall);
        self.restore(Entry::GroupEpoch(Some(GroupEpoch {
            epoch,
            topics_hash: 0,
        })));
        self.restore(Entry::TargetEpoch(Some(TargetEpoch { epoch, time })));
        Ok(())
    }

    /// Whether to convert this group into a classic group now: only classic members are left, and the configs allow the downgrade.
    pub fn wants_downgrade(&self, context: &CallContext<'_, T>) -> bool {
        self.roster.has_only_classic_members()
            && context.now >= self.next_downgrade
            && self.member_count() <= context.rules.max_size
            && context
                .cluster()
                .rules(&self.id)
                .migration_policy
                .allows_downgrade()
    }

    /// Builds the classic group with the same members, and its record. The record names no group leader, so any coordinator that loads it starts
    /// a rebalance. Returns `None` if the members have no assignor in common. Another downgrade is attempted after `DOWNGRADE_RETRY` at the earliest.
    pub fn downgraded(
        &mut self,
        context: &CallContext<'_, T>,
    ) -> Option<(Membership<T>, GroupRecord)> {
        self.next_downgrade = context.now + DOWNGRADE_RETRY;
        let topics = context.cluster().topics();
        let (_, first) = self.roster.members().next()?;
        let mut protocols = first.classic.as_ref()?.protocols.names();
        let protocol = protocols.find(|name| self.roster.all_classic_members_support(name))?;
        let mut generation = Generation::BEFORE_FIRST;
        let mut members = Vec::new();
        for (id, profile) in self.roster.members() {
            let (classic, current) = (profile.classic.as_ref()?, self.roster.current(id));
            generation = generation.max(Generation(current.epoch.0));
            let metadata = classic.protocols.metadata(protocol);
            let assignment = encode_assignment(&metadata, current.assigned.partitions(), &*topics);
            members.push((id, profile, classic, metadata, assignment));
        }
        let members = members
            .iter()
            .map(|(id, profile, classic, metadata, assignment)| MemberValue {
                member: id.as_str(),
                instance: profile.instance.as_ref().map(InstanceId::as_str),
                client_id: &profile.client_id,
                client_host: &profile.client_host,
                rebalance_timeout_ms: profile.rebalance_timeout_ms,
                session_timeout_ms: classic.session_timeout_ms,
                subscription: metadata,
                assignment,
            });
        let value = GroupValue {
            protocol_type: CONSUMER,
            generation,
            protocol: Some(protocol),
            leader: None,
            state_time: context.wall,
            members: members.collect(),
        };
        let record = GroupRecord {
            key: encode_group_key(&self.id),
            value: Some(value.encode()),
            topic_id: None,
        };
        Some((Membership::restored(self.id.clone(), &value), record))
    }
}
