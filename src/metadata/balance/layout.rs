//! The assignment of replicas to brokers while a plan is being made, with the load of each broker.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use super::{Broker, BrokerState, Move, Partition, Shards};
use corelog_base::model::NodeId;

/// A broker's index in `Layout::brokers`. The indexes follow the order of the node ids.
pub(super) type BrokerIndex = usize;
pub(super) type Replicas = SmallVec<BrokerIndex, 4>;

pub(super) struct Layout {
    brokers: Vec<Load>,
    partitions: Vec<Placed>,
    /// The number of replicas of each topic on each broker, at index `topic * brokers.len() + broker`.
    topic_counts: Vec<u32>,
    /// The lost replicas (those in offline log directories), which the plan must replace. Each is a partition index and a broker.
    lost: BTreeSet<(usize, NodeId)>,
    moved_count: usize,
    lacks_room: Cell<bool>,
}

pub(super) struct Load {
    pub node: NodeId,
    pub rack: usize,
    pub state: BrokerState,
    pub replica_count: usize,
    pub size_bytes: u64,
    room_bytes: u64,
    /// For each shard, its replicas of the users' topics and of the internal topics. Omits the replicas whose shard is not decided yet.
    shard_counts: Vec<[u32; 2]>,
}

pub(super) struct Placed {
    pub topic: usize,
    pub replicas: Replicas,
    pub replication_factor: usize,
    pub size_bytes: u64,
    pub is_pinned: bool,
    original: Replicas,
    is_internal: bool,
    shards: SmallVec<(NodeId, u16), 4>,
}

impl Layout {
    pub fn new(brokers: &[Broker], partitions: &[Partition], shards: &Shards) -> Self {
        let mut by_node: BTreeMap<NodeId, Option<&Broker>> = brokers
            .iter()
            .map(|broker| (broker.node, Some(broker)))
            .collect();
        for node in partitions.iter().flat_map(|partition| &partition.replicas) {
            by_node.entry(*node).or_default();
        }
        let mut racks = BTreeMap::new();
        let loads = by_node.iter().map(|(&node, broker)| {
            let next_rack = racks.len();
            let rack = broker.and_then(|broker| broker.rack.as_deref());
            Load {
                node,
                rack: *racks.entry(rack).or_insert(next_rack),
                state: broker.map_or(BrokerState::Closed, |broker| broker.state),
                replica_count: 0,
                size_bytes: 0,
                room_bytes: broker.map_or(0, |broker| broker.room_bytes),
                shard_counts: vec![
                    [0; 2];
                    shards
                        .counts
                        .get(&node)
                        .map_or(1, |count| *count)
                        .max(1)
                        .into()
                ],
            }
        });
        let brokers: Vec<Load> = loads.collect();
        let topics = partitions.iter().map(|partition| partition.topic + 1);
        let mut layout = Self {
            topic_counts: vec![0; topics.max().unwrap_or(0) * brokers.len()],
            brokers,
            partitions: Vec::with_capacity(partitions.len()),
            lost: BTreeSet::new(),
            moved_count: 0,
            lacks_room: Cell::new(false),
        };
        for (index, partition) in partitions.iter().enumerate() {
            assert!(partition.replication_factor >= 1);
            let position = |node: &NodeId| layout.brokers.partition_point(|load| load.node < *node);
            let replicas: Replicas = partition.replicas.iter().map(position).collect();
            let owners =
                (shards.owners).range((index, NodeId(i32::MIN))..=(index, NodeId(i32::MAX)));
            layout.partitions.push(Placed {
                topic: partition.topic,
                replicas: replicas.clone(),
                replication_factor: partition.replication_factor,
                size_bytes: partition.size_bytes,
                is_pinned: partition.is_pinned,
                original: replicas.clone(),
                is_internal: shards.internal.contains(&index),
                shards: owners.map(|((_, node), shard)| (*node, shard.0)).collect(),
            });
            for broker in replicas {
                layout.count_in(index, broker);
            }
        }
        layout
    }

    pub fn set_lost(&mut self, lost: &[(usize, NodeId)]) {
        self.lost = lost.iter().copied().collect();
    }

    pub fn is_lost(&self, partition: usize, broker: BrokerIndex) -> bool {
        self.lost.contains(&(partition, self.brokers[broker].node))
    }

    pub fn brokers(&self) -> &[Load] {
        &self.brokers
    }

    pub fn partitions(&self) -> &[Placed] {
        &self.partitions
    }

    pub fn is_open(&self, broker: BrokerIndex) -> bool {
        self.brokers[broker].state == BrokerState::Open
    }

    pub fn open_brokers(&self) -> impl Iterator<Item = BrokerIndex> {
        (0..self.brokers.len()).filter(|broker| self.is_open(*broker))
    }

    /// How many replicas `broker` has of the topic that `partition` belongs to.
    pub fn topic_count(&self, partition: usize, broker: BrokerIndex) -> u32 {
        self.topic_counts[self.partitions[partition].topic * self.brokers.len() + broker]
    }

    pub fn is_internal(&self, partition: usize) -> bool {
        self.partitions[partition].is_internal
    }

    pub fn shard_count(&self, broker: BrokerIndex) -> usize {
        self.brokers[broker].shard_counts.len()
    }

    /// The shard that has or would get the replica on `broker`. `None` if that is not decided yet.
    pub fn shard_of(&self, partition: usize, broker: BrokerIndex) -> Option<usize> {
        let mut shards = self.partitions[partition].shards.iter();
        let (_, shard) = shards.find(|(node, _)| *node == self.brokers[broker].node)?;
        Some(usize::from(*shard)).filter(|shard| *shard < self.shard_count(broker))
    }

    /// Returns a function that says how many replicas a partition's shard on `broker` has fewer than the fullest shard: among the users'
    /// or the internal topics, whichever the partition belongs to, and among all topics.
    pub fn shard_shortfalls(&self, broker: BrokerIndex) -> impl Fn(usize) -> (u32, u32) {
        let counts = &self.brokers[broker].shard_counts;
        let fullest = |count: fn(&[u32; 2]) -> u32| counts.iter().map(count).max().unwrap_or(0);
        let (user_max, internal_max) = (fullest(|both| both[0]), fullest(|both| both[1]));
        let total_max = fullest(|both| both[0] + both[1]);
        move |partition| {
            let Some([user, internal]) = self.shard_of(partition, broker).map(|at| counts[at])
            else {
                return (0, 0);
            };
            let of_class = if self.is_internal(partition) {
                internal_max - internal
            } else {
                user_max - user
            };
            (of_class, total_max - user - internal)
        }
    }

    /// How many of `replicas` are in the rack of `broker`.
    pub fn in_rack(&self, replicas: &[BrokerIndex], broker: BrokerIndex) -> usize {
        let rack = self.brokers[broker].rack;
        let racks = replicas.iter().map(|replica| self.brokers[*replica].rack);
        racks.filter(|other| *other == rack).count()
    }

    pub fn is_moved(&self, partition: usize) -> bool {
        self.partitions[partition].replicas != self.partitions[partition].original
    }

    pub fn moved_count(&self) -> usize {
        self.moved_count
    }

    /// Whether `broker` had a replica of `partition` before the plan.
    pub fn had_replica(&self, partition: usize, broker: BrokerIndex) -> bool {
        self.partitions[partition].original.contains(&broker)
    }

    /// Whether `broker` has the disk space for a replica of `partition`. Even an empty replica needs some space, because it will grow. If the
    /// replica does not fit, this sets `lacks_room`, which the plan reports.
    pub fn check_room(&self, partition: usize, broker: BrokerIndex) -> bool {
        let fits = self.partitions[partition].size_bytes.max(1) <= self.brokers[broker].room_bytes
            || self.had_replica(partition, broker);
        if !fits {
            self.lacks_room.set(true);
        }
        fits
    }

    pub fn lacks_room(&self) -> bool {
        self.lacks_room.get()
    }

    /// Whether the replica on `from` can move to `to` without a worse spread over the racks.
    pub fn may_move(&self, partition: usize, from: BrokerIndex, to: BrokerIndex) -> bool {
        let replicas = &self.partitions[partition].replicas;
        !replicas.contains(&to)
            && (self.brokers[from].rack == self.brokers[to].rack
                || self.in_rack(replicas, to) < self.in_rack(replicas, from))
            && self.check_room(partition, to)
    }

    /// For each broker, the partitions on it that the plan may change (that are not pinned).
    pub fn movable_by_broker(&self) -> Vec<Vec<usize>> {
        let mut held = vec![Vec::new(); self.brokers.len()];
        for (index, partition) in self.partitions.iter().enumerate() {
            for broker in partition.replicas.iter().filter(|_| !partition.is_pinned) {
                held[*broker].push(index);
            }
        }
        held
    }

    /// Keeps the remaining steps of the plan from changing `partition`.
    pub fn pin(&mut self, partition: usize) {
        self.partitions[partition].is_pinned = true;
    }

    /// Moves one replica. The new replica takes the place of the old one in the replica list.
    pub fn move_replica(&mut self, partition: usize, from: BrokerIndex, to: BrokerIndex) {
        let replicas = self.partitions[partition].replicas.iter();
        let replaced = replicas.map(|&broker| if broker == from { to } else { broker });
        self.assign(partition, replaced.collect());
    }

    pub fn assign(&mut self, partition: usize, replicas: Replicas) {
        assert!(!self.partitions[partition].is_pinned);
        self.moved_count -= usize::from(self.is_moved(partition));
        let size_bytes = self.partitions[partition].size_bytes;
        for broker in std::mem::take(&mut self.partitions[partition].replicas) {
            self.count_out(partition, broker);
            if !self.had_replica(partition, broker) {
                self.brokers[broker].room_bytes += size_bytes;
            }
        }
        for &broker in &replicas {
            self.count_in(partition, broker);
            if !self.had_replica(partition, broker) {
                assert!(self.is_open(broker) && size_bytes <= self.brokers[broker].room_bytes);
                self.brokers[broker].room_bytes -= size_bytes;
            }
        }
        self.partitions[partition].replicas = replicas;
        self.moved_count += usize::from(self.is_moved(partition));
    }

    pub fn moves(&self) -> Vec<Move> {
        let moved = (0..self.partitions.len()).filter(|partition| self.is_moved(*partition));
        let node = |broker: &BrokerIndex| self.brokers[*broker].node;
        let to_move = |partition: usize| Move {
            partition,
            target: self.partitions[partition]
                .replicas
                .iter()
                .map(node)
                .collect(),
        };
        moved.map(to_move).collect()
    }

    fn count_in(&mut self, partition: usize, broker: BrokerIndex) {
        let placed = &self.partitions[partition];
        self.topic_counts[placed.topic * self.brokers.len() + broker] += 1;
        self.brokers[broker].replica_count += 1;
        self.brokers[broker].size_bytes += placed.size_bytes;
        if let Some(shard) = self.shard_of(partition, broker) {
            self.brokers[broker].shard_counts[shard][usize::from(placed.is_internal)] += 1;
        }
    }

    fn count_out(&mut self, partition: usize, broker: BrokerIndex) {
        let placed = &self.partitions[partition];
        self.topic_counts[placed.topic * self.brokers.len() + broker] -= 1;
        self.brokers[broker].replica_count -= 1;
        self.brokers[broker].size_bytes -= placed.size_bytes;
        if let Some(shard) = self.shard_of(partition, broker) {
            self.brokers[broker].shard_counts[shard][usize::from(placed.is_internal)] -= 1;
        }
    }
}

/// The pairs of brokers between which a balancing step has found no replica to move.
pub(super) struct ExhaustedPairs {
    broker_count: usize,
    is_exhausted: Vec<bool>,
}

impl ExhaustedPairs {
    pub fn new(layout: &Layout) -> Self {
        let broker_count = layout.brokers.len();
        Self {
            broker_count,
            is_exhausted: vec![false; broker_count * broker_count],
        }
    }

    pub fn insert(&mut self, from: BrokerIndex, to: BrokerIndex) {
        self.is_exhausted[from * self.broker_count + to] = true;
    }

    /// Returns the next pair whose loads differ by more than `gap`: the heaviest broker that has such a partner, and its lightest partner.
    /// Sorts `brokers` by `load`.
    pub fn next_pair(
        &self,
        brokers: &mut [BrokerIndex],
        load: impl Fn(BrokerIndex) -> u64,
        gap: u64,
    ) -> Option<(BrokerIndex, BrokerIndex)> {
        brokers.sort_by_key(|broker| (load(*broker), *broker));
        brokers.iter().rev().find_map(|&from| {
            let limit = load(from).saturating_sub(gap);
            let mut lighter = brokers.iter().take_while(|to| load(**to) < limit);
            let to = lighter.find(|to| !self.is_exhausted[from * self.broker_count + **to])?;
            Some((from, *to))
        })
    }
}
