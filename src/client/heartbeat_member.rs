//! One member's side of the consumer group protocol (KIP-848), as steps on a connection to the coordinator. The caller finds the
//! coordinator, and decides when to send a heartbeat and when to retry.

use std::time::Duration;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest,
};
use uuid::Uuid;

use super::connection::Connection;
use super::error::{ClientError, ErrorCode};
use super::groups::{Committer, group_id};
use super::metadata::{text, topic_name};

pub(super) const JOIN_EPOCH: i32 = 0;
pub(super) const LEAVE_EPOCH: i32 = -1;

pub(super) const FENCED_MEMBER_EPOCH: ErrorCode = ErrorCode(110);
const STALE_MEMBER_EPOCH: ErrorCode = ErrorCode(113);

/// The first version of OffsetCommit that carries a member epoch.
pub const OFFSET_COMMIT_VERSION: i16 = 9;

/// Partition indexes by topic id, both sorted.
pub type Assigned = Vec<(Uuid, Vec<i32>)>;

pub struct HeartbeatMember {
    group: String,
    topics: Vec<String>,
    assignor: &'static str,
    /// How long the coordinator waits for this member to revoke partitions.
    rebalance_timeout: Duration,
    /// The member id, and the member epoch in the `generation` field.
    identity: Committer,
    assigned: Assigned,
    heartbeat_interval: Duration,
}

impl HeartbeatMember {
    pub fn new(
        group: &str,
        topics: Vec<String>,
        assignor: &'static str,
        rebalance_timeout: Duration,
    ) -> Self {
        Self {
            group: group.to_owned(),
            topics,
            assignor,
            rebalance_timeout,
            identity: Committer {
                member_id: Uuid::new_v4().simple().to_string(),
                generation: JOIN_EPOCH,
            },
            assigned: Assigned::new(),
            heartbeat_interval: Duration::ZERO,
        }
    }

    /// The member id and the member epoch. `None` if the member has not joined.
    pub fn identity(&self) -> Option<&Committer> {
        (self.identity.generation != JOIN_EPOCH).then_some(&self.identity)
    }

    pub fn assigned(&self) -> &Assigned {
        &self.assigned
    }

    /// The heartbeat interval from the coordinator's latest response.
    pub fn heartbeat_interval(&self) -> Duration {
        self.heartbeat_interval
    }

    /// Joins if needed, and acknowledges assignments until the coordinator has no newer one. That gives up every partition that is not in the
    /// new assignment, so the caller must first stop reading those partitions and commit their offsets.
    pub fn reconcile(&mut self, coordinator: &mut Connection) -> Result<(), ClientError> {
        loop {
            let owned = self.assigned.iter().map(|(topic, partitions)| {
                TopicPartitions::default()
                    .with_topic_id(*topic)
                    .with_partitions(partitions.clone())
            });
            let topics = self.topics.iter().map(|topic| topic_name(topic));
            let request = self
                .request(self.identity.generation)
                .with_rebalance_timeout_ms(self.rebalance_timeout.as_millis() as i32)
                .with_subscribed_topic_names(Some(topics.collect()))
                .with_server_assignor(Some(text(self.assignor)))
                .with_topic_partitions(Some(owned.collect()));
            if !self.exchange(coordinator, &request)? {
                return Ok(());
            }
        }
    }

    /// Sends a heartbeat, and returns whether the assignment has changed. If so, the member still owns its old partitions until [`Self::reconcile`].
    pub fn heartbeat(&mut self, coordinator: &mut Connection) -> Result<bool, ClientError> {
        self.exchange(coordinator, &self.request(self.identity.generation))
    }

    pub fn leave(&mut self, coordinator: &mut Connection) -> Result<(), ClientError> {
        let left = self.exchange(coordinator, &self.request(LEAVE_EPOCH));
        self.forget_membership();
        left.map(drop)
    }

    /// The number of members, or `None` during a rebalance.
    pub fn stable_member_count(
        &self,
        coordinator: &mut Connection,
    ) -> Result<Option<usize>, ClientError> {
        let request =
            ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(&self.group)]);
        let Some(group) = coordinator.call(&request)?.groups.pop() else {
            return Ok(None);
        };
        let (api, message) = (
            ApiKey::ConsumerGroupDescribe,
            group.error_message.as_deref(),
        );
        coordinator.refuse_error(api, &self.about(), group.error_code, message)?;
        Ok((&*group.group_state == "Stable").then_some(group.members.len()))
    }

    /// Whether [`Self::reconcile`] resolves `error`. Drops the partitions of a member that the group has removed.
    pub fn must_rejoin_after(&mut self, error: &ClientError) -> bool {
        match error.code() {
            Some(
                ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::GROUP_ID_NOT_FOUND | FENCED_MEMBER_EPOCH,
            ) => {
                self.forget_membership();
                true
            }
            code => code == Some(STALE_MEMBER_EPOCH),
        }
    }

    fn forget_membership(&mut self) {
        self.identity.generation = JOIN_EPOCH;
        self.assigned.clear();
    }

    fn request(&self, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(text(&self.identity.member_id))
            .with_member_epoch(member_epoch)
    }

    /// Sends a ConsumerGroupHeartbeat and applies the response. Returns whether the assignment has changed.
    fn exchange(
        &mut self,
        coordinator: &mut Connection,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<bool, ClientError> {
        let response = coordinator.call(request)?;
        let api = ApiKey::ConsumerGroupHeartbeat;
        let message = response.error_message.as_deref();
        coordinator.refuse_error(api, &self.about(), response.error_code, message)?;
        self.identity.generation = response.member_epoch;
        self.heartbeat_interval =
            Duration::from_millis(response.heartbeat_interval_ms.max(0) as u64);
        let Some(assignment) = response.assignment else {
            return Ok(false);
        };
        let mut assigned = Assigned::new();
        for mut topic in assignment.topic_partitions {
            topic.partitions.sort_unstable();
            assigned.push((topic.topic_id, topic.partitions));
        }
        assigned.sort_unstable();
        let has_changed = assigned != self.assigned;
        self.assigned = assigned;
        Ok(has_changed)
    }

    fn about(&self) -> String {
        format!("group '{}'", self.group)
    }
}
