//! The state of a cluster before a move: its brokers, partitions, sizes and reassignments in progress.

use std::collections::{BTreeMap, BTreeSet};

use super::cost::Transfer;
use super::ingest::{self, Ingest};
use super::{CANCEL_MOVES, MoveOptions, WAIT_FOR_MOVES, some_of};
use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::CliError;
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{NodeId, counted};
use corelog_client::cluster::{Cluster, Topics};
use corelog_client::configs::Resource;
use corelog_client::directories::{Directory, mark_cordoned, one_per_file_system};
use corelog_client::log_dirs::{DiskSpace, replica_shards};
use corelog_client::metadata::TopicPartition;
use corelog_client::reassignments::Reassignment;
use corelog_metadata::balance::{self, BrokerState};
use corelog_metadata::health::ConnectionFlags;
use corelog_metadata::shards::ShardReport;

#[derive(Debug, Default)]
pub(super) struct Survey {
    /// All registered brokers.
    pub brokers: BTreeMap<NodeId, SurveyedBroker>,
    /// Sorted by name.
    pub partitions: Vec<SurveyedPartition>,
    pub in_progress: BTreeMap<TopicPartition, Reassignment>,
    /// Measured only for a plan with a throttle.
    pub ingests: BTreeMap<TopicPartition, Ingest>,
    /// The connection flags of this command, which error messages repeat in the commands that they suggest.
    pub flags: ConnectionFlags,
}

#[derive(Debug, Default)]
pub(super) struct SurveyedBroker {
    pub rack: Option<String>,
    /// True if the broker is not running, or if it runs but `is_faulty`.
    pub is_down: bool,
    /// True if the broker's disk hangs or is offline, or if the broker crashes after each start.
    pub is_faulty: bool,
    /// True if all online log directories are cordoned. False for a broker that is down, because only a running broker describes its configs.
    pub is_draining: bool,
    /// The bytes that may still be copied to the broker within `--max-disk-usage`, summed over the log directories that accept new replicas.
    pub room_bytes: u64,
    /// Empty for a broker that is down.
    pub directories: Vec<Directory>,
    /// `None` if the broker is down or does not report its shards.
    pub shards: Option<ShardReport>,
}

#[derive(Debug)]
pub(super) struct SurveyedPartition {
    pub name: TopicPartition,
    pub replicas: Vec<NodeId>,
    pub leader: Option<NodeId>,
    /// The size of the largest replica on a running broker.
    pub size_bytes: u64,
}

impl Survey {
    pub fn take(
        cluster: &mut Cluster,
        arguments: &ClusterArguments,
        disk_percent_max: u8,
    ) -> Result<Self, CliError> {
        let in_progress = cluster.list_reassignments()?;
        let mut faults = cluster.node_faults()?;
        // Ignore faults of a single log directory: the broker still serves from its other directories.
        faults.retain(|fault| !fault.is_of_log_dir);
        let is_sound = |node| faults.iter().all(|fault| fault.node != node);
        let mut brokers = BTreeMap::new();
        for node in cluster.describe()?.nodes {
            let broker = SurveyedBroker {
                rack: node.rack,
                is_down: true,
                is_faulty: !is_sound(NodeId(node.id)),
                ..SurveyedBroker::default()
            };
            brokers.extend(node.client.map(|_| (NodeId(node.id), broker)));
        }
        let metadata = cluster.metadata(Topics::All)?;
        let mut sizes: BTreeMap<TopicPartition, u64> = BTreeMap::new();
        for running in metadata
            .brokers
            .iter()
            .filter(|broker| is_sound(broker.node))
        {
            let mut directories = cluster.directories(running)?;
            let configs = cluster.describe_configs(&Resource::Broker(running.node))?;
            mark_cordoned(&mut directories, &configs);
            for (name, size_bytes) in directories.iter().flat_map(|it| &it.replica_sizes) {
                let largest = sizes.entry(name.clone()).or_default();
                *largest = (*largest).max(*size_bytes);
            }
            let broker = brokers.entry(running.node).or_default();
            broker.set_running(directories, disk_percent_max);
            broker.shards = replica_shards(cluster, running)?;
        }
        let mut partitions = Vec::new();
        for topic in metadata.topics {
            for partition in topic.partitions {
                let name = TopicPartition::new(&topic.name, partition.index);
                partitions.push(SurveyedPartition {
                    size_bytes: sizes.get(&name).copied().unwrap_or(0),
                    name,
                    replicas: partition.replicas,
                    leader: partition.leader,
                });
            }
        }
        Ok(Self {
            brokers,
            partitions,
            in_progress,
            ingests: BTreeMap::new(),
            flags: arguments.flags(),
        })
    }

    /// Like `take`. With a throttle, it also measures the ingest, which takes a second.
    pub fn for_plan(cluster: &mut Cluster, options: &MoveOptions) -> Result<Self, CliError> {
        let mut survey = Self::take(cluster, &options.cluster, options.max_disk_usage)?;
        if options.throttle.is_some() {
            survey.ingests = survey.measure_ingests(cluster)?;
        }
        Ok(survey)
    }

    fn measure_ingests(
        &self,
        cluster: &mut Cluster,
    ) -> Result<BTreeMap<TopicPartition, Ingest>, CliError> {
        let mut leaders = Vec::new();
        for broker in cluster.brokers()? {
            let sizes: BTreeMap<_, _> = (self.partitions.iter())
                .filter(|partition| partition.leader == Some(broker.node))
                .map(|partition| (&partition.name, partition.size_bytes))
                .collect();
            let surveyed = self.brokers.get(&broker.node);
            if !sizes.is_empty() && surveyed.is_some_and(|surveyed| !surveyed.is_down) {
                leaders.push((broker, sizes));
            }
        }
        Ok(ingest::measure(cluster, &leaders))
    }

    pub fn transfer<'a>(&self, name: &'a TopicPartition, size_bytes: u64) -> Transfer<'a> {
        let ingest = self.ingests.get(name).copied().unwrap_or_default();
        Transfer {
            name,
            size_bytes,
            ingest,
        }
    }

    pub fn position(&self, name: &TopicPartition) -> Option<usize> {
        let found = self
            .partitions
            .binary_search_by(|partition| partition.name.cmp(name));
        found.ok()
    }

    pub fn partitions_on(&self, node: NodeId) -> impl Iterator<Item = &SurveyedPartition> {
        let partitions = self.partitions.iter();
        partitions.filter(move |partition| partition.replicas.contains(&node))
    }

    /// The brokers that replica lists name, although they are not registered any more.
    pub fn unregistered(&self) -> BTreeSet<NodeId> {
        let named = self
            .partitions
            .iter()
            .flat_map(|partition| &partition.replicas);
        named
            .filter(|node| !self.brokers.contains_key(node))
            .copied()
            .collect()
    }

    pub fn unknown_broker(&self, node: NodeId) -> String {
        let known: Vec<_> = self.brokers.keys().map(NodeId::to_string).collect();
        format!(
            "the cluster has no broker {node}; it has {}",
            known.join(", ")
        )
    }

    /// Fails if a reassignment is in progress for a partition for which `conflicts` returns true.
    pub fn check_no_conflict(
        &self,
        conflicts: impl Fn(&TopicPartition) -> bool,
    ) -> Result<(), CliError> {
        let moving: Vec<_> = self
            .in_progress
            .keys()
            .filter(|name| conflicts(name))
            .collect();
        if moving.is_empty() {
            return Ok(());
        }
        Err(CliError::Input(format!(
            "another operation is moving {} ({}): wait with `{}`, or stop it with `{}`",
            counted(moving.len(), "partition"),
            some_of(moving),
            self.flags.command(WAIT_FOR_MOVES),
            self.flags.command(CANCEL_MOVES)
        )))
    }

    /// The planner's view of the brokers, in which those in `leaving` must lose their replicas.
    pub fn planner_brokers(&self, leaving: &BTreeSet<NodeId>) -> Vec<balance::Broker> {
        let nodes: BTreeSet<_> = self.brokers.keys().chain(leaving).collect();
        let convert = |&node: &NodeId| {
            let broker = self.brokers.get(&node);
            let state = if leaving.contains(&node) {
                BrokerState::Leaving
            } else if broker.is_some_and(SurveyedBroker::is_open) {
                BrokerState::Open
            } else {
                BrokerState::Closed
            };
            balance::Broker {
                node,
                rack: broker.and_then(|broker| broker.rack.clone()),
                state,
                room_bytes: broker.map_or(0, |broker| broker.room_bytes),
            }
        };
        nodes.into_iter().map(convert).collect()
    }

    /// The planner's view of the brokers' shards.
    pub fn planner_extras(&self) -> balance::Extras {
        let mut extras = balance::Extras::default();
        let shards = &mut extras.shards;
        for (node, broker) in &self.brokers {
            let Some(report) = &broker.shards else {
                continue;
            };
            shards.counts.insert(*node, report.shard_count);
            for (topic, partition, shard) in report.entries() {
                let position = self.position(&TopicPartition::new(topic, partition));
                (shards.owners).extend(position.map(|position| ((position, *node), shard)));
            }
        }
        let is_of_internal = |at: &usize| is_internal(&self.partitions[*at].name.topic);
        shards.internal = (0..self.partitions.len()).filter(is_of_internal).collect();
        extras
    }

    /// The planner's view of the partitions, in the same order. A partition without a leader is pinned (not moved), because no replica can be
    /// copied from.
    pub fn planner_partitions(&self) -> Vec<balance::Partition> {
        let topics = self
            .partitions
            .chunk_by(|a, b| a.name.topic == b.name.topic);
        let convert = |topic, partition: &SurveyedPartition| balance::Partition {
            topic,
            replicas: partition.replicas.clone(),
            replication_factor: partition.replicas.len().max(1),
            size_bytes: partition.size_bytes,
            is_pinned: partition.leader.is_none(),
        };
        topics
            .enumerate()
            .flat_map(|(topic, all)| all.iter().map(move |partition| convert(topic, partition)))
            .collect()
    }
}

impl SurveyedBroker {
    fn set_running(&mut self, directories: Vec<Directory>, disk_percent_max: u8) {
        let open = one_per_file_system(directories.iter().filter(|it| it.is_open()));
        let rooms = open
            .map(|open| (open.space).map_or(u64::MAX, |space| room_bytes(space, disk_percent_max)));
        self.is_down = false;
        self.is_draining = directories.iter().any(|directory| directory.is_cordoned)
            && !directories.iter().any(Directory::is_open);
        self.room_bytes = rooms.fold(0, u64::saturating_add);
        self.directories = directories;
    }

    /// Whether the broker accepts new replicas.
    pub fn is_open(&self) -> bool {
        !self.is_down && !self.is_draining
    }
}

pub(super) fn room_bytes(space: DiskSpace, percent_max: u8) -> u64 {
    let kept_free_bytes = space.total_bytes / 100 * u64::from(100 - percent_max);
    space.usable_bytes.saturating_sub(kept_free_bytes)
}

#[cfg(test)]
impl Survey {
    /// A test cluster: running brokers 1 to `broker_count` with 10 GB free each, and the topic `t` with one partition of 1 GB for each replica list.
    pub fn example(broker_count: i32, replica_lists: &[&[i32]]) -> Self {
        let broker = |id| {
            let broker = SurveyedBroker {
                room_bytes: 10_000_000_000,
                ..SurveyedBroker::default()
            };
            (NodeId(id), broker)
        };
        let partition = |(index, replicas): (i32, &&[i32])| SurveyedPartition {
            name: TopicPartition::new("t", index),
            replicas: replicas.iter().copied().map(NodeId).collect(),
            leader: Some(NodeId(replicas[0])),
            size_bytes: 1_000_000_000,
        };
        Self {
            brokers: (1..=broker_count).map(broker).collect(),
            partitions: (0..).zip(replica_lists).map(partition).collect(),
            in_progress: BTreeMap::new(),
            ingests: BTreeMap::new(),
            flags: ConnectionFlags::default(),
        }
    }

    pub fn broker_mut(&mut self, id: i32) -> &mut SurveyedBroker {
        self.brokers
            .get_mut(&NodeId(id))
            .expect("the broker exists")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_drains_only_if_no_directory_is_open_and_has_the_room_of_the_open_file_systems() {
        let directory = |file_system| Directory {
            file_system: Some(file_system),
            space: Some(DiskSpace {
                total_bytes: 1_000,
                usable_bytes: 500,
            }),
            ..Directory::default()
        };
        let mut all = [1, 1, 2, 3, 4].map(directory);
        (all[3].is_cordoned, all[4].is_offline) = (true, true);
        let mut broker = SurveyedBroker::default();
        broker.set_running(all.to_vec(), 90);
        assert_eq!((broker.is_draining, broker.room_bytes), (false, 800));
        broker.set_running(all[3..].to_vec(), 90);
        assert_eq!((broker.is_draining, broker.room_bytes), (true, 0));
    }
}
