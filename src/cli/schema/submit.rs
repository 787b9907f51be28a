//! `corelog schema register` and `corelog schema check`, which send a schema from a file.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::show::Version;
use super::{Common, parsed, subject_parser};
use crate::cli::escape::printable;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::registry::{Registry, parse_subject_version, version_path};
use corelog_base::checked_json;
use corelog_base::config::{Latin1, decode_text};
use corelog_registry::{CallError, Method, path_segment};
use corelog_schema::Format;
use corelog_schema::limits::TOTAL_BYTES;

const INVALID_SCHEMA_CODE: u32 = 42201;

#[derive(Args, Debug)]
pub(in crate::cli) struct SubmitArguments {
    /// For a topic's values, serializers use the subject TOPIC-value.
    #[arg(value_parser = subject_parser())]
    subject: String,
    /// The file with the schema, or - for stdin.
    file: PathBuf,
    /// The schema's format [default: by the file's extension, which is .avsc, .proto or .json]
    #[arg(long = "type", value_enum, value_name = "TYPE", ignore_case = true)]
    format: Option<FormatArgument>,
    /// A registered schema that this schema uses under NAME: an Avro type, an import path or a $ref. The version defaults to the latest.
    /// May be repeated.
    #[arg(long, value_name = "NAME=SUBJECT[@VERSION]", value_parser = parse_reference)]
    reference: Vec<ReferenceArgument>,
    /// Sort JSON keys and Protobuf fields, so that their order does not make a new version.
    #[arg(long)]
    normalize: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FormatArgument {
    Avro,
    Protobuf,
    Json,
}

#[derive(Clone, Debug)]
struct ReferenceArgument {
    name: String,
    subject: String,
    version: Option<i32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Registered,
    Compatible,
    Incompatible,
    Invalid,
}

/// The output of `--json`.
#[derive(Serialize)]
struct Report<'a> {
    subject: &'a str,
    result: Verdict,
    /// Why the schema is incompatible or invalid.
    messages: Vec<String>,
    #[serde(flatten)]
    registered: Option<Registered>,
}

#[derive(Deserialize, Serialize)]
struct Registered {
    id: i32,
    version: Option<i32>,
    guid: Option<String>,
}

#[derive(Deserialize)]
struct Compatibility {
    is_compatible: bool,
    #[serde(default)]
    messages: Vec<String>,
}

pub(super) fn register(arguments: &SubmitArguments) -> Result<Outcome, CliError> {
    let (mut registry, request) = arguments.request()?;
    let (subject, normalize) = (path_segment(&arguments.subject), arguments.normalize);
    let path = format!("/subjects/{subject}/versions?normalize={normalize}");
    let mut registered: Registered = match registry.call(Method::Post, &path, Some(&request)) {
        Ok(response) => parsed(response)?,
        Err(error) => return arguments.refused(error),
    };
    if registered.version.is_none() {
        registered.version = arguments.look_up(&mut registry, &request);
    }
    arguments.report(Verdict::Registered, Vec::new(), Some(registered))
}

pub(super) fn check(
    arguments: &SubmitArguments,
    version: Option<i32>,
) -> Result<Outcome, CliError> {
    let (mut registry, request) = arguments.request()?;
    let path = format!(
        "/compatibility/subjects/{}/versions{}?verbose=true&normalize={}",
        path_segment(&arguments.subject),
        version
            .map(|number| format!("/{number}"))
            .unwrap_or_default(),
        arguments.normalize
    );
    let answer: Compatibility = match registry.call(Method::Post, &path, Some(&request)) {
        Ok(response) => parsed(response)?,
        Err(error) => return arguments.refused(error),
    };
    // Report a schema that the subject already has as compatible, because registering it again succeeds without a compatibility check.
    if !answer.is_compatible
        && version.is_none()
        && arguments.look_up(&mut registry, &request).is_some()
    {
        return arguments.report(Verdict::Compatible, Vec::new(), None);
    }
    let verdict = if answer.is_compatible {
        Verdict::Compatible
    } else {
        Verdict::Incompatible
    };
    arguments.report(verdict, answer.messages, None)
}

impl SubmitArguments {
    /// The number of the subject's version that has this schema.
    fn look_up(&self, registry: &mut Registry, request: &Value) -> Option<i32> {
        let path = format!(
            "/subjects/{}?normalize={}",
            path_segment(&self.subject),
            self.normalize
        );
        let found = registry.call(Method::Post, &path, Some(request)).ok()?;
        parsed::<Version>(found).ok()?.version
    }

    fn request(&self) -> Result<(Registry, Value), CliError> {
        let text = read(&self.file).map_err(|error| {
            CliError::Input(format!("cannot read {}: {error}", self.file.display()))
        })?;
        let format = self.format(&text)?;
        let mut registry = self.common.open()?;
        let mut references = Vec::new();
        for ReferenceArgument {
            name,
            subject,
            version,
        } in &self.reference
        {
            let version = match version {
                Some(number) => Some(*number),
                None => parsed::<Version>(registry.get(&version_path(subject, None))?)?.version,
            };
            references.push(json!({"name": name, "subject": subject, "version": version}));
        }
        Ok((
            registry,
            json!({"schema": text, "schemaType": format, "references": references}),
        ))
    }

    fn format(&self, text: &str) -> Result<Format, CliError> {
        let extension = self
            .file
            .extension()
            .and_then(|extension| extension.to_str());
        // Detect Avro by `"type": "record"`, which no JSON Schema has. The extension is not enough, because Avro files are often named .json too.
        let is_record =
            || checked_json::value(text.as_bytes()).is_ok_and(|schema| schema["type"] == "record");
        match (self.format, extension) {
            (Some(FormatArgument::Avro), _) | (None, Some("avsc" | "avro")) => Ok(Format::Avro),
            (Some(FormatArgument::Protobuf), _) | (None, Some("proto")) => Ok(Format::Protobuf),
            (None, _) if is_record() => Ok(Format::Avro),
            (Some(FormatArgument::Json), _) | (None, Some("json")) => Ok(Format::Json),
            (None, _) => Err(CliError::Usage(
                "the file's name does not end in .avsc, .proto or .json, so pass --type".to_owned(),
            )),
        }
    }

    /// Handles an error from the registry. An incompatible, invalid or oversized schema is printed as the command's result. Other errors fail
    /// the command.
    fn refused(&self, error: CallError) -> Result<Outcome, CliError> {
        match error {
            CallError::Refused {
                status: 409,
                message,
                ..
            } => self.report(Verdict::Incompatible, vec![message], None),
            CallError::Refused {
                error_code: INVALID_SCHEMA_CODE,
                message,
                ..
            }
            | CallError::Refused {
                status: 413,
                message,
                ..
            } => self.report(Verdict::Invalid, vec![message], None),
            other => Err(other.into()),
        }
    }

    fn report(
        &self,
        result: Verdict,
        messages: Vec<String>,
        registered: Option<Registered>,
    ) -> Result<Outcome, CliError> {
        let summary = match (&registered, result) {
            (
                Some(Registered {
                    id,
                    version: Some(version),
                    ..
                }),
                _,
            ) => format!("version {version}, id {id}"),
            (Some(Registered { id, .. }), _) => format!("id {id}"),
            (None, Verdict::Incompatible) => "incompatible".to_owned(),
            (None, Verdict::Invalid) => "invalid".to_owned(),
            (None, _) => "compatible".to_owned(),
        };
        let heading = format!("{}: {summary}", printable(&self.subject));
        let lines: Vec<String> = [heading]
            .into_iter()
            .chain(messages.iter().map(|message| printable(message)))
            .collect();
        let report = Report {
            subject: &self.subject,
            result,
            messages,
            registered,
        };
        self.common.print(&report, &lines.join("\n  "))?;
        Ok(match result {
            Verdict::Registered | Verdict::Compatible => Outcome::Done,
            Verdict::Incompatible | Verdict::Invalid => Outcome::FoundFault,
        })
    }
}

/// Reads a schema from a file, or from stdin for `-`. `TOTAL_BYTES` is above the registry's own size limit, so that the registry is the one to
/// reject a schema that is slightly too large.
fn read(path: &Path) -> io::Result<String> {
    let source: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    source
        .take(TOTAL_BYTES.max as u64 + 1)
        .read_to_end(&mut bytes)?;
    TOTAL_BYTES.check(bytes.len()).map_err(io::Error::other)?;
    decode_text(&bytes, Latin1::Lines)
}

fn parse_reference(text: &str) -> Result<ReferenceArgument, String> {
    let named = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, target) = named.ok_or("expected NAME=SUBJECT or NAME=SUBJECT@VERSION")?;
    let (subject, version) = parse_subject_version(target)?;
    Ok(ReferenceArgument {
        name: name.to_owned(),
        subject,
        version,
    })
}
