//! Parses a record of `_schemas` into a state change. Parsing needs no state and is most of the cost of a load, so several threads can do it.

use std::sync::Arc;

use serde_json::{Map, Value};

use super::context::Stored;
use super::definition::{Guid, SchemaId};
use super::record::{DeleteSubjectValue, IdValue, Key, SchemaValue};
use super::subject;
use corelog_base::checked_json;

pub(super) enum Effect {
    Tombstone,
    Version {
        id: SchemaId,
        is_deleted: bool,
        schema: Stored,
    },
    /// A SCHEMA record of which only the id can be parsed.
    Unreadable {
        context: String,
        id: SchemaId,
        error: serde_json::Error,
    },
    Setting(Map<String, Value>),
    SoftDelete {
        subject: Arc<str>,
        last_version: i32,
    },
    ForgetDeleted {
        scope: String,
    },
    HighestId {
        context: String,
        id: SchemaId,
    },
}

pub(crate) struct Change {
    pub(super) key: Key,
    pub(super) effect: Effect,
}

impl Change {
    /// Parses a record. `spelling` is the bytes of its key. Returns `None` for a key type that the registry skips.
    pub(crate) fn parse(
        spelling: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<Self>, serde_json::Error> {
        let Some(key) = Key::parse(spelling)? else {
            return Ok(None);
        };
        let effect = value.map_or(Ok(Effect::Tombstone), |value| effect_of(&key, value))?;
        Ok(Some(Self { key, effect }))
    }

    /// The context, id and GUID of the schema that this change stores, if it stores one.
    pub(crate) fn schema(&self) -> Option<(&str, SchemaId, Guid)> {
        let Effect::Version { id, schema, .. } = &self.effect else {
            return None;
        };
        Some((subject::context_of(&schema.subject), *id, schema.guid))
    }
}

fn effect_of(key: &Key, value: &[u8]) -> Result<Effect, serde_json::Error> {
    let id = || serde_json::from_slice(value).map(|IdValue { id }| id);
    Ok(match key {
        Key::Schema { subject, version } => match serde_json::from_slice::<SchemaValue>(value) {
            Ok(value) => {
                let (id, is_deleted) = (value.id, value.deleted == Some(true));
                let (definition, guid) = value.into_definition();
                Effect::Version {
                    id,
                    is_deleted,
                    schema: Stored::new(definition, guid, subject.as_str().into(), *version),
                }
            }
            Err(error) => Effect::Unreadable {
                context: subject::context_of(subject).to_owned(),
                id: id()?,
                error,
            },
        },
        Key::Config { .. } | Key::Mode { .. } => Effect::Setting(checked_json::object(value)?),
        Key::DeleteSubject { subject } => {
            let DeleteSubjectValue { version } = serde_json::from_slice(value)?;
            Effect::SoftDelete {
                subject: subject.as_str().into(),
                last_version: version.max(0),
            }
        }
        Key::ClearSubject { scope } => Effect::ForgetDeleted {
            scope: scope.clone(),
        },
        Key::HighestId { context } => Effect::HighestId {
            context: context.clone(),
            id: id()?,
        },
    })
}
