//! `corelog schema`: works with the subjects of a schema registry, over its REST API.
//!
//! Owns: the subcommands, their output and their exit codes.
//! Must never know: the syntax of a schema. The registry validates and compares.
//! Runs on: the main thread.
//! After a crash: nothing here survives.

mod change;
mod show;
mod submit;

use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde::Serialize;

use super::exit::{CliError, Outcome};
use super::registry::{Registry, RegistryFlag};
use super::time::parse_timeout;
use super::{print, to_json};
use change::{CompatibilityArguments, DeleteArguments};
use corelog_client::security::SecurityArguments;
use show::{ListArguments, ShowArguments};
use submit::SubmitArguments;

#[derive(Debug, Subcommand)]
pub(super) enum SchemaCommand {
    /// List the subjects, or the versions of one subject.
    List(ListArguments),
    /// Print a schema.
    Show(ShowArguments),
    /// Register a schema as the next version of a subject, unless the subject has it already.
    Register(SubmitArguments),
    /// Check whether a schema is valid and could be registered, and change nothing.
    Check {
        /// Compare only with this version [default: the versions that the subject's compatibility level requires]
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(1..))]
        version: Option<i32>,
        #[command(flatten)]
        schema: SubmitArguments,
    },
    /// Delete a subject or one of its versions. Records stay readable unless you pass --permanent.
    Delete(DeleteArguments),
    /// Show or change the compatibility level of a subject, or the default of all subjects.
    Compatibility(CompatibilityArguments),
}

/// The flags of every subcommand.
#[derive(Args, Debug)]
struct Common {
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    registry: RegistryFlag,
    /// How long to wait for the registry, such as 500ms or 1m.
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout, default_value = "20s")]
    timeout: Duration,
    #[command(flatten)]
    security: SecurityArguments,
}

pub(super) fn run(command: SchemaCommand) -> Result<Outcome, CliError> {
    match command {
        SchemaCommand::List(arguments) => show::list(&arguments),
        SchemaCommand::Show(arguments) => show::show(&arguments),
        SchemaCommand::Register(schema) => submit::register(&schema),
        SchemaCommand::Check { version, schema } => submit::check(&schema, version),
        SchemaCommand::Delete(arguments) => change::delete(&arguments),
        SchemaCommand::Compatibility(arguments) => change::compatibility(&arguments),
    }
}

impl Common {
    fn open(&self) -> Result<Registry, CliError> {
        self.registry.open_with_flags(&self.security, self.timeout)
    }

    fn print(&self, document: &impl Serialize, text: &str) -> Result<Outcome, CliError> {
        if self.json {
            print(&to_json(document))?;
        } else if !text.is_empty() {
            print(text)?;
        }
        Ok(Outcome::Done)
    }
}

/// Rejects an empty subject name, which would turn the URL path into a different route of the REST API.
fn subject_parser() -> NonEmptyStringValueParser {
    NonEmptyStringValueParser::new()
}

/// Reads a response of the registry.
fn parsed<T: serde::de::DeserializeOwned>(response: serde_json::Value) -> Result<T, CliError> {
    serde_json::from_value(response).map_err(|error| {
        CliError::Input(format!(
            "the schema registry's response is malformed: {error}"
        ))
    })
}
