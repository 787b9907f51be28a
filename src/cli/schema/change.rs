//! `corelog schema delete` and `corelog schema compatibility`.

use clap::Args;
use serde_json::json;

use super::{Common, parsed, subject_parser};
use crate::cli::escape::printable;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::registry::version_path;
use corelog_registry::{CallError, Method, path_segment};

const LEVELS: [&str; 7] = [
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
    "NONE",
];

/// The registry's error codes for a subject or a version that has already been soft-deleted.
const SOFT_DELETED_CODES: [u32; 2] = [40404, 40406];

/// The registry's error codes for a subject that has no config of its own.
const NO_CONFIG_CODES: [u32; 2] = [40401, 40408];

#[derive(Args, Debug)]
pub(in crate::cli) struct DeleteArguments {
    #[arg(value_parser = subject_parser())]
    subject: String,
    /// Delete only this version.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(1..))]
    version: Option<i32>,
    /// Also remove the schemas. Records that use them become unreadable, unless another subject has the same schemas.
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct CompatibilityArguments {
    /// Without a subject, the command applies to the default level.
    #[arg(value_parser = subject_parser())]
    subject: Option<String>,
    /// Change the level.
    #[arg(long, value_name = "LEVEL", value_parser = LEVELS, ignore_case = true)]
    set: Option<String>,
    /// Remove the subject's own config, so that the default applies again.
    #[arg(long, conflicts_with = "set")]
    reset: bool,
    #[command(flatten)]
    common: Common,
}

pub(super) fn delete(arguments: &DeleteArguments) -> Result<Outcome, CliError> {
    let (mut registry, subject) = (arguments.common.open()?, &arguments.subject);
    let path = match arguments.version {
        Some(number) => version_path(subject, Some(number)),
        None => format!("/subjects/{}", path_segment(subject)),
    };
    let mut deleted = registry.call(Method::Delete, &path, None);
    // A permanent deletion takes a second request, because the registry permanently deletes only what has been soft-deleted.
    if arguments.permanent && (deleted.is_ok() || has_code(&deleted, SOFT_DELETED_CODES)) {
        deleted = registry.call(Method::Delete, &format!("{path}?permanent=true"), None);
    }
    let versions: Vec<i32> = match arguments.version {
        Some(_) => vec![parsed(deleted?)?],
        None => parsed(deleted?)?,
    };
    let text = format!(
        "{}: {} {} {}",
        printable(subject),
        if arguments.permanent {
            "permanently deleted"
        } else {
            "deleted"
        },
        if versions.len() == 1 {
            "version"
        } else {
            "versions"
        },
        Vec::from_iter(versions.iter().map(i32::to_string)).join(", ")
    );
    let document =
        json!({"subject": subject, "versions": versions, "permanent": arguments.permanent});
    arguments.common.print(&document, &text)
}

pub(super) fn compatibility(arguments: &CompatibilityArguments) -> Result<Outcome, CliError> {
    let mut registry = arguments.common.open()?;
    let path = arguments
        .subject
        .as_ref()
        .map_or("/config".to_owned(), |subject| {
            format!("/config/{}", path_segment(subject))
        });
    let level: String = if let Some(level) = &arguments.set {
        let level = level.to_ascii_uppercase();
        registry.call(Method::Put, &path, Some(&json!({"compatibility": level})))?;
        level
    } else {
        if arguments.reset {
            let removed = registry.call(Method::Delete, &path, None);
            if !has_code(&removed, NO_CONFIG_CODES) {
                removed?;
            }
        }
        parsed(
            registry.get(&format!("{path}?defaultToGlobal=true"))?["compatibilityLevel"].clone(),
        )?
    };
    arguments.common.print(
        &json!({"subject": arguments.subject, "compatibility": level}),
        &level,
    )
}

fn has_code<T>(result: &Result<T, CallError>, codes: [u32; 2]) -> bool {
    matches!(result, Err(CallError::Refused { error_code, .. }) if codes.contains(error_code))
}
