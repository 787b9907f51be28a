//! The rule for a source topic without an id: its log start and its configs delete nothing in the
//! copy until the operator agrees, because they may be those of a recreated topic.

use std::collections::BTreeSet;

use corelog_client::configs::ConfigChange;

use crate::wire::partitions::{self, Mark};
use crate::wire::topics::Configs;
use crate::wire::{Layout, Link};

const POLICY: &str = "cleanup.policy";

/// A lower value deletes records sooner. A negative value means no limit.
const LIMITS: [&str; 5] = [
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// Whether the operator has agreed, with `corelog mirror trim`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deletions {
    Held,
    Agreed,
}

fn limit(value: &str) -> u64 {
    value.parse().unwrap_or(u64::MAX)
}

fn policies(value: &str) -> BTreeSet<&str> {
    let names = value.split(',').map(str::trim);
    names.filter(|name| !name.is_empty()).collect()
}

/// Removes from `changes` whatever would delete records that `copy` keeps, and describes it.
pub(crate) fn hold(changes: &mut Vec<ConfigChange>, copy: &Configs) -> Vec<String> {
    let current = |name: &str| copy.get(name).map_or("", |(value, _)| value);
    let mut held = Vec::new();
    changes.retain_mut(|change| match change {
        ConfigChange::Set { name, value } if name == POLICY => {
            let (wanted, own) = (policies(value), policies(current(POLICY)));
            if wanted.is_subset(&own) {
                return true;
            }
            held.push(format!("{name}={value}"));
            // The copy must still stop deleting what the source now keeps.
            let common = Vec::from_iter(wanted.intersection(&own).copied());
            let is_changed = common.len() < own.len();
            *value = common.join(",");
            is_changed
        }
        ConfigChange::Set { name, value } if LIMITS.contains(&name.as_str()) => {
            let is_lower = limit(value) < limit(current(name));
            held.extend(is_lower.then(|| format!("{name}={value}")));
            !is_lower
        }
        ConfigChange::Delete { name } => name != POLICY && !LIMITS.contains(&name.as_str()),
        _ => true,
    });
    held
}

/// Those of `names` whose copy has offsets below the source's log start.
pub(crate) fn untrimmed(
    (source, originals): (&mut Link, &Layout),
    (target, copies): (&mut Link, &Layout),
    names: &[&String],
) -> Vec<String> {
    let list = |link: &mut Link, layout: &Layout, mark| {
        let routes = layout.routes(names.iter().copied());
        partitions::known(partitions::offsets(link, &routes, mark))
    };
    let source_starts = list(source, originals, Mark::LogStart);
    let ends = list(target, copies, Mark::HighWatermark);
    let mut starts = list(target, copies, Mark::LogStart);
    starts.retain(|name, start| Some(&*start) < source_starts.get(name).min(ends.get(name)));
    let mut topics = Vec::from_iter(starts.into_keys().map(|name| name.topic));
    topics.dedup();
    topics
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::topics::Origin;

    /// The value that is applied to a copy which has `current`, and whether `wanted` is held.
    fn outcome(name: &str, current: &str, wanted: &str) -> (Option<String>, bool) {
        let copy = [(name.into(), (current.into(), Origin::Topic))].into();
        let mut changes = vec![ConfigChange::Set {
            name: name.into(),
            value: wanted.into(),
        }];
        let held = hold(&mut changes, &copy);
        let applied = match changes.pop() {
            Some(ConfigChange::Set { value, .. }) => Some(value),
            _ => None,
        };
        (applied, !held.is_empty())
    }

    #[test]
    fn a_config_follows_only_as_far_as_it_keeps_every_record() {
        for (name, current, wanted, applied, is_held) in [
            ("retention.ms", "10", "9", None, true),
            ("retention.ms", "10", "11", Some("11"), false),
            ("retention.ms", "10", "-1", Some("-1"), false),
            ("retention.bytes", "-1", "1000", None, true),
            ("min.compaction.lag.ms", "10", "0", None, true),
            ("max.message.bytes", "10", "9", Some("9"), false),
            (POLICY, "compact,delete", "compact", Some("compact"), false),
            (POLICY, "compact", "compact,delete", None, true),
            (POLICY, "delete", "compact", Some(""), true),
            (POLICY, "", "compact", None, true),
        ] {
            let expected = (applied.map(str::to_owned), is_held);
            assert_eq!(outcome(name, current, wanted), expected, "{name}={wanted}");
        }
    }
}
