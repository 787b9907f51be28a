//! Describes a share group and its members.

use std::collections::BTreeSet;

use kafka_protocol::messages::share_group_describe_response::Member;
use kafka_protocol::messages::{ApiKey, ShareGroupDescribeRequest};

use crate::cluster::Cluster;
use crate::error::{ClientError, ErrorCode};
use crate::groups::{Group, GroupMember, about, group_id, only_element};
use crate::metadata::TopicPartition;

/// Kafka's name for both the group type and the protocol type of a share group.
pub(super) const SHARE: &str = "share";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroup {
    pub group: String,
    pub state: String,
    pub assignor: String,
    /// Several members may have the same partition.
    pub members: Vec<GroupMember>,
}

pub enum AnyGroup {
    /// A classic or consumer group, and the ids of the members that hold up its rebalance.
    Consumer(Group, BTreeSet<String>),
    Share(ShareGroup),
}

/// Whether ListGroups has reported a share group.
pub fn is_share_type(group_type: &str) -> bool {
    group_type.eq_ignore_ascii_case(SHARE)
}

/// Fails with GROUP_ID_NOT_FOUND if no group of any type has this id.
pub fn describe_any(cluster: &mut Cluster, group: &str) -> Result<AnyGroup, ClientError> {
    match cluster.group_with_blockers(group) {
        Ok((group, blockers)) => Ok(AnyGroup::Consumer(group, blockers)),
        Err(error) if is_absent(&error) => {
            describe(cluster, group)?.map(AnyGroup::Share).ok_or(error)
        }
        Err(error) => Err(error),
    }
}

/// `None` if no share group has this id, or if the cluster has no share groups.
pub fn describe(cluster: &mut Cluster, group: &str) -> Result<Option<ShareGroup>, ClientError> {
    let api = ApiKey::ShareGroupDescribe;
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
    let described = cluster.ask_coordinator(group, |broker| {
        let response = broker.call(&request)?;
        let described = only_element(broker, &response.groups, api)?;
        let message = described.error_message.as_deref();
        broker.refuse_error(api, &about(group), described.error_code, message)?;
        Ok(ShareGroup {
            group: group.to_owned(),
            state: described.group_state.to_string(),
            assignor: described.assignor_name.to_string(),
            members: described.members.iter().map(member_of).collect(),
        })
    });
    match described {
        Err(ClientError::Version { .. }) => Ok(None),
        Err(error) if is_absent(&error) => Ok(None),
        described => described.map(Some),
    }
}

/// A broker answers UNSUPPORTED_VERSION for a group protocol that is disabled.
fn is_absent(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNSUPPORTED_VERSION)
    )
}

fn member_of(member: &Member) -> GroupMember {
    let assigned = member.assignment.topic_partitions.iter().flat_map(|topic| {
        let indexes = topic.partitions.iter();
        indexes.map(|&index| TopicPartition::new(&topic.topic_name, index))
    });
    GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: None,
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assigned: assigned.collect(),
        subscribed: Vec::from_iter(
            member
                .subscribed_topic_names
                .iter()
                .map(|name| name.to_string()),
        ),
    }
}
