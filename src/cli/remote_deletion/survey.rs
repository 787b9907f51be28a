//! Asks the leaders what the remote store has of their partitions.

use std::collections::{BTreeMap, BTreeSet};

use super::extent::{Cause, RemoteDeletion, RemoteLog};
use super::{WAIT_MAX, restart_wait};
use crate::cli::time::now;
use corelog_base::model::{NodeId, TimestampMs};
use corelog_client::cluster::{Cluster, Topics};
use corelog_client::error::ClientError;
use corelog_client::metadata::{Broker, PartitionMetadata, TopicPartition};
use corelog_client::offsets::OffsetAt;

type Causes = BTreeMap<TopicPartition, Cause>;

pub(super) fn deletions(
    cluster: &mut Cluster,
    causes: &Causes,
) -> Result<Vec<RemoteDeletion>, ClientError> {
    let topics: BTreeSet<_> = causes.keys().map(|name| name.topic.clone()).collect();
    survey(cluster, &Vec::from_iter(topics), |name, _| {
        causes.get(name).copied()
    })
}

/// Finds what `causes` delete from the remote store, for all partitions of their topics. If `replica` is set, covers only the partitions that
/// have a replica on that broker, which leads them or may lead them later.
pub(super) fn deletions_of_topics(
    cluster: &mut Cluster,
    causes: &BTreeMap<String, Cause>,
    replica: Option<NodeId>,
) -> Result<Vec<RemoteDeletion>, ClientError> {
    let topics: Vec<_> = causes.keys().cloned().collect();
    survey(cluster, &topics, |name, partition| {
        let applies = replica.is_none_or(|node| partition.replicas.contains(&node));
        causes.get(&name.topic).copied().filter(|_| applies)
    })
}

fn survey(
    cluster: &mut Cluster,
    topics: &[String],
    cause_of: impl Fn(&TopicPartition, &PartitionMetadata) -> Option<Cause>,
) -> Result<Vec<RemoteDeletion>, ClientError> {
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    restart_wait(cluster, WAIT_MAX);
    let metadata = cluster.metadata(Topics::Named(topics))?;
    let mut by_leader: BTreeMap<Option<NodeId>, Causes> = BTreeMap::new();
    for topic in &metadata.topics {
        for partition in &topic.partitions {
            let name = TopicPartition::new(&topic.name, partition.index);
            if let Some(cause) = cause_of(&name, partition) {
                by_leader
                    .entry(partition.leader)
                    .or_default()
                    .insert(name, cause);
            }
        }
    }
    let mut deletions = BTreeMap::new();
    for (leader, causes) in by_leader {
        let leader = metadata
            .brokers
            .iter()
            .find(|broker| Some(broker.node) == leader);
        let logs = leader
            .and_then(|leader| remote_logs(cluster, leader, &causes).ok())
            .unwrap_or_default();
        for (name, cause) in causes {
            let deletion = match logs.get(&name) {
                Some(log) => RemoteDeletion::of(&name, cause, log),
                None => Some(RemoteDeletion::unknown(&name, cause)),
            };
            deletions.insert(name, deletion);
        }
    }
    Ok(deletions.into_values().flatten().collect())
}

/// Asks `leader` what the remote store has of each partition in `causes`. Leaves out the partitions for which it returns an error.
fn remote_logs(
    cluster: &mut Cluster,
    leader: &Broker,
    causes: &Causes,
) -> Result<BTreeMap<TopicPartition, RemoteLog>, ClientError> {
    restart_wait(cluster, WAIT_MAX);
    let offsets = cluster.tier_offsets_on(leader, &Vec::from_iter(causes.keys()))?;
    let (_, sizes) = cluster.tiered_log_dirs(leader, None).unwrap_or_default();
    let mut by_age: BTreeMap<u64, Vec<&TopicPartition>> = BTreeMap::new();
    for (name, cause) in causes {
        if let Cause::Retention { ms: Some(ms), .. } = cause {
            by_age.entry(*ms).or_default().push(name);
        }
    }
    // Look up offsets by timestamp last, because only this request can block on the remote store.
    let mut unexpired = BTreeMap::new();
    for (age_ms, names) in by_age {
        let time = TimestampMs(now().0.saturating_sub_unsigned(age_ms));
        unexpired.extend(
            cluster
                .offsets_on(leader, &names, OffsetAt::Time(time))
                .unwrap_or_default(),
        );
    }
    let logs = offsets.into_iter().map(|(name, offsets)| {
        let log = RemoteLog {
            offsets: offsets.remote,
            local_start: offsets.local_start,
            sizes: sizes.get(&name).copied(),
            first_unexpired: unexpired.get(&name).copied(),
        };
        (name, log)
    });
    Ok(logs.collect())
}
