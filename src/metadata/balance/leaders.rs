//! Evens out the preferred leaders by reordering replica lists.
//!
//! A broker can pass the preferred leadership of a partition to any of that partition's followers. If all of those lead too many partitions
//! themselves, a *chain* of such changes (A to B, then B to C) reaches a broker that leads fewer. The result is as even as the replica lists allow.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::layout::{BrokerIndex, Layout};

/// How many candidate partitions are compared to choose one whose preferred leader changes.
const CANDIDATES_MAX: usize = 16;

struct Leaders {
    broker_count: usize,
    counts: Vec<usize>,
    /// How many partitions of each topic each broker leads, at index `topic * broker_count + broker`.
    topic_counts: Vec<i32>,
    /// For each pair of brokers, at index `leader * broker_count + follower`: the partitions whose preferred leadership may pass from the first
    /// broker to the second, which must be `BrokerState::Open`. Each entry is (sort key, partition index), and the key interleaves the topics.
    passable: Vec<BTreeSet<(usize, usize)>>,
}

/// Evens out the preferred leaders. Reorders the replica lists of only the partitions that `may_change` accepts.
pub(super) fn run(layout: &mut Layout, may_change: impl Fn(&Layout, usize) -> bool) {
    let mut leaders = Leaders::new(layout, may_change);
    // The brokers that may still give up a leadership. A broker is dropped from this list once no chain of leader changes leads from it to a
    // less loaded broker. It can never get such a chain later, because later chains start at brokers with no higher load.
    let mut unsettled: Vec<_> = layout.open_brokers().collect();
    while let Some(position) = (0..unsettled.len()).max_by_key(|at| leaders.counts[unsettled[*at]])
    {
        match leaders.chain_from(unsettled[position]) {
            Some(links) => links
                .into_iter()
                .for_each(|(from, to)| leaders.pass(layout, from, to)),
            None => drop(unsettled.remove(position)),
        }
    }
}

impl Leaders {
    fn new(layout: &Layout, may_change: impl Fn(&Layout, usize) -> bool) -> Self {
        let broker_count = layout.brokers().len();
        let topics = layout.partitions().iter().map(|placed| placed.topic + 1);
        let mut leaders = Self {
            broker_count,
            counts: vec![0; broker_count],
            topic_counts: vec![0; topics.max().unwrap_or(0) * broker_count],
            passable: vec![BTreeSet::new(); broker_count * broker_count],
        };
        for (partition, placed) in layout.partitions().iter().enumerate() {
            let Some(&leader) = placed.replicas.first() else {
                continue;
            };
            leaders.counts[leader] += 1;
            leaders.topic_counts[placed.topic * broker_count + leader] += 1;
            if !placed.is_pinned && may_change(layout, partition) {
                leaders.set_passable(layout, partition, true);
            }
        }
        leaders
    }

    fn set_passable(&mut self, layout: &Layout, partition: usize, is_passable: bool) {
        let replicas = &layout.partitions()[partition].replicas;
        let key = (partition.reverse_bits(), partition);
        for follower in replicas[1..]
            .iter()
            .filter(|broker| layout.is_open(**broker))
        {
            let partitions = &mut self.passable[replicas[0] * self.broker_count + follower];
            if is_passable {
                partitions.insert(key);
            } else {
                partitions.remove(&key);
            }
        }
    }

    /// Finds a shortest chain of leader changes from `start` to a broker that leads at least two partitions fewer. Returns the changes as
    /// (from, to), the last one first.
    fn chain_from(&self, start: BrokerIndex) -> Option<Vec<(BrokerIndex, BrokerIndex)>> {
        let mut reached_from = vec![None; self.broker_count];
        let mut frontier = vec![start];
        let mut end = loop {
            let mut next = Vec::new();
            for from in frontier {
                for (to, origin) in reached_from.iter_mut().enumerate() {
                    let is_linked = !self.passable[from * self.broker_count + to].is_empty();
                    if is_linked && to != start && origin.is_none() {
                        *origin = Some(from);
                        next.push(to);
                    }
                }
            }
            let lightest = *next.iter().min_by_key(|broker| self.counts[**broker])?;
            if self.counts[lightest] + 2 <= self.counts[start] {
                break lightest;
            }
            frontier = next;
        };
        let mut links = Vec::new();
        while let Some(from) = reached_from[end] {
            links.push((from, end));
            end = from;
        }
        Some(links)
    }

    /// Passes the leadership of one partition from `from` to `to`. Prefers a topic in which `from` leads more partitions than `to`.
    fn pass(&mut self, layout: &mut Layout, from: BrokerIndex, to: BrokerIndex) {
        let row = |partition: usize| layout.partitions()[partition].topic * self.broker_count;
        let candidates = self.passable[from * self.broker_count + to].iter();
        let chosen = candidates
            .take(CANDIDATES_MAX)
            .min_by_key(|(_, partition)| {
                let led = &self.topic_counts[row(*partition)..];
                Reverse(led[from] - led[to])
            });
        let partition = chosen.expect("each link of a chain has a partition").1;
        let row = row(partition);
        self.set_passable(layout, partition, false);
        let mut replicas = layout.partitions()[partition].replicas.clone();
        replicas.retain(|broker| *broker != to);
        replicas.insert(0, to);
        layout.assign(partition, replicas);
        self.set_passable(layout, partition, true);
        self.counts[from] -= 1;
        self.counts[to] += 1;
        self.topic_counts[row + from] -= 1;
        self.topic_counts[row + to] += 1;
    }
}
