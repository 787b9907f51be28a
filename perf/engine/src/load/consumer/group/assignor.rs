//! Assigns the partitions of one topic to group members, like Kafka's assignors of the same names.

use std::collections::BTreeMap;

use corelog_client::consumer_protocol::Assignment;
use corelog_client::metadata::TopicPartition;
use corelog_client::range_assignor::{self, Subscriber};
use serde::{Deserialize, Serialize};

/// One member's assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    pub partitions: Vec<usize>,
    /// The number of members in the generation. The group leader sends it in the assignment's user data. 0 with the KIP-848 protocol.
    pub members: u32,
}

impl Share {
    pub fn of(assignment: &Assignment, topic: &str) -> Self {
        let of_topic = assignment.partitions.iter().filter(|at| at.topic == topic);
        let members = assignment.user_data.as_deref();
        Self {
            partitions: of_topic.map(|at| at.partition as usize).collect(),
            members: members
                .and_then(|bytes| bytes.try_into().ok())
                .map_or(0, u32::from_be_bytes),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Assignor {
    /// Each member gets consecutive partitions. If the split is uneven, the first members get one more.
    Range,
    /// The partitions go to the members one at a time, in rotation.
    RoundRobin,
    /// Equal numbers of partitions, with the fewest reassignments. This is a server-side assignor (KIP-848).
    Uniform,
}

impl Assignor {
    /// The assignor's name in the group protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::Uniform => "uniform",
        }
    }

    /// Assigns the partitions of `topic`, to which all members subscribe. The members are sorted by member id first.
    pub fn assign(
        self,
        mut members: Vec<String>,
        topic: &str,
        partition_count: usize,
    ) -> Vec<(String, Assignment)> {
        members.sort_unstable();
        let count = members.len();
        let assigned = match self {
            Self::Range => {
                let subscribers = members.into_iter().map(|member_id| Subscriber {
                    member_id,
                    instance_id: None,
                    topics: vec![topic.to_owned()],
                });
                let counts = BTreeMap::from([(topic.to_owned(), partition_count as i32)]);
                range_assignor::assign(&subscribers.collect::<Vec<_>>(), &counts)
            }
            Self::RoundRobin => {
                let own = |first: i32| (first..partition_count as i32).step_by(count);
                let own = |first| own(first).map(|index| TopicPartition::new(topic, index));
                let shares = (0..).map(|first| own(first).collect());
                members.into_iter().zip(shares).collect()
            }
            Self::Uniform => unreachable!("the plan gives no classic group the uniform assignor"),
        };
        let assignment = |partitions| Assignment {
            partitions,
            user_data: Some((count as u32).to_be_bytes().to_vec()),
        };
        let assigned = assigned.into_iter();
        assigned.map(|(id, own)| (id, assignment(own))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assigned(assignor: Assignor, members: &[&str], partitions: usize) -> Vec<Vec<usize>> {
        let members = members.iter().map(ToString::to_string).collect();
        let shares = assignor.assign(members, "t", partitions).into_iter();
        shares
            .map(|(_, own)| Share::of(&own, "t").partitions)
            .collect()
    }

    #[test]
    fn range_assigns_consecutive_partitions_and_the_first_members_get_one_more() {
        let assigned = assigned(Assignor::Range, &["c", "a", "b"], 7);
        assert_eq!(assigned, [vec![0, 1, 2], vec![3, 4], vec![5, 6]]);
    }

    #[test]
    fn round_robin_assigns_partitions_in_rotation() {
        let assigned = assigned(Assignor::RoundRobin, &["a", "b", "c"], 7);
        assert_eq!(assigned, [vec![0, 3, 6], vec![1, 4], vec![2, 5]]);
    }

    #[test]
    fn every_partition_has_one_member_and_surplus_members_get_none() {
        for assignor in [Assignor::Range, Assignor::RoundRobin] {
            for partitions in 0..20 {
                let shares = assigned(assignor, &["d", "b", "a", "c"], partitions);
                let mut all = shares.concat();
                all.sort_unstable();
                assert_eq!(all, (0..partitions).collect::<Vec<_>>(), "{assignor:?}");
                let sizes = || shares.iter().map(Vec::len);
                assert!(sizes().max().unwrap() - sizes().min().unwrap() <= 1);
            }
        }
    }

    #[test]
    fn members_are_sorted_by_id_and_each_learns_the_member_count() {
        let members = vec!["b".to_owned(), "a".to_owned()];
        let assigned = Assignor::Range.assign(members, "t", 2).into_iter();
        let shares: Vec<_> = assigned
            .map(|(id, own)| (id, Share::of(&own, "t")))
            .collect();
        let expected = |name: &str, partition| {
            let share = Share {
                partitions: vec![partition],
                members: 2,
            };
            (name.to_owned(), share)
        };
        assert_eq!(shares, [expected("a", 0), expected("b", 1)]);
    }
}
