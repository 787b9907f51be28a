//! Soft and permanent deletion of versions and subjects.

use serde_json::json;

use super::Plan;
use super::settings::{check_writable, follow_alias};
use crate::error::{ApiError, Code};
use crate::state::record::{Key, Record, SchemaValue};
use crate::state::{State, Version, subject};

/// Plans the deletion of a version, or of the latest version if `number` is `None`.
pub(crate) fn delete_version(
    state: &State,
    subject: &str,
    number: Option<i32>,
    is_permanent: bool,
) -> Result<Plan, ApiError> {
    check_not_alias(state, subject)?;
    let version = state.find(subject, number, is_permanent || number.is_some())?;
    let number = version.number;
    if version.is_deleted && !is_permanent {
        return Err(Code::VersionSoftDeleted.with(format!(
            "Subject '{subject}' Version {number} was soft deleted. Set permanent=true to delete permanently"
        )));
    }
    if is_permanent && !version.is_deleted {
        return Err(Code::VersionNotSoftDeleted.with(format!(
            "Subject '{subject}' Version {number} was not deleted first before being permanently deleted"
        )));
    }
    check_writable(state, subject)?;
    check_unreferenced(state, subject, &[version], is_permanent)?;
    let mut records = Vec::new();
    if is_permanent {
        records = tombstones(state, subject, &[version]);
    } else {
        let stored = state.schema(subject, version.id)?;
        records.push(SchemaValue::record(
            (subject, number),
            (version.id, stored.guid),
            stored.definition(),
            true,
        ));
        if state.live_versions(subject).eq([version]) {
            records.extend(setting_tombstones(state, subject));
        }
    }
    Ok(Plan {
        records,
        answer: json!(number),
    })
}

pub(crate) fn delete_subject(
    state: &State,
    subject: &str,
    is_permanent: bool,
) -> Result<Plan, ApiError> {
    check_not_alias(state, subject)?;
    let highest = state.find(subject, None, true)?.number;
    let mut versions: Vec<_> = state.live_versions(subject).collect();
    if versions.is_empty() && !is_permanent {
        return Err(Code::SubjectSoftDeleted.with(format!(
            "Subject '{subject}' was soft deleted. Set permanent=true to delete permanently"
        )));
    }
    if is_permanent && !versions.is_empty() {
        return Err(Code::SubjectNotSoftDeleted.with(format!(
            "Subject '{subject}' was not deleted first before being permanently deleted"
        )));
    }
    if is_permanent {
        versions.extend(state.versions(subject));
    }
    check_writable(state, subject)?;
    check_unreferenced(state, subject, &versions, is_permanent)?;
    let key = Key::DeleteSubject {
        subject: subject.to_owned(),
    };
    let records = if is_permanent {
        [
            tombstones(state, subject, &versions),
            state.tombstones(&key),
        ]
        .concat()
    } else {
        // Name the highest version, even a soft-deleted one: compaction replaces an earlier DELETE_SUBJECT record with this one.
        let record = key.with_value(&json!({"subject": subject, "version": highest}));
        [vec![record], setting_tombstones(state, subject)].concat()
    };
    let numbers: Vec<_> = versions.iter().map(|version| version.number).collect();
    Ok(Plan {
        records,
        answer: json!(numbers),
    })
}

/// Fails if `subject` is an alias without versions of its own. A deletion never follows an alias, because its caller may not know of the alias.
fn check_not_alias(state: &State, subject: &str) -> Result<(), ApiError> {
    if state.versions(subject).next().is_some() || follow_alias(state, subject) == subject {
        return Ok(());
    }
    Err(Code::NoSubject.with(format!("Subject '{subject}' is an alias and has no versions. To remove the alias, delete its config.")))
}

/// Fails if another schema references one of `versions`, which must be in ascending order. A soft-deleted referrer blocks only a permanent
/// deletion: it can still be looked up by id, so it needs its references.
fn check_unreferenced(
    state: &State,
    subject: &str,
    versions: &[Version],
    is_permanent: bool,
) -> Result<(), ApiError> {
    for Version { number, .. } in versions {
        for (other_subject, other) in state.referrers(subject, *number) {
            let goes_too = other_subject == subject
                && (versions.binary_search_by_key(&other.number, |version| version.number)).is_ok();
            if !goes_too && (is_permanent || !other.is_deleted) {
                let which = if other.is_deleted {
                    "the soft-deleted schema"
                } else {
                    "the schema"
                };
                return Err(Code::Referenced.with(format!(
                    "Version {number} of subject '{subject}' is referenced by {which} with id {}",
                    other.id.0
                )));
            }
        }
    }
    Ok(())
}

fn tombstones(state: &State, subject: &str, versions: &[Version]) -> Vec<Record> {
    let keys = versions.iter().map(|version| Key::Schema {
        subject: subject.to_owned(),
        version: version.number,
    });
    let highest_id = state.highest_id_record(subject::context_of(subject));
    highest_id
        .into_iter()
        .chain(keys.flat_map(|key| state.tombstones(&key)))
        .collect()
}

/// The tombstones for a subject's config and mode. As in Confluent's registry, they are deleted with the subject's last live version.
fn setting_tombstones(state: &State, subject: &str) -> Vec<Record> {
    let scope = || subject.to_owned();
    let keys = [Key::Config { scope: scope() }, Key::Mode { scope: scope() }];
    let set = keys.iter().filter(|key| state.setting(key).is_some());
    set.flat_map(|key| state.tombstones(key)).collect()
}
