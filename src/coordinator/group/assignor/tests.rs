//! Tests the assignors against their definitions, on random inputs.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use corelog_io::random::test_seed;

/// Builds an assignor input. Each member is a list of subscribed topics and a rack. `previous` has each partition's previous owner, if any.
fn problem_of(
    topics: &[Vec<RackSet>],
    members: &[(Vec<usize>, RackSet)],
    previous: &[Option<usize>],
) -> Problem {
    let mut problem = Problem::default();
    topics.iter().for_each(|racks| problem.add_topic(racks));
    let mut targets = vec![Vec::new(); members.len()];
    for (partition, member) in previous.iter().enumerate() {
        let topic = problem.partitions[partition].topic;
        if let Some(target) = member.and_then(|member| targets.get_mut(member)) {
            target.push((topic, partition - problem.topics[topic].start));
        }
    }
    for ((topics, rack), target) in members.iter().zip(targets) {
        let known = problem
            .subscriptions
            .iter()
            .position(|known| known == topics);
        let subscription = known.unwrap_or_else(|| problem.add_subscription(topics.clone()));
        problem.add_member(subscription, *rack, target.into_iter());
    }
    problem
}

fn without_racks(counts: &[usize]) -> Vec<Vec<RackSet>> {
    counts
        .iter()
        .map(|&count| vec![RackSet(0); count])
        .collect()
}

fn equal_members(count: usize, topic_count: usize) -> Vec<(Vec<usize>, RackSet)> {
    vec![((0..topic_count).collect(), RackSet(0)); count]
}

fn as_previous(owners: &[usize]) -> Vec<Option<usize>> {
    owners.iter().copied().map(Some).collect()
}

fn loads(problem: &Problem, owners: &[usize]) -> Vec<usize> {
    let mut loads = vec![0; problem.members.len()];
    owners.iter().for_each(|&member| loads[member] += 1);
    loads
}

fn spread(problem: &Problem, owners: &[usize]) -> usize {
    let loads = loads(problem, owners);
    loads.iter().max().unwrap() - loads.iter().min().unwrap()
}

fn kept_count(problem: &Problem, owners: &[usize]) -> usize {
    let pairs = problem.partitions.iter().zip(owners);
    pairs
        .filter(|(partition, owner)| partition.previous == Some(**owner))
        .count()
}

fn local_count(problem: &Problem, owners: &[usize]) -> usize {
    let pairs = owners.iter().enumerate();
    pairs
        .filter(|&(partition, &owner)| problem.is_local(partition, owner))
        .count()
}

/// Every valid assignment of a tiny problem.
fn all_assignments(problem: &Problem) -> Vec<Vec<usize>> {
    let mut all = vec![Vec::new()];
    for partition in &problem.partitions {
        let members = (0..problem.members.len())
            .filter(|&member| problem.subscribes(member, partition.topic));
        all = members
            .flat_map(|member| {
                all.iter()
                    .map(move |start: &Vec<usize>| [&start[..], &[member]].concat())
            })
            .collect();
    }
    all
}

/// Generates a random assignor input. The first member subscribes to every topic, and some previous owners have left the group.
fn random_problem(rng: &mut StdRng, size: usize, is_equal: bool, rack_count: u32) -> Problem {
    let all_racks = 1u64 << rack_count;
    let topics: Vec<Vec<RackSet>> = (0..rng.random_range(1..=size))
        .map(|_| {
            let count = rng.random_range(1..=size);
            (0..count)
                .map(|_| RackSet(rng.random_range(0..all_racks)))
                .collect()
        })
        .collect();
    let members: Vec<_> = (0..rng.random_range(1..=size + 2))
        .map(|member| {
            let topics =
                (0..topics.len()).filter(|_| is_equal || member == 0 || rng.random_bool(0.5));
            let topics = topics.collect();
            (
                topics,
                RackSet((1 << rng.random_range(0..=rack_count)) % all_racks),
            )
        })
        .collect();
    let previous = topics
        .iter()
        .flatten()
        .map(|_| Some(rng.random_range(0..=members.len())));
    problem_of(&topics, &members, &Vec::from_iter(previous))
}

fn for_random_problems(size: usize, is_equal: bool, rack_count: u32, check: impl Fn(&Problem)) {
    let mut rng = StdRng::seed_from_u64(test_seed());
    for _ in 0..200 {
        check(&random_problem(&mut rng, size, is_equal, rack_count));
    }
}

#[test]
fn equal_subscriptions_are_balanced_with_the_fewest_moves() {
    for_random_problems(9, true, 0, |problem| {
        let owners = problem.solve(Assignor::Uniform);
        assert!(spread(problem, &owners) <= 1, "{problem:?}");
        let (count, member_count) = (owners.len(), problem.members.len());
        let mut before = vec![0; member_count];
        problem
            .partitions
            .iter()
            .filter_map(|partition| partition.previous)
            .for_each(|member| before[member] += 1);
        let quota = count / member_count;
        let spare_count = before
            .iter()
            .filter(|&&load| load > quota)
            .count()
            .min(count % member_count);
        let keepable = before.iter().map(|&load| quota.min(load)).sum::<usize>() + spare_count;
        assert_eq!(kept_count(problem, &owners), keepable, "{problem:?}");
    });
}

#[test]
fn no_assignment_of_unequal_subscriptions_is_more_even() {
    for_random_problems(2, false, 2, |problem| {
        let unevenness = |owners: &Vec<usize>| {
            loads(problem, owners)
                .iter()
                .map(|load| load * load)
                .sum::<usize>()
        };
        let best = all_assignments(problem).iter().map(unevenness).min();
        assert_eq!(
            Some(unevenness(&problem.solve(Assignor::Uniform))),
            best,
            "{problem:?}"
        );
    });
}

#[test]
fn no_chain_of_moves_improves_unequal_subscriptions() {
    for_random_problems(9, false, 0, |problem| {
        let owners = problem.solve(Assignor::Uniform);
        let loads = loads(problem, &owners);
        for donor in 0..loads.len() {
            let (mut reached, mut givers) = (BTreeSet::from([donor]), vec![donor]);
            while let Some(giver) = givers.pop() {
                for (partition, _) in problem
                    .partitions
                    .iter()
                    .zip(&owners)
                    .filter(|(_, owner)| **owner == giver)
                {
                    let takers = (0..loads.len())
                        .filter(|&taker| problem.subscribes(taker, partition.topic));
                    givers.extend(takers.filter(|&taker| reached.insert(taker)));
                }
            }
            assert!(
                reached
                    .iter()
                    .all(|&member| loads[member] + 1 >= loads[donor]),
                "{problem:?}"
            );
        }
    });
}

#[test]
fn no_balanced_assignment_is_more_local() {
    for_random_problems(2, true, 3, |problem| {
        let owners = problem.solve(Assignor::Uniform);
        assert!(spread(problem, &owners) <= 1, "{problem:?}");
        let balanced = all_assignments(problem)
            .into_iter()
            .filter(|owners| spread(problem, owners) <= 1);
        let best = balanced.map(|owners| local_count(problem, &owners)).max();
        assert_eq!(Some(local_count(problem, &owners)), best, "{problem:?}");
    });
}

#[test]
fn members_get_only_subscribed_topics_and_a_second_run_moves_nothing() {
    for (assignor, is_equal) in [
        (Assignor::Uniform, true),
        (Assignor::Uniform, false),
        (Assignor::Range, false),
    ] {
        for_random_problems(9, is_equal, 3, |problem| {
            let owners = problem.solve(assignor);
            assert!(!is_equal || spread(problem, &owners) <= 1, "{problem:?}");
            let mut again = problem.clone();
            for (partition, &owner) in again.partitions.iter_mut().zip(&owners) {
                assert!(problem.subscribes(owner, partition.topic), "{problem:?}");
                partition.previous = Some(owner);
            }
            assert_eq!(again.solve(assignor), owners, "{problem:?}");
        });
    }
}

#[test]
fn members_that_join_one_by_one_end_in_their_replicas_racks() {
    let topics = [Vec::from_iter(
        (0..36).map(|partition| RackSet(1 << (partition % 3))),
    )];
    let (mut members, mut owners) = (Vec::new(), Vec::new());
    for rack in [1, 1, 2, 4, 2, 4] {
        members.push((vec![0], RackSet(rack)));
        owners = problem_of(&topics, &members, &as_previous(&owners)).solve(Assignor::Uniform);
    }
    assert_eq!(
        local_count(&problem_of(&topics, &members, &[]), &owners),
        36
    );
}

#[test]
fn a_new_member_gets_some_of_each_topic() {
    let problem = problem_of(&without_racks(&[4, 4]), &equal_members(2, 2), &[Some(0); 8]);
    assert_eq!(problem.solve(Assignor::Uniform), [1, 1, 0, 0, 1, 1, 0, 0]);
}

#[test]
fn one_more_of_a_thousand_members_moves_only_its_share() {
    let topics = without_racks(&[100; 100]);
    let first =
        problem_of(&topics, &equal_members(999, 100), &[Some(0); 10_000]).solve(Assignor::Uniform);
    let problem = problem_of(&topics, &equal_members(1_000, 100), &as_previous(&first));
    let owners = problem.solve(Assignor::Uniform);
    assert_eq!(
        (spread(&problem, &owners), kept_count(&problem, &owners)),
        (0, 9_990)
    );
}

#[test]
fn ranges_are_consecutive_and_alike_for_topics_of_one_size() {
    let mut members = equal_members(3, 3);
    members[1].0 = vec![0, 1];
    let owners = problem_of(&without_racks(&[5, 5, 3]), &members, &[]).solve(Assignor::Range);
    assert_eq!(owners, [0, 0, 1, 1, 2, 0, 0, 1, 1, 2, 0, 0, 2]);
}
