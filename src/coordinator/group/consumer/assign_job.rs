//! Computes a target assignment from a snapshot of a group and of the topics. It may run on any thread.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::sync::Arc;

use rustc_hash::FxHasher;

use super::entry::Entry;
use super::roster::Roster;
use crate::group::assignor::Problem;
use crate::group::cluster::{RackSet, Topics};
use crate::group::consumer_messages::{Partitions, TopicNames};
use crate::group::id::{GroupId, InstanceId, MemberEpoch, MemberId};
use crate::group::job::JobId;
use crate::group::record::encode_entry;
use crate::group::write::GroupRecord;
use corelog_base::config::Assignor;
use corelog_base::model::{PartitionIndex, TopicId, TopicPartition};

/// The largest estimated cost of a job that runs directly on the shard. Larger jobs run on another thread. The cost is
/// (members + topic names + partitions) * distinct subscriptions * distinct member racks.
const SMALL_WEIGHT_MAX: usize = 2_000;

#[derive(Debug)]
pub struct AssignJob {
    id: JobId,
    group: GroupId,
    epoch: MemberEpoch,
    /// The hash of the topic metadata (ids, partition counts, racks) for which the current target assignment was computed. If the subscribed topics
    /// still have this hash, the job computes no new assignment. `None` if the target assignment is older than the group epoch.
    known_hash: Option<i64>,
    assignor: Assignor,
    topics: Arc<dyn Topics>,
    /// Each subscription has two lists: the topics subscribed by name, and the topics that its regex has matched.
    subscriptions: Vec<[TopicNames; 2]>,
    members: Vec<Candidate>,
}

#[derive(Debug)]
struct Candidate {
    id: MemberId,
    instance: Option<InstanceId>,
    rack: Option<Arc<str>>,
    subscription: usize,
    target: Option<Partitions>,
}

#[derive(Debug)]
pub struct Assigned {
    pub(super) id: JobId,
    group: GroupId,
    /// The group epoch at the time when the job was created.
    pub(super) epoch: MemberEpoch,
    pub(super) topics_version: u64,
    pub(super) topics_hash: i64,
    /// The members whose target assignment has changed. `None` if the group's existing target assignment is still up to date.
    pub(super) changed_targets: Option<Vec<ChangedTarget>>,
}

#[derive(Debug)]
pub(super) struct ChangedTarget {
    pub member: MemberId,
    pub entry: Entry,
    /// `entry` as a `__consumer_offsets` record. It is encoded in the job, not on the shard, because encoding takes longer than applying the entry.
    pub record: GroupRecord,
}

impl Assigned {
    pub fn group(&self) -> &GroupId {
        &self.group
    }
}

impl AssignJob {
    /// Captures the group's state for the job. Only shared references are copied, so the cost grows with the number of members and not
    /// with their topics or partitions.
    pub(super) fn new(
        id: JobId,
        group: &GroupId,
        roster: &Roster,
        assignor: Assignor,
        topics: Arc<dyn Topics>,
    ) -> Self {
        let mut subscriptions = Vec::new();
        let mut numbers = BTreeMap::new();
        let members = roster.members().map(|(id, profile)| {
            // Members with equal topic lists share one allocation in `roster`, so comparing pointers is enough to compare the lists.
            let key = (profile.topics.as_ptr(), profile.regex.as_deref());
            let subscription = *numbers.entry(key).or_insert_with(|| {
                let resolved = key.1.and_then(|regex| roster.resolved(regex));
                let matched = resolved.map(|resolved| resolved.topics.clone());
                subscriptions.push([profile.topics.clone(), matched.unwrap_or_default()]);
                subscriptions.len() - 1
            });
            Candidate {
                id: id.clone(),
                instance: profile.instance.clone(),
                rack: profile.rack.clone(),
                subscription,
                target: roster.target(id).cloned(),
            }
        });
        let members = members.collect();
        Self {
            id,
            group: group.clone(),
            epoch: roster.epoch(),
            known_hash: (!roster.is_target_behind()).then(|| roster.topics_hash()),
            assignor,
            topics,
            subscriptions,
            members,
        }
    }

    pub(super) fn id(&self) -> JobId {
        self.id
    }

    /// Whether the job is small enough to run directly on the shard's thread: `run` takes about a millisecond at most.
    pub(super) fn is_small(&self) -> bool {
        let lists = || self.subscriptions.iter().flatten();
        let count = self.members.len() + lists().map(|list| list.len()).sum::<usize>();
        if count > SMALL_WEIGHT_MAX {
            return false;
        }
        let names = lists().flat_map(|list| list.iter());
        let topics: BTreeMap<TopicId, usize> = names
            .filter_map(|name| self.topics.find(name.as_str()))
            .collect();
        let racks: BTreeSet<_> = self.members.iter().map(|member| &member.rack).collect();
        let weight = count + topics.values().sum::<usize>();
        weight * self.subscriptions.len() * racks.len() <= SMALL_WEIGHT_MAX
    }

    pub fn run(mut self) -> Assigned {
        let subscribed: Vec<BTreeSet<TopicId>> = self
            .subscriptions
            .iter()
            .map(|lists| {
                let names = lists.iter().flat_map(|list| list.iter());
                let found = names.filter_map(|name| self.topics.find(name.as_str()));
                found.map(|(id, _)| id).collect()
            })
            .collect();
        let ids: BTreeSet<TopicId> = subscribed.iter().flatten().copied().collect();
        let with_racks = |id| (id, self.topics.replica_racks(id));
        let topics: Vec<_> = ids.into_iter().map(with_racks).collect();
        let topics_hash = hash_of(&topics);
        let is_current = self.known_hash == Some(topics_hash);
        let changed_targets = (!is_current).then(|| self.assign(&topics, &subscribed));
        Assigned {
            id: self.id,
            epoch: self.epoch,
            topics_version: self.topics.version(),
            group: self.group,
            topics_hash,
            changed_targets,
        }
    }

    /// Runs the assignor, and returns the members whose target assignment has changed. `topics` must be sorted by id.
    fn assign(
        &mut self,
        topics: &[(TopicId, Vec<RackSet>)],
        subscribed: &[BTreeSet<TopicId>],
    ) -> Vec<ChangedTarget> {
        let number_of = |id: TopicId| topics.binary_search_by_key(&id, |topic| topic.0).ok();
        let mut problem = Problem::default();
        for (_, racks) in topics {
            problem.add_topic(racks);
        }
        // Deduplicate again: subscriptions with different topic names or regexes may resolve to the same topic ids.
        let mut numbers = BTreeMap::new();
        let subscriptions: Vec<usize> = subscribed
            .iter()
            .map(|ids| {
                *numbers.entry(ids).or_insert_with(|| {
                    problem.add_subscription(ids.iter().filter_map(|&id| number_of(id)).collect())
                })
            })
            .collect();
        // Order static members by instance id, so that the `range` assignor gives a member the same partitions after a restart changes its member id.
        self.members
            .sort_by_cached_key(|member| (member.instance.is_none(), member.instance.clone()));
        for member in &self.members {
            let rack = member.rack.as_ref().map(|name| self.topics.rack(name));
            let previous = member.target.iter().flat_map(|target| target.iter());
            let previous = previous.filter_map(|id| {
                Some((number_of(id.topic)?, usize::try_from(id.partition.0).ok()?))
            });
            problem.add_member(
                subscriptions[member.subscription],
                rack.unwrap_or_default(),
                previous,
            );
        }

        let partitions = topics.iter().flat_map(|(topic, racks)| {
            (0..racks.len() as i32).map(|index| TopicPartition {
                topic: *topic,
                partition: PartitionIndex(index),
            })
        });
        let mut targets = vec![Vec::new(); self.members.len()];
        for (partition, member) in partitions.zip(problem.solve(self.assignor)) {
            targets[member].push(partition);
        }
        let targets = self.members.iter().zip(targets);
        targets
            .filter(|(member, target)| member.target.as_deref() != Some(&target[..]))
            .map(|(member, target)| {
                let entry = Entry::Target(member.id.clone(), Some(target.into()));
                ChangedTarget {
                    member: member.id.clone(),
                    record: encode_entry(&self.group, &entry),
                    entry,
                }
            })
            .collect()
    }
}

/// Hashes the ids, partition counts and racks of the topics. Kafka uses a different hash function, which is harmless: a stored hash
/// that does not match only causes one extra group epoch bump.
fn hash_of(topics: &[(TopicId, Vec<RackSet>)]) -> i64 {
    if topics.is_empty() {
        return 0;
    }
    let mut hasher = FxHasher::default();
    for (id, racks) in topics {
        hasher.write_u128(id.0.as_u128());
        hasher.write_u64(racks.len() as u64);
        racks.iter().for_each(|racks| hasher.write_u64(racks.0));
    }
    hasher.finish() as i64
}
