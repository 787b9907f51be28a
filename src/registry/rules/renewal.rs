//! Renewal: a registration adds a schema that its subject already has as a new version, to update its Protobuf message indexes, metadata or rules.
//! This file keeps a renewal from changing which version is the latest, and from repeating migration rules.

use serde_json::Value;

use super::annotations::{self, Contract};
use super::draft::Draft;
use super::identity::Matches;
use super::latest_schema;
use crate::error::ApiError;
use crate::state::definition::{Definition, SchemaId};
use crate::state::{State, Version};

/// Whether any version of the subject has migration rules. Consumers run those of every version between the writer's and the reader's, so the
/// order of such a subject's versions must not change.
pub(super) fn migrates(state: &State, subject: &str) -> bool {
    state.versions(subject).any(|version| {
        let stored = state.schema(subject, version.id);
        stored.is_ok_and(|stored| annotations::has_migration_rules(&stored.without_text()))
    })
}

/// Gives a request that has only a schema the latest version's rules, but not its migration rules, which consumers would run twice. A request
/// with its own metadata or rules stays as it is, so that it matches the new version when it is sent again.
pub(super) fn inherit_no_migration(state: &State, subject: &str, request: &mut Definition) {
    if request.rule_set.is_some() || Contract::of(request) != Contract::default() {
        return;
    }
    request.rule_set =
        latest_schema(state, subject).and_then(|stored| stored.without_text().rule_set);
    if let Some(Value::Object(lists)) = &mut request.rule_set {
        lists.remove("migrationRules");
    }
}

/// The ids to add again as new versions after the renewal of `origin`, oldest first. That preserves which schema is the latest: in the subject,
/// among the matches of the renewed schema, and for each metadata property value. `/metadata` and compatibility groups rely on the last of these.
pub(super) fn ids_to_repeat(
    state: &State,
    subject: &str,
    renewed: &Draft,
    matches: &Matches,
    origin: Version,
) -> Result<Vec<SchemaId>, ApiError> {
    let (same_schema, contract) = (matches.all(), Contract::of(&renewed.definition));
    let mut newest_first: Vec<(SchemaId, Definition)> = Vec::new();
    for version in state.live_versions(subject).rev() {
        let stored = state.schema(subject, version.id)?.without_text();
        let mut completed = stored.clone();
        annotations::complete(&mut completed, Definition::default(), &renewed.config);
        let is_replaced = same_schema.contains(&version.id) && Contract::of(&completed) == contract;
        if version == origin || is_replaced {
            break;
        }
        if newest_first.iter().all(|(id, _)| *id != version.id) {
            newest_first.push((version.id, stored));
        }
    }
    let metadata = renewed.definition.metadata.as_ref();
    let properties = metadata.and_then(|metadata| metadata["properties"].as_object());
    let by_property = properties.into_iter().flatten().filter_map(|(name, _)| {
        let value = renewed.definition.property(name)?;
        newest_first
            .iter()
            .position(|(_, stored)| stored.property(name).as_ref() == Some(&value))
    });
    let by_schema = newest_first
        .iter()
        .position(|(id, _)| same_schema.contains(id));
    let oldest = by_property.chain(by_schema).max().unwrap_or(0);
    newest_first.truncate(oldest + 1);
    Ok(newest_first.into_iter().rev().map(|(id, _)| id).collect())
}
