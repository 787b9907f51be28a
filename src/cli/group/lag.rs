//! Looks up the end offsets from which the lag of groups is computed.

use std::collections::{BTreeMap, BTreeSet};

use crate::client::cluster::{Cluster, Topics};
use crate::client::error::ClientError;
use crate::client::metadata::TopicPartition;
use crate::client::offsets::OffsetAt;
use crate::model::Offset;

/// The end offset of each partition that exists. `None`: the partition has no leader.
pub(super) type Ends = BTreeMap<TopicPartition, Option<Offset>>;

pub(super) fn ends(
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

/// The lag over all committed partitions that still exist. `None` if one of them has no leader, because a partial sum would hide lag.
pub(super) fn total(committed: &BTreeMap<TopicPartition, Offset>, ends: &Ends) -> Option<i64> {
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
}
