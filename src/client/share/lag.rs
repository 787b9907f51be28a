//! Combines the members of a share group with its start offsets, its lag, and its counts of redelivered and given-up records.

use std::collections::BTreeMap;

use serde::Serialize;

use super::group::{SHARE, ShareGroup};
use super::offsets::{ShareOffsets, Totals};
use crate::lag::{GroupLag, Lag, Lags, MemberLag, PartitionLag};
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
    #[serde(flatten)]
    pub lag: Lag,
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

impl ShareGroupLag {
    pub fn of(group: ShareGroup, offsets: &ShareOffsets, lags: &Lags) -> Self {
        let mut readers = BTreeMap::<_, Vec<_>>::new();
        for member in &group.members {
            for name in &member.assigned {
                readers
                    .entry(name)
                    .or_default()
                    .push(member.member_id.clone());
            }
        }
        let partitions = lags.partitions().map(|(name, row)| SharePartitionLag {
            share: SharePartitionStats {
                start_offset: row.committed,
                totals: (offsets.0.get(name).map(|offset| offset.totals)).unwrap_or_default(),
                member_ids: readers.get(name).cloned().unwrap_or_default(),
            },
            offsets: row,
        });
        let members = group.members.iter();
        Self {
            members: members.map(|member| MemberLag::of(member, lags)).collect(),
            partitions: partitions.collect(),
            group: group.group,
            state: group.state,
            group_type: SHARE,
            protocol_type: SHARE,
            assignor: group.assignor,
            lag: lags.total(),
            totals: offsets.totals(),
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
