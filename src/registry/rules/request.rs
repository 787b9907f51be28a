//! The body of a registration, a look-up or a compatibility check.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::error::{ApiError, Code};
use crate::state::definition::{Definition, SchemaId};
use crate::state::subject;
use corelog_base::checked_json::Checked;
use corelog_schema::{Format, Reference, limits};

/// The size limit for a schema's metadata, and separately for its rules.
const ANNOTATION_BYTES_MAX: usize = 64 * 1024;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body<'a> {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    #[serde(borrow)]
    metadata: Option<&'a RawValue>,
    #[serde(borrow)]
    rule_set: Option<&'a RawValue>,
    id: Option<i32>,
    version: Option<i32>,
}

pub(super) struct Request {
    pub subject: String,
    /// The schema as it was sent. An empty text stands for the subject's latest schema.
    pub given: Definition,
    pub id: Option<SchemaId>,
    pub placement: Placement,
    pub normalize: bool,
    /// True if the client has sent a Protobuf descriptor, and does not count its map entry messages in message indexes.
    pub skips_map_entries: bool,
}

/// Which version of the subject must have the schema after a registration.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    Any,
    Latest,
    Number(i32),
}

impl Placement {
    pub(super) fn number(self) -> Option<i32> {
        match self {
            Self::Number(number) => Some(number),
            Self::Any | Self::Latest => None,
        }
    }
}

pub(super) fn invalid(reason: impl std::fmt::Display) -> ApiError {
    Code::InvalidSchema.with(format!("Invalid schema: {reason}"))
}

fn annotation(name: &str, raw: Option<&RawValue>) -> Result<Option<Value>, ApiError> {
    let Some(text) = raw.map(RawValue::get) else {
        return Ok(None);
    };
    if text.len() > ANNOTATION_BYTES_MAX {
        return Err(invalid(format!(
            "{name} is over the limit of {ANNOTATION_BYTES_MAX} bytes"
        )));
    }
    // Parse the value inside a list to test its depth: the `_schemas` record also adds one level of nesting, and must stay parsable.
    match serde_json::from_str::<[Checked; 1]>(&format!("[{text}]")) {
        Ok([Checked(value)]) if value.is_object() => Ok(Some(value)),
        Ok(_) => Err(invalid(format!("{name} is not an object"))),
        Err(error) => Err(invalid(format!("{name}: {error}"))),
    }
}

impl Request {
    pub(super) fn parse(subject: &str, body: &[u8], normalize: bool) -> Result<Self, ApiError> {
        subject::check(subject)?;
        let request: Body<'_> = serde_json::from_slice(body).map_err(|error| {
            let code = if error.is_data() {
                Code::InvalidSchema
            } else {
                Code::BadRequest
            };
            code.with(format!("Invalid request body: {error}"))
        })?;
        let format = match request.schema_type.as_deref() {
            None | Some("") => Format::Avro,
            Some(name) => Format::from_name(name)
                .ok_or_else(|| invalid("schemaType must be AVRO, JSON or PROTOBUF"))?,
        };
        let text = request.schema.filter(|text| !text.trim().is_empty());
        let references = request.references.unwrap_or_default();
        limits::REFERENCE_COUNT.check(references.len())?;
        let parsed = Self {
            subject: subject.to_owned(),
            // Some clients send 0 or -1 for an id that is not set, and 0 for a version.
            id: request.id.filter(|id| *id > 0).map(SchemaId),
            placement: match (request.version, &text) {
                (Some(number @ 1..), _) => Placement::Number(number),
                (Some(-1), _) | (_, None) => Placement::Latest,
                _ => Placement::Any,
            },
            given: Definition {
                format,
                references,
                metadata: annotation("metadata", request.metadata)?,
                rule_set: annotation("ruleSet", request.rule_set)?,
                text: text.unwrap_or_default(),
            },
            normalize,
            skips_map_entries: false,
        };
        if parsed.given.metadata.is_none() && parsed.given.rule_set.is_none() {
            parsed.check_text()?;
        }
        Ok(parsed)
    }

    pub(super) fn has_text(&self) -> bool {
        !self.given.text.is_empty()
    }

    pub(super) fn check_text(&self) -> Result<(), ApiError> {
        if self.has_text() {
            return Ok(());
        }
        Err(invalid("the field `schema` is missing or empty"))
    }

    /// Whether the text is a Protobuf descriptor in base64.
    pub(super) fn is_descriptor(&self) -> bool {
        self.given.format == Format::Protobuf && self.has_text() && !self.is_servable()
    }

    /// Whether the text can be stored and returned to clients as it is. False for JSON with comments, and for a Protobuf descriptor.
    pub(super) fn is_servable(&self) -> bool {
        match self.given.format {
            Format::Protobuf => self.given.text.contains(['{', '"', ';']),
            _ => serde_json::from_str::<IgnoredAny>(&self.given.text).is_ok(),
        }
    }

    pub(super) fn subject_of(&self, reference: &Reference) -> String {
        subject::qualified(subject::context_of(&self.subject), &reference.subject)
    }
}
