//! Reads the registry's state on behalf of one client, and shows only what the ACLs let that client see.

use std::sync::Arc;

use serde::Serialize;

use crate::error::{ApiError, Code};
use crate::rules::settings::Config;
use crate::rules::{Store, access, resolve_stored};
use crate::state::context::{Context, Stored};
use crate::state::definition::{Definition, SchemaId};
use crate::state::subject::{self, DEFAULT_CONTEXT};
use crate::state::{State, Version};
use corelog_http::viewer::Viewer;
use corelog_metadata::authorizer::Operation;
use corelog_schema::Schema;
use corelog_schema::framing::SchemaName;

/// A version of a subject. Serializes as in the REST API.
#[derive(Clone, Debug, Serialize)]
pub struct Described {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    pub guid: String,
    #[serde(flatten)]
    pub definition: Definition,
    #[serde(rename = "deleted", skip_serializing_if = "std::ops::Not::not")]
    pub is_deleted: bool,
}

impl Described {
    pub(crate) fn of(state: &State, subject: &str, version: Version) -> Result<Self, ApiError> {
        let stored = state.schema(subject, version.id)?;
        Ok(Self {
            subject: subject.to_owned(),
            version: version.number,
            id: version.id.0,
            guid: SchemaName::Guid(stored.guid).to_string(),
            definition: stored.definition(),
            is_deleted: version.is_deleted,
        })
    }
}

/// A schema that was asked for by id or GUID.
pub(crate) struct Located<'a> {
    pub context_name: &'a str,
    pub context: &'a Context,
    pub id: SchemaId,
    pub stored: &'a Stored,
}

/// One client's view of the registry's in-memory state. Its methods wait neither for `_schemas` nor for the schema worker process.
#[derive(Clone)]
pub struct Reader {
    pub(crate) store: Arc<Store>,
    pub(crate) viewer: Viewer,
}

impl Reader {
    /// The subjects that have a version which is not deleted.
    pub fn subjects(&self) -> Vec<String> {
        let Ok(state) = self.store.read() else {
            return Vec::new();
        };
        let live = state
            .versions_under("")
            .filter(|(_, version)| !version.is_deleted);
        let mut subjects: Vec<_> = live.map(|(subject, _)| subject).collect();
        subjects.dedup();
        subjects
            .into_iter()
            .filter(|subject| self.sees(subject))
            .map(str::to_owned)
            .collect()
    }

    pub fn versions(&self, subject: &str) -> Result<Vec<i32>, ApiError> {
        self.authorize(Operation::Describe, subject)?;
        let state = self.store.read()?;
        state.find(subject, None, false)?;
        Ok(state
            .live_versions(subject)
            .map(|version| version.number)
            .collect())
    }

    /// Describes a version of `subject`, or its latest version if `number` is `None`.
    pub fn version(&self, subject: &str, number: Option<i32>) -> Result<Described, ApiError> {
        self.authorize(Operation::Describe, subject)?;
        let state = self.store.read()?;
        Described::of(&state, subject, state.find(subject, number, false)?)
    }

    /// The subject's effective compatibility level.
    pub fn level(&self, subject: &str) -> &'static str {
        Config::effective(&self.store.read_partial(), subject)
            .level()
            .name
    }

    /// Looks up a schema by id or GUID, with all its references. An id is looked up in the schema context of `subject`.
    pub fn schema(&self, name: SchemaName, subject: Option<&str>) -> Result<Schema, ApiError> {
        let state = self.store.read()?;
        let located = self.locate(&state, name, subject.unwrap_or_default())?;
        resolve_stored(&state, located.context_name, located.stored)
    }

    pub(crate) fn sees(&self, subject: &str) -> bool {
        access::may(&self.viewer, Operation::Describe, subject)
    }

    pub(crate) fn authorize(&self, operation: Operation, scope: &str) -> Result<(), ApiError> {
        access::authorize(&self.viewer, operation, scope)
    }

    /// Finds a schema by id or GUID. The client needs the Describe permission on at least one subject that has the schema.
    pub(crate) fn locate<'a>(
        &self,
        state: &'a State,
        name: SchemaName,
        subject: &str,
    ) -> Result<Located<'a>, ApiError> {
        let candidates: Vec<_> = match name {
            SchemaName::Id(id) => {
                let context = context_of_id(state, SchemaId(id), subject);
                context
                    .map(|(name, context)| (name, context, SchemaId(id)))
                    .into_iter()
                    .collect()
            }
            SchemaName::Guid(guid) => (state.contexts())
                .flat_map(|(name, context)| {
                    context.with_guid(guid).map(move |id| (name, context, id))
                })
                .collect(),
        };
        let mut refusal = Code::NoSchema.with(format!("Schema {name} not found"));
        for (context_name, context, id) in candidates {
            let Some(stored) = context.get(id) else {
                continue;
            };
            if context.uses(id).any(|(subject, _)| self.sees(subject)) {
                return Ok(Located {
                    context_name,
                    context,
                    id,
                    stored,
                });
            }
            refusal = access::denial(
                &self.viewer,
                Operation::Describe,
                &format!("a subject of the schema {name}"),
            );
        }
        Err(refusal)
    }
}

/// Chooses the schema context in which to look up `id`. A deserializer may not know its context. So if `subject` names none, this prefers the
/// first context in which a subject of that name has the id, starting with the default context.
fn context_of_id<'a>(
    state: &'a State,
    id: SchemaId,
    subject: &str,
) -> Option<(&'a str, &'a Context)> {
    let (wanted, name) = subject::split(subject);
    let has_it = |(_, context): &(&str, &Context)| {
        context
            .uses(id)
            .any(|(used, _)| subject::split(used).1 == name)
    };
    let searched =
        (wanted == DEFAULT_CONTEXT && !name.is_empty()).then(|| state.contexts().find(has_it));
    searched
        .flatten()
        .or_else(|| state.contexts().find(|(name, _)| *name == wanted))
}
