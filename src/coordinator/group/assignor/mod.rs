//! The server-side assignors, as plain functions over numbered members, topics and partitions.

mod owners;
mod racks;
mod range;
#[cfg(test)]
mod tests;
mod uniform;

use std::ops::Range;

use super::cluster::RackSet;
use corelog_base::config::Assignor;

/// The input of an assignor. Partitions are numbered through all topics.
#[derive(Clone, Debug, Default)]
pub struct Problem {
    /// The partitions of each topic.
    topics: Vec<Range<usize>>,
    partitions: Vec<Partition>,
    /// The distinct subscriptions, each a sorted list of topics. Each has a member.
    subscriptions: Vec<Vec<usize>>,
    /// The range assignor hands out its ranges in this order.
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
    /// `racks` has an entry for each partition. Some member must subscribe to the topic.
    pub fn add_topic(&mut self, racks: &[RackSet]) {
        let (topic, first) = (self.topics.len(), self.partitions.len());
        self.topics.push(first..first + racks.len());
        self.partitions.extend(racks.iter().map(|&racks| Partition {
            topic,
            racks,
            previous: None,
        }));
    }

    /// Returns the subscription's number.
    pub fn add_subscription(&mut self, topics: Vec<usize>) -> usize {
        debug_assert!(topics.is_sorted());
        self.subscriptions.push(topics);
        self.subscriptions.len() - 1
    }

    /// `previous` is the member's last target, as pairs of topic and partition index. What the member cannot have any more is ignored.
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

    /// The member of each partition, in the order of topics and partition indexes.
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
