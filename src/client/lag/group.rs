//! A group with the lag of each member and each partition.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{Lag, Lags};
use crate::groups::{Group, GroupMember};
use crate::metadata::TopicPartition;

/// A group, as `corelog group describe --json` prints it.
#[derive(Clone, Debug, Serialize)]
pub struct GroupLag {
    pub group: String,
    pub state: String,
    #[serde(rename = "type")]
    pub group_type: &'static str,
    pub protocol_type: String,
    pub assignor: String,
    #[serde(flatten)]
    pub lag: Lag,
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
    #[serde(flatten)]
    pub lag: Lag,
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
    #[serde(flatten)]
    pub lag: Lag,
    /// The member to which the partition is assigned.
    pub member_id: Option<String>,
    /// The partition adds nothing to a total.
    #[serde(skip)]
    pub is_deleted: bool,
}

impl MemberLag {
    pub(crate) fn of(member: &GroupMember, lags: &Lags) -> Self {
        Self {
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            partitions: member.assigned.len(),
            lag: lags.of_member(member),
            holds_up_rebalance: false,
        }
    }

    /// The instance id of a static member, or else the member id.
    pub fn name(&self) -> &str {
        self.instance_id.as_ref().unwrap_or(&self.member_id)
    }
}

impl Lags {
    /// The partitions in order, without their members.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (&TopicPartition, PartitionLag)> {
        self.rows.iter().map(|(name, row)| {
            let lag = PartitionLag {
                topic: name.topic.clone(),
                partition: name.partition,
                committed: row.offset.map(|offset| offset.0),
                end_offset: row.end.map(|offset| offset.0),
                lag: row.lag,
                member_id: None,
                is_deleted: row.is_deleted,
            };
            (name, lag)
        })
    }
}

impl GroupLag {
    pub fn of(group: Group, blockers: &BTreeSet<String>, lags: &Lags) -> Self {
        let owners: BTreeMap<&TopicPartition, &str> = group
            .members
            .iter()
            .flat_map(|member| {
                let id = member.member_id.as_str();
                member.assigned.iter().map(move |at| (at, id))
            })
            .collect();
        let partitions = lags.partitions().map(|(name, row)| PartitionLag {
            member_id: owners.get(name).map(|&id| id.to_owned()),
            ..row
        });
        let members = group.members.iter().map(|member| MemberLag {
            holds_up_rebalance: blockers.contains(&member.member_id),
            ..MemberLag::of(member, lags)
        });
        Self {
            members: members.collect(),
            partitions: partitions.collect(),
            group: group.group,
            state: group.state,
            group_type: group.group_type.name(),
            protocol_type: group.protocol_type,
            assignor: group.assignor,
            lag: lags.total(),
        }
    }
}
