//! `corelog schema list` and `corelog schema show`.

use clap::Args;
use serde::{Deserialize, Serialize};

use super::{Common, parsed, subject_parser};
use crate::cli::escape::{printable, printable_json};
use crate::cli::exit::{CliError, Outcome};
use crate::cli::registry::version_path;
use crate::cli::table::{Align, Table};
use corelog_registry::path_segment;
use corelog_schema::{Format, Reference};

#[derive(Args, Debug)]
pub(in crate::cli) struct ListArguments {
    /// List the versions of this subject.
    #[arg(value_parser = subject_parser())]
    subject: Option<String>,
    /// List only the subjects that start with this text.
    #[arg(long, value_name = "TEXT", conflicts_with = "subject")]
    prefix: Option<String>,
    /// Include what has been deleted without --permanent.
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct ShowArguments {
    #[arg(required_unless_present = "id", value_parser = subject_parser())]
    subject: Option<String>,
    /// The version of the subject [default: the latest]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(1..))]
    version: Option<i32>,
    /// Print the schema with this id or GUID instead.
    #[arg(long, value_name = "ID|GUID", conflicts_with_all = ["subject", "version"], value_parser = subject_parser())]
    id: Option<String>,
    #[command(flatten)]
    common: Common,
}

/// A schema version, as the registry returns it and `--json` prints it. The response to a look-up by id lacks some fields.
#[derive(Deserialize, Serialize)]
pub(super) struct Version {
    subject: Option<String>,
    pub(super) version: Option<i32>,
    id: Option<i32>,
    guid: Option<String>,
    #[serde(rename(deserialize = "schemaType", serialize = "type"), default)]
    format: Format,
    #[serde(default)]
    references: Vec<Reference>,
    #[serde(default)]
    deleted: bool,
    schema: String,
}

pub(super) fn list(arguments: &ListArguments) -> Result<Outcome, CliError> {
    let (mut registry, deleted) = (arguments.common.open()?, arguments.deleted);
    let Some(subject) = &arguments.subject else {
        let prefix = arguments
            .prefix
            .as_ref()
            .map(|prefix| format!("&subjectPrefix={}", path_segment(prefix)));
        let subjects: Vec<String> = parsed(registry.get(&format!(
            "/subjects?deleted={deleted}{}",
            prefix.unwrap_or_default()
        ))?)?;
        let lines: Vec<String> = subjects.iter().map(|subject| printable(subject)).collect();
        return arguments.common.print(&subjects, &lines.join("\n"));
    };
    let numbers: Vec<i32> = parsed(registry.get(&format!(
        "/subjects/{}/versions?deleted={deleted}",
        path_segment(subject)
    ))?)?;
    let mut table = Table::new(&[
        ("VERSION", Align::Right),
        ("ID", Align::Right),
        ("TYPE", Align::Left),
        ("STATE", Align::Left),
        ("REFERENCES", Align::Left),
    ]);
    let mut versions = Vec::new();
    for number in numbers {
        let version: Version = parsed(registry.get(&format!(
            "{}?deleted=true",
            version_path(subject, Some(number))
        ))?)?;
        let references = version
            .references
            .iter()
            .map(|to| format!("{}={}@{}", to.name, to.subject, to.version));
        table.push([
            number.to_string(),
            version.id.map(|id| id.to_string()).unwrap_or_default(),
            version.format.to_string(),
            if version.deleted { "deleted" } else { "live" }.to_owned(),
            references.collect::<Vec<_>>().join(" "),
        ]);
        versions.push(version);
    }
    arguments.common.print(&versions, &table.to_string())
}

pub(super) fn show(arguments: &ShowArguments) -> Result<Outcome, CliError> {
    let id = arguments.id.as_ref().and_then(|id| id.parse::<i32>().ok());
    let path = match (id, &arguments.id) {
        (Some(id), _) => format!("/schemas/ids/{id}"),
        (None, Some(guid)) => format!("/schemas/guids/{}", path_segment(guid)),
        (None, None) => version_path(
            arguments.subject.as_deref().unwrap_or_default(),
            arguments.version,
        ),
    };
    let mut version: Version = parsed(arguments.common.open()?.get(&path)?)?;
    version.id = version.id.or(id);
    // Avro and JSON schemas get JSON escapes for their control characters, so that the printed schema is safe for a terminal and still valid.
    let text = match version.format {
        Format::Avro | Format::Json => printable_json(&version.schema),
        Format::Protobuf => version.schema.trim_end().to_owned(),
    };
    arguments.common.print(&version, &text)
}
