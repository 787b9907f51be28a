use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::*;
use corelog_io::random::test_seed;

const GB: u64 = 1_000_000_000;

/// Brokers 0 to `count - 1`, assigned round-robin to `rack_count` racks.
fn brokers(count: i32, rack_count: i32) -> Vec<Broker> {
    let broker = |id| Broker {
        node: NodeId(id),
        rack: Some(format!("rack-{}", id % rack_count)),
        state: BrokerState::Open,
        room_bytes: u64::MAX,
    };
    (0..count).map(broker).collect()
}

fn partition(topic: usize, replicas: &[i32], size_bytes: u64) -> Partition {
    Partition {
        topic,
        replicas: replicas.iter().copied().map(NodeId).collect(),
        replication_factor: replicas.len(),
        size_bytes,
        is_pinned: false,
    }
}

/// Partitions of 1 GB with three replicas each, placed evenly on the first `broker_count` brokers.
fn even_partitions(count: i32, topic_count: i32, broker_count: i32) -> Vec<Partition> {
    let place = |index: i32| {
        let replicas = [0, 1, 2].map(|step| (index + step) % broker_count);
        partition((index * topic_count / count) as usize, &replicas, GB)
    };
    (0..count).map(place).collect()
}

fn applied(partitions: &[Partition], plan: &Plan) -> Vec<Partition> {
    let mut after = partitions.to_vec();
    for planned in &plan.moves {
        after[planned.partition].replicas = planned.target.clone();
    }
    after
}

/// The sum of `weight` over the replicas of each broker. `weight` also gets the replica's position in its list.
fn loads(
    brokers: &[Broker],
    partitions: &[Partition],
    weight: impl Fn(&Partition, usize) -> u64,
) -> Vec<u64> {
    let mut loads = vec![0; brokers.len()];
    for partition in partitions {
        for (position, node) in partition.replicas.iter().enumerate() {
            loads[node.0 as usize] += weight(partition, position);
        }
    }
    loads
}

fn replica_counts(brokers: &[Broker], partitions: &[Partition]) -> Vec<u64> {
    loads(brokers, partitions, |_, _| 1)
}

fn leader_counts(brokers: &[Broker], partitions: &[Partition]) -> Vec<u64> {
    loads(brokers, partitions, |_, position| u64::from(position == 0))
}

fn range(loads: &[u64]) -> u64 {
    loads.iter().max().unwrap() - loads.iter().min().unwrap()
}

/// The brokers that get a new replica, once for each replica, with its size.
fn copies(before: &[Partition], after: &[Partition]) -> Vec<(NodeId, u64)> {
    let mut copies = Vec::new();
    for (before, after) in before.iter().zip(after) {
        let added = after
            .replicas
            .iter()
            .filter(|node| !before.replicas.contains(node));
        copies.extend(added.map(|node| (*node, before.size_bytes)));
    }
    copies
}

fn rack_count(brokers: &[Broker], partition: &Partition) -> usize {
    let racks = partition
        .replicas
        .iter()
        .map(|node| &brokers[node.0 as usize].rack);
    racks.collect::<BTreeSet<_>>().len()
}

/// Runs `check` on random clusters whose replicas sit on a random subset of the brokers.
fn for_random_clusters(check: impl Fn(&mut StdRng, Vec<Broker>, Vec<Partition>)) {
    for round in 0..150 {
        let seed = test_seed().wrapping_add(round);
        println!("seed {seed}");
        let mut rng = StdRng::seed_from_u64(seed);
        let brokers = brokers(rng.random_range(1..=9), rng.random_range(1..=4));
        let mut used: Vec<i32> = (0..rng.random_range(1..=brokers.len() as i32)).collect();
        let mut partitions = Vec::new();
        for topic in 0..rng.random_range(0..6) {
            let factor = rng.random_range(1..=used.len().min(4));
            let size_bytes_max = 10u64.pow(rng.random_range(0..12));
            for _ in 0..rng.random_range(1..25) {
                used.shuffle(&mut rng);
                let size_bytes = rng.random_range(0..size_bytes_max);
                partitions.push(partition(topic, &used[..factor], size_bytes));
            }
        }
        check(&mut rng, brokers, partitions);
    }
}

/// Marks random brokers as closed or leaving, pins random partitions, and changes some replication factors.
fn disturb(rng: &mut StdRng, brokers: &mut [Broker], partitions: &mut [Partition]) {
    for broker in brokers {
        broker.state = match rng.random_range(0..8) {
            0 => BrokerState::Closed,
            1 => BrokerState::Leaving,
            _ => BrokerState::Open,
        };
    }
    for partition in partitions {
        partition.is_pinned = rng.random_ratio(1, 10);
        if rng.random_ratio(1, 10) {
            partition.replication_factor = rng.random_range(1..=4);
        }
    }
}

#[test]
fn every_plan_is_valid_and_fits_the_disks() {
    for_random_clusters(|rng, mut brokers, mut before| {
        disturb(rng, &mut brokers, &mut before);
        for broker in brokers.iter_mut().filter(|_| rng.random_ratio(1, 3)) {
            broker.room_bytes = 100 * GB;
        }
        for goal in [Goal::Repair, Goal::Fill(&[NodeId(2)]), Goal::Rebalance] {
            let plan = plan(&brokers, &before, goal);
            let after = applied(&before, &plan);
            let unrepaired: BTreeMap<_, _> = plan.unrepaired.iter().copied().collect();
            let state = |node: &NodeId| brokers[node.0 as usize].state;
            for (index, (before, after)) in before.iter().zip(&after).enumerate() {
                let distinct: BTreeSet<_> = after.replicas.iter().collect();
                assert_eq!(distinct.len(), after.replicas.len());
                if before.is_pinned || unrepaired.contains_key(&index) {
                    assert_eq!(before, after);
                } else {
                    assert_eq!(distinct.len(), after.replication_factor);
                    assert!(
                        distinct
                            .iter()
                            .all(|node| state(node) != BrokerState::Leaving)
                    );
                }
            }
            for (node, size_bytes) in copies(&before, &after) {
                assert_eq!(state(&node), BrokerState::Open);
                assert!(size_bytes <= brokers[node.0 as usize].room_bytes);
            }
            for broker in &brokers {
                let copies = copies(&before, &after).into_iter();
                let own = copies.filter(|(node, _)| *node == broker.node);
                assert!(own.map(|(_, size_bytes)| size_bytes).sum::<u64>() <= broker.room_bytes);
            }
        }
    });
}

#[test]
fn the_plan_after_a_plan_is_empty_and_the_order_of_brokers_does_not_matter() {
    for_random_clusters(|rng, mut brokers, mut before| {
        if rng.random() {
            disturb(rng, &mut brokers, &mut before);
        }
        for goal in [Goal::Repair, Goal::Rebalance] {
            let first = plan(&brokers, &before, goal);
            brokers.shuffle(rng);
            assert_eq!(plan(&brokers, &before, goal), first);
            assert_eq!(plan(&brokers, &applied(&before, &first), goal).moves, []);
        }
    });
}

#[test]
fn a_rebalance_uses_all_racks_and_evens_out_the_brokers_of_each_rack() {
    for_random_clusters(|_, brokers, before| {
        let after = applied(&before, &plan(&brokers, &before, Goal::Rebalance));
        let mut by_rack: BTreeMap<_, Vec<u64>> = BTreeMap::new();
        for (broker, count) in brokers.iter().zip(replica_counts(&brokers, &after)) {
            by_rack.entry(&broker.rack).or_default().push(count);
        }
        assert!(
            by_rack.values().all(|counts| range(counts) <= 1),
            "{by_rack:?}"
        );
        for partition in &after {
            let possible = by_rack.len().min(partition.replicas.len());
            assert_eq!(rack_count(&brokers, partition), possible);
        }
    });
}

#[test]
fn without_racks_and_sizes_a_rebalance_copies_the_fewest_replicas_possible() {
    for_random_clusters(|_, mut brokers, mut before| {
        brokers.iter_mut().for_each(|broker| broker.rack = None);
        before
            .iter_mut()
            .for_each(|partition| partition.size_bytes = 0);
        let after = applied(&before, &plan(&brokers, &before, Goal::Rebalance));
        let counts = replica_counts(&brokers, &before);
        let total: u64 = counts.iter().sum();
        let broker_count = brokers.len() as u64;
        let (floor, ceiling) = (total / broker_count, total.div_ceil(broker_count));
        let missing: u64 = counts
            .iter()
            .map(|count| floor.saturating_sub(*count))
            .sum();
        let surplus: u64 = counts
            .iter()
            .map(|count| count.saturating_sub(ceiling))
            .sum();
        assert_eq!(copies(&before, &after).len() as u64, missing.max(surplus));
    });
}

#[test]
fn a_repair_copies_only_the_replicas_of_the_leaving_broker() {
    for_random_clusters(|_, mut brokers, before| {
        brokers[0].state = BrokerState::Leaving;
        let plan = plan(&brokers, &before, Goal::Repair);
        let held_count = replica_counts(&brokers, &before)[0] as usize;
        assert_eq!(plan.moves.len() + plan.unrepaired.len(), held_count);
        assert_eq!(
            copies(&before, &applied(&before, &plan)).len(),
            plan.moves.len()
        );
    });
}

#[test]
fn a_new_broker_gets_its_share_of_replicas_leaders_and_every_topic() {
    let (brokers, before) = (brokers(4, 1), even_partitions(240, 10, 3));
    let plan = plan(&brokers, &before, Goal::Rebalance);
    let after = applied(&before, &plan);
    assert_eq!(plan.moves.len(), 180);
    assert_eq!(replica_counts(&brokers, &after), [180; 4]);
    assert_eq!(leader_counts(&brokers, &after), [60; 4]);
    for topic in after.chunks(24) {
        let counts = replica_counts(&brokers, topic);
        assert!(range(&counts) <= 4, "{counts:?}");
    }
}

#[test]
fn leaders_are_evened_out_along_a_chain_without_copying() {
    let lists: [&[i32]; 3] = [&[0, 1], &[0, 1], &[1, 2]];
    let mut before = lists.map(|replicas| partition(0, replicas, GB)).to_vec();
    before.push(partition(0, &[3, 2], GB));
    let brokers = brokers(4, 1);
    let mut layout = Layout::new(&brokers, &before, &Shards::default());
    leaders::run(&mut layout, |_, _| true);
    let plan = Plan {
        moves: layout.moves(),
        ..Plan::default()
    };
    let after = applied(&before, &plan);
    assert_eq!(leader_counts(&brokers, &after), [1; 4]);
    assert_eq!(copies(&before, &after), []);
}

#[test]
fn large_and_small_replicas_are_exchanged_until_the_bytes_are_even() {
    let brokers = brokers(2, 1);
    let one = |index: i32| partition(0, &[index % 2], if index % 2 == 0 { GB } else { 0 });
    let before: Vec<_> = (0..200).map(one).collect();
    let mut after = applied(&before, &plan(&brokers, &before, Goal::Rebalance));
    let sizes = loads(&brokers, &after, |partition, _| partition.size_bytes);
    assert!(range(&sizes) <= 5 * GB, "{sizes:?}");
    assert_eq!(replica_counts(&brokers, &after), [100; 2]);
    // Moderate growth on one broker starts no new moves.
    for partition in after
        .iter_mut()
        .filter(|partition| partition.replicas == [NodeId(0)])
    {
        partition.size_bytes += partition.size_bytes / 20;
    }
    assert_eq!(plan(&brokers, &after, Goal::Rebalance).moves, []);
}

#[test]
fn a_repair_says_whether_brokers_or_disk_space_are_missing() {
    let mut brokers = brokers(3, 1);
    brokers[0].state = BrokerState::Leaving;
    brokers[2].room_bytes = GB;
    let before = [
        partition(0, &[0, 1, 2], 0),
        partition(1, &[0, 1], 2 * GB),
        partition(1, &[0, 1], GB),
    ];
    let plan = plan(&brokers, &before, Goal::Repair);
    assert_eq!(
        plan.unrepaired,
        [(0, Obstacle::TooFewBrokers), (1, Obstacle::NoRoom)]
    );
    assert_eq!(plan.moves.len(), 1);
}

#[test]
fn a_limited_repair_starts_with_the_partitions_that_keep_the_fewest_replicas() {
    let mut brokers = brokers(4, 1);
    brokers[0].state = BrokerState::Leaving;
    let before = [partition(0, &[0, 1, 2], GB), partition(1, &[0, 1], 0)];
    let extras = Extras {
        moves_max: Some(1),
        ..Extras::default()
    };
    let moves = plan_with(&extras, &brokers, &before, Goal::Repair).moves;
    assert_eq!(
        moves
            .iter()
            .map(|planned| planned.partition)
            .collect::<Vec<_>>(),
        [1]
    );
}

#[test]
fn a_lower_replication_factor_keeps_the_leader_and_the_racks() {
    let brokers = brokers(4, 2);
    let mut before = partition(0, &[0, 1, 2], GB);
    before.replication_factor = 2;
    let moves = plan(&brokers, &[before], Goal::Repair).moves;
    assert_eq!(moves[0].target, [NodeId(0), NodeId(1)]);
}

/// Prints the time of each plan with `--nocapture`.
#[test]
fn ten_thousand_partitions_are_balanced() {
    let mut rng = StdRng::seed_from_u64(test_seed());
    for (old_count, new_count, rack_count) in [(3, 4, 1), (3, 6, 3), (30, 63, 3)] {
        let brokers = brokers(new_count, rack_count);
        let mut before = even_partitions(10_000, 100, old_count);
        for partition in &mut before {
            partition.size_bytes = rng.random_range(0..1_000_000) << rng.random_range(0..16);
        }
        let started = std::time::Instant::now();
        let plan = plan(&brokers, &before, Goal::Rebalance);
        let (moves, took) = (plan.moves.len(), started.elapsed());
        println!("{old_count} to {new_count} brokers: {moves} moves planned in {took:?}");
        let after = applied(&before, &plan);
        assert!(range(&replica_counts(&brokers, &after)) <= 1);
        assert!(range(&leader_counts(&brokers, &after)) <= 1);
        let sizes = loads(&brokers, &after, |partition, _| partition.size_bytes);
        assert!(
            range(&sizes) <= sizes.iter().max().unwrap() / 5,
            "{sizes:?}"
        );
    }
}

#[test]
fn a_broker_without_room_gets_no_empty_replica() {
    let mut brokers = brokers(2, 1);
    brokers[1].room_bytes = 0;
    let plan = plan(&brokers, &vec![partition(0, &[0], 0); 4], Goal::Rebalance);
    assert!(plan.moves.is_empty() && plan.lacks_room);
}
