//! One member's side of the classic group protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup, each as one step on a connection to the
//! coordinator. The caller finds the coordinator, assigns the partitions, and decides when to retry.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ApiKey, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::Request;

use super::connection::Connection;
use super::consumer_protocol::{
    Assignment, PROTOCOL_TYPE, decode_subscription, encode_subscription,
};
use super::error::{ClientError, ErrorCode};
use super::groups::{Committer, group_id};
use super::metadata::text;
use super::range_assignor::Subscriber;
use super::response_shapes::supported_api;

#[derive(Clone, Debug)]
pub struct MemberSettings {
    pub group: String,
    pub topics: Vec<String>,
    pub assignor: &'static str,
    pub session_timeout: Duration,
    /// How long the coordinator waits for the other members to join.
    pub rebalance_timeout: Duration,
    pub versions: Versions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Versions {
    Newest,
    /// The highest API versions before flexible versions (KIP-482), so that a benchmark sends the same requests to every broker.
    NotFlexible,
}

pub struct GroupMember {
    settings: MemberSettings,
    identity: Option<Committer>,
}

impl GroupMember {
    pub fn new(settings: MemberSettings) -> Self {
        Self {
            settings,
            identity: None,
        }
    }

    pub fn group(&self) -> &str {
        &self.settings.group
    }

    /// The member id and the generation. `None` if the group does not know this member.
    pub fn identity(&self) -> Option<&Committer> {
        self.identity.as_ref()
    }

    /// Sends JoinGroup and waits until all members have joined. Returns their subscriptions if this member is the group leader, and otherwise an
    /// empty list.
    pub fn join(&mut self, coordinator: &mut Connection) -> Result<Vec<Subscriber>, ClientError> {
        let settings = &self.settings;
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text(settings.assignor))
            .with_metadata(Bytes::from(encode_subscription(&settings.topics)));
        let request = JoinGroupRequest::default()
            .with_group_id(group_id(&settings.group))
            .with_session_timeout_ms(settings.session_timeout.as_millis() as i32)
            .with_rebalance_timeout_ms(settings.rebalance_timeout.as_millis() as i32)
            .with_protocol_type(text(PROTOCOL_TYPE))
            .with_protocols(vec![protocol])
            .with_member_id(text(&self.identity_or_outsider().member_id));
        let version = self.version(coordinator, ApiKey::JoinGroup)?;
        let mut joined = self.call_during_rebalance(coordinator, &request, version)?;
        if ErrorCode(joined.error_code) == ErrorCode::MEMBER_ID_REQUIRED {
            // Keep the id now (KIP-394): a member that is interrupted while it waits needs the id to leave.
            self.identity = Some(Committer {
                member_id: joined.member_id.to_string(),
                generation: joined.generation_id,
            });
            let request = request.with_member_id(joined.member_id);
            joined = self.call_during_rebalance(coordinator, &request, version)?;
        }
        self.refuse_error(coordinator, ApiKey::JoinGroup, joined.error_code)?;
        self.identity = Some(Committer {
            member_id: joined.member_id.to_string(),
            generation: joined.generation_id,
        });
        if joined.leader != joined.member_id {
            return Ok(Vec::new());
        }
        let subscribers = joined.members.iter().map(|member| Subscriber {
            member_id: member.member_id.to_string(),
            instance_id: member.group_instance_id.as_ref().map(|id| id.to_string()),
            // Treat an undecodable subscription as empty, so that the other members still get their partitions.
            topics: decode_subscription(&member.metadata).unwrap_or_default(),
        });
        Ok(subscribers.collect())
    }

    /// Sends SyncGroup, and returns this member's assignment. The group leader passes all members' `assignments`, by member id.
    pub fn sync(
        &self,
        coordinator: &mut Connection,
        assignments: &[(String, Assignment)],
    ) -> Result<Assignment, ClientError> {
        let assignments = assignments.iter().map(|(member_id, assignment)| {
            SyncGroupRequestAssignment::default()
                .with_member_id(text(member_id))
                .with_assignment(Bytes::from(assignment.encode()))
        });
        let identity = self.identity_or_outsider();
        let mut request = SyncGroupRequest::default()
            .with_group_id(group_id(self.group()))
            .with_generation_id(identity.generation)
            .with_member_id(text(&identity.member_id))
            .with_assignments(assignments.collect());
        let version = self.version(coordinator, ApiKey::SyncGroup)?;
        if version >= 5 {
            request.protocol_type = Some(text(PROTOCOL_TYPE));
            request.protocol_name = Some(text(self.settings.assignor));
        }
        let response = self.call_during_rebalance(coordinator, &request, version)?;
        self.refuse_error(coordinator, ApiKey::SyncGroup, response.error_code)?;
        Assignment::decode(&response.assignment)
            .map_err(|error| coordinator.protocol(format!("the assignment: {error}")))
    }

    pub fn heartbeat(&self, coordinator: &mut Connection) -> Result<(), ClientError> {
        let identity = self.identity_or_outsider();
        let request = HeartbeatRequest::default()
            .with_group_id(group_id(self.group()))
            .with_generation_id(identity.generation)
            .with_member_id(text(&identity.member_id));
        let version = self.version(coordinator, ApiKey::Heartbeat)?;
        let response = coordinator.call_between(&request, version, version)?;
        self.refuse_error(coordinator, ApiKey::Heartbeat, response.error_code)
    }

    /// Sends LeaveGroup, so that the other members rebalance at once and do not wait for the session timeout. The next `join` gets a new member id.
    pub fn leave(&mut self, coordinator: &mut Connection) -> Result<(), ClientError> {
        let Some(identity) = self.identity.take() else {
            return Ok(());
        };
        let member_id = text(&identity.member_id);
        let mut request = LeaveGroupRequest::default().with_group_id(group_id(self.group()));
        let version = self.version(coordinator, ApiKey::LeaveGroup)?;
        if version >= 3 {
            request.members = vec![MemberIdentity::default().with_member_id(member_id)];
        } else {
            request.member_id = member_id;
        }
        let response = coordinator.call_between(&request, version, version)?;
        self.refuse_error(coordinator, ApiKey::LeaveGroup, response.error_code)
    }

    /// Whether `error` says that the group is rebalancing or has a newer generation. Drops a member id that the group no longer knows.
    pub fn must_rejoin_after(&mut self, error: &ClientError) -> bool {
        match error.code() {
            Some(ErrorCode::UNKNOWN_MEMBER_ID) => {
                self.identity = None;
                true
            }
            Some(ErrorCode::ILLEGAL_GENERATION | ErrorCode::REBALANCE_IN_PROGRESS) => true,
            _ => false,
        }
    }

    fn identity_or_outsider(&self) -> Committer {
        self.identity.clone().unwrap_or_else(Committer::outsider)
    }

    fn version(&self, coordinator: &Connection, key: ApiKey) -> Result<i16, ClientError> {
        let api = supported_api(key);
        let max = match self.settings.versions {
            Versions::Newest => api.max,
            // Stay below LeaveGroup version 3, which reports a member's error only in the per-member list and not in the top-level error code.
            Versions::NotFlexible if key == ApiKey::LeaveGroup => 2,
            Versions::NotFlexible => api.flexible_since - 1,
        };
        let versions = coordinator.versions();
        versions.choose(coordinator.address(), key, api.min, max)
    }

    fn call_during_rebalance<R: Request>(
        &self,
        coordinator: &mut Connection,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ClientError> {
        let sent = coordinator.send_version(request, version)?;
        coordinator.receive_late_response::<R>(sent, self.settings.rebalance_timeout)
    }

    fn refuse_error(
        &self,
        coordinator: &Connection,
        api: ApiKey,
        code: i16,
    ) -> Result<(), ClientError> {
        coordinator.refuse_error(api, &format!("group '{}'", self.group()), code, None)
    }
}
