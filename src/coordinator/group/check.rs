//! Checks group requests against their size limits.

use super::answer::GroupError;
use super::consumer::{SUBSCRIPTION_BYTES_MAX, subscription_bytes};
use super::consumer_messages::ConsumerHeartbeatRequest;
use super::id::{GroupId, InstanceId};
use super::request::{GroupRequest, HeartbeatRequest, JoinRequest, LeaveRequest, SyncRequest};
use super::rules::GroupRules;
use super::share_messages::ShareRequest;
use super::topic_regex::check_regex_length;
use corelog_base::model::TopicName;

/// The maximum number of protocols (assignors) of one member. A join with more gets INVALID_REQUEST.
pub const GROUP_MEMBER_PROTOCOLS_MAX: usize = 64;

/// The maximum total size of one member's protocol metadata. A join with more gets INVALID_REQUEST.
pub const GROUP_MEMBER_METADATA_BYTES_MAX: usize = 1024 * 1024;

/// The maximum length of a group id, instance id, client id or protocol name. A longer group id gets INVALID_GROUP_ID, and the others
/// get INVALID_REQUEST.
pub const GROUP_NAME_BYTES_MAX: usize = 1024;

/// Runs the checks that do not depend on the state of the request's group.
pub fn check(request: &GroupRequest, rules: &GroupRules) -> Result<(), GroupError> {
    match request {
        GroupRequest::Join(request) => {
            check_member_group(&request.group)?;
            check_join(request, rules)
        }
        GroupRequest::ConsumerHeartbeat(request) => {
            check_member_group(&request.group)?;
            check_consumer_heartbeat(request)
        }
        GroupRequest::Share(group, request) => {
            check_member_group(group)?;
            match &**request {
                ShareRequest::Heartbeat(request) => check_lengths(
                    [
                        Some(request.member.as_str()),
                        request.rack.as_deref(),
                        Some(&request.client_id),
                        Some(&request.client_host),
                    ],
                    request.topics.as_deref(),
                ),
                _ => Ok(()),
            }
        }
        GroupRequest::Sync(SyncRequest { group, .. })
        | GroupRequest::Heartbeat(HeartbeatRequest { group, .. })
        | GroupRequest::Leave(LeaveRequest { group, .. }) => check_member_group(group),
        // A commit may have an empty group id, which Kafka allows for old clients.
        GroupRequest::Commit(request) if request.group.as_str().len() > GROUP_NAME_BYTES_MAX => {
            Err(GroupError::InvalidGroupId)
        }
        GroupRequest::Commit(_)
        | GroupRequest::FetchOffsets(_)
        | GroupRequest::DeleteOffsets(_)
        | GroupRequest::DeleteGroup(_)
        | GroupRequest::List(_)
        | GroupRequest::ConsumerDescribe(_)
        | GroupRequest::Describe(_) => Ok(()),
    }
}

fn check_member_group(group: &GroupId) -> Result<(), GroupError> {
    match group.as_str().len() {
        1..=GROUP_NAME_BYTES_MAX => Ok(()),
        _ => Err(GroupError::InvalidGroupId),
    }
}

fn check_join(request: &JoinRequest, rules: &GroupRules) -> Result<(), GroupError> {
    let session_timeouts = rules.min_session_timeout_ms..=rules.max_session_timeout_ms;
    if !session_timeouts.contains(&request.session_timeout_ms) {
        return Err(GroupError::InvalidSessionTimeout);
    }
    let instance = request.instance.as_ref();
    let names = [
        request.client_id.as_str(),
        &request.client_host,
        &request.protocol_type,
        instance
            .map(|instance| instance.as_str())
            .unwrap_or_default(),
    ];
    let protocols = request
        .protocols
        .iter()
        .map(|protocol| protocol.name.as_str());
    let mut names = names.into_iter().chain(protocols);
    let metadata_bytes: usize = request
        .protocols
        .iter()
        .map(|protocol| protocol.metadata.len())
        .sum();
    let too_long = names.any(|name| name.len() > GROUP_NAME_BYTES_MAX)
        || request.protocols.len() > GROUP_MEMBER_PROTOCOLS_MAX
        || metadata_bytes > GROUP_MEMBER_METADATA_BYTES_MAX;
    match too_long {
        true => Err(GroupError::TooLong),
        false => Ok(()),
    }
}

fn check_consumer_heartbeat(request: &ConsumerHeartbeatRequest) -> Result<(), GroupError> {
    let names = [
        Some(request.member.as_str()),
        request.instance.as_ref().map(InstanceId::as_str),
        request.rack.as_deref(),
        Some(&*request.client_id),
        Some(&*request.client_host),
    ];
    check_lengths(names, request.topics.as_deref())?;
    request.regex.as_deref().map_or(Ok(()), check_regex_length)
}

fn check_lengths<const COUNT: usize>(
    names: [Option<&str>; COUNT],
    topics: Option<&[TopicName]>,
) -> Result<(), GroupError> {
    let mut names = names.into_iter().flatten();
    if names.any(|name| name.len() > GROUP_NAME_BYTES_MAX)
        || subscription_bytes(topics.unwrap_or_default()) > SUBSCRIPTION_BYTES_MAX
    {
        return Err(GroupError::TooLong);
    }
    Ok(())
}
