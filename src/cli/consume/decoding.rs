//! Decodes record keys and values with the schema from the schema registry that their prefix or a record header identifies.

use std::collections::HashMap;

use clap::Args;

use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::CliError;
use crate::cli::print_notice;
use crate::cli::registry::{Parts, Registry, RegistryFlag};
use corelog_base::record::records::Record;
use corelog_client::metadata::TopicPartition;
use corelog_registry::CallError;
use corelog_schema::Decoder;
use corelog_schema::framing::{self, Part, SchemaName};

/// The most entries in the decoder cache, which is emptied at this limit. The cache needs a bound because binary records without a schema can
/// seem to start with any schema id.
const CACHED_SCHEMAS_MAX: usize = 1_000;

#[derive(Args, Debug)]
pub(super) struct DecodeArguments {
    /// Print Avro, Protobuf and JSON Schema records as JSON; --registry implies it [default: values, and the keys that name a known schema]
    #[arg(long, value_enum, value_name = "PARTS", require_equals = true)]
    decode: Option<Option<Parts>>,
    #[command(flatten)]
    registry: RegistryFlag,
}

pub(super) struct Decoding {
    registry: Registry,
    /// The parts of a record that `--decode` names. With `None`, values must have a schema, and keys are decoded only if they have one.
    parts: Option<Parts>,
    /// The cached decoders by subject and schema. The subject is part of the key because a schema id is unique only within its subject's context.
    decoders: HashMap<(String, SchemaName), Result<Decoder, Failure>>,
    failure_count: u64,
}

pub(super) struct Decoded {
    pub(super) schema: SchemaName,
    pub(super) json: String,
}

#[derive(Clone)]
enum Failure {
    /// The bytes name no schema, or one that the registry does not know. They may be plain data that was never encoded with a schema.
    NoSchema(String),
    Undecodable(String),
}

impl DecodeArguments {
    pub(super) fn open(&self, cluster: &ClusterArguments) -> Result<Option<Decoding>, CliError> {
        if self.decode.is_none() && !self.registry.is_given() {
            return Ok(None);
        }
        Ok(Some(Decoding {
            registry: self
                .registry
                .open(&cluster.security()?, cluster.timeout())?,
            parts: self.decode.flatten(),
            decoders: HashMap::new(),
            failure_count: 0,
        }))
    }
}

impl Decoding {
    pub(super) fn failure_count(&self) -> u64 {
        self.failure_count
    }

    /// Decodes a record's key or value to JSON. Returns `None` if it must be printed as it is: it is null, is not to be decoded, or failed to
    /// decode, which is reported on stderr. Returns an error if the schema registry cannot be used.
    pub(super) fn decode(
        &mut self,
        at: &TopicPartition,
        record: &Record<'_>,
        part: Part,
    ) -> Result<Option<Decoded>, CliError> {
        let bytes = if part == Part::Key {
            record.key
        } else {
            record.value
        };
        let Some(bytes) = bytes.filter(|_| self.parts.is_none_or(|parts| parts.includes(part)))
        else {
            return Ok(None);
        };
        let headers = record
            .headers
            .iter()
            .filter(|(name, _)| *name == part.header().as_bytes());
        let result = match framing::split(bytes, headers.last().and_then(|(_, value)| value)) {
            None => Err(Failure::NoSchema(
                "it does not start with a schema id, and no header names its schema".to_owned(),
            )),
            Some((schema, body)) => match self.decoder(format!("{}-{part}", at.topic), schema)? {
                Err(failure) => Err(failure.clone()),
                Ok(decoder) => match decoder.decode(&body) {
                    Ok(json) => Ok(Decoded { schema, json }),
                    Err(error) => Err(Failure::Undecodable(format!(
                        "it does not match schema {schema}: {error}"
                    ))),
                },
            },
        };
        match result {
            Ok(decoded) => return Ok(Some(decoded)),
            Err(Failure::NoSchema(_)) if part == Part::Key && self.parts.is_none() => {}
            Err(Failure::NoSchema(reason) | Failure::Undecodable(reason)) => {
                self.failure_count += 1;
                print_notice(&format!(
                    "cannot decode the {part} at offset {} of {at}: {reason}",
                    record.offset
                ));
            }
        }
        Ok(None)
    }

    fn decoder(
        &mut self,
        subject: String,
        name: SchemaName,
    ) -> Result<&Result<Decoder, Failure>, CliError> {
        let key = (subject, name);
        if !self.decoders.contains_key(&key) {
            let unusable =
                |error| Failure::Undecodable(format!("schema {name} cannot be used: {error}"));
            let decoder = match self.registry.schema(name, &key.0) {
                Ok(schema) => Decoder::new(&schema).map_err(unusable),
                Err(CallError::Schema(error)) => Err(unusable(error)),
                Err(CallError::Refused {
                    status: 400 | 404 | 422,
                    message,
                    ..
                }) => Err(Failure::NoSchema(message)),
                Err(error) => {
                    return Err(CliError::Input(format!(
                        "cannot get schema {name}: {error}"
                    )));
                }
            };
            if self.decoders.len() >= CACHED_SCHEMAS_MAX {
                self.decoders.clear();
            }
            self.decoders.insert(key.clone(), decoder);
        }
        Ok(&self.decoders[&key])
    }
}
