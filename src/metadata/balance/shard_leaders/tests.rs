use crate::balance::{self, BrokerState, Extras, Goal};
use crate::shards::ShardReport;
use crate::shards::tests::cluster::{Cluster, for_random_clusters};
use corelog_base::model::internal_topic::{OFFSETS_TOPIC, is_internal};

impl Cluster {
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
