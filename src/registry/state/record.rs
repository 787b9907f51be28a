//! The keys and values of `_schemas`, in Confluent's format. `README.md` lists them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::definition::{Definition, Guid, SchemaId};
use super::subject::{self, DEFAULT_CONTEXT, GLOBAL};
use corelog_base::checked_json;
use corelog_schema::{Format, Reference};

/// The subject of the NOOP record that keeps a context's highest id.
const HIGHEST_ID_SUBJECT: &str = "corelog.highest.id";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub key: Vec<u8>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Key {
    Schema { subject: String, version: i32 },
    Config { scope: String },
    Mode { scope: String },
    DeleteSubject { subject: String },
    ClearSubject { scope: String },
    HighestId { context: String },
}

#[derive(Deserialize)]
struct KeyFields {
    keytype: String,
    subject: Option<String>,
    version: Option<i32>,
}

impl Key {
    /// `None` for a key type that the registry skips.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Option<Self>, serde_json::Error> {
        let fields: KeyFields = serde_json::from_slice(bytes)?;
        let subject =
            subject::qualified(DEFAULT_CONTEXT, fields.subject.as_deref().unwrap_or(GLOBAL));
        Ok(Some(match fields.keytype.as_str() {
            "SCHEMA" => match fields.version {
                Some(version) if version > 0 && subject != GLOBAL => {
                    Self::Schema { subject, version }
                }
                _ => {
                    return Err(serde::de::Error::custom(
                        "the key lacks a subject or a version",
                    ));
                }
            },
            "CONFIG" => Self::Config { scope: subject },
            "MODE" => Self::Mode { scope: subject },
            "DELETE_SUBJECT" => Self::DeleteSubject { subject },
            "CLEAR_SUBJECT" => Self::ClearSubject { scope: subject },
            "NOOP" if subject::split(&subject).1 == HIGHEST_ID_SUBJECT => Self::HighestId {
                context: subject::context_of(&subject).to_owned(),
            },
            _ => return Ok(None),
        }))
    }

    /// Serializes the key. Compaction compares keys byte by byte, so the order of the fields is part of the format.
    pub(crate) fn spelling(&self) -> Vec<u8> {
        let plain = |keytype: &str, scope: &str| {
            let subject = json!(Some(scope).filter(|scope| *scope != GLOBAL));
            format!(r#"{{"keytype":"{keytype}","subject":{subject},"magic":0}}"#)
        };
        let text = match self {
            Self::Schema { subject, version } => {
                let subject = json!(subject);
                format!(
                    r#"{{"keytype":"SCHEMA","subject":{subject},"version":{version},"magic":1}}"#
                )
            }
            Self::Config { scope } => plain("CONFIG", scope),
            Self::Mode { scope } => plain("MODE", scope),
            Self::DeleteSubject { subject } => plain("DELETE_SUBJECT", subject),
            Self::ClearSubject { scope } => plain("CLEAR_SUBJECT", scope),
            Self::HighestId { context } => {
                plain("NOOP", &subject::qualified(context, HIGHEST_ID_SUBJECT))
            }
        };
        text.into_bytes()
    }

    pub(crate) fn with_value(&self, value: &impl Serialize) -> Record {
        Record {
            key: self.spelling(),
            value: Some(serde_json::to_vec(value).expect("all keys of maps are strings")),
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaValue {
    /// `subject` and `version` are written, but ignored when reading, because the record's key decides them.
    #[serde(skip_deserializing)]
    subject: String,
    #[serde(skip_deserializing)]
    version: i32,
    pub id: SchemaId,
    #[serde(skip_serializing_if = "Option::is_none")]
    md5: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<Format>,
    #[serde(skip_serializing_if = "Option::is_none")]
    references: Option<Vec<Reference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "checked_json::optional")]
    metadata: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "checked_json::optional")]
    rule_set: Option<Value>,
    schema: String,
    pub deleted: Option<bool>,
}

impl SchemaValue {
    pub(crate) fn record(
        (subject, version): (&str, i32),
        (id, guid): (SchemaId, Guid),
        definition: Definition,
        is_deleted: bool,
    ) -> Record {
        let value = Self {
            subject: subject.to_owned(),
            version,
            id,
            md5: Some(STANDARD.encode(guid)),
            schema_type: Some(definition.format).filter(|format| *format != Format::Avro),
            references: Some(definition.references).filter(|references| !references.is_empty()),
            metadata: definition.metadata,
            rule_set: definition.rule_set,
            schema: definition.text,
            deleted: Some(is_deleted),
        };
        let subject = subject.to_owned();
        Key::Schema { subject, version }.with_value(&value)
    }

    /// Returns the definition and its GUID. A stored GUID (`md5`) wins over a computed one, because produced records may already refer to it.
    pub(crate) fn into_definition(self) -> (Definition, Guid) {
        let definition = Definition {
            format: self.schema_type.unwrap_or_default(),
            references: self.references.unwrap_or_default(),
            metadata: self.metadata,
            rule_set: self.rule_set,
            text: self.schema,
        };
        let stored = self
            .md5
            .and_then(|md5| Guid::try_from(STANDARD.decode(md5).ok()?).ok());
        let guid = stored.unwrap_or_else(|| definition.guid());
        (definition, guid)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct IdValue {
    pub id: SchemaId,
}

#[derive(Deserialize)]
pub(crate) struct DeleteSubjectValue {
    pub version: i32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_spelled_as_confluent_spells_them() {
        for spelling in [
            r#"{"keytype":"SCHEMA","subject":"a\"/é","version":1,"magic":1}"#,
            r#"{"keytype":"CONFIG","subject":null,"magic":0}"#,
            r#"{"keytype":"MODE","subject":":.x:","magic":0}"#,
            r#"{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}"#,
            r#"{"keytype":"NOOP","subject":":.x:corelog.highest.id","magic":0}"#,
        ] {
            let key = Key::parse(spelling.as_bytes()).unwrap().unwrap();
            assert_eq!(key.spelling(), spelling.as_bytes());
        }
    }
}
