//! The membership of one share consumer: its heartbeats and its assignment.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use kafka_protocol::messages::share_group_heartbeat_response::TopicPartitions;
use kafka_protocol::messages::{ApiKey, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use uuid::Uuid;

use crate::cluster::Cluster;
use crate::error::{ClientError, ErrorCode};
use crate::groups::{about, group_id};
use crate::heartbeat_member::{FENCED_MEMBER_EPOCH, JOIN_EPOCH, LEAVE_EPOCH};
use crate::metadata::{TopicPartition, text, topic_name};

/// The assigned partitions, each with the id of its topic.
pub(super) type Assignment = BTreeMap<TopicPartition, Uuid>;

pub(super) struct ShareMember {
    group: String,
    topics: Vec<String>,
    id: String,
    epoch: i32,
    /// The assignment as the coordinator sent it, with topic ids instead of names.
    assigned_ids: Vec<TopicPartitions>,
    assignment: Assignment,
    /// Whether every partition of `assigned_ids` has been resolved to a topic name and added to `assignment`.
    is_resolved: bool,
    heartbeat_at: Instant,
}

impl ShareMember {
    pub(super) fn new(group: &str, topics: &[String]) -> Self {
        Self {
            group: group.to_owned(),
            topics: topics.to_vec(),
            // Use a UUID in URL-safe base64, because Kafka 4.1 parses the member id in that form.
            id: BASE64_URL_SAFE_NO_PAD.encode(Uuid::new_v4()),
            epoch: JOIN_EPOCH,
            assigned_ids: Vec::new(),
            assignment: Assignment::new(),
            is_resolved: true,
            heartbeat_at: Instant::now(),
        }
    }

    pub(super) fn group(&self) -> &str {
        &self.group
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    /// Sends a heartbeat if one is due, or if the member has no partitions. Joins if the group does not know the member.
    pub(super) fn keep_alive(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        if self.assignment.is_empty() || Instant::now() >= self.heartbeat_at {
            let response = match self.heartbeat(cluster, self.epoch) {
                Err(error) if self.epoch != JOIN_EPOCH && is_removed(&error) => {
                    self.epoch = JOIN_EPOCH;
                    self.heartbeat(cluster, JOIN_EPOCH)
                }
                response => response,
            }?;
            self.epoch = response.member_epoch;
            self.heartbeat_at = Instant::now()
                + Duration::from_millis(response.heartbeat_interval_ms.max(0) as u64);
            if let Some(assignment) = response.assignment
                && assignment.topic_partitions != self.assigned_ids
            {
                self.assigned_ids = assignment.topic_partitions;
                self.is_resolved = false;
            }
        }
        if !self.is_resolved {
            self.resolve_topics(cluster)?;
        }
        Ok(())
    }

    /// Rebuilds `assignment` by resolving the topic ids of `assigned_ids` to names. Fails if a subscribed topic has been deleted.
    fn resolve_topics(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let mut known = BTreeMap::new();
        for name in &self.topics {
            let topic = cluster.topic(name)?;
            known.insert(topic.id, topic);
        }
        self.assignment.clear();
        self.is_resolved = true;
        for assigned in &self.assigned_ids {
            for &index in &assigned.partitions {
                // The broker that answers Metadata may learn of a partition later than the coordinator. The next `keep_alive` then tries again.
                match known.get(&assigned.topic_id) {
                    Some(topic) if (index as usize) < topic.partitions.len() => {
                        self.assignment
                            .insert(TopicPartition::new(&topic.name, index), topic.id);
                    }
                    _ => self.is_resolved = false,
                }
            }
        }
        Ok(())
    }

    pub(super) fn leave(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        if std::mem::replace(&mut self.epoch, JOIN_EPOCH) == JOIN_EPOCH {
            return Ok(());
        }
        match self.heartbeat(cluster, LEAVE_EPOCH) {
            Err(error) if is_removed(&error) => Ok(()),
            left => left.map(drop),
        }
    }

    /// Sends a heartbeat. It always names the subscribed topics, which makes the coordinator repeat the assignment, so a lost response does no harm.
    fn heartbeat(
        &self,
        cluster: &mut Cluster,
        epoch: i32,
    ) -> Result<ShareGroupHeartbeatResponse, ClientError> {
        let topics = self.topics.iter().map(|topic| topic_name(topic));
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(text(&self.id))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(Some(topics.collect()));
        cluster.ask_coordinator(&self.group, |broker| {
            let response = broker.call(&request)?;
            let (api, message) = (
                ApiKey::ShareGroupHeartbeat,
                response.error_message.as_deref(),
            );
            broker.refuse_error(api, &about(&self.group), response.error_code, message)?;
            Ok(response)
        })
    }
}

fn is_removed(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::GROUP_ID_NOT_FOUND | FENCED_MEMBER_EPOCH)
    )
}
