//! The shards of one broker's replicas, and the number of replicas on each shard.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::partition::Partition;
use crate::registration::Registration;
use crate::topic::Topic;
use corelog_base::model::internal_topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use corelog_base::model::{BrokerEpoch, NodeId, ShardId, TopicPartition};

/// Two images share the buckets that a change leaves alone. A topic lies in one bucket.
const BUCKET_COUNT: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardTable {
    node: NodeId,
    epoch: BrokerEpoch,
    shard_count: u16,
    buckets: [Arc<FxHashMap<TopicPartition, ShardId>>; BUCKET_COUNT],
    /// Indexed by `Class`.
    counts: [Counts; 2],
}

/// One broker's table in a snapshot. The archived layout is part of the file format.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct ShardsRecord {
    pub(super) node: NodeId,
    pub(super) shards: Vec<(TopicPartition, u16)>,
}

/// The internal topics are counted apart. They have many partitions and little load, and would hide how uneven the others are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    User,
    Internal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    PreferredLeader,
    Follower,
}

/// Both lists are indexed by shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Counts {
    pub leaders: Vec<u32>,
    /// Includes the leaders.
    pub replicas: Vec<u32>,
}

impl Class {
    pub const ALL: [Self; 2] = [Self::User, Self::Internal];

    pub fn of(topic: &Topic) -> Self {
        // Not `is_internal`: a further internal topic in a later release must not change the tables.
        match topic.name.as_str() {
            OFFSETS_TOPIC | TRANSACTION_STATE_TOPIC => Self::Internal,
            _ => Self::User,
        }
    }
}

impl Role {
    /// The role of `node` once the reassignment in progress, if any, has completed.
    pub fn of(state: &Partition, node: NodeId) -> Option<Self> {
        let mut replicas = state.target_replicas().iter();
        match replicas.position(|replica| *replica == node)? {
            0 => Some(Self::PreferredLeader),
            _ => Some(Self::Follower),
        }
    }
}

impl Counts {
    pub fn zero(shard_count: u16) -> Self {
        Self {
            leaders: vec![0; shard_count.into()],
            replicas: vec![0; shard_count.into()],
        }
    }

    pub fn add(&mut self, shard: ShardId, role: Role, step: i32) {
        let add = |count: &mut u32| {
            *count = (count.checked_add_signed(step)).expect("only counted replicas are removed");
        };
        add(&mut self.replicas[shard.index()]);
        if role == Role::PreferredLeader {
            add(&mut self.leaders[shard.index()]);
        }
    }

    /// The counts that the replicas with `role` should make even.
    pub fn evened_by(&self, role: Role) -> &[u32] {
        match role {
            Role::PreferredLeader => &self.leaders,
            Role::Follower => &self.replicas,
        }
    }
}

impl ShardTable {
    pub(super) fn empty(broker: &Registration) -> Self {
        let (shard_count, bucket) = (broker.shard_count.max(1), Arc::default());
        Self {
            node: broker.node,
            epoch: broker.epoch,
            shard_count,
            buckets: std::array::from_fn(|_| Arc::clone(&bucket)),
            counts: Class::ALL.map(|_| Counts::zero(shard_count)),
        }
    }

    /// Whether the table belongs to this registration, and not to an earlier one.
    pub(super) fn is_of(&self, broker: &Registration) -> bool {
        (self.epoch, self.shard_count) == (broker.epoch, broker.shard_count.max(1))
    }

    pub(super) fn node(&self) -> NodeId {
        self.node
    }

    pub(super) fn shard_count(&self) -> u16 {
        self.shard_count
    }

    pub(super) fn counts(&self) -> &[Counts; 2] {
        &self.counts
    }

    #[inline]
    pub(super) fn get(&self, id: TopicPartition) -> Option<ShardId> {
        self.buckets[bucket_of(id)].get(&id).copied()
    }

    /// Adds a partition that the table lacks.
    pub(super) fn insert(&mut self, topic: &Topic, id: TopicPartition, shard: ShardId) {
        Arc::make_mut(&mut self.buckets[bucket_of(id)]).insert(id, shard);
        self.count(topic, id, 1);
    }

    pub(super) fn remove(&mut self, topic: &Topic, id: TopicPartition) {
        self.count(topic, id, -1);
        Arc::make_mut(&mut self.buckets[bucket_of(id)]).remove(&id);
    }

    /// Adds `step` to the counts of the partition's shard, for the role that the broker has in this version of the topic.
    pub(super) fn count(&mut self, topic: &Topic, id: TopicPartition, step: i32) {
        let state = topic.partition(id.partition);
        if let Some(role) = state.and_then(|state| Role::of(state, self.node))
            && let Some(shard) = self.get(id)
        {
            self.counts[Class::of(topic) as usize].add(shard, role, step);
        }
    }

    pub(super) fn to_record(&self) -> ShardsRecord {
        let entries = self.buckets.iter().flat_map(|bucket| bucket.iter());
        let mut shards: Vec<_> = entries.map(|(id, shard)| (*id, shard.0)).collect();
        shards.sort_unstable();
        let node = self.node;
        ShardsRecord { node, shards }
    }
}

/// The low bits of a topic id are random, so they need no hashing.
#[inline]
fn bucket_of(id: TopicPartition) -> usize {
    id.topic.0.as_u128() as usize % BUCKET_COUNT
}
