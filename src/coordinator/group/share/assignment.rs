//! Assigns a share group's partitions: every partition gets a member, and every member gets a partition of each of its topics.

use std::collections::BTreeMap;

use crate::group::cluster::Topics;
use crate::group::consumer_messages::{Partitions, TopicNames};
use crate::group::id::MemberId;
use corelog_base::model::{PartitionIndex, TopicId, TopicName, TopicPartition};

/// A share group's assignment. It is derived from the members and the topics, so it is not stored.
#[derive(Debug)]
pub struct Assignment {
    /// The id and partition count of each subscribed topic, as of `topics_version`. `None` if the topic does not exist.
    layout: Vec<(TopicName, Option<(TopicId, usize)>)>,
    topics_version: u64,
    partitions: BTreeMap<MemberId, Partitions>,
    size_bytes: usize,
}

impl Assignment {
    /// Computes the assignment. Within a topic, all partitions get the same number of members, and the numbers of partitions per member differ by
    /// at most one.
    pub fn new<'a>(
        members: impl Iterator<Item = (&'a MemberId, &'a TopicNames)>,
        topics: &dyn Topics,
    ) -> Self {
        let (mut subscribers, mut assigned) =
            (BTreeMap::<&TopicName, Vec<usize>>::new(), Vec::new());
        for (id, names) in members {
            names
                .iter()
                .for_each(|name| subscribers.entry(name).or_default().push(assigned.len()));
            assigned.push((id, Vec::new()));
        }
        // `place_count` is not reset between topics, so that topics with few partitions do not all go to the first members.
        let (mut place_count, mut layout) = (0, Vec::new());
        for (name, members) in subscribers {
            let found = topics.find(name.as_str());
            layout.push((name.clone(), found));
            let Some((topic, partition_count @ 1..)) = found else {
                continue;
            };
            for index in 0..partition_count {
                for _ in 0..members.len().div_ceil(partition_count) {
                    let partition = PartitionIndex(index as i32);
                    assigned[members[place_count % members.len()]]
                        .1
                        .push(TopicPartition { topic, partition });
                    place_count += 1;
                }
            }
        }
        let sorted = assigned.into_iter().map(|(id, mut partitions)| {
            partitions.sort_unstable();
            (id.clone(), partitions.into())
        });
        Self {
            topics_version: topics.version(),
            partitions: sorted.collect(),
            size_bytes: place_count * size_of::<TopicPartition>() + size_of_val(&layout[..]),
            layout,
        }
    }

    /// Whether the assignment is still valid: no subscribed topic has been created, deleted or given more partitions since it was computed.
    pub fn fits(&mut self, topics: &dyn Topics) -> bool {
        let fits = self.topics_version == topics.version()
            || self
                .layout
                .iter()
                .all(|(name, found)| topics.find(name.as_str()) == *found);
        if fits {
            self.topics_version = topics.version();
        }
        fits
    }

    pub fn of(&self, member: &MemberId) -> Partitions {
        self.partitions.get(member).cloned().unwrap_or_default()
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }
}
