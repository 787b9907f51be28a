//! Encodes JSON keys and values with a registered schema.

use clap::Args;

use super::input::InputRecord;
use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::CliError;
use crate::cli::registry::{Parts, Registry, RegistryFlag, parse_subject_version, version_path};
use corelog_registry::CallError;
use corelog_schema::Encoder;
use corelog_schema::framing::{Part, SchemaName};

type SubjectVersion = (String, Option<i32>);

#[derive(Args, Debug)]
pub(super) struct EncodeArguments {
    /// Read these parts as JSON, and encode them with the latest schema of TOPIC-key or TOPIC-value. The other schema flags imply it
    /// [default: value]
    #[arg(long, value_enum, value_name = "PARTS", require_equals = true, num_args = 0..=1, default_missing_value = "value")]
    encode: Option<Parts>,
    /// Encode values with the schema of this subject.
    #[arg(long, value_name = "SUBJECT[@VERSION]", value_parser = parse_subject_version)]
    value_schema: Option<SubjectVersion>,
    /// Encode keys with the schema of this subject.
    #[arg(long, value_name = "SUBJECT[@VERSION]", value_parser = parse_subject_version)]
    key_schema: Option<SubjectVersion>,
    /// The Protobuf message of the values [default: the schema's first message]
    #[arg(long, value_name = "NAME")]
    value_message: Option<String>,
    /// The Protobuf message of the keys [default: the schema's first message]
    #[arg(long, value_name = "NAME")]
    key_message: Option<String>,
    #[command(flatten)]
    registry: RegistryFlag,
}

/// The schema encoders for the key and the value. It is empty, and leaves records unchanged, if no schema flag was given.
#[derive(Default)]
pub(super) struct Encoding(Vec<PartEncoder>);

struct PartEncoder {
    part: Part,
    id: i32,
    encoder: Encoder,
}

impl EncodeArguments {
    fn of(&self, part: Part) -> (Option<&SubjectVersion>, Option<&str>) {
        match part {
            Part::Key => (self.key_schema.as_ref(), self.key_message.as_deref()),
            Part::Value => (self.value_schema.as_ref(), self.value_message.as_deref()),
        }
    }

    pub(super) fn open(
        &self,
        topic: &str,
        cluster: &ClusterArguments,
    ) -> Result<Encoding, CliError> {
        let is_chosen = |part: &Part| {
            self.encode.is_some_and(|parts| parts.includes(*part)) || self.of(*part) != (None, None)
        };
        let mut parts: Vec<Part> = [Part::Key, Part::Value]
            .into_iter()
            .filter(is_chosen)
            .collect();
        if parts.is_empty() {
            if !self.registry.is_given() {
                return Ok(Encoding::default());
            }
            parts.push(Part::Value);
        }
        let mut registry = self
            .registry
            .open(&cluster.security()?, cluster.timeout())?;
        let encoders = parts.into_iter().map(|part| {
            let (chosen, message) = self.of(part);
            let (subject, version) = chosen
                .cloned()
                .unwrap_or_else(|| (format!("{topic}-{part}"), None));
            PartEncoder::new(
                &mut registry,
                part,
                &version_path(&subject, version),
                message,
            )
            .map_err(|error| {
                CliError::Input(format!(
                    "cannot encode {part}s with the subject {subject}: {error}"
                ))
            })
        });
        Ok(Encoding(encoders.collect::<Result<_, _>>()?))
    }
}

impl PartEncoder {
    fn new(
        registry: &mut Registry,
        part: Part,
        path: &str,
        message: Option<&str>,
    ) -> Result<Self, CliError> {
        let version = registry.get(path)?;
        let id = version["id"].as_i64().and_then(|id| i32::try_from(id).ok());
        Ok(Self {
            part,
            id: id
                .ok_or_else(|| CliError::Input("the registry's response has no id".to_owned()))?,
            encoder: Encoder::new(&registry.resolve(&version)?, message)
                .map_err(CallError::from)?,
        })
    }
}

impl Encoding {
    pub(super) fn parts(&self) -> Vec<Part> {
        self.0.iter().map(|encoder| encoder.part).collect()
    }

    /// Encodes the record's JSON key or value with its schema. A null key or value stays null. The caller prefixes an error message with "line N".
    pub(super) fn apply(&self, record: &mut InputRecord) -> Result<(), String> {
        for PartEncoder { part, id, encoder } in &self.0 {
            // Remove the schema id header. In a record copied from another topic, it would still name the original schema.
            record
                .headers
                .retain(|(name, _)| name != part.header().as_bytes());
            let field = if *part == Part::Key {
                &mut record.key
            } else {
                &mut record.value
            };
            let Some(json) = field else { continue };
            let body = encoder.encode(json).map_err(|error| {
                format!("has a {part} that does not match schema {id}: {error}")
            })?;
            *field = Some([SchemaName::Id(*id).prefix(), body].concat().into());
        }
        Ok(())
    }
}
