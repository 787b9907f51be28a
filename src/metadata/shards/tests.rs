use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::balance::{self, BrokerState, Extras, Goal};
use crate::placement::BrokerLoads;
use crate::record::{RECORD_LAYOUT_VERSION, decode_records, encode_records};
use crate::{ClusterId, MetadataRecord, NodeRecord, Partition, Topic};
use corelog_base::model::BrokerEpoch;
use corelog_base::model::internal_topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, is_internal};

const SHARD_COUNTS: [u16; 10] = [1, 2, 3, 4, 6, 7, 15, 16, 30, 63];

struct Cluster {
    image: MetadataImage,
    change_count: u64,
}

impl Cluster {
    fn new(level: u16, shard_counts: &[u16]) -> Self {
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

    fn apply(&mut self, records: &[MetadataRecord]) {
        self.image = self.image.apply(records).unwrap();
        self.change_count += 1;
    }

    fn start(&mut self, node: i32, shard_count: u16) {
        let broker = Registration {
            epoch: BrokerEpoch(self.change_count),
            shard_count,
            ..Registration::example(NodeId(node), None)
        };
        self.apply(&[NodeRecord::BrokerRegistered(broker).into()]);
    }

    fn create(&mut self, name: &str, partition_count: usize, replication_factor: usize) {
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
    fn create_some(&mut self, rng: &mut StdRng, replication_factor: usize) {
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

    fn reassign(&mut self, targets: impl IntoIterator<Item = (TopicPartition, Vec<NodeId>)>) {
        let setting = |(id, target)| MetadataRecord::setting(id, &Partition::new(target));
        self.apply(&Vec::from_iter(targets.into_iter().flat_map(setting)));
    }

    /// Plans and carries out a rebalance. Returns the number of moves.
    fn rebalance(&mut self, leaving: Option<i32>) -> usize {
        let (mut ids, mut partitions) = (Vec::new(), Vec::new());
        let mut extras = Extras::default();
        for (number, topic) in self.image.topics().enumerate() {
            for (id, state) in topic.partitions_from(0) {
                extras
                    .shards
                    .internal
                    .extend(is_internal(topic.name.as_str()).then_some(ids.len()));
                ids.push((id, topic.name.clone()));
                partitions.push(balance::Partition {
                    topic: number,
                    replicas: state.replicas.clone(),
                    replication_factor: state.replicas.len(),
                    size_bytes: 0,
                    is_pinned: false,
                });
            }
        }
        let mut brokers = Vec::new();
        for node in self.nodes() {
            let is_leaving = Some(node.0) == leaving;
            brokers.push(balance::Broker {
                node,
                rack: None,
                state: [BrokerState::Open, BrokerState::Leaving][usize::from(is_leaving)],
                room_bytes: u64::MAX / 2,
            });
            let report = ShardReport::of(&self.image, node).unwrap();
            extras.shards.counts.insert(node, report.shard_count);
            for (index, (id, name)) in ids.iter().enumerate() {
                let shard = report.shard_of(name.as_str(), id.partition.0);
                extras
                    .shards
                    .owners
                    .extend(shard.map(|shard| ((index, node), shard)));
            }
        }
        let moves = balance::plan_with(&extras, &brokers, &partitions, Goal::Rebalance).moves;
        let move_count = moves.len();
        self.reassign((moves.into_iter()).map(|moved| (ids[moved.partition].0, moved.target)));
        move_count
    }

    fn nodes(&self) -> Vec<NodeId> {
        Vec::from_iter(self.image.nodes().brokers().map(|broker| broker.node))
    }

    fn owner(&self, node: NodeId, id: TopicPartition) -> ShardId {
        owner_on(&self.image, self.image.nodes().broker(node).unwrap(), id)
    }

    fn replicas(&self) -> BTreeMap<(NodeId, TopicPartition), ShardId> {
        let partitions = self
            .image
            .topics()
            .flat_map(|topic| topic.partitions_from(0));
        let replicas =
            partitions.flat_map(|(id, state)| state.replicas.iter().map(move |node| (*node, id)));
        BTreeMap::from_iter(replicas.map(|(node, id)| ((node, id), self.owner(node, id))))
    }

    /// The greatest difference between two shards of one broker, in the first `depth` replicas of the topics that `is_counted` accepts.
    fn gap(&self, depth: usize, is_counted: impl Fn(&Topic) -> bool) -> usize {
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
    fn gaps(&self, depth: usize) -> [usize; 3] {
        let of_topic = |own: &Arc<Topic>| self.gap(depth, |topic| topic.id == own.id);
        [
            self.gap(depth, |topic| !is_internal(topic.name.as_str())),
            self.gap(depth, |_| true),
            self.image.topics().map(of_topic).max().unwrap(),
        ]
    }

    #[track_caller]
    fn assert_gaps(&self, leaders_max: [usize; 3], replicas_max: [usize; 3], case: &str) {
        let (leaders, replicas) = (self.gaps(1), self.gaps(usize::MAX));
        let found = leaders.iter().chain(&replicas);
        let mut pairs = found.zip(leaders_max.iter().chain(&replicas_max));
        assert!(
            pairs.all(|(gap, max)| gap <= max),
            "{case}: {leaders:?} {replicas:?}"
        );
    }

    /// The percentage of the followers that have their leader's shard number.
    fn aligned_percent(&self) -> usize {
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
fn for_random_clusters(check: impl Fn(&mut Cluster, &mut StdRng, &str)) {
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

#[test]
fn new_topics_are_even_for_any_numbers_of_brokers_and_shards() {
    for_random_clusters(|cluster, _, case| cluster.assert_gaps([1, 1, 1], [2, 2, 2], case));
}

#[test]
fn a_restart_with_any_shard_count_makes_a_broker_even() {
    for_random_clusters(|cluster, rng, case| {
        let topic_id = cluster.image.topic("t1").unwrap().id.0.as_u128();
        cluster.apply(&[MetadataRecord::TopicDeleted { topic_id }]);
        let shard_count = SHARD_COUNTS[rng.random_range(0..SHARD_COUNTS.len())];
        for node in cluster.nodes() {
            cluster.start(node.0, shard_count);
        }
        cluster.assert_gaps([1, 1, 1], [1, 1, 2], case);
    });
}

#[test]
fn a_rebalance_onto_added_brokers_leaves_the_leaders_even_without_a_restart() {
    for (before, after, shard_count) in [(3, 4, 15), (3, 6, 15), (3, 6, 30), (4, 5, 7), (6, 9, 2)] {
        for factor in [1, 3] {
            let case =
                format!("{before} to {after} brokers of {shard_count} shards, factor {factor}");
            let mut cluster = Cluster::new(9, &vec![7; before]);
            cluster.create("large", 180, factor);
            cluster.create(OFFSETS_TOPIC, 50, factor);
            (0..30).for_each(|number| cluster.create(&format!("t{number}"), 1, factor));
            (0..after).for_each(|node| cluster.start(node, shard_count));
            let earlier = cluster.replicas();
            cluster.rebalance(None);
            let has_stayed = |(key, shard)| earlier.get(&key).is_none_or(|old| *old == shard);
            assert!(cluster.replicas().into_iter().all(has_stayed), "{case}");
            cluster.assert_gaps([1, 1, 3], [2, 2, 3], &case);
            assert_eq!(cluster.rebalance(None), 0, "{case}");
        }
    }
}

#[test]
fn a_rebalance_after_a_broker_has_left_makes_the_leaders_even_without_a_restart() {
    for (broker_count, shard_count) in [(4, 15), (6, 15), (7, 30), (5, 2)] {
        let case = format!("{broker_count} brokers of {shard_count} shards");
        let mut cluster = Cluster::new(9, &vec![shard_count; broker_count]);
        cluster.create("large", 180, 3);
        cluster.create(OFFSETS_TOPIC, 50, 3);
        cluster.rebalance(Some(0));
        cluster.assert_gaps([1, 1, 3], [2, 2, 3], &case);
    }
}

#[test]
fn a_rebalance_of_any_cluster_makes_the_leaders_even_and_comes_to_rest() {
    for_random_clusters(|cluster, _, case| {
        let shard_count = cluster.image.nodes().brokers().next().unwrap().shard_count;
        cluster.start(9, shard_count);
        cluster.rebalance(None);
        assert!(cluster.gaps(1)[0] <= 1, "{case}");
        // The first plan cannot know the shards of the replicas that it adds, which in rare cases leaves the totals uneven.
        cluster.rebalance(None);
        assert!(cluster.gaps(1)[..2].iter().all(|gap| *gap <= 1), "{case}");
        assert_eq!(cluster.rebalance(None), 0, "{case}");
    });
}

#[test]
fn topics_of_one_partition_use_every_shard() {
    let mut cluster = Cluster::new(9, &[30]);
    for number in 0..30 {
        if number == 11 {
            cluster.create(OFFSETS_TOPIC, 50, 1);
        }
        cluster.create(&format!("t{number}"), 1, 1);
    }
    assert_eq!(cluster.gaps(1), [0, 1, 1]);
}

#[test]
fn followers_have_their_leaders_shard_number_also_after_restarts() {
    for (broker_count, percent_min) in [(3, 95), (4, 80), (6, 75)] {
        let mut cluster = Cluster::new(9, &vec![15; broker_count]);
        cluster.create("keyed", 100, 3);
        cluster.create(OFFSETS_TOPIC, 50, 3);
        (0..20).for_each(|number| cluster.create(&format!("t{number}"), 1 + number % 4, 3));
        let mut percents = vec![cluster.aligned_percent()];
        for shard_count in [15, 30, 7] {
            (0..broker_count).for_each(|node| cluster.start(node as i32, shard_count));
            percents.push(cluster.aligned_percent());
        }
        let is_aligned = percents.iter().all(|percent| *percent >= percent_min);
        assert!(is_aligned, "{broker_count} brokers: {percents:?}");
    }
}

#[test]
fn a_replica_that_returns_to_a_running_broker_gets_its_former_shard() {
    let mut cluster = Cluster::new(9, &[4, 4]);
    cluster.create("t", 8, 1);
    let earlier = cluster.replicas();
    cluster.reassign((earlier.keys()).map(|(node, id)| (*id, vec![NodeId(1 - node.0)])));
    cluster.create("u", 3, 1);
    cluster.reassign((earlier.keys()).map(|(node, id)| (*id, vec![*node])));
    let is_back = |(&(node, id), shard)| cluster.owner(node, id) == shard;
    assert!(
        earlier
            .iter()
            .map(|(key, shard)| (key, *shard))
            .all(is_back)
    );
}

#[test]
fn an_upgrade_moves_no_replica_of_a_running_broker_and_evens_it_at_its_next_start() {
    let mut cluster = Cluster::new(8, &[15, 15, 6]);
    cluster.create("old", 90, 3);
    cluster.start(0, 15);
    let earlier = cluster.replicas();
    for ((node, id), shard) in &earlier {
        let shard_count = cluster.image.nodes().broker(*node).unwrap().shard_count;
        assert_eq!(*shard, placement::owner_of(*id, shard_count));
    }
    assert!(crate::layout_version_of(&cluster.image.to_records()) <= 8);
    cluster.apply(&[NodeRecord::FeatureLevelFinalized(9).into()]);
    assert_eq!(cluster.replicas(), earlier);
    assert!(cluster.gaps(1)[0] > 1);
    (0..3).for_each(|node| cluster.start(node, 15));
    assert_eq!(cluster.gaps(1), [0, 0, 0]);
}

#[test]
fn a_snapshot_and_a_report_keep_the_shards() {
    for_random_clusters(|cluster, _, case| {
        cluster.start(9, 5);
        cluster.rebalance(None);
        let topic_id = cluster.image.topic("t0").unwrap().id.0.as_u128();
        cluster.apply(&[MetadataRecord::TopicDeleted { topic_id }]);
        let bytes = encode_records(&cluster.image.to_records());
        let records = decode_records(RECORD_LAYOUT_VERSION, &bytes).unwrap();
        assert!(
            MetadataImage::from_records(&records).unwrap() == cluster.image,
            "{case}"
        );
        let report = ShardReport::of(&cluster.image, NodeId(0)).unwrap();
        assert_eq!(ShardReport::decode(&report.encode()), Some(report));
    });
}

#[test]
fn a_malformed_report_is_refused() {
    for text in ["", "0", "2\nt", "2\nt 0", "2\nt 0:2", "2\nt x:1"] {
        assert_eq!(ShardReport::decode(text), None, "{text:?}");
    }
}

/// The nodes of a cluster must derive the same tables, whatever their releases. If this test fails, tie the new rule to a new cluster level.
#[test]
fn the_rules_of_level_9_are_pinned() {
    let mut cluster = Cluster::new(9, &[7, 7, 7, 4]);
    for number in 0..12u8 {
        let list = |index: i32| {
            [0, 1, 2].map(|step| NodeId((index + step * i32::from(1 + number % 2 * 2)) % 4))
        };
        let partitions = (0..1 + i32::from(number).pow(2) % 31).map(list);
        let partitions = partitions.map(|replicas| (&Partition::new(replicas.into())).into());
        let name = if number == 5 {
            OFFSETS_TOPIC.into()
        } else {
            format!("t{number}")
        };
        cluster.apply(&[MetadataRecord::TopicCreated {
            topic_id: number.into(),
            name,
            partitions: partitions.collect(),
            settings: Vec::new(),
        }]);
        if number > 7 {
            cluster.start(i32::from(number % 3), 15);
        }
    }
    let records: Vec<_> = cluster.image.shard_tables().to_records().collect();
    assert_eq!(crc32fast::hash(&encode_records(&records)), 2_022_203_060);
}
