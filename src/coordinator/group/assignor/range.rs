//! The `range` assignor: each topic is split into consecutive ranges, one for each subscriber. Topics with the same partition count and the
//! same subscribers are split identically (co-partitioned), so that a consumer can join their records by key.

use std::collections::BTreeMap;

use super::Problem;

pub fn assign(problem: &Problem) -> Vec<usize> {
    let mut topics_by_subscribers: BTreeMap<Vec<usize>, Vec<usize>> = BTreeMap::new();
    for (topic, subscriptions) in problem.subscriptions_by_topic().into_iter().enumerate() {
        let topics = topics_by_subscribers.entry(subscriptions).or_default();
        topics.push(topic);
    }
    let members_of = problem.members_by_subscription();
    let mut owners = vec![0; problem.partitions.len()];
    for (subscriptions, topics) in topics_by_subscribers {
        let lists = subscriptions.iter().map(|&index| &members_of[index]);
        let mut members: Vec<usize> = lists.flatten().copied().collect();
        members.sort_unstable();
        for topic in topics {
            let mut rest = &mut owners[problem.topics[topic].clone()];
            let count = rest.len();
            let (quota, extra_count) = (count / members.len(), count % members.len());
            for (place, &member) in members.iter().enumerate().take(count) {
                let (own, after) = rest.split_at_mut(quota + usize::from(place < extra_count));
                own.fill(member);
                rest = after;
            }
        }
    }
    owners
}
