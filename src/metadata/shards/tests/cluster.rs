//! A cluster's image for tests, and measures of how even its shards are.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::placement::BrokerLoads;
use crate::shards::owner_on;
use crate::{ClusterId, MetadataImage, MetadataRecord, NodeRecord, Partition, Registration, Topic};
use corelog_base::model::internal_topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, is_internal};
use corelog_base::model::{BrokerEpoch, NodeId, ShardId, TopicPartition};

pub const SHARD_COUNTS: [u16; 10] = [1, 2, 3, 4, 6, 7, 15, 16, 30, 63];

pub struct Cluster {
    pub image: MetadataImage,
    change_count: u64,
}

impl Cluster {
    pub fn new(level: u16, shard_counts: &[u16]) -> Self {
        let (image, change_count) = (MetadataImage::new(ClusterId::from_bits(1)), 0);
        let mut cluster = Self {
            image,
            change_count,
        };
        cluster.apply(&[NodeRecord::FeatureLevelFinalized(level).into()]);
        for (node, shard_count) in (0..).zip(shard_counts) {
            cluster.start(node, *shard_count);
        }
        cluster
    }

    pub fn apply(&mut self, records: &[MetadataRecord]) {
        self.image = self.image.apply(records).unwrap();
        self.change_count += 1;
    }

    pub fn start(&mut self, node: i32, shard_count: u16) {
        let broker = Registration {
            epoch: BrokerEpoch(self.change_count),
            shard_count,
            ..Registration::example(NodeId(node), None)
        };
        self.apply(&[NodeRecord::BrokerRegistered(broker).into()]);
    }

    pub fn create(&mut self, name: &str, partition_count: usize, replication_factor: usize) {
        let brokers: Vec<_> = self.image.nodes().brokers().collect();
        let factor = replication_factor.min(brokers.len());
        let lists = BrokerLoads::of(&self.image, &brokers).spread(&[], partition_count, factor);
        let partitions = lists.unwrap().into_iter().map(Partition::new);
        self.apply(&[MetadataRecord::TopicCreated {
            topic_id: u128::from(self.change_count.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
            name: name.into(),
            partitions: partitions.map(|partition| (&partition).into()).collect(),
            settings: Vec::new(),
        }]);
    }

    /// Creates topics of random sizes, with the internal topics among them.
    pub fn create_some(&mut self, rng: &mut StdRng, replication_factor: usize) {
        for number in 0..rng.random_range(6..20) {
            let size_max = [1, 12, 100][rng.random_range(0..3)];
            let (name, size) = match number {
                2 => (OFFSETS_TOPIC.to_owned(), 50),
                4 => (TRANSACTION_STATE_TOPIC.to_owned(), 50),
                _ => (format!("t{number}"), rng.random_range(1..=size_max)),
            };
            self.create(&name, size, replication_factor);
        }
    }

    pub fn reassign(&mut self, targets: impl IntoIterator<Item = (TopicPartition, Vec<NodeId>)>) {
        let setting = |(id, target)| MetadataRecord::setting(id, &Partition::new(target));
        self.apply(&Vec::from_iter(targets.into_iter().flat_map(setting)));
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        Vec::from_iter(self.image.nodes().brokers().map(|broker| broker.node))
    }

    pub fn owner(&self, node: NodeId, id: TopicPartition) -> ShardId {
        owner_on(&self.image, self.image.nodes().broker(node).unwrap(), id)
    }

    pub fn replicas(&self) -> BTreeMap<(NodeId, TopicPartition), ShardId> {
        let partitions = self
            .image
            .topics()
            .flat_map(|topic| topic.partitions_from(0));
        let replicas =
            partitions.flat_map(|(id, state)| state.replicas.iter().map(move |node| (*node, id)));
        BTreeMap::from_iter(replicas.map(|(node, id)| ((node, id), self.owner(node, id))))
    }

    /// The greatest difference between two shards of one broker, in the first `depth` replicas of the topics that `is_counted` accepts.
    pub fn gap(&self, depth: usize, is_counted: impl Fn(&Topic) -> bool) -> usize {
        let of_broker = |broker: &Registration| {
            let mut counts = vec![0; broker.shard_count.into()];
            let topics = self.image.topics().filter(|topic| is_counted(topic));
            for (id, state) in topics.flat_map(|topic| topic.partitions_from(0)) {
                let mut replicas = state.replicas.iter().take(depth);
                counts[self.owner(broker.node, id).index()] +=
                    usize::from(replicas.any(|node| *node == broker.node));
            }
            counts.iter().max().unwrap() - counts.iter().min().unwrap()
        };
        self.image.nodes().brokers().map(of_broker).max().unwrap()
    }

    /// The gaps among the users' topics, among all topics, and within one topic.
    pub fn gaps(&self, depth: usize) -> [usize; 3] {
        let of_topic = |own: &Arc<Topic>| self.gap(depth, |topic| topic.id == own.id);
        [
            self.gap(depth, |topic| !is_internal(topic.name.as_str())),
            self.gap(depth, |_| true),
            self.image.topics().map(of_topic).max().unwrap(),
        ]
    }

    #[track_caller]
    pub fn assert_gaps(&self, leaders_max: [usize; 3], replicas_max: [usize; 3], case: &str) {
        let (leaders, replicas) = (self.gaps(1), self.gaps(usize::MAX));
        let found = leaders.iter().chain(&replicas);
        let mut pairs = found.zip(leaders_max.iter().chain(&replicas_max));
        assert!(
            pairs.all(|(gap, max)| gap <= max),
            "{case}: {leaders:?} {replicas:?}"
        );
    }

    /// The percentage of the followers that have their leader's shard number.
    pub fn aligned_percent(&self) -> usize {
        let (mut aligned_count, mut count) = (0, 0);
        for (id, state) in self
            .image
            .topics()
            .flat_map(|topic| topic.partitions_from(0))
        {
            for follower in &state.replicas[1..] {
                let of_leader = self.owner(state.replicas[0], id);
                aligned_count += usize::from(self.owner(*follower, id) == of_leader);
                count += 1;
            }
        }
        100 * aligned_count / count
    }
}

/// Runs `check` on random clusters, a quarter of them with unequal shard counts.
pub fn for_random_clusters(check: impl Fn(&mut Cluster, &mut StdRng, &str)) {
    for seed in 0..60 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let draw = |rng: &mut StdRng| SHARD_COUNTS[rng.random_range(0..SHARD_COUNTS.len())];
        let mut shard_counts = vec![draw(rng); rng.random_range(1..=9)];
        if seed % 4 == 0 {
            shard_counts.fill_with(|| draw(rng));
        }
        let (mut cluster, factor) = (
            Cluster::new(9, &shard_counts),
            [3, 1, 3, 2, 3][seed as usize % 5],
        );
        cluster.create_some(rng, factor);
        let case = format!("seed {seed}, shards {shard_counts:?}, factor {factor}");
        check(&mut cluster, rng, &case);
    }
}
