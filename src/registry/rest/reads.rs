//! The routes that change nothing.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::json;

use super::call::{Answer, Call, json, version_number};
use super::changes::submission;
use crate::error::ApiError;
use crate::reader::{Described, Reader};
use crate::rules::settings::{Config, Mode};
use crate::rules::{access, resolve_authorized, resolve_stored};
use crate::state::definition::{Definition, SchemaId};
use crate::state::subject::{self, DEFAULT_CONTEXT, GLOBAL};
use crate::state::{State, Version};
use corelog_metadata::authorizer::Operation;
use corelog_schema::Format;
use corelog_schema::framing::SchemaName;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Object,
    /// Only the schema's text.
    Text,
}

#[derive(Serialize)]
struct Identified {
    guid: String,
    #[serde(flatten)]
    definition: Definition,
}

/// Returns the schema's text in the form that the query parameter `format` asks for, or `None` if the parameter is absent or does not apply.
/// `subject` is any subject in the context of `id`.
pub(super) async fn reformatted(
    call: &Call,
    subject: String,
    id: SchemaId,
    format: Format,
) -> Result<Option<String>, ApiError> {
    if !matches!(
        (format, call.query.get("format")),
        (Format::Protobuf, Some("serialized")) | (Format::Avro, Some("resolved"))
    ) {
        return Ok(None);
    }
    let reader = call.registry.reader(&call.viewer);
    let text = call
        .registry
        .read_slowly(move || other_format(&reader, &subject, id));
    text.await.map(Some)
}

/// A Protobuf schema's descriptor, or an Avro schema with its references written out.
fn other_format(reader: &Reader, subject: &str, id: SchemaId) -> Result<String, ApiError> {
    let (state, worker) = (reader.store.read()?, &reader.store.worker);
    let (context, stored) = (subject::context_of(subject), state.schema(subject, id)?);
    if stored.format == Format::Protobuf {
        let schema = resolve_stored(&state, context, stored)?;
        drop(state);
        return Ok(worker.serialized(&schema)?);
    }
    // Authorize each referenced subject, because the response includes their schemas.
    let authorize = |subject: &str| reader.authorize(Operation::Describe, subject);
    let references = stored.without_text().references;
    let schema = resolve_authorized(
        &state,
        context,
        stored.format,
        stored.text(),
        &references,
        authorize,
    )?;
    drop(state);
    Ok(worker.resolved(&schema)?)
}

async fn show(call: &Call, mut described: Described, shape: Shape) -> Answer {
    let (subject, id) = (described.subject.clone(), SchemaId(described.id));
    if let Some(text) = reformatted(call, subject, id, described.definition.format).await? {
        described.definition.text = text;
    }
    match shape {
        Shape::Object => json(&described),
        Shape::Text => Ok(described.definition.text.into_bytes()),
    }
}

fn subject_parameter(call: &Call) -> String {
    call.qualified(call.query.get("subject").unwrap_or_default())
}

pub(super) async fn by_name(call: Call, name: SchemaName, shape: Shape) -> Answer {
    let subject = subject_parameter(&call);
    let found = call.registry.ask_by_id(&call.viewer, |reader| {
        let state = reader.store.read()?;
        let located = reader.locate(&state, name, &subject)?;
        let identified = Identified {
            guid: SchemaName::Guid(located.stored.guid).to_string(),
            definition: located.stored.definition(),
        };
        Ok((
            subject::qualified(located.context_name, ""),
            located.id,
            identified,
        ))
    });
    let (context, id, mut identified) = found.await?;
    if let Some(text) = reformatted(&call, context, id, identified.definition.format).await? {
        identified.definition.text = text;
    }
    match shape {
        Shape::Object => json(&identified),
        Shape::Text => Ok(identified.definition.text.into_bytes()),
    }
}

async fn uses(call: &Call, name: SchemaName) -> Result<BTreeSet<(String, i32)>, ApiError> {
    let reader = call.read().await?;
    let state = reader.store.read()?;
    let located = reader.locate(&state, name, &subject_parameter(call))?;
    let listed = located
        .context
        .uses(located.id)
        .filter(|(subject, number)| {
            reader.sees(subject)
                && (state.version(subject, *number))
                    .is_some_and(|version| call.query.lists(version.is_deleted))
        });
    Ok(listed
        .map(|(subject, number)| (subject.to_string(), number))
        .collect())
}

pub(super) async fn subjects_of(call: Call, name: SchemaName) -> Answer {
    let uses = uses(&call, name).await?;
    call.query
        .page(BTreeSet::from_iter(uses.iter().map(|(subject, _)| subject)))
}

pub(super) async fn versions_of(call: Call, name: SchemaName) -> Answer {
    let uses = uses(&call, name).await?;
    call.query.page(
        uses.iter()
            .map(|(subject, version)| json!({"subject": subject, "version": version})),
    )
}

/// The subjects that match `subjectPrefix` and that the client may describe. The prefix `:*:` matches in all contexts, and is the default.
fn matching_subjects<'a>(call: &Call, reader: &Reader, state: &'a State) -> Vec<&'a str> {
    let default = if call.context.is_some() { "" } else { ":*:" };
    let given = call.query.get("subjectPrefix").unwrap_or(default);
    let qualified = call.qualified(given);
    let (context, prefix) = match given.strip_prefix(":*:") {
        Some(prefix) => (None, prefix),
        None => (
            Some(subject::context_of(&qualified)),
            subject::split(&qualified).1,
        ),
    };
    let mut subjects = Vec::new();
    let mut previous = GLOBAL;
    for (subject, _) in state.versions_under("") {
        let (own_context, name) = subject::split(subject);
        if subject != previous
            && name.starts_with(prefix)
            && context.is_none_or(|context| context == own_context)
            && reader.sees(subject)
        {
            subjects.push(subject);
        }
        previous = subject;
    }
    subjects
}

pub(super) async fn subjects(call: Call) -> Answer {
    let (reader, registry) = (call.read().await?, call.registry.clone());
    let list = move || {
        let state = reader.store.read()?;
        let subjects = matching_subjects(&call, &reader, &state).into_iter();
        call.query.page(subjects.filter(|subject| {
            call.query
                .lists(state.live_versions(subject).next().is_none())
        }))
    };
    registry.read_slowly(list).await
}

pub(super) async fn schemas(call: Call) -> Answer {
    let (reader, registry) = (call.read().await?, call.registry.clone());
    let list = move || {
        let state = reader.store.read()?;
        let listed = matching_subjects(&call, &reader, &state)
            .into_iter()
            .flat_map(|subject| {
                let mut versions: Vec<_> = state
                    .versions(subject)
                    .filter(|version| call.query.lists(version.is_deleted))
                    .collect();
                if call.query.flag("latestOnly") {
                    versions = Vec::from_iter(versions.pop());
                }
                versions.into_iter().map(move |version| (subject, version))
            });
        if call.query.get("format") != Some("resolved") {
            return call.query.page_with(listed, |(subject, version)| {
                Described::of(&state, subject, version)
            });
        }
        let listed = Vec::from_iter(listed.map(|(subject, version)| (subject.to_owned(), version)));
        drop(state);
        call.query.page_with(listed, |(subject, version)| {
            let mut described = describe(&reader, &subject, |_| Ok(version))?;
            let definition = &mut described.definition;
            if definition.format == Format::Avro && !definition.references.is_empty() {
                definition.text = other_format(&reader, &subject, version.id)?;
            }
            Ok(described)
        })
    };
    registry.read_slowly(list).await
}

pub(super) async fn contexts(call: Call) -> Answer {
    let reader = call.read().await?;
    let state = reader.store.read()?;
    let names = state.contexts().map(|(name, _)| name).filter(|name| {
        *name != DEFAULT_CONTEXT
            && (state.versions_under(&subject::qualified(name, "")))
                .any(|(subject, _)| reader.sees(subject))
    });
    call.query.page([DEFAULT_CONTEXT].into_iter().chain(names))
}

pub(super) async fn versions(call: Call, name: &str) -> Answer {
    let (reader, subject) = call.subject(Operation::Describe, name).await?;
    let state = reader.store.read()?;
    state.find(&subject, None, call.query.lists(true))?;
    let listed = state
        .versions(&subject)
        .filter(|version| call.query.lists(version.is_deleted));
    call.query.page(listed.map(|version| version.number))
}

fn describe(
    reader: &Reader,
    subject: &str,
    choose: impl FnOnce(&State) -> Result<Version, ApiError>,
) -> Result<Described, ApiError> {
    let state = reader.store.read()?;
    Described::of(&state, subject, choose(&state)?)
}

pub(super) async fn version(call: Call, name: &str, number: Option<i32>, shape: Shape) -> Answer {
    let (reader, subject) = call.subject(Operation::Describe, name).await?;
    let described = describe(&reader, &subject, |state| {
        state.find(&subject, number, call.query.flag("deleted"))
    })?;
    show(&call, described, shape).await
}

/// The latest version whose metadata has all the properties that the parameters `key` and `value` name.
pub(super) async fn by_metadata(call: Call, name: &str) -> Answer {
    let (reader, subject) = call.subject(Operation::Describe, name).await?;
    let described = describe(&reader, &subject, |state| {
        state.find(&subject, None, call.query.flag("deleted"))?;
        let found = state.versions(&subject).rfind(|version| {
            let definition = state
                .schema(&subject, version.id)
                .map(|stored| stored.without_text())
                .unwrap_or_default();
            let mut wanted = call.query.all("key").zip(call.query.all("value"));
            call.query.lists(version.is_deleted)
                && wanted.all(|(key, value)| definition.property(key).as_deref() == Some(value))
        });
        found.ok_or_else(ApiError::no_schema)
    })?;
    show(&call, described, Shape::Object).await
}

pub(super) async fn referrers(call: Call, name: &str, number: Option<i32>) -> Answer {
    let (reader, subject) = call.subject(Operation::Describe, name).await?;
    let state = reader.store.read()?;
    let version = state.find(&subject, number, number.is_some())?;
    let referrers = state.referrers(&subject, version.number).into_iter();
    let listed = referrers
        .filter(|(subject, version)| call.query.lists(version.is_deleted) && reader.sees(subject));
    call.query
        .page(BTreeSet::from_iter(listed.map(|(_, version)| version.id)))
}

pub(super) async fn look_up(call: Call, name: &str) -> Answer {
    let (reader, subject) = call.subject(Operation::Describe, name).await?;
    let queued = call.clone();
    let found = call.registry.read_slowly(move || {
        let version =
            submission(&queued, &subject)?.look_up(&reader.store, queued.query.flag("deleted"))?;
        describe(&reader, &subject, |_| Ok(version))
    });
    show(&call, found.await?, Shape::Object).await
}

/// Checks a schema's compatibility with `version`, or without it with the versions that a registration would check. A subject without versions
/// accepts any schema.
pub(super) async fn compatibility(call: Call, name: &str, version: Option<&str>) -> Answer {
    let (reader, subject) = call.subject(Operation::Describe, name).await?;
    let only = match version.map(version_number).transpose()? {
        None => None,
        Some(None) => reader.store.read()?.live_versions(&subject).next_back(),
        Some(number) => Some(reader.store.read()?.find(&subject, number, false)?),
    };
    let (is_verbose, registry) = (call.query.flag("verbose"), call.registry.clone());
    let messages = registry
        .read_slowly(move || submission(&call, &subject)?.check(&reader.store, only))
        .await?;
    let mut answer = json!({"is_compatible": messages.is_empty()});
    if is_verbose {
        answer["messages"] = messages.into();
    }
    json(&answer)
}

async fn read_setting(call: &Call, scope: &str) -> Result<Reader, ApiError> {
    if !access::may(&call.viewer, Operation::Describe, scope) {
        access::authorize(&call.viewer, Operation::DescribeConfigs, scope)?;
    }
    call.read().await
}

pub(super) async fn config(call: &Call, scope: String) -> Answer {
    let reader = read_setting(call, &scope).await?;
    let state = reader.store.read()?;
    let config = if call.query.flag("defaultToGlobal") {
        Config::effective(&state, &scope)
    } else {
        Config::own(&state, &scope)?
    };
    json(&config.into_json())
}

pub(super) async fn mode(call: &Call, scope: String) -> Answer {
    let reader = read_setting(call, &scope).await?;
    let state = reader.store.read()?;
    let mode = if call.query.flag("defaultToGlobal") {
        Mode::effective(&state, &scope)
    } else {
        Mode::own(&state, &scope)?
    };
    json(&mode.into_json())
}
