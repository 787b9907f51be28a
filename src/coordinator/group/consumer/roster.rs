//! The in-memory state of one consumer group, with lookup indexes that keep the cost of a heartbeat independent of the group's size.
//!
//! Changes, rollbacks and log replay all go through `Roster::apply`. It accepts entries in any order, so any compacted log can be replayed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::entry::{Current, Entry, GroupEpoch, Profile, Progress, ResolvedRegex, TargetEpoch};
use crate::group::answer::GroupError;
use crate::group::consumer_messages::{Partitions, TopicNames};
use crate::group::id::{InstanceId, MemberEpoch, MemberId};
use crate::group::state::GroupState;
use corelog_base::config::Assignor;
use corelog_base::model::{TimestampMs, TopicName, TopicPartition};

/// The memory of a member without its strings and partitions, roughly.
pub const MEMBER_BYTES: usize = 1_024;

/// The memory of one topic name without its text, roughly.
const NAME_BYTES: usize = 40;

const TARGET_PARTITION_BYTES: usize = 20;

/// The estimated memory use of a partition that a member holds, including its entry in `holders`.
const HELD_PARTITION_BYTES: usize = 64;

/// The epochs, members and assignments of a consumer group. A member exists as long as it has an entry in `profiles`.
#[derive(Debug, Default)]
pub struct Roster {
    group_epoch: Option<GroupEpoch>,
    target_epoch: Option<TargetEpoch>,
    profiles: BTreeMap<MemberId, Profile>,
    targets: BTreeMap<MemberId, Partitions>,
    currents: BTreeMap<MemberId, Current>,
    regexes: BTreeMap<Arc<str>, ResolvedRegex>,

    statics: BTreeMap<InstanceId, MemberId>,
    /// The distinct lists of subscribed topics, each with its number of members. Members with equal lists share one allocation.
    topic_lists: Counts<TopicNames>,
    regex_users: Counts<Arc<str>>,
    assignor_votes: Counts<Assignor>,
    classic_protocols: Counts<Arc<str>>,
    classic_count: usize,
    /// How many members hold each partition. The count exceeds one only in the middle of a change or of log replay, or if the leader of an
    /// upgraded classic group assigned a partition twice.
    holders: FxHashMap<TopicPartition, u32>,
    stable_by_epoch: Counts<MemberEpoch>,
    unstable_count: usize,
    bytes: usize,
}

impl Roster {
    /// Applies an entry, and returns the entry that undoes it.
    pub fn apply(&mut self, entry: Entry) -> Entry {
        match entry {
            Entry::GroupEpoch(new) => Entry::GroupEpoch(mem::replace(&mut self.group_epoch, new)),
            Entry::TargetEpoch(new) => {
                Entry::TargetEpoch(mem::replace(&mut self.target_epoch, new))
            }
            Entry::Profile(id, new) => {
                let old = self.profiles.remove(&id);
                if let Some(old) = &old {
                    self.unindex_profile(&id, old);
                }
                if let Some(mut new) = new {
                    self.index_profile(&id, &mut new);
                    self.profiles.insert(id.clone(), new);
                }
                Entry::Profile(id, old)
            }
            Entry::Target(id, new) => {
                let bytes_of = |target: &Partitions| target.len() * TARGET_PARTITION_BYTES;
                self.bytes += new.as_ref().map_or(0, bytes_of);
                let old = replace(&mut self.targets, &id, new);
                self.bytes -= old.as_ref().map_or(0, bytes_of);
                Entry::Target(id, old)
            }
            Entry::Current(id, new) => {
                if let Some(new) = &new {
                    self.index_current(new);
                }
                let old = replace(&mut self.currents, &id, new);
                if let Some(old) = &old {
                    self.unindex_current(old);
                }
                Entry::Current(id, old)
            }
            Entry::Regex(regex, new) => {
                let bytes_of = |resolved: &ResolvedRegex| names_bytes(&resolved.topics);
                self.bytes += new.as_ref().map_or(0, bytes_of);
                let old = replace(&mut self.regexes, &regex, new);
                self.bytes -= old.as_ref().map_or(0, bytes_of);
                Entry::Regex(regex, old)
            }
        }
    }

    fn index_profile(&mut self, id: &MemberId, profile: &mut Profile) {
        self.bytes += profile_bytes(id, profile);
        match self.topic_lists.0.get_key_value(&profile.topics) {
            Some((shared, _)) => profile.topics = shared.clone(),
            None => self.bytes += names_bytes(&profile.topics),
        }
        self.topic_lists.add(&profile.topics);
        if let Some(instance) = &profile.instance {
            self.statics.insert(instance.clone(), id.clone());
        }
        if let Some(regex) = &profile.regex {
            self.regex_users.add(regex);
        }
        if let Some(assignor) = &profile.assignor {
            self.assignor_votes.add(assignor);
        }
        self.classic_count += usize::from(profile.classic.is_some());
        for name in classic_protocols_of(profile) {
            self.classic_protocols.add(name);
        }
    }

    fn unindex_profile(&mut self, id: &MemberId, profile: &Profile) {
        self.bytes -= profile_bytes(id, profile);
        if self.topic_lists.remove(&profile.topics) == 0 {
            self.bytes -= names_bytes(&profile.topics);
        }
        if let Some(instance) = &profile.instance
            && self.statics.get(instance) == Some(id)
        {
            self.statics.remove(instance);
        }
        if let Some(regex) = &profile.regex {
            self.regex_users.remove(regex);
        }
        if let Some(assignor) = &profile.assignor {
            self.assignor_votes.remove(assignor);
        }
        self.classic_count -= usize::from(profile.classic.is_some());
        for name in classic_protocols_of(profile) {
            self.classic_protocols.remove(name);
        }
    }

    fn index_current(&mut self, current: &Current) {
        for partition in current.held() {
            *self.holders.entry(*partition).or_default() += 1;
            self.bytes += HELD_PARTITION_BYTES;
        }
        if current.progress == Progress::Stable {
            self.stable_by_epoch.add(&current.epoch);
        } else {
            self.unstable_count += 1;
        }
    }

    fn unindex_current(&mut self, current: &Current) {
        for partition in current.held() {
            let count = self.holders.get_mut(partition).expect("it was counted");
            *count -= 1;
            if *count == 0 {
                self.holders.remove(partition);
            }
            self.bytes -= HELD_PARTITION_BYTES;
        }
        if self.holders.is_empty() {
            self.holders.shrink_to_fit();
        }
        if current.progress == Progress::Stable {
            self.stable_by_epoch.remove(&current.epoch);
        } else {
            self.unstable_count -= 1;
        }
    }

    pub fn assert_invariants(&self) {
        let mut loaded = Self::default();
        for entry in self.entries() {
            loaded.apply(entry);
        }
        assert!(
            self.holders == loaded.holders
                && self.topic_lists.0 == loaded.topic_lists.0
                && self.regex_users.0 == loaded.regex_users.0
                && self.assignor_votes.0 == loaded.assignor_votes.0
                && self.classic_protocols.0 == loaded.classic_protocols.0
                && self.classic_count == loaded.classic_count
                && self.stable_by_epoch.0 == loaded.stable_by_epoch.0
                && self.unstable_count == loaded.unstable_count
                && self.bytes == loaded.bytes,
            "a load builds the same indexes: {self:?}"
        );
        for (instance, id) in &self.statics {
            assert_eq!(
                self.profile(id)
                    .and_then(|profile| profile.instance.as_ref()),
                Some(instance),
                "an instance id leads to its member"
            );
        }
    }

    /// All entries of the group, in the order in which Kafka writes their records.
    pub fn entries(&self) -> Vec<Entry> {
        let mut entries = Vec::new();
        for (id, profile) in &self.profiles {
            entries.push(Entry::Profile(id.clone(), Some(profile.clone())));
        }
        for (regex, resolved) in &self.regexes {
            entries.push(Entry::Regex(regex.clone(), Some(resolved.clone())));
        }
        entries.extend(self.group_epoch.map(Some).map(Entry::GroupEpoch));
        for (id, target) in &self.targets {
            entries.push(Entry::Target(id.clone(), Some(target.clone())));
        }
        entries.extend(self.target_epoch.map(Some).map(Entry::TargetEpoch));
        for (id, current) in &self.currents {
            entries.push(Entry::Current(id.clone(), Some(current.clone())));
        }
        entries
    }

    /// The tombstones for all entries of the group, in the order in which Kafka writes them.
    pub fn tombstones(&self) -> Vec<Entry> {
        let entries = self.entries().into_iter().rev();
        let tombstones = entries.map(|entry| match entry {
            Entry::GroupEpoch(_) => Entry::GroupEpoch(None),
            Entry::Profile(id, _) => Entry::Profile(id, None),
            Entry::TargetEpoch(_) => Entry::TargetEpoch(None),
            Entry::Target(id, _) => Entry::Target(id, None),
            Entry::Current(id, _) => Entry::Current(id, None),
            Entry::Regex(regex, _) => Entry::Regex(regex, None),
        });
        let mut tombstones: Vec<Entry> = tombstones.collect();
        tombstones.sort_by_key(|entry| matches!(entry, Entry::GroupEpoch(_)));
        tombstones
    }

    /// Tombstones for the assignments and regexes that belong to no member. They exist only if `__consumer_offsets` has lost a batch.
    pub fn orphans(&self) -> Vec<Entry> {
        let is_orphan = |id: &&MemberId| !self.contains(id);
        let currents = self.currents.keys().filter(is_orphan);
        let targets = self.targets.keys().filter(is_orphan);
        let regexes = self.regexes.keys().filter(|regex| !self.uses_regex(regex));
        let currents = currents.map(|id| Entry::Current(id.clone(), None));
        currents
            .chain(targets.map(|id| Entry::Target(id.clone(), None)))
            .chain(regexes.map(|regex| Entry::Regex(regex.clone(), None)))
            .collect()
    }

    /// Whether the group has no stored state at all: no epochs, members, assignments or regexes.
    pub fn is_blank(&self) -> bool {
        self.group_epoch.is_none()
            && self.target_epoch.is_none()
            && self.profiles.is_empty()
            && self.targets.is_empty()
            && self.currents.is_empty()
            && self.regexes.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    // ---- The group's epochs, state and assignor

    pub fn epoch(&self) -> MemberEpoch {
        let stored = self.group_epoch.map(|stored| stored.epoch);
        stored.unwrap_or(MemberEpoch::FIRST)
    }

    pub fn topics_hash(&self) -> i64 {
        self.group_epoch.map_or(0, |stored| stored.topics_hash)
    }

    pub fn assignment_epoch(&self) -> MemberEpoch {
        let stored = self.target_epoch.map(|stored| stored.epoch);
        stored.unwrap_or(MemberEpoch::FIRST)
    }

    pub fn assignment_time(&self) -> TimestampMs {
        let stored = self.target_epoch.map(|stored| stored.time);
        stored.unwrap_or(TimestampMs::NONE)
    }

    pub fn is_target_behind(&self) -> bool {
        self.epoch() != self.assignment_epoch()
    }

    pub fn state(&self) -> GroupState {
        if self.profiles.is_empty() {
            GroupState::Empty
        } else if self.is_target_behind() {
            GroupState::Assigning
        } else if self.stable_by_epoch.of(&self.assignment_epoch()) < self.member_count() {
            GroupState::Reconciling
        } else {
            GroupState::Stable
        }
    }

    /// The assignor in `enabled` that the most members prefer. In a tie, the one that is listed first wins.
    pub fn assignor(&self, enabled: &[Assignor]) -> Assignor {
        let candidates = enabled.iter().copied().rev();
        let chosen = candidates.max_by_key(|assignor| self.assignor_votes.of(assignor));
        chosen.unwrap_or(Assignor::Uniform)
    }

    // ---- Lookups of members and their assignments

    pub fn member_count(&self) -> usize {
        self.profiles.len()
    }

    /// The number of members that are revoking partitions, or waiting for other members to release partitions.
    pub fn unstable_count(&self) -> usize {
        self.unstable_count
    }

    pub fn contains(&self, id: &MemberId) -> bool {
        self.profiles.contains_key(id)
    }

    pub fn members(&self) -> impl Iterator<Item = (&MemberId, &Profile)> {
        self.profiles.iter()
    }

    pub fn profile(&self, id: &MemberId) -> Option<&Profile> {
        self.profiles.get(id)
    }

    pub fn target(&self, id: &MemberId) -> Option<&Partitions> {
        self.targets.get(id)
    }

    /// The member's current assignment. A member that has not been reconciled yet has epoch 0 and no partitions.
    pub fn current(&self, id: &MemberId) -> Current {
        self.currents.get(id).cloned().unwrap_or_default()
    }

    pub fn with_instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.statics.get(instance)
    }

    /// Returns the metadata of the member that sent a request. Fails if the member is unknown, or if another member holds its instance id.
    pub fn check(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<&Profile, GroupError> {
        if let Some(instance) = instance
            && self
                .statics
                .get(instance)
                .ok_or(GroupError::UnknownMember)?
                != id
        {
            return Err(GroupError::FencedInstance);
        }
        self.profile(id).ok_or(GroupError::UnknownMember)
    }

    /// Whether another member holds the partition. `own` is the current assignment of the member that asks.
    pub fn is_held_by_other(&self, partition: &TopicPartition, own: &Current) -> bool {
        let count = self.holders.get(partition).copied().unwrap_or(0);
        count > u32::from(own.held_since(partition).is_some())
    }

    pub fn has_only_classic_members(&self) -> bool {
        self.classic_count > 0 && self.classic_count == self.member_count()
    }

    pub fn all_classic_members_support(&self, protocol: &str) -> bool {
        self.classic_protocols.0.get(protocol).copied().unwrap_or(0) == self.classic_count
    }

    // ---- Lookups of topic and regex subscriptions

    pub fn has_topic_list(&self, topics: &TopicNames) -> bool {
        self.topic_lists.of(topics) > 0
    }

    pub fn uses_regex(&self, regex: &str) -> bool {
        self.regex_users.0.contains_key(regex)
    }

    pub fn regex_count(&self) -> usize {
        self.regex_users.0.len()
    }

    pub fn resolved(&self, regex: &str) -> Option<&ResolvedRegex> {
        self.regexes.get(regex)
    }

    pub fn resolved_except(&self, regex: &str) -> impl Iterator<Item = &ResolvedRegex> {
        let others = self
            .regexes
            .iter()
            .filter(move |(other, _)| &***other != regex);
        others.map(|(_, resolved)| resolved)
    }

    pub fn has_unresolved_regex(&self) -> bool {
        self.regex_count() > self.regexes.len()
    }

    /// Whether the member may be subscribed to `topic`, by name or by regex. A regex that is not resolved yet counts as matching every topic.
    pub fn may_subscribe(&self, profile: &Profile, topic: &TopicName) -> bool {
        let matches = |regex: &Arc<str>| {
            self.resolved(regex)
                .is_none_or(|resolved| resolved.topics.binary_search(topic).is_ok())
        };
        profile.topics.binary_search(topic).is_ok() || profile.regex.as_ref().is_some_and(matches)
    }

    /// Whether `may_subscribe` is true for at least one member.
    pub fn is_subscribed(&self, topic: &TopicName) -> bool {
        let mut lists = self.topic_lists();
        self.has_unresolved_regex() || lists.any(|list| list.binary_search(topic).is_ok())
    }

    /// The distinct lists that members subscribe to, by name or with a regular expression.
    pub fn topic_lists(&self) -> impl Iterator<Item = &TopicNames> {
        let matched = self.regexes.values().map(|resolved| &resolved.topics);
        self.topic_lists.0.keys().chain(matched)
    }
}

/// A multiset.
#[derive(Debug)]
struct Counts<K>(BTreeMap<K, usize>);

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Clone> Counts<K> {
    fn of(&self, key: &K) -> usize {
        self.0.get(key).copied().unwrap_or(0)
    }

    fn add(&mut self, key: &K) {
        *self.0.entry(key.clone()).or_default() += 1;
    }

    /// Removes one occurrence of `key`, and returns how many are left.
    fn remove(&mut self, key: &K) -> usize {
        let count = self.0.get_mut(key).expect("the key was counted");
        *count -= 1;
        let left = *count;
        if left == 0 {
            self.0.remove(key);
        }
        left
    }
}

fn replace<K: Ord + Clone, V>(map: &mut BTreeMap<K, V>, key: &K, value: Option<V>) -> Option<V> {
    match value {
        Some(value) => map.insert(key.clone(), value),
        None => map.remove(key),
    }
}

/// The names of a classic member's protocols (assignors). Duplicates are removed, because a client may list a protocol twice.
fn classic_protocols_of(profile: &Profile) -> BTreeSet<&Arc<str>> {
    let classic = profile.classic.iter();
    classic
        .flat_map(|classic| classic.protocols.names())
        .collect()
}

pub fn names_bytes(names: &[TopicName]) -> usize {
    names
        .iter()
        .map(|name| NAME_BYTES + name.as_str().len())
        .sum()
}

fn profile_bytes(id: &MemberId, profile: &Profile) -> usize {
    let texts = [
        Some(id.as_str()),
        profile.instance.as_ref().map(InstanceId::as_str),
        profile.rack.as_deref(),
        Some(&*profile.client_id),
        Some(&*profile.client_host),
        profile.regex.as_deref(),
    ];
    let classic = profile.classic.as_ref();
    MEMBER_BYTES
        + texts.into_iter().flatten().map(str::len).sum::<usize>()
        + classic.map_or(0, |classic| classic.protocols.bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "the same indexes")]
    fn no_entry_bypasses_the_indexes() {
        let mut roster = Roster::default();
        roster
            .currents
            .insert(MemberId::new("m"), Current::default());
        roster.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "leads to its member")]
    fn an_instance_id_leaves_with_its_member() {
        let mut roster = Roster::default();
        roster
            .statics
            .insert(InstanceId::new("i"), MemberId::new("gone"));
        roster.assert_invariants();
    }
}
