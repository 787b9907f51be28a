//! Decides which topic configs a mirror topic takes from its source, and applies them.

use std::collections::{BTreeMap, BTreeSet};

use corelog_base::config::check_topic_overrides;
use corelog_base::model::mirror::{MIRROR_CONFIG, MirrorConfig, MirrorState};
use corelog_client::configs::ConfigChange;

use crate::deletions::{self, Deletions};
use crate::durability::{self, MIN_IN_SYNC};
use crate::identity::{self, Evidence};
use crate::inventory::MirrorTopic;
use crate::state::{Problem, TopicHistory};
use crate::wire::topics::{self, Configs, Origin, Refusals, TOPICS_PER_REQUEST_MAX};
use crate::wire::{Failure, Link};

/// Copied even if they are the source's defaults. The target's defaults could otherwise delete
/// what the source keeps, or treat the producers differently after the promotion.
const ALWAYS_COPIED: [&str; 8] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// Also copied if the source sets them for its brokers.
const COPIED_FROM_BROKERS: [&str; 4] = [
    "compression.type",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "min.cleanable.dirty.ratio",
];

/// Whether the config depends on a cluster's own brokers or remote store, so that a mirror does not
/// keep it equal to the source's.
pub fn is_local(name: &str) -> bool {
    [MIRROR_CONFIG, MIN_IN_SYNC].contains(&name)
        || name.ends_with(".throttled.replicas")
        || name.starts_with("remote.")
        || name.starts_with("local.retention.")
}

#[derive(Default)]
pub(crate) struct Wanted {
    pub(crate) overrides: BTreeMap<String, String>,
    /// The source's configs that the operator should know are not copied, as `name=value`.
    skipped: Vec<String>,
}

pub(crate) fn wanted(source: &Configs) -> Wanted {
    let mut wanted = Wanted::default();
    for (name, (value, origin)) in source {
        let name = name.as_str();
        // Kafka treats every negative retention of a broker as unlimited.
        let value = if name == "retention.ms" && value.starts_with('-') {
            "-1"
        } else {
            value.as_str()
        };
        let is_copied = !is_local(name)
            && (*origin == Origin::Topic
                || ALWAYS_COPIED.contains(&name)
                || *origin == Origin::Broker && COPIED_FROM_BROKERS.contains(&name));
        if is_copied && check_topic_overrides(&[(name, value)].into_iter().collect()).is_ok() {
            wanted.overrides.insert(name.to_owned(), value.to_owned());
        } else if is_copied || (name, value) == ("remote.storage.enable", "true") {
            wanted.skipped.push(format!("{name}={value}"));
        }
    }
    wanted
}

/// Configs that the source does not know, such as Corelog's own, stay as the operator set them.
fn changes(source: &Configs, wanted: &Wanted, target: &Configs) -> Vec<ConfigChange> {
    let own = |name: &str| {
        target
            .get(name)
            .filter(|(_, origin)| *origin == Origin::Topic)
            .map(|(value, _)| value)
    };
    let wanted = |name: &String| {
        let is_needed = durability::needs_inherited(name, source, target);
        wanted
            .overrides
            .get(name)
            .or(is_needed.then(|| &source[name].0))
    };
    let changes = source
        .keys()
        .filter(|name| !is_local(name))
        .filter_map(|name| match wanted(name) {
            value if value == own(name) => None,
            Some(value) => Some(ConfigChange::Set {
                name: name.clone(),
                value: value.clone(),
            }),
            None => Some(ConfigChange::Delete { name: name.clone() }),
        });
    changes.collect()
}

/// `delete.retention.ms`, if the topic is compacted.
pub(crate) fn tombstone_retention_ms(source: &Configs) -> Option<i64> {
    source
        .get("cleanup.policy")
        .filter(|(policy, _)| policy.contains("compact"))?;
    source.get("delete.retention.ms")?.0.parse().ok()
}

/// A mirror topic, and what the caller knows about its source.
pub(crate) struct Subject {
    pub(crate) topic: MirrorTopic,
    pub(crate) history: TopicHistory,
    /// Whether a partition differs from the source. The configs then stay as they are.
    pub(crate) has_diverged: bool,
    /// Whether the caller needs the topic in `Synced::confirmed`.
    pub(crate) needs_check: bool,
    /// The replication factor that the user has asked for.
    pub(crate) replication_factor: Option<i16>,
}

pub(crate) type Subjects = BTreeMap<String, Subject>;

#[derive(Default)]
pub(crate) struct Synced {
    /// For each topic that the source described: `delete.retention.ms` if the topic is compacted.
    pub(crate) tombstone_retention_ms: BTreeMap<String, Option<i64>>,
    pub(crate) unread: Refusals,
    /// The topics whose source has just shown by its id or its logs that it is the same.
    pub(crate) confirmed: BTreeSet<String>,
    /// The topics without an id whose source may be another topic.
    pub(crate) recreated: BTreeMap<String, Problem>,
    /// Those for which that could not be checked.
    pub(crate) unchecked: Refusals,
    pub(crate) warnings: Vec<String>,
}

type Changes = BTreeMap<String, Vec<ConfigChange>>;

/// Reads the source's configs, applies them, and updates the subjects' histories.
pub(crate) fn sync(
    source: &mut Link,
    target: &mut Link,
    subjects: &mut Subjects,
    deletions: Deletions,
) -> Result<Synced, Failure> {
    let (mut synced, mut pending, mut seen) = (Synced::default(), Changes::new(), BTreeMap::new());
    let (mut compacted, mut changing_copies) = (BTreeSet::new(), BTreeMap::new());
    let layout = target.layout()?;
    for names in Vec::from_iter(subjects.keys()).chunks(TOPICS_PER_REQUEST_MAX) {
        let (originals, unread) = topics::describe(source, names, None)?;
        let (copies, _) = topics::describe(target, names, None)?;
        synced.unread.extend(unread);
        for (name, original) in originals {
            let wanted = wanted(&original);
            synced
                .tombstone_retention_ms
                .insert(name.clone(), tombstone_retention_ms(&original));
            if !wanted.skipped.is_empty() {
                synced.warnings.push(format!(
                    "topic '{name}': not copied: {}",
                    wanted.skipped.join(", ")
                ));
            }
            let (Some(subject), Some(topic), Some(copy)) = (
                subjects.get(&name),
                layout.topics.get(&name),
                copies.get(&name),
            ) else {
                continue;
            };
            let compaction = tombstone_retention_ms(copy).or(tombstone_retention_ms(&original));
            compacted.extend(compaction.map(|_| name.clone()));
            if is_copying(copy) && !subject.has_diverged {
                let mut changes = changes(&original, &wanted, copy);
                let (replicas, last) = (topic.replication_factor(), subject.history.min_in_sync);
                changes.extend(durability::raise_min_in_sync(
                    &original, copy, replicas, last,
                ));
                seen.insert(name.clone(), durability::min_in_sync(&original));
                if !changes.is_empty() {
                    changing_copies.insert(name.clone(), copy.clone());
                    pending.insert(name, changes);
                }
            }
        }
    }
    // Configs are read by name, so only a later look at the source shows whose they were.
    let originals = source.layout()?;
    let (mut unidentified, mut kept) = (Vec::new(), BTreeMap::new());
    for (name, subject) in &*subjects {
        let Ok(original) = subject.topic.original(name, &originals) else {
            continue;
        };
        if subject.topic.has_id_of(original) {
            synced.confirmed.insert(name.clone());
        } else {
            if deletions == Deletions::Held
                && let Some(copy) = changing_copies.get(name)
            {
                kept.extend(hold(name, &mut pending, copy).map(|warning| (name.clone(), warning)));
            }
            if pending.contains_key(name) || subject.needs_check || subject.history.is_suspect {
                unidentified.push(name);
            }
        }
        let missing = layout.topics.get(name).and_then(|copy| {
            durability::missing_replicas(original, copy, subject.replication_factor)
        });
        synced.warnings.extend(missing.map(|missing| {
            format!(
                "topic '{name}' {missing}; `corelog topic alter --replication-factor` adds replicas"
            )
        }));
    }
    for (name, evidence) in identity::examine(
        (source, &originals),
        (target, &layout),
        &unidentified,
        &compacted,
    ) {
        let subject = subjects.get_mut(&name).expect("only subjects are examined");
        synced.note(name, &mut subject.history, evidence, deletions);
    }
    kept.retain(|name, _| !synced.recreated.contains_key(name));
    synced.warnings.extend(kept.into_values());
    let (confirmed, held): (Vec<_>, Vec<_>) = pending
        .into_iter()
        .partition(|(name, _)| synced.confirmed.contains(name));
    let refusals = topics::alter(target, &confirmed)?;
    for name in held.iter().map(|(name, _)| name).chain(refusals.keys()) {
        seen.remove(name);
    }
    for (name, subject) in subjects {
        subject.history.min_in_sync = seen.remove(name).unwrap_or(subject.history.min_in_sync);
    }
    for (name, failure) in refusals {
        synced.warnings.push(format!(
            "topic '{name}': cannot change its configs: {failure}"
        ));
    }
    Ok(synced)
}

/// Takes the changes that would delete records out of a topic's `pending` ones, and warns of them.
fn hold(name: &str, pending: &mut Changes, copy: &Configs) -> Option<String> {
    let mut changes = pending.remove(name)?;
    let held = deletions::hold(&mut changes, copy);
    if !changes.is_empty() {
        pending.insert(name.to_owned(), changes);
    }
    (!held.is_empty()).then(|| {
        format!(
            "topic '{name}': not copied, because the source has no topic id and may be \
             recreated: {}; before the promotion, `corelog mirror trim` copies that",
            held.join(", ")
        )
    })
}

impl Synced {
    fn note(
        &mut self,
        name: String,
        history: &mut TopicHistory,
        evidence: Result<Evidence, Failure>,
        deletions: Deletions,
    ) {
        let evidence = match evidence {
            Ok(evidence) => evidence,
            Err(failure) => return drop(self.unchecked.insert(name, failure)),
        };
        match evidence.judge(history.is_suspect, deletions) {
            Ok(()) => {
                history.is_suspect = false;
                self.confirmed.insert(name);
            }
            Err(problem) => {
                history.is_suspect |= matches!(evidence, Evidence::Different(_));
                self.recreated.insert(name, problem);
            }
        }
    }
}

fn is_copying(target: &Configs) -> bool {
    let config = target
        .get(MIRROR_CONFIG)
        .and_then(|(value, _)| value.parse::<MirrorConfig>().ok());
    config.is_some_and(|config| config.state == MirrorState::Copying)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(entries: &[(&str, &str, Origin)]) -> Configs {
        entries
            .iter()
            .map(|&(name, value, origin)| (name.into(), (value.into(), origin)))
            .collect()
    }

    #[test]
    fn inherited_retention_is_copied_but_local_and_refused_configs_are_not() {
        let wanted = wanted(&configs(&[
            ("retention.ms", "-3600000", Origin::Broker),
            ("flush.ms", "5", Origin::Default),
            ("min.insync.replicas", "3", Origin::Topic),
            (MIRROR_CONFIG, "promoted:1:a:b", Origin::Topic),
            ("remote.storage.enable", "true", Origin::Topic),
            ("segment.bytes", "100", Origin::Topic),
        ]));
        assert_eq!(
            wanted.overrides,
            [("retention.ms".into(), "-1".into())].into()
        );
        assert_eq!(
            wanted.skipped,
            ["remote.storage.enable=true", "segment.bytes=100"]
        );
    }

    #[test]
    fn a_removed_override_follows_and_the_targets_own_configs_stay() {
        let source = configs(&[
            ("segment.ms", "9", Origin::Default),
            ("min.insync.replicas", "1", Origin::Default),
        ]);
        let target = configs(&[
            ("segment.ms", "5", Origin::Topic),
            ("min.insync.replicas", "2", Origin::Topic),
            ("write.caching", "true", Origin::Topic),
        ]);
        assert_eq!(
            changes(&source, &wanted(&source), &target),
            [ConfigChange::Delete {
                name: "segment.ms".into()
            }]
        );
    }
}
