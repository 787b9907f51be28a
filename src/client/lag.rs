//! Computes the lag of consumer groups from their committed offsets and the end offsets of their partitions.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::cluster::{Cluster, Topics};
use super::error::ClientError;
use super::groups::Group;
use super::metadata::TopicPartition;
use super::offsets::OffsetAt;
use corelog_base::model::Offset;

/// The end offset of each partition that exists. `None`: the partition has no leader.
pub type Ends = BTreeMap<TopicPartition, Option<Offset>>;

/// A group, as `corelog group describe --json` prints it.
#[derive(Clone, Debug, Serialize)]
pub struct GroupLag {
    pub group: String,
    pub state: String,
    #[serde(rename = "type")]
    pub group_type: &'static str,
    pub protocol_type: String,
    pub assignor: String,
    /// The sum over all partitions whose lag is known.
    pub lag: i64,
    pub members: Vec<MemberLag>,
    pub partitions: Vec<PartitionLag>,
}

#[derive(Clone, Debug, Serialize)]
pub struct MemberLag {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub partitions: usize,
    pub lag: i64,
    /// Whether a rebalance is waiting for this member to rejoin or to revoke partitions.
    pub holds_up_rebalance: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct PartitionLag {
    pub topic: String,
    pub partition: i32,
    /// The group's committed offset. `null` if it has none.
    pub committed: Option<i64>,
    /// The partition's end offset. `null` if the topic has been deleted or the partition has no leader.
    pub end_offset: Option<i64>,
    /// Records after the committed offset; `null` if either offset is unknown.
    pub lag: Option<i64>,
    /// The member to which the partition is assigned.
    pub member_id: Option<String>,
}

impl MemberLag {
    /// The instance id of a static member, or else the member id.
    pub fn name(&self) -> &str {
        self.instance_id.as_ref().unwrap_or(&self.member_id)
    }
}

impl GroupLag {
    pub fn of(
        group: Group,
        blockers: &BTreeSet<String>,
        partitions: &BTreeSet<TopicPartition>,
        committed: &BTreeMap<TopicPartition, Offset>,
        ends: &BTreeMap<TopicPartition, Offset>,
    ) -> Self {
        let lag_of = |at: &TopicPartition| {
            let (committed, end) = (committed.get(at)?, ends.get(at)?);
            Some(end.since(*committed).max(0))
        };
        let owners: BTreeMap<&TopicPartition, &str> = group
            .members
            .iter()
            .flat_map(|member| {
                let id = member.member_id.as_str();
                member.assigned.iter().map(move |at| (at, id))
            })
            .collect();
        let partitions: Vec<PartitionLag> = partitions
            .iter()
            .map(|at| PartitionLag {
                topic: at.topic.clone(),
                partition: at.partition,
                committed: committed.get(at).map(|offset| offset.0),
                end_offset: ends.get(at).map(|offset| offset.0),
                lag: lag_of(at),
                member_id: owners.get(at).map(|&id| id.to_owned()),
            })
            .collect();
        let members = group
            .members
            .iter()
            .map(|member| MemberLag {
                member_id: member.member_id.clone(),
                instance_id: member.instance_id.clone(),
                client_id: member.client_id.clone(),
                host: member.host.clone(),
                partitions: member.assigned.len(),
                lag: member.assigned.iter().filter_map(lag_of).sum(),
                holds_up_rebalance: blockers.contains(&member.member_id),
            })
            .collect();
        Self {
            group: group.group,
            state: group.state,
            group_type: group.group_type.name(),
            protocol_type: group.protocol_type,
            assignor: group.assignor,
            lag: partitions.iter().filter_map(|row| row.lag).sum(),
            members,
            partitions,
        }
    }
}

/// The partitions that are assigned to a member of the group or have a committed offset.
pub fn partitions_of(
    group: &Group,
    committed: &BTreeMap<TopicPartition, Offset>,
) -> BTreeSet<TopicPartition> {
    let assigned = group.members.iter().flat_map(|member| &member.assigned);
    assigned.chain(committed.keys()).cloned().collect()
}

pub fn ends(
    cluster: &mut Cluster,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<Ends, ClientError> {
    let topics: BTreeSet<&String> = partitions.iter().map(|name| &name.topic).collect();
    let topics: Vec<String> = topics.into_iter().cloned().collect();
    let (mut ends, mut led) = (Ends::new(), Vec::new());
    for topic in cluster.metadata(Topics::Named(&topics))?.topics {
        for partition in &topic.partitions {
            let name = TopicPartition::new(&topic.name, partition.index);
            match partition.leader {
                _ if !partitions.contains(&name) => {}
                Some(_) => led.push(name),
                None => drop(ends.insert(name, None)),
            }
        }
    }
    ends.extend(cluster.offsets(&led, OffsetAt::Latest)?);
    Ok(ends)
}

/// The total lag of the existing partitions that have a committed offset. `None` if one of them has no leader, because a partial sum would hide
/// lag. Also `None` if the group has no committed offset at all: a consumer that is stuck on its first record must not show a lag of 0.
pub fn total(committed: &BTreeMap<TopicPartition, Offset>, ends: &Ends) -> Option<i64> {
    if committed.is_empty() {
        return None;
    }
    committed
        .iter()
        .filter_map(|(name, offset)| Some(ends.get(name)?.map(|end| end.since(*offset).max(0))))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_topic_adds_no_lag_and_an_offline_partition_makes_it_unknown() {
        let name = |topic| TopicPartition::new(topic, 0);
        let committed = ["a", "b", "deleted"]
            .map(|topic| (name(topic), Offset(10)))
            .into();
        let mut ends = Ends::from([(name("a"), Some(Offset(15))), (name("b"), Some(Offset(3)))]);
        assert_eq!(total(&committed, &ends), Some(5));
        ends.insert(name("b"), None);
        assert_eq!(total(&committed, &ends), None);
    }

    #[test]
    fn the_lag_of_a_group_without_committed_offsets_is_unknown() {
        assert_eq!(total(&BTreeMap::new(), &Ends::new()), None);
    }
}
