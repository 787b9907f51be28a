//! Plans the `_schemas` records that add the schemas of a source registry to a target registry. They change nothing that the target already has.
//! If only a prefix of them gets written, planning again yields the rest.

use std::collections::BTreeSet;
use std::fmt;

use super::contents::Contents;
use crate::state::context::Context;
use crate::state::definition::SchemaId;
use crate::state::record::{IdValue, Key, Record, SchemaValue};
use crate::state::subject::{self, DEFAULT_CONTEXT, GLOBAL, GLOBAL_CONTEXT};
use crate::state::{State, Version};

/// After a merge, new ids begin this far above the source's highest id. Producers may still hold ids that the source issued after its last backup.
const SKIPPED_ID_COUNT: i32 = 1000;

const CONFLICTS_SHOWN_MAX: usize = 3;

/// The ids and referenced versions that mean different schemas in two registries.
#[derive(Debug, thiserror::Error)]
pub struct Conflicts(Vec<String>);

impl fmt::Display for Conflicts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (shown, others) = self.0.split_at(self.0.len().min(CONFLICTS_SHOWN_MAX));
        f.write_str(&shown.join("; "))?;
        if !others.is_empty() {
            write!(f, "; and {} more", others.len())?;
        }
        Ok(())
    }
}

/// A restored topic's name in the remote store (`from`) and in the target cluster (`to`).
#[derive(Clone, Copy, Debug)]
pub struct Renaming<'a> {
    pub from: &'a str,
    pub to: &'a str,
}

#[derive(Debug, Default)]
pub(super) struct Merge {
    /// The records to append. Those that reserve ids come first, so that a concurrent registration cannot take an id that a later record uses.
    pub records: Vec<Record>,
    pub version_count: usize,
    /// The subjects whose versions are added as soft-deleted, because the target has other schemas under the same version numbers.
    pub diverged_subjects: Vec<String>,
    /// The added ids that the target once used for other schemas, which it has since deleted permanently.
    pub reused_ids: Vec<String>,
}

fn name_of(context: &str, id: SchemaId) -> String {
    if context == DEFAULT_CONTEXT {
        return format!("schema id {}", id.0);
    }
    format!("schema id {} of the context '{context}'", id.0)
}

fn first_use(state: &State, context: &str, id: SchemaId) -> String {
    let used = (state.context(context)).and_then(|context| context.uses(id).next());
    used.map_or(
        "a permanently deleted schema".into(),
        |(subject, number)| format!("version {number} of '{subject}'"),
    )
}

fn highest_id(state: &State, context: &str) -> SchemaId {
    (state.context(context)).map_or(SchemaId(0), Context::highest_id)
}

/// Builds the record that reserves `count` ids above the context's highest id in `state`, but at most half of the remaining ids.
pub(super) fn reservation(state: &State, context: &str, count: i32) -> Record {
    let highest = highest_id(state, context).0;
    let id = SchemaId(highest + count.min((i32::MAX - highest) / 2));
    let context = context.to_owned();
    Key::HighestId { context }.with_value(&IdValue { id })
}

impl Merge {
    pub(super) fn plan(source: &Contents, target: &Contents) -> Result<Self, Conflicts> {
        let mut merge = Self::default();
        let mut conflicts = merge.compare_ids(source, target);
        let (source, target) = (source.state(), target.state());
        conflicts.extend(reference_conflicts(source, target));
        if !conflicts.is_empty() {
            return Err(Conflicts(conflicts));
        }
        for (name, context) in source.contexts() {
            if context.highest_id() > highest_id(target, name) {
                (merge.records).push(reservation(source, name, SKIPPED_ID_COUNT));
            }
        }
        for key in source.setting_keys() {
            merge.add_setting((source, key), (target, key));
        }
        let mut subjects: Vec<_> = source.versions_under("").map(|(name, _)| name).collect();
        subjects.dedup();
        for subject in subjects {
            merge.add_versions((source, subject), (target, subject));
        }
        Ok(merge)
    }

    /// Plans copying the subjects `TOPIC-key` and `TOPIC-value` to the topic's new name. Clients find a topic's latest schema, context and ACLs
    /// by those subject names.
    pub(super) fn of_renaming(state: &State, renaming: Renaming<'_>) -> Self {
        let mut merge = Self::default();
        for (context, _) in state.contexts() {
            for part in ["key", "value"] {
                let subjects = [renaming.from, renaming.to]
                    .map(|topic| subject::qualified(context, &format!("{topic}-{part}")));
                let [from, to] = subjects.clone().map(|scope| Key::Config { scope });
                merge.add_setting((state, &from), (state, &to));
                merge.add_versions((state, &subjects[0]), (state, &subjects[1]));
            }
        }
        merge
    }

    /// Compares the ids that both registries have used. Returns the conflicts, and fills `reused_ids`.
    fn compare_ids(&mut self, source: &Contents, target: &Contents) -> Vec<String> {
        let mut conflicts = Vec::new();
        let states = [source.state(), target.state()];
        for (context, id, has_same_guid) in source.common_ids(target) {
            let is_same = match states.map(|state| state.context(context)?.get(id)) {
                // Equal GUIDs are not enough: a GUID does not cover the format, and a `_schemas` record may state any GUID.
                [Some(stored), Some(own)] => {
                    has_same_guid && (stored.format, stored.text()) == (own.format, own.text())
                }
                [None, Some(_)] => has_same_guid,
                [stored, None] => {
                    if stored.is_some() && !has_same_guid {
                        self.reused_ids.push(name_of(context, id));
                    }
                    continue;
                }
            };
            if !is_same {
                let [stored, own] = states.map(|state| first_use(state, context, id));
                let name = name_of(context, id);
                conflicts.push(format!(
                    "{name} was {stored}, but now means a different schema ({own})"
                ));
            }
        }
        conflicts
    }

    /// Adds a config or mode of the source, unless the target already has one for that scope, or has a subject to which it would apply.
    fn add_setting(&mut self, (source, from): (&State, &Key), (target, to): (&State, &Key)) {
        let (Key::Config { scope } | Key::Mode { scope }) = to else {
            unreachable!("a setting is a config or a mode");
        };
        let covered = if scope == GLOBAL_CONTEXT {
            GLOBAL
        } else {
            scope
        };
        if let Some(mut fields) = source.setting(from)
            && target.setting(to).is_none()
            && !(target.versions_under(covered)).any(|(name, _)| subject::is_within(name, covered))
        {
            if scope != GLOBAL {
                fields.insert("subject".into(), scope.as_str().into());
            }
            self.records.push(to.with_value(&fields));
        }
    }

    /// Adds the source subject's versions that the target lacks. If a version number has different ids in the two, the versions are added as
    /// soft-deleted, so that the target's latest version stays the latest. That is enough for references and for look-ups by id and GUID.
    fn add_versions(&mut self, (source, from): (&State, &str), (target, to): (&State, &str)) {
        let own = |version: &Version| target.version(to, version.number);
        let has_diverged = (source.versions(from))
            .any(|version| own(&version).is_some_and(|own| own.id != version.id));
        let mut ids: BTreeSet<_> = target.versions(to).map(|version| version.id).collect();
        let mut free_numbers = (1..=i32::MAX).filter(|number| {
            source.version(from, *number).is_none() && target.version(to, *number).is_none()
        });
        let count_before = self.version_count;
        for version in source.versions(from) {
            let is_new_id = ids.insert(version.id);
            let number = match own(&version) {
                None => version.number,
                Some(_) if is_new_id => free_numbers.next().expect("memory runs out first"),
                Some(_) => continue,
            };
            let stored = (source.schema(from, version.id)).expect("a version has a schema");
            self.records.push(SchemaValue::record(
                (to, number),
                (version.id, stored.guid),
                stored.definition(),
                version.is_deleted || has_diverged,
            ));
            self.version_count += 1;
        }
        if has_diverged && self.version_count > count_before {
            self.diverged_subjects.push(to.to_owned());
        }
    }
}

/// Finds the versions that a source schema references, but that have a different schema in the target. A reference names only a subject and a
/// version, so the referring schema would change its meaning.
fn reference_conflicts<'a>(source: &'a State, target: &'a State) -> impl Iterator<Item = String> {
    source.versions_under("").filter_map(|(subject, version)| {
        let number = version.number;
        let own = target
            .schema(subject, target.version(subject, number)?.id)
            .ok()?;
        let stored = source.schema(subject, version.id).ok()?;
        if (own.format, own.guid) == (stored.format, stored.guid) {
            return None;
        }
        let (referrer, used) = *source.referrers(subject, number).first()?;
        let name = name_of(subject::context_of(referrer), used.id);
        Some(format!(
            "{name} refers to version {number} of '{subject}', which now means a different schema"
        ))
    })
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use serde_json::{Value, json};

    use super::*;

    fn version(subject: &str, version: i32, value: &Value) -> Record {
        let subject = subject.to_owned();
        Key::Schema { subject, version }.with_value(value)
    }

    fn plain(subject: &str, number: i32, id: i32, text: &str) -> Record {
        version(subject, number, &json!({"id": id, "schema": text}))
    }

    fn tombstone(subject: &str) -> Record {
        Record {
            value: None,
            ..plain(subject, 1, 1, "")
        }
    }

    fn registry(records: &[Record]) -> Contents {
        let mut contents = Contents::default();
        contents.apply_all(records);
        contents
    }

    fn plan(source: &[Record], target: &[Record]) -> Result<Merge, Conflicts> {
        Merge::plan(&registry(source), &registry(target))
    }

    #[test]
    fn an_id_conflicts_unless_the_target_has_deleted_it_permanently() {
        let source = [plain("a", 1, 1, "paid"), tombstone("a")];
        for own in [
            json!({"id": 1, "schema": "refunded"}),
            json!({"id": 1, "schema": "refunded", "deleted": true}),
            json!({"id": 1, "schema": "paid", "schemaType": "JSON"}),
        ] {
            assert!(plan(&source[..1], &[version("b", 1, &own)]).is_err());
        }
        let target = [plain("b", 1, 1, "refunded"), tombstone("b")];
        assert!(plan(&source, &target[..1]).is_err());
        assert_eq!(
            plan(&source[..1], &target).unwrap().reused_ids,
            ["schema id 1"]
        );
        assert!(plan(&source[..1], &[plain(":.other:a", 1, 1, "refunded")]).is_ok());
    }

    #[test]
    fn a_referenced_version_must_have_the_same_schema() {
        let references = json!([{"name": "Money", "subject": "money", "version": 1}]);
        let source = [
            plain("money", 1, 1, "cents"),
            version(
                "a",
                1,
                &json!({"id": 2, "schema": "Money", "references": references}),
            ),
        ];
        assert!(plan(&source, &[plain("money", 1, 7, "euros")]).is_err());
        assert!(plan(&source, &[plain("money", 1, 7, "cents")]).is_ok());
    }

    #[test]
    fn a_merge_keeps_the_target_resolves_every_id_and_continues_after_any_record() {
        let mut random = StdRng::seed_from_u64(corelog_io::random::test_seed());
        for _ in 0..300 {
            let [source, own] = [8, 3].map(|count| {
                let random_record = |_| {
                    let subject = ["a", "b", ":.c:a"][random.random_range(0..3)];
                    let id = random.random_range(0..9);
                    if id == 0 {
                        let scope = subject.to_owned();
                        return Key::Config { scope }.with_value(&json!({"alias": count}));
                    }
                    plain(subject, random.random_range(1..4), id, &id.to_string())
                };
                (0..count).map(random_record).collect::<Vec<_>>()
            });
            let (source, before, mut target) = (registry(&source), registry(&own), registry(&own));
            let records = Merge::plan(&source, &target).unwrap().records;
            for (index, record) in records.iter().enumerate() {
                target.apply(record);
                assert_eq!(
                    Merge::plan(&source, &target).unwrap().records,
                    records[index + 1..]
                );
            }
            let (before, target) = (before.state(), target.state());
            for (subject, version) in source.state().versions_under("") {
                assert!(target.versions(subject).any(|own| own.id == version.id));
            }
            for (subject, version) in before.versions_under("") {
                assert_eq!(target.version(subject, version.number), Some(version));
                let config = Key::Config {
                    scope: subject.to_owned(),
                };
                assert_eq!(target.setting(&config), before.setting(&config));
            }
        }
    }
}
