//! The server-side assignors (KIP-848), as plain functions. Members, topics and partitions are identified by index.

mod owners;
mod racks;
mod range;
#[cfg(test)]
mod tests;
mod uniform;

use std::ops::Range;

use super::cluster::RackSet;
use corelog_base::config::Assignor;

/// The input of an assignor. Partitions are numbered consecutively across all topics.
#[derive(Clone, Debug, Default)]
pub struct Problem {
    /// For each topic, the range of its partitions in `partitions`.
    topics: Vec<Range<usize>>,
    partitions: Vec<Partition>,
    /// The distinct topic subscriptions, each a sorted list of topic indexes. At least one member has each subscription.
    subscriptions: Vec<Vec<usize>>,
    /// The group's members, in the order in which the range assignor hands out its ranges.
    members: Vec<Member>,
}

#[derive(Clone, Debug)]
struct Partition {
    topic: usize,
    racks: RackSet,
    /// The partition's owner in the previous target assignment, if that member still subscribes to the topic.
    previous: Option<usize>,
}

#[derive(Clone, Debug)]
struct Member {
    subscription: usize,
    rack: RackSet,
}

impl Problem {
    /// Adds a topic. `racks` has the racks of each partition's replicas. Some member must subscribe to the topic.
    pub fn add_topic(&mut self, racks: &[RackSet]) {
        let (topic, first) = (self.topics.len(), self.partitions.len());
        self.topics.push(first..first + racks.len());
        self.partitions.extend(racks.iter().map(|&racks| Partition {
            topic,
            racks,
            previous: None,
        }));
    }

    /// Adds a distinct list of subscribed topics, which must be sorted. Returns its index, for `add_member`.
    pub fn add_subscription(&mut self, topics: Vec<usize>) -> usize {
        debug_assert!(topics.is_sorted());
        self.subscriptions.push(topics);
        self.subscriptions.len() - 1
    }

    /// Adds a member. `previous` is its previous target assignment, as pairs of topic and partition index. Partitions that no longer exist, or
    /// whose topic the member no longer subscribes to, are ignored.
    pub fn add_member(
        &mut self,
        subscription: usize,
        rack: RackSet,
        previous: impl Iterator<Item = (usize, usize)>,
    ) {
        let member = self.members.len();
        self.members.push(Member { subscription, rack });
        for (topic, index) in previous {
            if self.subscribes(member, topic) && index < self.topics[topic].len() {
                self.partitions[self.topics[topic].start + index].previous = Some(member);
            }
        }
    }

    /// Runs the assignor. Returns the member assigned to each partition, ordered by topic and then by partition index.
    pub fn solve(&self, assignor: Assignor) -> Vec<usize> {
        match assignor {
            Assignor::Uniform => uniform::assign(self),
            Assignor::Range => range::assign(self),
        }
    }

    fn subscribes(&self, member: usize, topic: usize) -> bool {
        let topics = &self.subscriptions[self.members[member].subscription];
        topics.binary_search(&topic).is_ok()
    }

    fn is_local(&self, partition: usize, member: usize) -> bool {
        let racks = self.partitions[partition].racks;
        racks.overlaps(self.members[member].rack)
    }

    fn members_by_subscription(&self) -> Vec<Vec<usize>> {
        let mut lists = vec![Vec::new(); self.subscriptions.len()];
        for (index, member) in self.members.iter().enumerate() {
            lists[member.subscription].push(index);
        }
        lists
    }

    fn subscriptions_by_topic(&self) -> Vec<Vec<usize>> {
        let mut lists = vec![Vec::new(); self.topics.len()];
        for (subscription, topics) in self.subscriptions.iter().enumerate() {
            for &topic in topics {
                lists[topic].push(subscription);
            }
        }
        lists
    }
}
