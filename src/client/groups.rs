//! Admin requests to group coordinators about consumer groups, their members and their committed offsets.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup as NewDescribedGroup,
};
use kafka_protocol::messages::describe_groups_response::{
    DescribedGroup as ClassicDescribedGroup, DescribedGroupMember,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, GroupId,
    ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
};

use corelog_base::model::{IsolationLevel, Offset};
use corelog_base::protocol::own_tags::HOLDS_UP_REBALANCE;

use super::cluster::Cluster;
use super::connection::Connection;
use super::consumer_protocol::{PROTOCOL_TYPE, decode_assignment, decode_subscription};
use super::error::{ClientError, ErrorCode};
use super::metadata::{Broker, TopicPartition, by_topic, text, topic_name};
use super::response_shapes::supported_api;

/// The state that DescribeGroups up to version 5 reports for a group that does not exist.
const STATE_DEAD: &str = "Dead";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    pub group: String,
    /// Kafka's name for the state. Empty if the broker is too old to report it.
    pub state: String,
    /// Kafka's name for the group type, such as `classic` or `consumer`. Empty if the broker is too old to report it.
    pub group_type: String,
    /// `consumer` for a consumer group.
    pub protocol_type: String,
}

/// The rebalance protocol of a group, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupType {
    Classic,
    /// The protocol of KIP-848.
    Consumer,
}

impl GroupType {
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub group: String,
    pub state: String,
    pub group_type: GroupType,
    pub protocol_type: String,
    /// The partition assignor. Empty while the group has no generation.
    pub assignor: String,
    pub members: Vec<GroupMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub assigned: Vec<TopicPartition>,
    /// The subscribed topics. A classic group does not report them during a rebalance.
    pub subscribed: Vec<String>,
}

/// The member id and generation with which offsets are committed. An empty group also accepts commits from a non-member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committer {
    pub member_id: String,
    pub generation: i32,
}

impl Committer {
    /// A committer that is not a member of the group, such as an admin tool.
    pub fn outsider() -> Self {
        Self {
            member_id: String::new(),
            generation: -1,
        }
    }
}

/// The result of deleting one partition's committed offset.
pub type DeletedOffset = (TopicPartition, Result<(), ClientError>);

pub(super) fn group_id(group: &str) -> GroupId {
    GroupId(text(group))
}

pub(super) fn about(group: &str) -> String {
    format!("group '{group}'")
}

impl Cluster {
    /// The groups of all brokers, sorted by name.
    pub fn groups(&mut self) -> Result<Vec<ListedGroup>, ClientError> {
        let mut groups = BTreeMap::new();
        for broker in self.brokers()? {
            let listed = self.groups_of(&broker)?;
            groups.extend(listed.into_iter().map(|group| (group.group.clone(), group)));
        }
        Ok(groups.into_values().collect())
    }

    /// The groups that one broker coordinates. Later requests about these groups go to that broker without a lookup.
    pub fn groups_of(&mut self, broker: &Broker) -> Result<Vec<ListedGroup>, ClientError> {
        let listed = self.until_ready(|cluster| cluster.groups_at(&broker.address))?;
        for group in &listed {
            self.remember_coordinator(&group.group, &broker.address);
        }
        Ok(listed)
    }

    fn groups_at(&mut self, address: &str) -> Result<Vec<ListedGroup>, ClientError> {
        self.ask(address, |broker| {
            let response = broker.call(&ListGroupsRequest::default())?;
            broker.refuse_error(ApiKey::ListGroups, "groups", response.error_code, None)?;
            let listed = response.groups.iter().map(|group| ListedGroup {
                group: group.group_id.to_string(),
                state: group.group_state.to_string(),
                group_type: group.group_type.to_string(),
                protocol_type: group.protocol_type.to_string(),
            });
            Ok(listed.collect())
        })
    }

    /// Runs `question` on the group's coordinator, and retries while the coordinator is unavailable or loading.
    pub(super) fn ask_coordinator<T>(
        &mut self,
        group: &str,
        question: impl Fn(&mut Connection) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        self.until_ready(|cluster| {
            let coordinator = cluster.coordinator(group)?;
            cluster.ask(&coordinator, &question)
        })
    }

    /// Describes a group. An unknown group fails with GROUP_ID_NOT_FOUND in every API version.
    pub fn group(&mut self, group: &str) -> Result<Group, ClientError> {
        Ok(self.group_with_blockers(group)?.0)
    }

    /// Like [`Self::group`], with the ids of the members that hold up a rebalance. Only Corelog reports those.
    pub fn group_with_blockers(
        &mut self,
        group: &str,
    ) -> Result<(Group, BTreeSet<String>), ClientError> {
        let request = DescribeGroupsRequest::default().with_groups(vec![group_id(group)]);
        let classic = self.ask_coordinator(group, |broker| {
            let response = broker.call(&request)?;
            let described = only_element(broker, &response.groups, ApiKey::DescribeGroups)?;
            let code = match &*described.group_state {
                STATE_DEAD if described.error_code == 0 => ErrorCode::GROUP_ID_NOT_FOUND.0,
                _ => described.error_code,
            };
            let message = described.error_message.as_deref();
            broker.refuse_error(ApiKey::DescribeGroups, &about(group), code, message)?;
            let members = described.members.iter();
            let tags = members.map(|member| (&*member.member_id, &member.unknown_tagged_fields));
            Ok((Group::of_classic(described), blockers(tags)))
        });
        match classic {
            Err(error)
                if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND)
                    && self.coordinator_speaks(group, ApiKey::ConsumerGroupDescribe)? =>
            {
                match self.new_group(group) {
                    // Kafka 3.9 advertises the API, but refuses it while the new protocol is off.
                    Err(refusal) if refusal.code() == Some(ErrorCode::UNSUPPORTED_VERSION) => {
                        Err(error)
                    }
                    described => described,
                }
            }
            classic => classic,
        }
    }

    fn coordinator_speaks(&mut self, group: &str, key: ApiKey) -> Result<bool, ClientError> {
        let api = supported_api(key);
        self.ask_coordinator(group, |broker| {
            let chosen = broker
                .versions()
                .choose(broker.address(), key, api.min, api.max);
            Ok(chosen.is_ok())
        })
    }

    /// Describes a group that uses the KIP-848 protocol, which DescribeGroups does not find.
    fn new_group(&mut self, group: &str) -> Result<(Group, BTreeSet<String>), ClientError> {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        self.ask_coordinator(group, |broker| {
            let response = broker.call(&request)?;
            let described = only_element(broker, &response.groups, ApiKey::ConsumerGroupDescribe)?;
            let message = described.error_message.as_deref();
            let code = described.error_code;
            broker.refuse_error(ApiKey::ConsumerGroupDescribe, &about(group), code, message)?;
            let members = described.members.iter();
            let tags = members.map(|member| (&*member.member_id, &member.unknown_tagged_fields));
            Ok((Group::of_new(described), blockers(tags)))
        })
    }

    pub fn delete_group(&mut self, group: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)]);
        self.ask_coordinator(group, |broker| {
            let response = broker.call(&request)?;
            let result = only_element(broker, &response.results, ApiKey::DeleteGroups)?;
            broker.refuse_error(ApiKey::DeleteGroups, &about(group), result.error_code, None)
        })
    }

    /// All committed offsets of the group.
    pub fn committed(
        &mut self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        self.fetch_offsets(group, None)
    }

    /// The group's committed offsets for `partitions`. With `read_committed`, waits for pending transactional offsets of only these partitions.
    pub fn committed_for(
        &mut self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let topics = by_topic(partitions.iter().map(|partition| (partition, ())));
        let topics = topics.into_iter().map(|(topic, indexes)| {
            OffsetFetchRequestTopic::default()
                .with_name(topic_name(topic))
                .with_partition_indexes(indexes.into_iter().map(|(index, ())| index).collect())
        });
        self.fetch_offsets(group, Some(topics.collect()))
    }

    fn fetch_offsets(
        &mut self,
        group: &str,
        topics: Option<Vec<OffsetFetchRequestTopic>>,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let request = OffsetFetchRequest::default()
            .with_group_id(group_id(group))
            .with_topics(topics)
            .with_require_stable(self.isolation() == IsolationLevel::ReadCommitted);
        self.ask_coordinator(group, |broker| {
            let response = broker.call(&request)?;
            broker.refuse_error(
                ApiKey::OffsetFetch,
                &about(group),
                response.error_code,
                None,
            )?;
            let mut offsets = BTreeMap::new();
            for topic in &response.topics {
                for part in &topic.partitions {
                    let at = TopicPartition::new(&topic.name, part.partition_index);
                    let about = format!("the committed offset of group '{group}' for {at}");
                    broker.refuse_error(ApiKey::OffsetFetch, &about, part.error_code, None)?;
                    if part.committed_offset >= 0 {
                        offsets.insert(at, Offset(part.committed_offset));
                    }
                }
            }
            Ok(offsets)
        })
    }

    pub fn commit(
        &mut self,
        group: &str,
        committer: &Committer,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        let part = |(partition, offset): (i32, Offset)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition)
                .with_committed_offset(offset.0)
                .with_committed_leader_epoch(-1)
                .with_committed_metadata(Some(text("")))
        };
        let topics = by_topic(offsets.iter().map(|(at, &offset)| (at, offset)))
            .into_iter()
            .map(|(topic, parts)| {
                OffsetCommitRequestTopic::default()
                    .with_name(topic_name(topic))
                    .with_partitions(parts.into_iter().map(part).collect())
            })
            .collect();
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_generation_id_or_member_epoch(committer.generation)
            .with_member_id(text(&committer.member_id))
            .with_retention_time_ms(-1)
            .with_topics(topics);
        self.ask_coordinator(group, |broker| {
            let response = broker.call(&request)?;
            for topic in &response.topics {
                for part in &topic.partitions {
                    let at = TopicPartition::new(&topic.name, part.partition_index);
                    let about = format!("group '{group}' for {at}");
                    broker.refuse_error(ApiKey::OffsetCommit, &about, part.error_code, None)?;
                }
            }
            Ok(())
        })
    }

    /// Deletes the group's committed offsets for these partitions, and returns one result per partition.
    pub fn delete_offsets(
        &mut self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<Vec<DeletedOffset>, ClientError> {
        let part = |(partition, ()): &(i32, ())| {
            OffsetDeleteRequestPartition::default().with_partition_index(*partition)
        };
        let topics = by_topic(partitions.iter().map(|at| (at, ())))
            .into_iter()
            .map(|(topic, parts)| {
                OffsetDeleteRequestTopic::default()
                    .with_name(topic_name(topic))
                    .with_partitions(parts.iter().map(part).collect())
            })
            .collect();
        let request = OffsetDeleteRequest::default()
            .with_group_id(group_id(group))
            .with_topics(topics);
        self.ask_coordinator(group, |broker| {
            let response = broker.call(&request)?;
            broker.refuse_error(
                ApiKey::OffsetDelete,
                &about(group),
                response.error_code,
                None,
            )?;
            let mut results = Vec::new();
            for topic in &response.topics {
                for part in &topic.partitions {
                    let at = TopicPartition::new(&topic.name, part.partition_index);
                    let about = format!("the committed offset of group '{group}' for {at}");
                    let code = part.error_code;
                    let result = broker.refuse_error(ApiKey::OffsetDelete, &about, code, None);
                    results.push((at, result));
                }
            }
            Ok(results)
        })
    }
}

/// Returns the ids of the members that Corelog has tagged as holding up a rebalance. `members` yields each member's id and tagged fields.
fn blockers<'a>(
    members: impl Iterator<Item = (&'a str, &'a BTreeMap<i32, Bytes>)>,
) -> BTreeSet<String> {
    let blocking = members.filter(|(_, tags)| tags.contains_key(&HOLDS_UP_REBALANCE));
    blocking.map(|(id, _)| id.to_owned()).collect()
}

/// Returns the only element of a response about one group.
pub(super) fn only_element<'a, T>(
    broker: &Connection,
    elements: &'a [T],
    api: ApiKey,
) -> Result<&'a T, ClientError> {
    match elements {
        [element] => Ok(element),
        _ => Err(broker.protocol(format!(
            "a {api:?} response with {} groups instead of one",
            elements.len()
        ))),
    }
}

impl Group {
    fn of_classic(group: &ClassicDescribedGroup) -> Self {
        let consumes = &*group.protocol_type == PROTOCOL_TYPE;
        let member = |member: &DescribedGroupMember| GroupMember {
            member_id: member.member_id.to_string(),
            instance_id: member.group_instance_id.as_ref().map(|id| id.to_string()),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            // An assignment that cannot be decoded, or that belongs to another protocol type, is shown as empty.
            assigned: match consumes {
                true => decode_assignment(&member.member_assignment).unwrap_or_default(),
                false => Vec::new(),
            },
            subscribed: (decode_subscription(&member.member_metadata).ok())
                .filter(|_| consumes)
                .unwrap_or_default(),
        };
        Self {
            group: group.group_id.to_string(),
            group_type: GroupType::Classic,
            state: group.group_state.to_string(),
            protocol_type: group.protocol_type.to_string(),
            assignor: group.protocol_data.to_string(),
            members: group.members.iter().map(member).collect(),
        }
    }

    fn of_new(group: &NewDescribedGroup) -> Self {
        let partitions = |assignment: &Assignment| {
            let mut partitions = Vec::new();
            for topic in &assignment.topic_partitions {
                for &partition in &topic.partitions {
                    partitions.push(TopicPartition::new(&topic.topic_name, partition));
                }
            }
            partitions
        };
        let members = group.members.iter().map(|member| GroupMember {
            member_id: member.member_id.to_string(),
            instance_id: member.instance_id.as_ref().map(|id| id.to_string()),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            assigned: partitions(&member.assignment),
            subscribed: Vec::from_iter(
                member
                    .subscribed_topic_names
                    .iter()
                    .map(|name| name.to_string()),
            ),
        });
        Self {
            group: group.group_id.to_string(),
            group_type: GroupType::Consumer,
            state: group.group_state.to_string(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            assignor: group.assignor_name.to_string(),
            members: members.collect(),
        }
    }
}
