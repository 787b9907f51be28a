//! Combines the members of a share group with its start offsets, its lag, and its counts of redelivered and given-up records.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::group::{SHARE, ShareGroup};
use super::offsets::{ShareOffsets, Totals};
use crate::groups::GroupMember;
use crate::lag::{Ends, GroupLag, MemberLag, PartitionLag};
use crate::metadata::TopicPartition;

/// A share group, as `corelog group describe --json` prints it. It has all fields of a consumer group, so that one script can read both kinds.
#[derive(Clone, Debug, Serialize)]
pub struct ShareGroupLag {
    pub group: String,
    pub state: String,
    #[serde(rename = "type")]
    pub group_type: &'static str,
    pub protocol_type: &'static str,
    pub assignor: String,
    /// The sum over all partitions whose lag is known.
    pub lag: i64,
    #[serde(flatten)]
    pub totals: Totals,
    /// If several members share a partition, its whole lag counts for each of them.
    pub members: Vec<MemberLag>,
    pub partitions: Vec<SharePartitionLag>,
}

#[derive(Clone, Debug, Serialize)]
pub struct SharePartitionLag {
    /// The fields that a consumer group also has. Here `committed` is the start offset, `lag` counts the unfinished records, and
    /// `member_id` is `null`.
    #[serde(flatten)]
    pub offsets: PartitionLag,
    #[serde(flatten)]
    pub share: SharePartitionStats,
}

/// The per-partition values that only share groups have.
#[derive(Clone, Debug, Serialize)]
pub struct SharePartitionStats {
    /// `null` if no member has fetched from the partition yet.
    pub start_offset: Option<i64>,
    #[serde(flatten)]
    pub totals: Totals,
    pub member_ids: Vec<String>,
}

impl ShareGroup {
    /// The partitions that are assigned to a member or have a start offset.
    pub fn partitions(&self, offsets: &ShareOffsets) -> BTreeSet<TopicPartition> {
        let assigned = self.members.iter().flat_map(|member| &member.assigned);
        assigned.chain(offsets.0.keys()).cloned().collect()
    }
}

impl ShareGroupLag {
    pub fn of(group: ShareGroup, offsets: &ShareOffsets, ends: &Ends) -> Self {
        let lag_of = |name: &TopicPartition| offsets.0.get(name)?.lag;
        let mut readers = BTreeMap::<_, Vec<_>>::new();
        for member in &group.members {
            for name in &member.assigned {
                readers
                    .entry(name)
                    .or_default()
                    .push(member.member_id.clone());
            }
        }
        let partition = |name: TopicPartition| {
            let offset = offsets.0.get(&name);
            let start_offset = offset.map(|offset| offset.start.0);
            SharePartitionLag {
                share: SharePartitionStats {
                    start_offset,
                    totals: offset.map(|offset| offset.totals).unwrap_or_default(),
                    member_ids: readers.get(&name).cloned().unwrap_or_default(),
                },
                offsets: PartitionLag {
                    committed: start_offset,
                    end_offset: ends.get(&name).and_then(|end| Some(end.as_ref()?.0)),
                    lag: lag_of(&name),
                    member_id: None,
                    partition: name.partition,
                    topic: name.topic,
                },
            }
        };
        let partitions: Vec<_> = group
            .partitions(offsets)
            .into_iter()
            .map(partition)
            .collect();
        let member = |member: GroupMember| MemberLag {
            partitions: member.assigned.len(),
            lag: member.assigned.iter().filter_map(lag_of).sum(),
            member_id: member.member_id,
            instance_id: None,
            client_id: member.client_id,
            host: member.host,
            holds_up_rebalance: false,
        };
        Self {
            group: group.group,
            state: group.state,
            group_type: SHARE,
            protocol_type: SHARE,
            assignor: group.assignor,
            lag: partitions.iter().filter_map(|row| row.offsets.lag).sum(),
            totals: offsets.totals(),
            members: group.members.into_iter().map(member).collect(),
            partitions,
        }
    }

    /// Splits the lag into the part that a consumer group also has, and each partition's values that only share groups have.
    pub fn split(self) -> (GroupLag, BTreeMap<TopicPartition, SharePartitionStats>) {
        let (partitions, stats) = (self.partitions.into_iter())
            .map(|SharePartitionLag { offsets, share }| {
                let name = TopicPartition::new(&offsets.topic, offsets.partition);
                (offsets, (name, share))
            })
            .unzip();
        let lag = GroupLag {
            group: self.group,
            state: self.state,
            group_type: self.group_type,
            protocol_type: self.protocol_type.to_owned(),
            assignor: self.assignor,
            lag: self.lag,
            members: self.members,
            partitions,
        };
        (lag, stats)
    }
}
