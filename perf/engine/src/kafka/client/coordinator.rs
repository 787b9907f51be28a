//! A group's coordinator: finding it, and the offsets that the group commits.

use crate::plural::counted;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use corelog_client::groups::Committer;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ApiKey, DeleteGroupsRequest, FindCoordinatorRequest, GroupId, OffsetCommitRequest,
    OffsetFetchRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::client_id::ClientId;
use super::cluster::BrokerAddress;
use super::connection::{Connection, Traffic};
use super::error::{ClientError, ErrorCode};

const KEY_TYPE_GROUP: i8 = 0;
pub const KEY_TYPE_TRANSACTION: i8 = 1;

/// The highest OffsetCommit version that this client uses: the last without compact encodings.
pub const OFFSET_COMMIT_VERSION_MAX: i16 = 7;
pub const OFFSET_COMMIT_VERSION_MIN: i16 = 2;

/// The most groups in one DeleteGroups request. It is limited because each deleted group adds a record to the coordinator's log.
const GROUPS_PER_DELETION_MAX: usize = 500;

/// A connection to a group's coordinator.
pub struct Coordinator {
    connection: Connection,
    group: String,
}

/// Asks any broker for the group's coordinator.
pub fn find_coordinator(
    connection: &mut Connection,
    group: &str,
) -> Result<BrokerAddress, ClientError> {
    find_coordinator_of(connection, KEY_TYPE_GROUP, group)
}

pub fn find_coordinator_of(
    connection: &mut Connection,
    key_type: i8,
    key: &str,
) -> Result<BrokerAddress, ClientError> {
    let request = FindCoordinatorRequest::default()
        .with_key(text(key))
        .with_key_type(key_type);
    let found = connection.call(&request, 0, 2)?;
    connection.refuse_error(
        ApiKey::FindCoordinator,
        found.error_code,
        found.error_message.as_deref(),
    )?;
    Ok(BrokerAddress(format!("{}:{}", &*found.host, found.port)))
}

/// Deletes the groups and their offsets. The groups must be empty.
pub fn delete_groups(bootstrap: &str, groups: &[String]) -> Result<(), ClientError> {
    let mut by_coordinator: BTreeMap<BrokerAddress, Vec<GroupId>> = BTreeMap::new();
    let mut connection = Connection::open(bootstrap)?;
    for group in groups {
        let coordinator = find_coordinator(&mut connection, group)?;
        let group = GroupId(text(group));
        by_coordinator.entry(coordinator).or_default().push(group);
    }
    for (coordinator, groups) in by_coordinator {
        let mut connection = Connection::open(&coordinator.0)?;
        for some in groups.chunks(GROUPS_PER_DELETION_MAX) {
            let request = DeleteGroupsRequest::default().with_groups_names(some.to_vec());
            let answer = connection.call(&request, 0, 2)?;
            for result in &answer.results {
                // GROUP_ID_NOT_FOUND is not an error here: the coordinator removes a group without committed offsets when its last member leaves.
                if ErrorCode(result.error_code) != ErrorCode::GROUP_ID_NOT_FOUND {
                    connection.refuse_error(ApiKey::DeleteGroups, result.error_code, None)?;
                }
            }
        }
    }
    Ok(())
}

/// Builds an OffsetCommit request from `(partition, offset)` pairs. Without `membership`, it commits for a group that has no members.
pub fn commit_request(
    group: &str,
    membership: Option<&Committer>,
    topic: &str,
    offsets: &[(usize, i64)],
) -> OffsetCommitRequest {
    let partition = |&(partition, offset): &(usize, i64)| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(partition as i32)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(StrBytes::default()))
    };
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text(topic)))
        .with_partitions(offsets.iter().map(partition).collect());
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(vec![topic]);
    match membership {
        Some(Committer {
            generation,
            member_id,
        }) => request
            .with_generation_id_or_member_epoch(*generation)
            .with_member_id(text(member_id)),
        None => request,
    }
}

/// Fetches the group's committed offset for each partition, or None if there is none. `connection` must lead to the coordinator.
pub fn committed_offsets(
    connection: &mut Connection,
    group: &str,
    topic: &str,
    partitions: &[usize],
) -> Result<Vec<(usize, Option<i64>)>, ClientError> {
    let wanted = OffsetFetchRequestTopic::default()
        .with_name(TopicName(text(topic)))
        .with_partition_indexes(partitions.iter().map(|it| *it as i32).collect());
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(Some(vec![wanted]));
    let response = connection.call(&request, 1, 5)?;
    connection.refuse_error(ApiKey::OffsetFetch, response.error_code, None)?;
    let mut offsets = Vec::new();
    for part in response.topics.iter().flat_map(|topic| &topic.partitions) {
        connection.refuse_error(ApiKey::OffsetFetch, part.error_code, None)?;
        let offset = (part.committed_offset >= 0).then_some(part.committed_offset);
        offsets.push((part.partition_index as usize, offset));
    }
    offsets.sort_unstable();
    let mut asked = partitions.to_vec();
    asked.sort_unstable();
    match offsets.iter().map(|(partition, _)| *partition).eq(asked) {
        true => Ok(offsets),
        false => Err(connection.protocol(format!(
            "OffsetFetch: the response's {} did not match the request",
            counted(offsets.len(), "partition")
        ))),
    }
}

impl Coordinator {
    /// Finds the group's coordinator through `bootstrap` and connects to it.
    pub fn open(bootstrap: &str, group: &str, client_id: ClientId) -> Result<Self, ClientError> {
        let address = find_coordinator(&mut Connection::open(bootstrap)?, group)?;
        Ok(Self {
            connection: Connection::open_as(&address.0, client_id)?,
            group: group.to_owned(),
        })
    }

    pub fn take_traffic(&mut self) -> Traffic {
        self.connection.take_traffic()
    }

    /// The underlying connection, for the group membership requests of the classic and the consumer protocol.
    pub fn connection(&mut self) -> &mut corelog_client::connection::Connection {
        self.connection.inner()
    }

    pub fn commit(
        &mut self,
        membership: &Committer,
        topic: &str,
        offsets: &[(usize, i64)],
        versions: RangeInclusive<i16>,
    ) -> Result<(), ClientError> {
        let request = commit_request(&self.group, Some(membership), topic, offsets);
        let answer = self
            .connection
            .call(&request, *versions.start(), *versions.end())?;
        let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|part| part.error_code).try_for_each(|code| {
            self.connection
                .refuse_error(ApiKey::OffsetCommit, code, None)
        })
    }

    /// Fetches the group's committed offset for each partition, or None if there is none.
    pub fn committed(
        &mut self,
        topic: &str,
        partitions: &[usize],
    ) -> Result<Vec<(usize, Option<i64>)>, ClientError> {
        committed_offsets(&mut self.connection, &self.group, topic, partitions)
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
