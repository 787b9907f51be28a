//! The routes that change the state.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::call::{Answer, Call, json};
use super::reads::reformatted;
use crate::error::{ApiError, Code};
use crate::reader::Reader;
use crate::rules::registration::Submission;
use crate::rules::settings::{self, Mode};
use crate::rules::{Plan, Store, access, deletion};
use crate::state::definition::SchemaId;
use crate::state::subject::GLOBAL;
use corelog_base::checked_json;
use corelog_metadata::authorizer::Operation;
use corelog_schema::Format;

/// The largest body of a request that sets a config or a mode.
const SETTING_BYTES_MAX: usize = 16 * 1024;

/// Parses the schema in the request's body, and authorizes its references. Parsing takes time and memory, so call this from a queued job, not
/// before queuing.
pub(super) fn submission(call: &Call, subject: &str) -> Result<Submission, ApiError> {
    let mut submission = Submission::parse(subject, &call.body, call.query.flag("normalize"))?;
    // The JavaScript client gives Protobuf map entries no message index. The exception is a request with `deleted`: that is a consumer looking up
    // a descriptor that the registry has returned.
    if call.is_from_javascript && !call.query.flag("deleted") {
        submission.skip_map_entries();
    }
    (submission.referenced_subjects()).try_for_each(|referenced| {
        access::authorize(&call.viewer, Operation::Describe, &referenced)
    })?;
    Ok(submission)
}

pub(super) async fn register(call: Call, name: &str) -> Answer {
    let (reader, subject) = call.subject(Operation::Write, name).await?;
    let mut answer = registered(call.clone(), reader, subject.clone()).await?;
    if let (Ok(id), Ok(format)) = (
        SchemaId::deserialize(&answer["id"]),
        Format::deserialize(&answer["schemaType"]),
    ) && let Some(text) = reformatted(&call, subject, id, format).await?
    {
        answer["schema"] = text.into();
    }
    json(&answer)
}

async fn registered(call: Call, reader: Reader, subject: String) -> Result<Value, ApiError> {
    let registry = call.registry.clone();
    // Try the read queue first. Every producer registers its schema when it starts, which usually changes nothing and must not wait behind changes.
    let (first_call, first_subject) = (call.clone(), subject.clone());
    let existing = registry.read_slowly(move || {
        let plan = submission(&first_call, &first_subject)?.register(&reader.store)?;
        Ok(plan.records.is_empty().then_some(plan.answer))
    });
    if let Some(answer) = existing.await? {
        return Ok(answer);
    }
    let mut parsed = None;
    let registered = registry.change(move |store| {
        let current = parsed
            .take()
            .map_or_else(|| submission(&call, &subject), Ok)?;
        parsed.insert(current).register(store)
    });
    registered.await
}

pub(super) async fn delete_subject(call: Call, name: &str) -> Answer {
    let subject = call.qualified(name);
    access::authorize(&call.viewer, Operation::Delete, &subject)?;
    let is_permanent = call.query.flag("permanent");
    let deleted = call
        .registry
        .change(move |store| deletion::delete_subject(&*store.read()?, &subject, is_permanent));
    json(&deleted.await?)
}

pub(super) async fn delete_version(call: Call, name: &str, number: Option<i32>) -> Answer {
    let subject = call.qualified(name);
    access::authorize(&call.viewer, Operation::Delete, &subject)?;
    let is_permanent = call.query.flag("permanent");
    let deleted = call.registry.change(move |store| {
        deletion::delete_version(&*store.read()?, &subject, number, is_permanent)
    });
    json(&deleted.await?)
}

fn fields(body: &[u8]) -> Result<Map<String, Value>, ApiError> {
    if body.len() > SETTING_BYTES_MAX {
        return Err(Code::TooLarge.with(format!(
            "The body is over the limit of {SETTING_BYTES_MAX} bytes."
        )));
    }
    checked_json::object(body)
        .map_err(|error| Code::BadRequest.with(format!("Invalid request body: {error}")))
}

async fn change_setting(
    call: &Call,
    scope: String,
    plan: impl Fn(&Store, &str) -> Result<Plan, ApiError> + Send + 'static,
) -> Answer {
    access::authorize(&call.viewer, Operation::AlterConfigs, &scope)?;
    let viewer = call.viewer.clone();
    let changed = call.registry.change(move |store| {
        access::authorize_context(&viewer, &*store.read()?, &scope)?;
        plan(store, &scope)
    });
    json(&changed.await?)
}

pub(super) async fn set_config(call: &Call, scope: String) -> Answer {
    let (body, viewer) = (call.body.clone(), call.viewer.clone());
    let plan = move |store: &Store, scope: &str| {
        let fields = fields(&body)?;
        // An alias also needs the permission on its target, because it redirects other users' registrations to that subject.
        if let Some(target) = settings::alias_target(scope, &fields) {
            access::authorize(&viewer, Operation::AlterConfigs, &target)?;
        }
        settings::set_config(store, scope, &fields)
    };
    change_setting(call, scope, plan).await
}

pub(super) async fn delete_config(call: &Call, scope: String) -> Answer {
    change_setting(call, scope, |store, scope| {
        settings::delete_config(&*store.read()?, scope)
    })
    .await
}

pub(super) async fn set_mode(call: &Call, scope: String) -> Answer {
    let (mode, force) = (Mode::parse(&fields(&call.body)?)?, call.query.flag("force"));
    if mode == Mode::Import {
        // IMPORT mode also needs the permission on the cluster, because an importer chooses schema ids, which all subjects share.
        access::authorize(&call.viewer, Operation::AlterConfigs, GLOBAL)?;
    }
    change_setting(call, scope, move |store, scope| {
        settings::set_mode(store, scope, mode, force)
    })
    .await
}

pub(super) async fn delete_mode(call: &Call, scope: String) -> Answer {
    change_setting(call, scope, |store, scope| {
        settings::delete_mode(&*store.read()?, scope)
    })
    .await
}
