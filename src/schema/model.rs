//! A schema as plain text, with the texts of everything that it refers to.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::SchemaError;
use crate::limits::{self, Limit};
use crate::protobuf::MAPS_HAVE_NO_INDEX;

/// The language of a schema. Serializes as the REST API's `schemaType`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    #[default]
    Avro,
    Json,
    Protobuf,
}

impl Format {
    pub const ALL: [Self; 3] = [Self::Avro, Self::Json, Self::Protobuf];

    /// The REST API's `schemaType`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    /// The format with this `schemaType`, in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        let mut formats = Self::ALL.into_iter();
        formats.find(|format| format.name().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for Format {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// A registered schema that another schema uses, as in the REST API and in `_schemas`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// The name that the referring schema uses: an Avro type name, a Protobuf import path or a `$ref` URL.
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// A schema whose references have not been followed yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    pub text: String,
    pub references: Vec<Reference>,
}

/// The schema text that a [`Reference`] resolves to.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Import {
    pub name: String,
    pub text: String,
}

/// Everything that is needed to parse a schema. Nothing in it has been validated.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Schema {
    pub format: Format,
    pub text: String,
    /// The direct and indirect references, in dependency order: each comes after those that it uses.
    pub imports: Vec<Import>,
}

impl Schema {
    /// A schema without references.
    pub fn new(format: Format, text: impl Into<String>) -> Self {
        Self {
            format,
            text: text.into(),
            imports: Vec::new(),
        }
    }

    /// Follows the references of `source` with `look_up`, within the [`limits`]. It parses nothing, so it is safe in the broker.
    /// If several references have the same name, the schema's own reference wins, and otherwise the first. That rule also ends cycles.
    pub fn resolve<E: From<SchemaError>>(
        format: Format,
        source: Source,
        mut look_up: impl FnMut(&Reference) -> Result<Source, E>,
    ) -> Result<Self, E> {
        let mut schema = Self::new(format, source.text);
        schema.check_size()?;
        let own = &source.references;
        let mut look_up_own_first = |reference: &Reference| {
            look_up(
                own.iter()
                    .find(|own| own.name == reference.name)
                    .unwrap_or(reference),
            )
        };
        schema.import(own, 1, &mut Vec::new(), &mut look_up_own_first)?;
        Ok(schema)
    }

    fn import<E: From<SchemaError>>(
        &mut self,
        references: &[Reference],
        depth: usize,
        seen_names: &mut Vec<String>,
        look_up: &mut impl FnMut(&Reference) -> Result<Source, E>,
    ) -> Result<(), E> {
        limits::REFERENCE_COUNT.check(references.len())?;
        for reference in references {
            if seen_names.contains(&reference.name) {
                continue;
            }
            seen_names.push(reference.name.clone());
            limits::REFERENCE_COUNT.check(seen_names.len())?;
            limits::REFERENCE_DEPTH.check(depth)?;
            let source = look_up(reference)?;
            self.import(&source.references, depth + 1, seen_names, look_up)?;
            self.imports.push(Import {
                name: reference.name.clone(),
                text: source.text,
            });
            self.check_size()?;
        }
        Ok(())
    }

    /// The bytes of the text and of all imports.
    pub fn size_bytes(&self) -> usize {
        let imports = self.imports.iter();
        let import_bytes: usize = imports
            .map(|import| import.name.len() + import.text.len())
            .sum();
        self.text.len() + import_bytes
    }

    pub(crate) fn check_size(&self) -> Result<(), SchemaError> {
        let sizes: [(Limit, usize); 3] = [
            (limits::SCHEMA_BYTES, self.text.len()),
            (limits::REFERENCE_COUNT, self.imports.len()),
            (limits::TOTAL_BYTES, self.size_bytes()),
        ];
        sizes
            .into_iter()
            .try_for_each(|(limit, size)| limit.check(size))
    }
}

/// A schema's text as it would be stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Printed {
    /// Equal schemas get the same text.
    pub text: String,
    /// Describes a rule that the schema breaks, but that other registries do not enforce. The schema is still usable, so only a new one is refused.
    pub flaw: Option<String>,
}

impl Printed {
    /// `checked` is the result of the rules that only a new schema must meet.
    pub(crate) fn new(text: String, checked: Result<(), SchemaError>) -> Result<Self, SchemaError> {
        let flaw = match checked {
            Ok(()) => None,
            Err(SchemaError::Invalid(reason)) => Some(reason),
            Err(error) => return Err(error),
        };
        Ok(Self { text, flaw })
    }
}

/// Whether a schema is normalized, and at whose request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Normalization {
    Off,
    /// Because of the registry's `normalize` config. The producer does not know of it, so Protobuf message indexes stay as they are.
    ByRegistry,
    /// Because of the request's `?normalize=true`. A producer that sends Protobuf text this way does not count map entries in its message indexes.
    ByClient,
}

/// The data that is compared to decide whether two schemas are the same.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub printed: Printed,
    /// The value of `content()`, or `None` if that equals the printed text.
    pub(crate) content: Option<String>,
    /// The index of each nested Protobuf message in its parent. Records name their message type by these indexes.
    pub message_indexes: Vec<usize>,
    /// The Protobuf text has a `map<>` before a nested message, and does not say whether its producers count map entries in their message indexes.
    pub has_unknown_indexes: bool,
    /// The message indexes of the descriptor that the registry returns, if they differ from `message_indexes`.
    pub(crate) descriptor_indexes: Option<Vec<usize>>,
}

impl Identity {
    /// A text for comparing schemas, without the differences that clients introduce: Avro references are inlined, and Protobuf's maps, oneofs and
    /// nested messages have a fixed form and order.
    pub fn content(&self) -> &str {
        self.content.as_ref().unwrap_or(&self.printed.text)
    }

    /// Whether `stored` equals the printed text, in the form of this release or of release 0.2.0, which lacks the last line `MAPS_HAVE_NO_INDEX`.
    pub fn is_printed_as(&self, stored: &str) -> bool {
        let (text, stored) = (&self.printed.text, stored.trim());
        stored == text.trim() || stored == text.trim_end_matches(MAPS_HAVE_NO_INDEX).trim()
    }

    /// The message indexes that `?format=serialized` and the command-line tools use if this schema is a stored one.
    pub fn descriptor_indexes(&self) -> &[usize] {
        self.descriptor_indexes
            .as_ref()
            .unwrap_or(&self.message_indexes)
    }

    /// Whether a message's index in the descriptor could name a different message in the text. That takes a later message in the same parent.
    pub fn can_confuse_messages(&self) -> bool {
        let mut pairs = self
            .message_indexes
            .windows(2)
            .zip(self.descriptor_indexes());
        pairs
            .any(|(in_text, in_descriptor)| in_text[0] != *in_descriptor && in_text[1] > in_text[0])
    }
}

impl From<Printed> for Identity {
    fn from(printed: Printed) -> Self {
        Self {
            printed,
            content: None,
            message_indexes: Vec::new(),
            has_unknown_indexes: false,
            descriptor_indexes: None,
        }
    }
}

/// Which schema must be able to read the other's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// The new schema reads the old schema's data.
    Backward,
    /// The old schema reads the new schema's data.
    Forward,
    Full,
}

/// The REST API's `compatibilityPolicy`. Only JSON Schema is affected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Policy {
    #[default]
    Strict,
    /// Also permits adding a property to an open object and removing one from a closed object.
    Lenient,
}
