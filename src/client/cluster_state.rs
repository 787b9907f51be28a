//! Collects the metadata that the health checks read.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{DescribeQuorumResponse, MetadataRequest};

use super::cluster::{Cluster, Topics};
use super::configs::{ConfigSource, Resource};
use super::error::ClientError;
use super::metadata::{Broker, TopicMetadata, TopicPartition};
use super::nodes::{DescribedCluster, HEARD_AT_JITTER_MS_MAX};
use super::reassignments::Reassignment;
use corelog_base::config::TopicConfig;
use corelog_base::model::NodeId;
use corelog_base::protocol::own_tags::AWAITED_REPLICAS;
use corelog_metadata::health::{ClusterState, PartitionState, TopicState};

/// A voter counts as down if its last fetch timestamp in DescribeQuorum is more than this much older than the newest one of any node. Comparing
/// two timestamps of one response makes the check independent of the client's clock.
const VOTER_SILENCE_MAX_MS: i64 = 2000;

/// The longest wait to learn which voters are up. By then, each voter has either sent a new heartbeat or exceeded `VOTER_SILENCE_MAX_MS`, unless
/// the broker's clock has gone back.
const VOTER_WAIT_MAX: Duration = Duration::from_secs(3);
const VOTER_POLL_INTERVAL: Duration = Duration::from_millis(100);

const MIN_ISR: &str = "min.insync.replicas";
const REMOTE_STORAGE: &str = "remote.storage.enable";

impl Cluster {
    /// The cluster as the broker that answers sees it, with the replicas that each unverified
    /// leader waits for.
    pub fn cluster_state(&mut self) -> Result<ClusterState, ClientError> {
        let (described, voters) = self.describe_with_voters()?;
        let controller = described.controller.map(NodeId);
        let brokers = described.nodes.iter().filter(|node| node.client.is_some());
        let topics = self.metadata(Topics::All)?.topics;
        let moves = match controller.map(|_| self.list_reassignments()) {
            // During a rolling upgrade, the broker may run a release that does not support reassignments.
            None | Some(Err(ClientError::Version { .. })) => BTreeMap::new(),
            Some(moves) => moves?,
        };
        let names = topics
            .iter()
            .map(|topic| Resource::Topic(topic.name.clone()));
        let min_isrs: BTreeMap<String, usize> = self
            .selected_configs(&names.collect::<Vec<_>>(), &[MIN_ISR], |_| true)?
            .into_iter()
            .filter_map(|(resource, configs)| match resource {
                Resource::Topic(name) => Some((name, configs.get(MIN_ISR)?.parse().ok()?)),
                Resource::Broker(_) => None,
            })
            .collect();
        let topics = topics.into_iter().map(|topic| {
            let min_isr = min_isrs.get(&topic.name).copied().unwrap_or(1);
            topic_state(topic, min_isr, &moves)
        });
        let mut topics: Vec<_> = topics.collect();
        for topic in &mut topics {
            self.correct_default_min_isr(topic)?;
        }
        self.add_awaited_replicas(&mut topics)?;
        Ok(ClusterState {
            controller,
            brokers: brokers
                .map(|node| (NodeId(node.id), !node.fenced))
                .collect(),
            voters,
            topics,
        })
    }

    /// The brokers that lead a partition with remote storage.
    pub fn uploading_brokers(&mut self, state: &ClusterState) -> Result<Vec<Broker>, ClientError> {
        let names = (state.topics.iter()).map(|topic| Resource::Topic(topic.name.clone()));
        let tiered: BTreeSet<_> = self
            .selected_configs(&names.collect::<Vec<_>>(), &[REMOTE_STORAGE], |_| true)?
            .into_iter()
            .filter(|(_, configs)| {
                configs
                    .values()
                    .any(|value| value.trim().eq_ignore_ascii_case("true"))
            })
            .filter_map(|(resource, _)| match resource {
                Resource::Topic(name) => Some(name),
                Resource::Broker(_) => None,
            })
            .collect();
        if tiered.is_empty() {
            return Ok(Vec::new());
        }
        let leaders: BTreeSet<_> = (state.topics.iter())
            .filter(|topic| tiered.contains(&topic.name))
            .flat_map(|topic| &topic.partitions)
            .filter_map(|partition| partition.leader)
            .collect();
        let mut brokers = self.metadata(Topics::None)?.brokers;
        brokers.retain(|broker| leaders.contains(&broker.node));
        Ok(brokers)
    }

    /// Describes the cluster, and returns whether each voter is up. A broker that exits is fenced at once, but a controller-only node is never
    /// fenced. So this waits for a new heartbeat from each such voter. Otherwise a rolling restart would count a node that has just exited as
    /// running.
    fn describe_with_voters(
        &mut self,
    ) -> Result<(DescribedCluster, BTreeMap<NodeId, bool>), ClientError> {
        let deadline = Instant::now() + VOTER_WAIT_MAX;
        let mut quorum = self.quorum()?;
        let fresh_ms = latest_fetch_ms(&quorum).saturating_add(HEARD_AT_JITTER_MS_MAX);
        loop {
            let described = self.describe_with(&quorum)?;
            let recent_ms = latest_fetch_ms(&quorum).saturating_sub(VOTER_SILENCE_MAX_MS);
            let logs = quorum.topics.iter().flat_map(|topic| &topic.partitions);
            let (mut voters, mut is_undecided) = (BTreeMap::new(), false);
            for voter in logs.flat_map(|log| &log.current_voters) {
                let (id, heard_ms) = (voter.replica_id.0, voter.last_fetch_timestamp);
                let is_controller = described.controller == Some(id);
                let is_recent = heard_ms >= recent_ms.max(0) && voter.log_end_offset > 0;
                let mut nodes = described.nodes.iter();
                let is_broker = nodes.any(|node| node.id == id && node.client.is_some());
                is_undecided |= is_recent && heard_ms < fresh_ms && !is_controller && !is_broker;
                voters.insert(NodeId(id), is_controller || is_recent);
            }
            if !is_undecided || described.controller.is_none() || Instant::now() >= deadline {
                return Ok((described, voters));
            }
            sleep(VOTER_POLL_INTERVAL);
            quorum = self.quorum()?;
        }
    }

    /// Fills in `awaited`: the replicas that a leader waits for after an unclean shutdown, before it accepts writes. Such a leader is alone in
    /// its ISR, so the extra Metadata request is sent only if some replicated partition has an ISR of one.
    fn add_awaited_replicas(&mut self, topics: &mut [TopicState]) -> Result<(), ClientError> {
        let is_alone =
            |partition: &PartitionState| partition.isr.len() == 1 && partition.replicas.len() > 1;
        if !topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .any(is_alone)
        {
            return Ok(());
        }
        let request = MetadataRequest::default()
            .with_topics(None)
            .with_allow_auto_topic_creation(false)
            .with_unknown_tagged_field(AWAITED_REPLICAS, Default::default());
        let response = self.ask(&self.contact(), |broker| broker.call(&request))?;
        let mut awaited = BTreeMap::new();
        for topic in &response.topics {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            for partition in &topic.partitions {
                if let Some(value) = partition.unknown_tagged_fields.get(&AWAITED_REPLICAS) {
                    let ids = value.as_chunks().0.iter();
                    let nodes = ids.map(|id| NodeId(i32::from_be_bytes(*id))).collect();
                    awaited.insert(TopicPartition::new(name, partition.partition_index), nodes);
                }
            }
        }
        for topic in topics {
            for partition in &mut topic.partitions {
                let name = TopicPartition::new(&topic.name, partition.index);
                partition.awaited = awaited.remove(&name).unwrap_or_default();
            }
        }
        Ok(())
    }

    /// Recomputes the default `min.insync.replicas` for a topic whose partitions differ in replication factor. The default depends on that
    /// factor, but DescribeConfigs reports only the value for partition 0.
    fn correct_default_min_isr(&mut self, topic: &mut TopicState) -> Result<(), ClientError> {
        let mut pairs = topic.partitions.windows(2);
        if pairs.all(|pair| pair[0].replicas.len() == pair[1].replicas.len()) {
            return Ok(());
        }
        let resource = Resource::Topic(topic.name.clone());
        let is_set = |source| source != ConfigSource::Default;
        let found = self.selected_configs(&[resource], &[MIN_ISR], is_set)?;
        if found.iter().all(|(_, configs)| configs.is_empty()) {
            let defaults = TopicConfig::default();
            for partition in &mut topic.partitions {
                partition.min_isr = defaults.min_in_sync_count(partition.replicas.len());
            }
        }
        Ok(())
    }
}

/// The newest last-fetch timestamp of any node. The active controller always hears from itself, so this is the responding broker's current time.
fn latest_fetch_ms(quorum: &DescribeQuorumResponse) -> i64 {
    let logs = quorum.topics.iter().flat_map(|topic| &topic.partitions);
    let members = logs.flat_map(|log| log.current_voters.iter().chain(&log.observers));
    let times = members.map(|member| member.last_fetch_timestamp);
    times.max().unwrap_or(0)
}

fn topic_state(
    topic: TopicMetadata,
    min_isr: usize,
    moves: &BTreeMap<TopicPartition, Reassignment>,
) -> TopicState {
    let partitions = topic.partitions.into_iter().map(|partition| {
        let mut replicas = partition.replicas;
        if let Some(moving) = moves.get(&TopicPartition::new(&topic.name, partition.index)) {
            replicas.retain(|node| !moving.adding.contains(node));
        }
        PartitionState {
            index: partition.index,
            leader: partition.leader,
            min_isr: min_isr.min(replicas.len()),
            replicas,
            isr: partition.in_sync,
            awaited: Vec::new(),
        }
    });
    TopicState {
        partitions: partitions.collect(),
        name: topic.name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;
    use crate::metadata::PartitionMetadata;

    #[test]
    fn a_replica_that_is_being_added_counts_neither_as_missing_nor_towards_min_isr() {
        let topic = TopicMetadata {
            name: "t".to_owned(),
            id: uuid::Uuid::nil(),
            is_internal: false,
            error: ErrorCode::NONE,
            partitions: vec![PartitionMetadata {
                index: 0,
                leader: Some(NodeId(1)),
                replicas: vec![NodeId(2), NodeId(1)],
                in_sync: vec![NodeId(1)],
            }],
        };
        let moving = Reassignment {
            target: vec![NodeId(2)],
            adding: vec![NodeId(2)],
            removing: vec![NodeId(1)],
        };
        let state = topic_state(topic, 2, &[(TopicPartition::new("t", 0), moving)].into());
        assert_eq!(state.partitions[0].replicas, [NodeId(1)]);
        assert_eq!(state.partitions[0].min_isr, 1);
    }
}
