//! Describes a consumer group for ConsumerGroupDescribe and for the metrics.

use super::ConsumerGroup;
use super::entry::Current;
use crate::group::consumer_messages::{DescribedConsumer, DescribedConsumerGroup};
use crate::group::id::{InstanceId, MemberId};
use crate::group::rules::ConsumerRules;
use crate::group::state::GroupState;

impl<T> ConsumerGroup<T> {
    /// Builds the ConsumerGroupDescribe result. Topic and partition lists are shared, not copied, so the cost grows only with the member count.
    pub(super) fn describe(&self, rules: &ConsumerRules) -> DescribedConsumerGroup {
        let members = self.roster.members().map(|(id, profile)| {
            let current = self.roster.current(id);
            DescribedConsumer {
                member: id.clone(),
                instance: profile.instance.clone(),
                rack: profile.rack.clone(),
                epoch: current.epoch,
                client_id: profile.client_id.clone(),
                client_host: profile.client_host.clone(),
                topics: profile.topics.clone(),
                regex: profile.regex.clone(),
                assigned: current.assigned.partitions().clone(),
                target: self.roster.target(id).cloned().unwrap_or_default(),
                is_classic: profile.classic.is_some(),
                is_blocking: self.is_blocking(id, &current),
            }
        });
        DescribedConsumerGroup {
            group: self.id.clone(),
            state: self.state(),
            epoch: self.roster.epoch(),
            assignment_epoch: self.roster.assignment_epoch(),
            assignor: self.roster.assignor(&rules.assignors),
            members: members.collect(),
        }
    }

    /// The instance id or else the member id of each member that holds up the rebalance.
    pub fn blocking_members(&self) -> impl Iterator<Item = &str> {
        let is_rebalancing = self.state() != GroupState::Stable;
        let members = self.roster.members().take_while(move |_| is_rebalancing);
        members
            .filter(|(id, _)| self.is_blocking(id, &self.roster.current(id)))
            .map(|(id, profile)| {
                profile
                    .instance
                    .as_ref()
                    .map_or(id.as_str(), InstanceId::as_str)
            })
    }

    /// Whether the member holds up the rebalance: it holds a partition that it was asked to revoke, or that its next heartbeat will ask it to revoke.
    fn is_blocking(&self, id: &MemberId, current: &Current) -> bool {
        if !current.revoking.partitions().is_empty() {
            return true;
        }
        let target = self.roster.target(id).map_or(&[][..], |target| target);
        current.epoch != self.roster.assignment_epoch()
            && current
                .held()
                .any(|partition| target.binary_search(partition).is_err())
    }
}
