//! The `uniform` assignor. Its goals, in this order:
//!
//! 1. Balance: no chain of moves leads from a member to one with at least two partitions less. With equal subscriptions, the counts differ
//!    by at most one.
//! 2. Locality: as many partitions as possible have a replica in their member's rack (`racks`).
//! 3. Stickiness: members keep their partitions. With equal subscriptions and no racks, no balanced assignment has fewer moves.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::iter;
use std::ops::Range;

use super::owners::Owners;
use super::{Problem, racks};

/// When a partition must move between two members, at most this many candidates are compared to find one that suits the receiver's rack.
const RACK_CANDIDATES_MAX: usize = 64;

/// A chain of moves, as pairs of partition and new owner. The first pair names the final receiver, the only member whose partition count rises.
type Moves = Vec<(usize, usize)>;

pub fn assign(problem: &Problem) -> Vec<usize> {
    let mut balancer = Balancer {
        problem,
        owners: Owners::new(problem),
        members_of: problem.members_by_subscription(),
        subscriptions_of: problem.subscriptions_by_topic(),
        unsettled: BTreeSet::new(),
        cursor: 0,
    };
    balancer.place_unowned();
    balancer.even_out();
    for members in &balancer.members_of {
        racks::improve_locality(&mut balancer.owners, members);
    }
    balancer.owners.finish()
}

struct Balancer<'a> {
    problem: &'a Problem,
    owners: Owners<'a>,
    /// For each subscription, the members that have it.
    members_of: Vec<Vec<usize>>,
    /// For each topic, the subscriptions that include it.
    subscriptions_of: Vec<Vec<usize>>,
    /// The members whose partition count may still change, as pairs of that count and the member.
    unsettled: BTreeSet<(usize, usize)>,
    /// The partition number at which the search for a partition to move begins. It rotates through the topics, so that a new member gets
    /// partitions of every topic.
    cursor: usize,
}

impl Balancer<'_> {
    /// Gives each partition without an owner to its least loaded subscriber. Topics with few subscribers go first.
    fn place_unowned(&mut self) {
        let with_load = |&member: &usize| (self.owners.load(member), member);
        let lists = self.members_of.iter();
        let mut by_load: Vec<BTreeSet<_>> = lists
            .map(|members| members.iter().map(with_load).collect())
            .collect();
        let mut topics: Vec<usize> = (0..self.problem.topics.len()).collect();
        topics.sort_by_cached_key(|&topic| {
            let subscriptions = self.subscriptions_of[topic].iter();
            subscriptions
                .map(|&index| self.members_of[index].len())
                .sum::<usize>()
        });
        for topic in topics {
            let mut unowned: Vec<usize> = self.problem.topics[topic].clone().collect();
            unowned.retain(|&partition| self.owners.owner(partition).is_none());
            if unowned.is_empty() {
                continue;
            }
            let subscriptions = self.subscriptions_of[topic].iter();
            let mut lightest: BinaryHeap<_> = subscriptions
                .filter_map(|&index| by_load[index].first().copied().map(Reverse))
                .collect();
            for partition in unowned {
                let Reverse((load, member)) = lightest.pop().expect("a topic has a subscriber");
                self.owners.give(partition, member);
                let peers = &mut by_load[self.problem.members[member].subscription];
                peers.remove(&(load, member));
                peers.insert((load + 1, member));
                lightest.extend(peers.first().copied().map(Reverse));
            }
        }
    }

    /// Balances the partition counts. Moves one partition at a time away from the member with the most, so that no member loses more than necessary.
    fn even_out(&mut self) {
        let members = 0..self.problem.members.len();
        self.unsettled = members
            .map(|member| (self.owners.load(member), member))
            .collect();
        while let Some(&(load, donor)) = self.unsettled.last()
            && self
                .unsettled
                .first()
                .is_some_and(|first| first.0 + 2 <= load)
            && self.owners.may_search()
        {
            match self
                .direct_move(donor)
                .map_or_else(|| self.chain(donor), Ok)
            {
                Ok(moves) => self.apply(donor, &moves),
                Err(reached) => {
                    for member in reached {
                        self.unsettled.remove(&(self.owners.load(member), member));
                    }
                }
            }
        }
    }

    fn apply(&mut self, donor: usize, moves: &Moves) {
        let (last_moved, receiver) = moves[0];
        for member in [donor, receiver] {
            self.unsettled.remove(&(self.owners.load(member), member));
        }
        for &(partition, member) in moves {
            self.owners.give(partition, member);
        }
        for member in [donor, receiver] {
            self.unsettled.insert((self.owners.load(member), member));
        }
        self.cursor = self.problem.topics[self.problem.partitions[last_moved].topic].end;
    }

    /// Finds a move from `donor` to the least loaded member that subscribes to one of its partitions and has at least two partitions fewer.
    fn direct_move(&self, donor: usize) -> Option<Moves> {
        let donor_load = self.owners.load(donor);
        let mut tried = BTreeSet::new();
        let lighter = self.unsettled.iter();
        let mut lighter = lighter.take_while(|(load, _)| load + 2 <= donor_load);
        lighter.find_map(|&(_, receiver)| {
            self.owners.count_steps(1);
            if !tried.insert(self.problem.members[receiver].subscription) {
                return None;
            }
            Some(vec![(self.pick(donor, receiver)?, receiver)])
        })
    }

    fn pick(&self, donor: usize, receiver: usize) -> Option<usize> {
        let problem = self.problem;
        let candidate_count = if problem.members[donor].rack == problem.members[receiver].rack {
            1
        } else {
            RACK_CANDIDATES_MAX
        };
        let lost_locality = |&partition: &usize| {
            i8::from(problem.is_local(partition, donor))
                - i8::from(problem.is_local(partition, receiver))
        };
        self.owners.held(donor).into_iter().find_map(|held| {
            let after = self.acceptable(held, self.cursor..usize::MAX, receiver);
            let before = self.acceptable(held, 0..self.cursor, receiver);
            let candidates = after.chain(before).take(candidate_count);
            candidates.min_by_key(lost_locality)
        })
    }

    /// The partitions in `held` whose number is within `range` and whose topic the member `receiver` subscribes to.
    fn acceptable(
        &self,
        held: &BTreeSet<usize>,
        mut range: Range<usize>,
        receiver: usize,
    ) -> impl Iterator<Item = usize> {
        iter::from_fn(move || {
            while !range.is_empty() {
                self.owners.count_steps(1);
                let partition = *held.range(range.clone()).next()?;
                let topic = self.problem.partitions[partition].topic;
                if self.problem.subscribes(receiver, topic) {
                    range.start = partition + 1;
                    return Some(partition);
                }
                range.start = self.problem.topics[topic].end;
            }
            None
        })
    }

    /// Finds the shortest chain of moves that shifts one partition's worth of load from `donor` to a member with at least two partitions fewer.
    /// If there is none, the error lists `donor` and all members reachable from it. No move among those improves the balance, because `donor`
    /// has the most partitions.
    fn chain(&self, donor: usize) -> Result<Moves, Vec<usize>> {
        let donor_load = self.owners.load(donor);
        // For each member that the search has reached: the previous member in the chain, and the partition that it would pass to this one.
        let mut reached: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
        let (mut seen_topics, mut seen_subscriptions) = (BTreeSet::new(), BTreeSet::new());
        let mut givers = VecDeque::from([donor]);
        while let Some(giver) = givers.pop_front() {
            self.owners.count_steps(self.owners.load(giver));
            for &partition in self.owners.held(giver).into_iter().flatten() {
                let topic = self.problem.partitions[partition].topic;
                if !seen_topics.insert(topic) {
                    continue;
                }
                self.owners.count_steps(self.subscriptions_of[topic].len());
                let subscriptions = self.subscriptions_of[topic].iter();
                let unseen = subscriptions.filter(|&&index| seen_subscriptions.insert(index));
                for &taker in unseen.flat_map(|&index| &self.members_of[index]) {
                    self.owners.count_steps(1);
                    let load = self.owners.load(taker);
                    if taker == donor || !self.unsettled.contains(&(load, taker)) {
                        continue;
                    }
                    reached.insert(taker, (giver, partition));
                    if load + 2 <= donor_load {
                        return Ok(moves_to(taker, &reached));
                    }
                    givers.push_back(taker);
                }
            }
        }
        Err(reached.into_keys().chain([donor]).collect())
    }
}

fn moves_to(mut taker: usize, reached: &BTreeMap<usize, (usize, usize)>) -> Moves {
    let mut moves = Vec::new();
    while let Some(&(giver, partition)) = reached.get(&taker) {
        moves.push((partition, taker));
        taker = giver;
    }
    moves
}
