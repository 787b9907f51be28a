//! The rules of the registry. Each change is a function from the state to a [`Plan`], without any I/O on the topic.

pub(crate) mod access;
mod annotations;
pub(crate) mod deletion;
mod draft;
mod identity;
pub(crate) mod registration;
mod renewal;
mod request;
pub(crate) mod settings;

use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use serde_json::Value;

use crate::error::{ApiError, Code};
use crate::state::State;
use crate::state::context::Stored;
use crate::state::record::Record;
use crate::state::subject;
use corelog_schema::{Format, Reference, Schema, Source, Worker};

/// The `_schemas` records that carry out a request, and the response to send once they are committed.
#[derive(Debug)]
pub(crate) struct Plan {
    pub records: Vec<Record>,
    pub answer: Value,
}

/// One node's in-memory copy of the registry's state. The lock is never held during a call to `worker`, the child process that parses schemas.
pub(crate) struct Store {
    state: RwLock<State>,
    pub worker: Worker,
    pub memory_bytes_max: usize,
}

impl Store {
    pub(crate) fn new(worker: Worker, memory_bytes_max: usize) -> Self {
        Self {
            state: RwLock::default(),
            worker,
            memory_bytes_max,
        }
    }

    /// Locks the state for reading. Fails while `_schemas` is still being loaded.
    pub(crate) fn read(&self) -> Result<RwLockReadGuard<'_, State>, ApiError> {
        let state = self.read_partial();
        if state.position.is_none() {
            return Err(ApiError::loading());
        }
        Ok(state)
    }

    pub(crate) fn read_partial(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails if adding `record` would take the state over `schema.registry.memory.bytes`.
    fn check_room(&self, state: &State, record: &Record) -> Result<(), ApiError> {
        let added_bytes = record.value.as_ref().map_or(0, Vec::len);
        if state.size_bytes() + added_bytes <= self.memory_bytes_max {
            return Ok(());
        }
        Err(Code::NotPermitted.with(format!(
            "The registry has reached its limit of {} bytes of memory. Delete schemas permanently, or raise schema.registry.memory.bytes.",
            self.memory_bytes_max
        )))
    }
}

fn latest_schema<'a>(state: &'a State, subject: &str) -> Option<&'a Stored> {
    let latest = state.live_versions(subject).next_back()?;
    state.schema(subject, latest.id).ok()
}

/// A stored schema with the texts of all its references, which may be soft-deleted.
pub(crate) fn resolve_stored(
    state: &State,
    context: &str,
    stored: &Stored,
) -> Result<Schema, ApiError> {
    let references = stored.without_text().references;
    resolve(state, context, stored.format, stored.text(), &references)
}

fn resolve(
    state: &State,
    context: &str,
    format: Format,
    text: &str,
    references: &[Reference],
) -> Result<Schema, ApiError> {
    resolve_authorized(state, context, format, text, references, |_| Ok(()))
}

/// Builds a schema with the texts of all its references. Calls `authorize` with the subject of each direct and indirect reference.
pub(crate) fn resolve_authorized(
    state: &State,
    context: &str,
    format: Format,
    text: &str,
    references: &[Reference],
    authorize: impl Fn(&str) -> Result<(), ApiError>,
) -> Result<Schema, ApiError> {
    Schema::resolve(format, source(context, text, references), |reference| {
        let Reference {
            subject, version, ..
        } = reference;
        authorize(subject)?;
        let found = state
            .version(subject, *version)
            .ok_or_else(|| missing(reference))?;
        let stored = state.schema(subject, found.id)?;
        if stored.format != format {
            return Err(Code::InvalidSchema.with(format!(
                "Invalid schema: version {version} of the referenced subject '{subject}' is {}, not {format}",
                stored.format
            )));
        }
        Ok(source(
            subject::context_of(subject),
            stored.text(),
            &stored.without_text().references,
        ))
    })
}

/// Pairs `text` with its references, and qualifies their subjects. A reference is in the referring schema's `context` unless it names another.
fn source(context: &str, text: &str, references: &[Reference]) -> Source {
    let qualify = |reference: &Reference| Reference {
        subject: subject::qualified(context, &reference.subject),
        ..reference.clone()
    };
    Source {
        text: text.to_owned(),
        references: references.iter().map(qualify).collect(),
    }
}

fn missing(
    Reference {
        name,
        subject,
        version,
    }: &Reference,
) -> ApiError {
    Code::InvalidSchema.with(format!(
        "Invalid schema: the reference '{name}' needs version {version} of the subject '{subject}', which does not exist"
    ))
}
