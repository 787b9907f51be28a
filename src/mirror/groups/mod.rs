//! Copies group offsets from one cluster to the other.
//!
//! Owns: which commits are copied, and the record of those that were.
//! Must never know: how records are copied. The caller says where each commit belongs.
//! Runs on: the calling thread.
//! After a crash: a commit that was copied but not recorded is found to be equal, or copied again.

mod decision;
mod pins;

use std::collections::{BTreeMap, BTreeSet};

use corelog_base::model::{Offset, TopicId};
use corelog_client::acls::ResourceType;
use corelog_client::error::ErrorCode;
use corelog_client::metadata::TopicPartition;

use crate::acls::{AclCopy, Stage};
use crate::inventory::{MirrorTopics, mirror_configs};
use crate::pattern::Pattern;
use crate::state::{self, CopiedCommit, Entry, Key, Store};
use crate::wire::groups::{Commit, Commits, GROUPS_AT_ONCE_MAX, Groups, Pending, Retention};
use crate::wire::partitions::Offsets;
use crate::wire::{Failure, Link};
pub(crate) use decision::Destination;
use decision::{Decision, decide, record};
use pins::Pins;
pub(crate) use pins::release_all;

/// How coordinators refuse an outsider's commit for a group with members. 68 is NON_EMPTY_GROUP.
const HAS_MEMBERS: [ErrorCode; 4] = [
    ErrorCode::UNKNOWN_MEMBER_ID,
    ErrorCode::ILLEGAL_GENERATION,
    ErrorCode::REBALANCE_IN_PROGRESS,
    ErrorCode(68),
];

/// One group's records for one topic, by partition index.
pub(crate) type Records = BTreeMap<i32, CopiedCommit>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    Mirroring,
    Promotion,
    /// From the target to the source.
    WayBack,
}

/// One pass over all groups.
pub(crate) struct GroupCopy<'a> {
    pub(crate) occasion: Occasion,
    pub(crate) groups: &'a Pattern,
    pub(crate) topics: &'a MirrorTopics,
    pub(crate) store: &'a Store,
    /// A group gets its ACLs before its commits.
    pub(crate) acls: (&'a AclCopy, Stage),
    /// Takes a group, a partition and its commit. `None` leaves the commit out.
    pub(crate) locate: &'a dyn Fn(&str, &TopicPartition, Offset) -> Option<Destination>,
}

#[derive(Default)]
pub(crate) struct Outcome {
    /// The groups with offsets in the topics.
    pub(crate) group_count: usize,
    /// Those of them that have members in the cluster that is copied from.
    pub(crate) active: Vec<String>,
    /// Those that were not updated, because they have members in the cluster that is copied to.
    pub(crate) deferred: Vec<String>,
    /// Those whose own commits in that cluster were left as they are.
    pub(crate) kept: Vec<String>,
    pub(crate) failures: Vec<Failure>,
}

impl Outcome {
    pub(crate) fn complete(mut self) -> Result<Self, Failure> {
        match self.failures.pop() {
            None => Ok(self),
            Some(failure) if failure.is_retriable => Err(failure),
            Some(failure) => Err(Failure::lasting(format!(
                "{failure}; --groups can leave a group out"
            ))),
        }
    }
}

/// A group's commits in the topics, each with its destination.
type Located = BTreeMap<TopicPartition, (Commit, Destination)>;

/// What to do for one group.
#[derive(Default)]
struct Plan {
    /// The group's records as they are before any commit.
    records: BTreeMap<TopicId, Records>,
    changes: Commits,
    /// Commits that are already equal, but could expire too early.
    renewals: Commits,
}

impl GroupCopy<'_> {
    pub(crate) fn run(&self, source: &mut Link, target: &mut Link) -> Result<Outcome, Failure> {
        let (from, to) = if self.occasion == Occasion::WayBack {
            (target, source)
        } else {
            (source, target)
        };
        let (mut from, mut to) = (Groups::list(from)?, Groups::list(to)?);
        let mut outcome = Outcome {
            failures: Vec::from_iter(from.unlisted()),
            ..Outcome::default()
        };
        let ids: Vec<_> = from
            .ids()
            .filter(|id| self.groups.matches(id))
            .cloned()
            .collect();
        let mut abandoned = Pins::default();
        if self.occasion == Occasion::Mirroring {
            abandoned = Pins::pinned(self.store, self.topics);
            abandoned.retain_groups(|id| self.groups.matches(id) && from.unlisted().is_none());
        }
        for ids in ids.chunks(GROUPS_AT_ONCE_MAX) {
            let entries = self.copy_some(ids, &mut from, &mut to, &mut outcome, &mut abandoned)?;
            let target = if self.occasion == Occasion::WayBack {
                from.link()
            } else {
                to.link()
            };
            state::write(target, &entries)?;
        }
        if self.occasion == Occasion::Mirroring {
            outcome
                .failures
                .extend(abandoned.release(&mut to, self.topics).err());
            let is_gone = |id: &str| !from.may_have(id) && !to.may_have(id);
            let prefixes = self
                .topics
                .values()
                .map(|topic| Key::Group(topic.id, "").to_string());
            let obsolete: Vec<_> = prefixes
                .flat_map(|prefix| self.store.tombstones(&prefix, is_gone))
                .collect();
            state::write(to.link(), &obsolete)?;
        }
        Ok(outcome)
    }

    /// Returns the records that have changed, and removes from `abandoned` what `from` still has.
    fn copy_some(
        &self,
        ids: &[String],
        from: &mut Groups<'_>,
        to: &mut Groups<'_>,
        outcome: &mut Outcome,
        abandoned: &mut Pins,
    ) -> Result<Vec<Entry>, Failure> {
        let pending = if self.occasion == Occasion::Mirroring {
            Pending::Ignore
        } else {
            Pending::Fail
        };
        let is_wanted = |topic: &str| self.topics.contains_key(topic);
        let mut located = BTreeMap::new();
        for (id, commits) in from.read(ids, pending, is_wanted) {
            abandoned.keep_pinned(&id, commits.as_ref().ok());
            match commits.map(|commits| self.locate_all(&id, commits)) {
                Ok(commits) if commits.is_empty() => {}
                Ok(commits) => drop(located.insert(id, commits)),
                Err(failure) => outcome
                    .failures
                    .push(failure.about(format!("reading group '{id}'"))),
            }
        }
        let ((acls, stage), names) = (self.acls, Vec::from_iter(located.keys()));
        for (id, failure) in acls.protect(to.link(), self.store, ResourceType::Group, &names, stage)
        {
            located.remove(&id);
            outcome
                .failures
                .push(failure.about(format!("group '{id}'")));
        }
        let ids = Vec::from_iter(located.keys().cloned());
        let existing = to.read(&ids, Pending::Ignore, is_wanted);
        if self.occasion == Occasion::Mirroring {
            self.drop_fenced(to.link(), &mut located)?;
        } else {
            from.learn_states(&ids);
        }
        let mut entries = Vec::new();
        for ((id, originals), existing) in located.iter().zip(existing.into_values()) {
            outcome.group_count += 1;
            outcome
                .active
                .extend(from.has_members(id).then(|| id.clone()));
            let copied = existing.and_then(|existing| {
                let is_share = from.is_share(id);
                let Plan {
                    mut records,
                    mut changes,
                    renewals,
                } = self.plan(id, originals, &existing);
                let is_kept = originals.iter().any(|(name, (_, destination))| {
                    let own = existing.get(name).filter(|_| !changes.contains_key(name));
                    own.is_some_and(|own| own.offset != destination.offset())
                });
                outcome.kept.extend(is_kept.then(|| id.clone()));
                let has_changes = !changes.is_empty();
                let renewed = BTreeSet::from_iter(renewals.keys().cloned());
                // A share group's offsets do not expire, and setting them forgets its deliveries.
                if !is_share {
                    changes.extend(renewals);
                }
                let retention = self.retention(is_share);
                match commit(to, id, is_share, &changes, retention) {
                    Ok(true) => {
                        // On the way back, `written` marks a group that has moved.
                        changes.retain(|name, _| {
                            retention == Retention::Pinned || !renewed.contains(name)
                        });
                        for (name, commit) in &changes {
                            let copied = CopiedCommit {
                                is_pinned: retention == Retention::Pinned,
                                ..record(&originals[name].0, Some(commit.offset.0))
                            };
                            let of_topic = records.entry(self.topics[&name.topic].id).or_default();
                            of_topic.insert(name.partition, copied);
                        }
                    }
                    Ok(false) => outcome.deferred.extend(has_changes.then(|| id.clone())),
                    // A group that never left the source needs no rights there.
                    Err(failure) if failure.is_denied() && !has_changes => {}
                    Err(failure) => return Err(failure),
                }
                records.retain(|topic, records| *records != self.stored(*topic, id));
                entries.extend(
                    records
                        .iter()
                        .map(|(topic, records)| Entry::new(&self.key(*topic, id), records)),
                );
                Ok(())
            });
            outcome.failures.extend(
                copied
                    .err()
                    .map(|failure| failure.about(format!("writing group '{id}'"))),
            );
        }
        Ok(entries)
    }

    fn locate_all(&self, id: &str, commits: Commits) -> Located {
        let commits = commits
            .into_iter()
            .filter(|(name, _)| self.topics.contains_key(&name.topic));
        let located = commits.filter_map(|(name, commit)| {
            let destination = (self.locate)(id, &name, commit.offset)?;
            Some((name, (commit, destination)))
        });
        located.collect()
    }

    /// Leaves a fenced topic to `promote`, whose commits may be newer than these.
    fn drop_fenced(
        &self,
        target: &mut Link,
        located: &mut BTreeMap<String, Located>,
    ) -> Result<(), Failure> {
        let names: BTreeSet<_> = located
            .values()
            .flat_map(Located::keys)
            .map(|name| &name.topic)
            .collect();
        let (configs, _) = mirror_configs(target, &Vec::from_iter(names))?;
        for commits in located.values_mut() {
            commits.retain(|name, _| {
                configs.get(&name.topic) == Some(&self.topics[&name.topic].config)
            });
        }
        Ok(())
    }

    fn retention(&self, is_share: bool) -> Retention {
        if is_share || self.occasion == Occasion::WayBack {
            Retention::Ordinary
        } else {
            Retention::Pinned
        }
    }

    fn plan(&self, id: &str, originals: &Located, existing: &Commits) -> Plan {
        let mut plan = Plan::default();
        for (name, (original, destination)) in originals {
            let topic = self.topics[&name.topic].id;
            let of_topic = plan
                .records
                .entry(topic)
                .or_insert_with(|| self.stored(topic, id));
            let last = of_topic.get(&name.partition).copied();
            let mut copied = CopiedCommit {
                is_pinned: last.is_some_and(|last| last.is_pinned),
                ..record(original, last.and_then(|last| last.written))
            };
            let wanted = Commit {
                offset: destination.offset(),
                ..original.clone()
            };
            if !copied.is_pinned && existing.get(name) == Some(&wanted) {
                plan.renewals.insert(name.clone(), wanted.clone());
            }
            match decide(original, *destination, existing.get(name), last) {
                Decision::Commit => drop(plan.changes.insert(name.clone(), wanted)),
                Decision::AlreadyEqual => copied.written = Some(wanted.offset.0),
                Decision::Keep => {}
            }
            of_topic.insert(name.partition, copied);
        }
        plan
    }

    fn key<'a>(&self, topic: TopicId, id: &'a str) -> Key<'a> {
        if self.occasion == Occasion::WayBack {
            Key::ReturnedGroup(topic, id)
        } else {
            Key::Group(topic, id)
        }
    }

    fn stored(&self, topic: TopicId, id: &str) -> Records {
        self.store.get(&self.key(topic, id)).unwrap_or_default()
    }
}

/// Returns false if the group's members prevent the commit.
fn commit(
    to: &mut Groups<'_>,
    id: &str,
    is_share: bool,
    commits: &Commits,
    retention: Retention,
) -> Result<bool, Failure> {
    if commits.is_empty() || to.has_members(id) {
        return Ok(commits.is_empty());
    }
    let result = if is_share {
        to.set_share_starts(id, commits)
    } else {
        to.commit(id, commits, retention)
    };
    match result {
        Err(failure) if HAS_MEMBERS.iter().any(|code| failure.is(*code)) => Ok(false),
        result => result.map(|()| true),
    }
}

/// Calls `visit` with the commits of each group that `pattern` matches.
pub(crate) fn for_each(
    link: &mut Link,
    pattern: &Pattern,
    topics: &MirrorTopics,
    mut visit: impl FnMut(&mut Groups<'_>, &str, Commits) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut groups = Groups::list(link)?;
    let ids: Vec<_> = groups
        .ids()
        .filter(|id| pattern.matches(id))
        .cloned()
        .collect();
    for ids in ids.chunks(GROUPS_AT_ONCE_MAX) {
        for (id, commits) in groups.read(ids, Pending::Fail, |topic| topics.contains_key(topic)) {
            commits
                .and_then(|commits| visit(&mut groups, &id, commits))
                .map_err(|failure| failure.about(format!("group '{id}'")))?;
        }
    }
    groups.unlisted().map_or(Ok(()), Err)
}

/// Lowers commits beyond `ends`, which would skip new records. A power cut can leave such commits.
pub(crate) fn limit(
    target: &mut Link,
    pattern: &Pattern,
    topics: &MirrorTopics,
    ends: &Offsets,
) -> Result<(), Failure> {
    for_each(target, pattern, topics, |groups, id, mut commits| {
        commits.retain(|name, commit| ends.get(name).is_some_and(|end| commit.offset > *end));
        commits
            .iter_mut()
            .for_each(|(name, commit)| commit.offset = ends[name]);
        let is_share = groups.is_share(id);
        commit(groups, id, is_share, &commits, Retention::Ordinary).map(drop)
    })
}
