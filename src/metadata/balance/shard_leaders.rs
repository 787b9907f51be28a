//! Evens out the preferred leaders on each broker's shards by reordering replica lists. A running replica cannot change its shard.
//!
//! A *cycle* of leader changes starts on a shard that leads too many partitions, and ends on another shard of the same broker. Each broker
//! on the way gains one leadership and loses one, so the brokers keep their counts. A replica that the plan adds has no shard yet. It will
//! get one that leads few partitions, so such replicas form one more *slot* beside the broker's shards, which is never too full.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::layout::{BrokerIndex, Layout, Replicas};

/// A broker, and the index of one of its slots.
type Slot = (BrokerIndex, usize);

struct ShardLeaders {
    brokers: Vec<BrokerLeaders>,
    /// While the users' partitions even out the totals: their own counts, which must stay as even as they are.
    guarded: Option<Vec<BrokerLeaders>>,
}

/// Both lists have an element for each shard, and a last one for the replicas without a shard.
#[derive(Clone)]
struct BrokerLeaders {
    counts: Vec<usize>,
    /// The partitions whose preferred leader may change.
    passable: Vec<BTreeSet<usize>>,
}

/// On an even broker, `above_count_max` shards lead `share + 1` partitions, and the others lead `share`.
#[derive(Clone, Copy)]
struct Evenness {
    share: usize,
    /// The number of shards that lead more than `share`.
    above_count: usize,
    above_count_max: usize,
}

/// The search reached a slot because `partition` can pass to it from a broker that has gained a leadership on the slot `entered`.
#[derive(Clone, Copy)]
struct Link {
    partition: usize,
    entered: Slot,
}

/// Reorders the replica lists of only the partitions that `may_change` accepts. The users' partitions come first and are counted alone. The
/// partitions of the internal topics then even out the totals, and the users' partitions help where that is not enough.
pub(super) fn run(layout: &mut Layout, may_change: impl Fn(&Layout, usize) -> bool) {
    let mut leaders = ShardLeaders::new(layout);
    leaders.add(layout, false, &may_change);
    leaders.even_out(layout);
    let of_users = leaders.brokers.clone();
    leaders.brokers.iter_mut().for_each(BrokerLeaders::settle);
    leaders.add(layout, true, &may_change);
    leaders.even_out(layout);
    for (all, own) in leaders.brokers.iter_mut().zip(&of_users) {
        all.passable.clone_from(&own.passable);
        let undecided = own.shard_count();
        if all.counts[undecided] < own.counts[undecided] {
            // `settle` has counted some of them on shards.
            all.passable[undecided].clear();
        }
    }
    leaders.guarded = Some(of_users);
    leaders.even_out(layout);
}

impl ShardLeaders {
    fn new(layout: &Layout) -> Self {
        let empty = |broker| BrokerLeaders {
            counts: vec![0; layout.shard_count(broker) + 1],
            passable: vec![BTreeSet::new(); layout.shard_count(broker) + 1],
        };
        let brokers = (0..layout.brokers().len()).map(empty).collect();
        Self {
            brokers,
            guarded: None,
        }
    }

    /// Counts the partitions of the internal topics, or those of the others.
    fn add(
        &mut self,
        layout: &Layout,
        is_internal: bool,
        may_change: impl Fn(&Layout, usize) -> bool,
    ) {
        for (partition, placed) in layout.partitions().iter().enumerate() {
            if layout.is_internal(partition) == is_internal
                && let Some(&leader) = placed.replicas.first()
            {
                let (_, index) = slot_of(layout, partition, leader);
                self.brokers[leader].counts[index] += 1;
                if !placed.is_pinned && may_change(layout, partition) {
                    self.brokers[leader].passable[index].insert(partition);
                }
            }
        }
    }

    /// A cycle can open another one for a broker that had none. Each cycle lowers the sum of the excesses, so the loop ends.
    fn even_out(&mut self, layout: &mut Layout) {
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            for broker in Vec::from_iter(layout.open_brokers()) {
                for shard in 0..self.brokers[broker].shard_count() {
                    while self.relieve(layout, (broker, shard)) {
                        has_changed = true;
                    }
                }
            }
        }
    }

    /// Takes one leadership from `start` if that makes its broker more even. Prefers a cycle within the topic that `start` leads most of,
    /// because that leaves each broker its share of each topic.
    fn relieve(&mut self, layout: &mut Layout, start: Slot) -> bool {
        let own = &self.brokers[start.0];
        if own.excess_change(own.shard_count(), start.1, own.evenness()) >= 0 {
            return false;
        }
        let mut topic_counts = BTreeMap::<usize, usize>::new();
        for partition in &own.passable[start.1] {
            *topic_counts
                .entry(layout.partitions()[*partition].topic)
                .or_default() += 1;
        }
        let most = topic_counts.into_iter().max_by_key(|(_, count)| *count);
        let cycle = most.and_then(|(topic, _)| {
            (self.cycle(layout, start, Some(topic))).or_else(|| self.cycle(layout, start, None))
        });
        let Some(cycle) = cycle else {
            return false;
        };
        // The search judges each step alone, so a cycle that visits a broker twice may fail.
        let excess = self.excess();
        let lists = cycle
            .iter()
            .map(|(partition, _)| layout.partitions()[*partition].replicas.clone());
        let undo = Vec::from_iter(cycle.iter().map(|(partition, _)| *partition).zip(lists));
        for (partition, to) in cycle {
            let mut replicas = layout.partitions()[partition].replicas.clone();
            replicas.retain(|broker| *broker != to);
            replicas.insert(0, to);
            self.reorder(layout, partition, replicas);
        }
        let is_better = self.excess() < excess;
        for (partition, replicas) in undo.into_iter().filter(|_| !is_better) {
            self.reorder(layout, partition, replicas);
        }
        is_better
    }

    fn excess(&self) -> (Option<usize>, usize) {
        let sum = |brokers: &[BrokerLeaders]| brokers.iter().map(BrokerLeaders::excess).sum();
        (self.guarded.as_deref().map(sum), sum(&self.brokers))
    }

    /// Finds a short cycle that lowers the excess of the broker of `start`, and raises none. Returns each partition with its new leader.
    fn cycle(
        &self,
        layout: &Layout,
        start: Slot,
        topic: Option<usize>,
    ) -> Option<Vec<(usize, BrokerIndex)>> {
        let evenness = Vec::from_iter(self.brokers.iter().map(BrokerLeaders::evenness));
        let guarded = self.guarded.iter().flatten();
        let guarded = Vec::from_iter(guarded.map(|own| (own, own.evenness())));
        let change = |(broker, gains): Slot, loses: usize| match guarded.get(broker) {
            Some((own, evenness)) if own.excess_change(gains, loses, *evenness) > 0 => isize::MAX,
            _ => self.brokers[broker].excess_change(gains, loses, evenness[broker]),
        };
        let (mut links, mut left) = (BTreeMap::<Slot, Link>::new(), BTreeSet::from([start]));
        let mut queue = VecDeque::from([(start, start)]);
        while let Some((entered, from)) = queue.pop_front() {
            for &partition in &self.brokers[from.0].passable[from.1] {
                let placed = &layout.partitions()[partition];
                let followers =
                    (placed.replicas[1..].iter()).filter(|broker| layout.is_open(**broker));
                for &follower in followers.filter(|_| topic.is_none_or(|own| own == placed.topic)) {
                    let to = slot_of(layout, partition, follower);
                    if follower == start.0 && change(to, start.1) < 0 {
                        let mut cycle = path_to(&links, entered);
                        cycle.push((partition, follower));
                        return Some(cycle);
                    }
                    if to != start && !links.contains_key(&to) {
                        links.insert(to, Link { partition, entered });
                        let slots =
                            (0..self.brokers[follower].counts.len()).map(|at| (follower, at));
                        let next =
                            slots.filter(|next| change(to, next.1) <= 0 && left.insert(*next));
                        queue.extend(next.map(|next| (to, next)));
                    }
                }
            }
        }
        None
    }

    fn reorder(&mut self, layout: &mut Layout, partition: usize, replicas: Replicas) {
        let from = slot_of(
            layout,
            partition,
            layout.partitions()[partition].replicas[0],
        );
        let to = slot_of(layout, partition, replicas[0]);
        for brokers in self.guarded.iter_mut().chain([&mut self.brokers]) {
            brokers[from.0].counts[from.1] -= 1;
            brokers[from.0].passable[from.1].remove(&partition);
            brokers[to.0].counts[to.1] += 1;
            brokers[to.0].passable[to.1].insert(partition);
        }
        layout.assign(partition, replicas);
    }
}

fn slot_of(layout: &Layout, partition: usize, broker: BrokerIndex) -> Slot {
    let shard = layout.shard_of(partition, broker);
    (broker, shard.unwrap_or(layout.shard_count(broker)))
}

/// The leader changes by which the search has reached `end`.
fn path_to(links: &BTreeMap<Slot, Link>, mut end: Slot) -> Vec<(usize, BrokerIndex)> {
    let mut path = Vec::new();
    while let Some(link) = links.get(&end) {
        path.push((link.partition, end.0));
        end = link.entered;
    }
    path
}

impl BrokerLeaders {
    fn shard_count(&self) -> usize {
        self.counts.len() - 1
    }

    /// Fixes the leaders counted so far. Those without a shard will first go to the shards that are below the even share. On a broker
    /// that leads nothing else, such as a new one, they become even by themselves.
    fn settle(&mut self) {
        self.passable.iter_mut().for_each(BTreeSet::clear);
        let share = self.evenness().share;
        let (undecided, shards) = self.counts.split_last_mut().expect("it has the last slot");
        if shards.iter().all(|count| *count == 0) {
            return;
        }
        for count in shards {
            let filled = share.saturating_sub(*count).min(*undecided);
            *count += filled;
            *undecided -= filled;
        }
    }

    fn evenness(&self) -> Evenness {
        let count: usize = self.counts.iter().sum();
        let (share, shards) = (
            count / self.shard_count(),
            &self.counts[..self.shard_count()],
        );
        Evenness {
            share,
            above_count: shards.iter().filter(|count| **count > share).count(),
            above_count_max: count % self.shard_count(),
        }
    }

    /// The number of leaderships that must leave their shards before the broker is even.
    fn excess(&self) -> usize {
        let evenness = self.evenness();
        let shards = self.counts[..self.shard_count()].iter();
        let far_above: usize = shards
            .map(|count| count.saturating_sub(evenness.share + 1))
            .sum();
        far_above
            + evenness
                .above_count
                .saturating_sub(evenness.above_count_max)
    }

    /// By how much the excess changes if the slot `gains` gets a leadership and the slot `loses` gives one up.
    fn excess_change(&self, gains: usize, loses: usize, evenness: Evenness) -> isize {
        if gains == loses {
            return 0;
        }
        let Evenness {
            share,
            above_count,
            above_count_max,
        } = evenness;
        let count = |slot: usize| (slot < self.shard_count()).then(|| self.counts[slot]);
        let far_above =
            isize::from(count(gains) > Some(share)) - isize::from(count(loses) > Some(share + 1));
        let above_after = above_count + usize::from(count(gains) == Some(share))
            - usize::from(count(loses) == Some(share + 1));
        let surplus = |above_count: usize| above_count.saturating_sub(above_count_max) as isize;
        far_above + surplus(above_after) - surplus(above_count)
    }
}

#[cfg(test)]
mod tests;
