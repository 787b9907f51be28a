//! Answers the questions of a measurement with one client, for the command line.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use super::{FetchAllowance, Leaders, Oldest, Position, oldest_unread};
use crate::cluster::{Cluster, Topics};
use crate::error::{ClientError, ErrorCode};
use crate::metadata::{Broker, TopicPartition};
use crate::offsets::OffsetAt;
use corelog_base::model::{NodeId, Offset};

/// A new leader refuses ListOffsets for a moment, so it is asked again for this long.
const NEW_LEADER_PATIENCE: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub struct ClusterLeaders<'a> {
    cluster: &'a mut Cluster,
    topics: Vec<String>,
    leaders: BTreeMap<TopicPartition, Broker>,
    /// The brokers that have failed. Each costs one timeout at most.
    silent: BTreeSet<NodeId>,
    first_error: Option<ClientError>,
}

impl<'a> ClusterLeaders<'a> {
    pub fn new(cluster: &'a mut Cluster) -> Self {
        Self {
            cluster,
            topics: Vec::new(),
            leaders: BTreeMap::new(),
            silent: BTreeSet::new(),
            first_error: None,
        }
    }

    /// The first failure that has left a lag unknown.
    pub fn into_error(self) -> Option<ClientError> {
        self.first_error
    }

    /// Finds the leaders, and returns the partition counts.
    fn find_leaders(&mut self) -> BTreeMap<String, i32> {
        let mut counts = BTreeMap::new();
        self.leaders.clear();
        let metadata = match self.cluster.metadata(Topics::Named(&self.topics)) {
            Ok(metadata) => metadata,
            Err(error) => {
                self.first_error.get_or_insert(error);
                return counts;
            }
        };
        for topic in &metadata.topics {
            if !topic.partitions.is_empty() || topic.error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            {
                counts.insert(topic.name.clone(), topic.partitions.len() as i32);
            }
            for partition in &topic.partitions {
                let mut brokers = metadata.brokers.iter();
                if let Some(leader) = brokers.find(|broker| Some(broker.node) == partition.leader) {
                    let name = TopicPartition::new(&topic.name, partition.index);
                    self.leaders.insert(name, leader.clone());
                }
            }
        }
        counts
    }

    fn leader_of(&self, name: &TopicPartition) -> Option<Broker> {
        let leader = self.leaders.get(name)?;
        (!self.silent.contains(&leader.node)).then(|| leader.clone())
    }

    fn note<T>(&mut self, leader: &Broker, answer: Result<T, ClientError>) -> Option<T> {
        let note_silent = |error| {
            self.silent.insert(leader.node);
            self.first_error.get_or_insert(error);
        };
        answer.map_err(note_silent).ok()
    }
}

impl Leaders for ClusterLeaders<'_> {
    fn partition_counts(&mut self, topics: &BTreeSet<&str>) -> BTreeMap<String, i32> {
        self.topics = topics.iter().map(|&topic| topic.to_owned()).collect();
        self.find_leaders()
    }

    fn offsets_at(
        &mut self,
        partitions: &BTreeSet<&TopicPartition>,
        at: OffsetAt,
    ) -> BTreeMap<TopicPartition, Offset> {
        let (mut offsets, deadline) = (BTreeMap::new(), Instant::now() + NEW_LEADER_PATIENCE);
        loop {
            let mut by_leader = BTreeMap::<_, (Broker, Vec<_>)>::new();
            for &name in partitions.iter().filter(|&&at| !offsets.contains_key(at)) {
                if let Some(leader) = self.leader_of(name) {
                    let asked = by_leader.entry(leader.node).or_insert((leader, Vec::new()));
                    asked.1.push(name);
                }
            }
            let mut is_complete = true;
            for (leader, names) in by_leader.values() {
                let answer = self.cluster.offsets_on(leader, names, at);
                if let Some(found) = self.note(leader, answer) {
                    is_complete &= found.len() >= names.len();
                    offsets.extend(found);
                }
            }
            if is_complete || Instant::now() >= deadline {
                return offsets;
            }
            thread::sleep(RETRY_INTERVAL);
            self.find_leaders();
        }
    }

    fn oldest(&mut self, positions: &[Position]) -> BTreeMap<Position, Oldest> {
        let allowance = FetchAllowance::default();
        let read = |position: &Position| {
            let leader = self.leader_of(&position.0)?;
            let answer = oldest_unread(self.cluster, &leader, position, &allowance);
            Some((position.clone(), self.note(&leader, answer)??))
        };
        positions.iter().filter_map(read).collect()
    }
}
