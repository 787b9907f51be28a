//! The table of routes.

use percent_encoding::percent_decode_str;
use serde_json::json;

use super::call::{Answer, Call, json, version_number};
use super::changes;
use super::reads::{self, Shape};
use crate::error::{ApiError, Code};
use crate::state::subject::GLOBAL;
use corelog_schema::Format;
use corelog_schema::framing::SchemaName;

/// Routes a request to its handler. The path is split into segments before it is percent-decoded, because a subject may contain `%2F`.
pub(super) async fn dispatch(mut call: Call, method: &str, path: &str) -> Answer {
    let segments = path.split('/').filter(|segment| !segment.is_empty());
    let decoded: Result<Vec<_>, _> = segments
        .map(|segment| percent_decode_str(segment).decode_utf8())
        .collect();
    let decoded = decoded.map_err(|_| Code::BadRequest.with("The path is not UTF-8."))?;
    let segments: Vec<&str> = decoded.iter().map(|segment| &**segment).collect();
    let segments = match &segments[..] {
        ["contexts", context, rest @ ..] if !rest.is_empty() => {
            call.context = Some(format!(
                ".{}",
                context.trim_matches(':').trim_start_matches('.')
            ));
            rest
        }
        all => all,
    };
    route(
        call,
        if method == "HEAD" { "GET" } else { method },
        segments,
    )
    .await
}

async fn route(call: Call, method: &str, segments: &[&str]) -> Answer {
    let scope = || call.qualified(segments.get(1).unwrap_or(&GLOBAL));
    match (method, segments) {
        ("GET" | "POST", []) => json(&json!({})),
        ("GET", ["schemas", "types"]) => json(&Format::ALL),
        ("GET", ["schemas"]) => reads::schemas(call).await,
        ("GET", ["schemas", "ids", id]) => reads::by_name(call, id_of(id)?, Shape::Object).await,
        ("GET", ["schemas", "ids", id, "schema"]) => {
            reads::by_name(call, id_of(id)?, Shape::Text).await
        }
        ("GET", ["schemas", "ids", id, "subjects"]) => reads::subjects_of(call, id_of(id)?).await,
        ("GET", ["schemas", "ids", id, "versions"]) => reads::versions_of(call, id_of(id)?).await,
        ("GET", ["schemas", "guids", guid]) => {
            reads::by_name(call, guid_of(guid)?, Shape::Object).await
        }
        ("GET", ["contexts"]) => reads::contexts(call).await,
        ("GET", ["subjects"]) => reads::subjects(call).await,
        ("POST", ["subjects", subject]) => reads::look_up(call, subject).await,
        ("DELETE", ["subjects", subject]) => changes::delete_subject(call, subject).await,
        ("GET", ["subjects", subject, "metadata"]) => reads::by_metadata(call, subject).await,
        ("GET", ["subjects", subject, "versions"]) => reads::versions(call, subject).await,
        ("POST", ["subjects", subject, "versions"]) => changes::register(call, subject).await,
        ("GET", ["subjects", subject, "versions", version]) => {
            reads::version(call, subject, version_number(version)?, Shape::Object).await
        }
        ("DELETE", ["subjects", subject, "versions", version]) => {
            changes::delete_version(call, subject, version_number(version)?).await
        }
        ("GET", ["subjects", subject, "versions", version, "schema"]) => {
            reads::version(call, subject, version_number(version)?, Shape::Text).await
        }
        ("GET", ["subjects", subject, "versions", version, "referencedby"]) => {
            reads::referrers(call, subject, version_number(version)?).await
        }
        (
            "POST",
            [
                "compatibility",
                "subjects",
                subject,
                "versions",
                version @ ..,
            ],
        ) if version.len() <= 1 => {
            reads::compatibility(call, subject, version.first().copied()).await
        }
        ("GET", ["config"] | ["config", _]) => reads::config(&call, scope()).await,
        ("PUT", ["config"] | ["config", _]) => changes::set_config(&call, scope()).await,
        ("DELETE", ["config"] | ["config", _]) => changes::delete_config(&call, scope()).await,
        ("GET", ["mode"] | ["mode", _]) => reads::mode(&call, scope()).await,
        ("PUT", ["mode"] | ["mode", _]) => changes::set_mode(&call, scope()).await,
        ("DELETE", ["mode"] | ["mode", _]) => changes::delete_mode(&call, scope()).await,
        (
            _,
            []
            | ["schemas" | "contexts" | "subjects" | "config" | "mode"]
            | ["subjects" | "config" | "mode", _]
            | ["schemas", "ids" | "guids", _]
            | ["subjects", _, "versions"]
            | ["subjects", _, "versions", _],
        ) => Err(Code::WrongMethod.with("HTTP 405 Method Not Allowed")),
        _ => Err(Code::NoRoute.with("HTTP 404 Not Found")),
    }
}

fn id_of(text: &str) -> Result<SchemaName, ApiError> {
    text.parse()
        .map(SchemaName::Id)
        .map_err(|_| ApiError::no_schema())
}

fn guid_of(text: &str) -> Result<SchemaName, ApiError> {
    let guid = uuid::Uuid::try_parse(text).map_err(|_| ApiError::no_schema())?;
    Ok(SchemaName::Guid(guid.into_bytes()))
}
