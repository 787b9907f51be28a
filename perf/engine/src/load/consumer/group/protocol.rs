//! The steps of a member that differ between the classic protocol and the consumer protocol (KIP-848).

use std::time::Duration;

use corelog_client::group_member::{GroupMember, MemberSettings, Versions};
use corelog_client::groups::Committer;
use corelog_client::heartbeat_member::{self, HeartbeatMember};
use serde::{Deserialize, Serialize};

use super::MemberPlan;
use super::assignor::Share;
use crate::kafka::client::coordinator::{
    Coordinator, OFFSET_COMMIT_VERSION_MAX, OFFSET_COMMIT_VERSION_MIN,
};
use crate::kafka::client::error::ClientError;

/// The values of Kafka's `group.protocol`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GroupProtocol {
    #[default]
    Classic,
    Consumer,
}

impl GroupProtocol {
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
        }
    }
}

pub enum Membership {
    Classic(GroupMember),
    Consumer(HeartbeatMember),
}

impl Membership {
    pub fn new(plan: &MemberPlan) -> Self {
        let (settings, topics) = (plan.settings, vec![plan.topic.name.clone()]);
        let (assignor, rebalance_timeout) = (settings.assignor.name(), settings.rebalance_timeout);
        match settings.protocol {
            GroupProtocol::Classic => Self::Classic(GroupMember::new(MemberSettings {
                group: plan.group.clone(),
                topics,
                assignor,
                session_timeout: settings.session_timeout,
                rebalance_timeout,
                versions: Versions::NotFlexible,
            })),
            GroupProtocol::Consumer => Self::Consumer(HeartbeatMember::new(
                &plan.group,
                topics,
                assignor,
                rebalance_timeout,
            )),
        }
    }

    pub fn identity(&self) -> Option<&Committer> {
        match self {
            Self::Classic(member) => member.identity(),
            Self::Consumer(member) => member.identity(),
        }
    }

    /// Joins or rejoins, and returns the partitions to read. The leader of a classic group assigns them first.
    pub fn enter(
        &mut self,
        coordinator: &mut Coordinator,
        plan: &MemberPlan,
    ) -> Result<Share, ClientError> {
        let (topic, connection) = (&plan.topic, coordinator.connection());
        match self {
            Self::Classic(member) => {
                let members = member.join(connection)?.into_iter();
                let members = members.map(|member| member.member_id).collect();
                let assignor = plan.settings.assignor;
                let assignments = assignor.assign(members, &topic.name, topic.leaders.len());
                let own = member.sync(connection, &assignments)?;
                Ok(Share::of(&own, &topic.name))
            }
            Self::Consumer(member) => {
                member.reconcile(connection)?;
                let partitions = member.assigned().iter().flat_map(|(_, indexes)| indexes);
                Ok(Share {
                    partitions: partitions.map(|index| *index as usize).collect(),
                    members: 0,
                })
            }
        }
    }

    /// Sends a heartbeat and returns whether the member has a new assignment. A classic member gets REBALANCE_IN_PROGRESS instead.
    pub fn heartbeat(&mut self, coordinator: &mut Coordinator) -> Result<bool, ClientError> {
        match self {
            Self::Classic(member) => member.heartbeat(coordinator.connection()).map(|()| false),
            Self::Consumer(member) => member.heartbeat(coordinator.connection()),
        }
    }

    pub fn heartbeat_interval(&self, plan: &MemberPlan) -> Duration {
        match self {
            Self::Classic(_) => plan.settings.heartbeat_interval,
            Self::Consumer(member) => member.heartbeat_interval(),
        }
    }

    /// Asks the coordinator how many members the group has. `None` during a rebalance, and with the classic protocol, where the member count
    /// comes with the assignment ([`Share`]).
    pub fn stable_member_count(
        &self,
        coordinator: &mut Coordinator,
    ) -> Result<Option<usize>, ClientError> {
        match self {
            Self::Classic(_) => Ok(None),
            Self::Consumer(member) => member.stable_member_count(coordinator.connection()),
        }
    }

    pub fn commit(
        &self,
        coordinator: &mut Coordinator,
        topic: &str,
        offsets: &[(usize, i64)],
    ) -> Result<(), ClientError> {
        let versions = match self {
            Self::Classic(_) => OFFSET_COMMIT_VERSION_MIN..=OFFSET_COMMIT_VERSION_MAX,
            Self::Consumer(_) => {
                heartbeat_member::OFFSET_COMMIT_VERSION..=heartbeat_member::OFFSET_COMMIT_VERSION
            }
        };
        let identity = self.identity().expect("only a member commits");
        coordinator.commit(identity, topic, offsets, versions)
    }

    pub fn leave(&mut self, coordinator: &mut Coordinator) -> Result<(), ClientError> {
        match self {
            Self::Classic(member) => member.leave(coordinator.connection()),
            Self::Consumer(member) => member.leave(coordinator.connection()),
        }
    }

    pub fn must_rejoin_after(&mut self, error: &ClientError) -> bool {
        match self {
            Self::Classic(member) => member.must_rejoin_after(error),
            Self::Consumer(member) => member.must_rejoin_after(error),
        }
    }
}
