//! Turns an input line into a record: either as text, or as the JSON that `corelog consume --json` prints.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::ValueEnum;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::encoding::Encoding;
use super::lines::LineFormat;
use crate::cli::print_notice;
use corelog_base::checked_json;
use corelog_base::model::TimestampMs;
use corelog_schema::framing::Part;

/// The fields that `corelog consume --json` prints. `topic`, `offset` and `timestamp_type` are ignored, because the destination topic sets them.
const FIELDS: [&str; 8] = [
    "topic",
    "partition",
    "offset",
    "timestamp_ms",
    "timestamp_type",
    "key",
    "value",
    "headers",
];

/// A warning about unknown or missing JSON fields lists at most this many, and only counts the rest.
const FIELDS_NAMED_MAX: usize = 8;
const SENT_AS_TEXT: &str = "so each whole line is sent as a value without a key";
const CHOICE: &str =
    "add --input-format json; to send whole lines without this warning, add --input-format text";

pub(super) type Header = (Vec<u8>, Option<Vec<u8>>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct InputRecord<'line> {
    pub(super) partition: Option<i32>,
    /// `None` means the current time.
    pub(super) timestamp: Option<TimestampMs>,
    pub(super) key: Option<Cow<'line, [u8]>>,
    pub(super) value: Option<Cow<'line, [u8]>>,
    pub(super) headers: Vec<Header>,
}

impl InputRecord<'_> {
    pub(super) fn payload_bytes(&self) -> usize {
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers = self.headers.iter();
        let header_bytes: usize = headers
            .map(|(name, value)| name.len() + length(value.as_deref()))
            .sum();
        length(self.key.as_deref()) + length(self.value.as_deref()) + header_bytes
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum InputFormat {
    Text,
    Json,
}

pub(super) struct Parser {
    /// `None` until the format is detected from the first line. With `--json`, lines are sent as values by default, and values are often JSON
    /// themselves. So only a line with exactly the fields of `corelog consume --json` selects the JSON format.
    format: Option<InputFormat>,
    /// True if the text format was selected because the first line was blank, and only blank lines have followed so far.
    follows_blank_start: bool,
    text: LineFormat,
    encoding: Encoding,
}

impl Parser {
    pub(super) fn new(format: Option<InputFormat>, text: LineFormat) -> Self {
        Self {
            format,
            follows_blank_start: false,
            text,
            encoding: Encoding::default(),
        }
    }

    pub(super) fn with_encoding(self, encoding: Encoding) -> Self {
        Self { encoding, ..self }
    }

    fn format_at(&mut self, line: &[u8]) -> InputFormat {
        let is_blank = line.trim_ascii().is_empty();
        if self.follows_blank_start && !is_blank {
            self.follows_blank_start = false;
            if detect(line) != (InputFormat::Text, None) {
                print_notice(&format!(
                    "warning: line 1 is blank, {SENT_AS_TEXT}; to send records, {CHOICE}"
                ));
            }
        }
        *self.format.get_or_insert_with(|| {
            self.follows_blank_start = is_blank;
            let (format, warning) = detect(line);
            if let Some(warning) = warning {
                print_notice(&format!("warning: {warning}"));
            }
            format
        })
    }

    /// Parses one line into a record. Returns `None` for a blank line between JSON records. The caller prefixes an error message with "line N".
    pub(super) fn parse<'line>(
        &mut self,
        line: &'line [u8],
    ) -> Result<Option<InputRecord<'line>>, String> {
        let parts = self.encoding.parts();
        let is_blank = line.trim_ascii().is_empty();
        // Skip a blank line if values are encoded with a schema. It is not valid JSON, so it cannot be meant as a value.
        if is_blank && parts.contains(&Part::Value) && self.text.null_marker.as_deref() != Some("")
        {
            return Ok(None);
        }
        let unwrapped = if parts.is_empty() || self.format == Some(InputFormat::Text) {
            None
        } else {
            Unwrapped::of(line, &parts)
        };
        let envelope = unwrapped
            .as_ref()
            .map_or(line, |unwrapped| &unwrapped.envelope);
        let mut record = match self.format_at(envelope) {
            InputFormat::Json if is_blank => return Ok(None),
            InputFormat::Json => {
                let mut record = parse_json(envelope)
                    .map_err(|reason| format!("is not a JSON record: {reason}"))?;
                unwrapped.map_or(Ok(()), |unwrapped| unwrapped.fill(&mut record))?;
                record
            }
            InputFormat::Text => {
                let (key, value) = self.text.split(line)?;
                InputRecord {
                    key: key.map(Cow::Borrowed),
                    value: value.map(Cow::Borrowed),
                    ..InputRecord::default()
                }
            }
        };
        self.encoding.apply(&mut record)?;
        Ok(Some(record))
    }
}

/// A JSON record as `corelog consume --json --decode` prints it, split into the key and value to encode with a schema (`taken`) and the rest.
struct Unwrapped {
    /// The record's JSON, with null in place of the `taken` key or value, and without the schema id fields.
    envelope: Vec<u8>,
    taken: Vec<(Part, Vec<u8>)>,
    /// A key or value that `--decode` turned into JSON, but that the flags do not encode again. That is an error, because it would be sent as text.
    forgotten: Option<Part>,
}

impl Unwrapped {
    fn of(line: &[u8], parts: &[Part]) -> Option<Self> {
        let mut fields: BTreeMap<String, &RawValue> = serde_json::from_slice(line).ok()?;
        let (mut taken, mut forgotten) = (Vec::new(), None);
        for part in [Part::Key, Part::Value] {
            let was_decoded = fields
                .remove(&format!("{part}_schema_id"))
                .is_some_and(|id| id.get() != "null");
            let Some(field) = fields.get_mut(&part.to_string()) else {
                continue;
            };
            if was_decoded || parts.contains(&part) {
                let json = std::mem::replace(field, RawValue::NULL).get();
                // If the field was decoded with a schema, JSON null is a value of that schema and must be encoded. Only a plain null stays null
                // (a tombstone).
                taken.extend(
                    (was_decoded || json != "null").then(|| (part, json.as_bytes().to_vec())),
                );
                forgotten = forgotten.or((!parts.contains(&part)).then_some(part));
            }
        }
        Some(Self {
            envelope: serde_json::to_vec(&fields).ok()?,
            taken,
            forgotten,
        })
    }

    fn fill(self, record: &mut InputRecord) -> Result<(), String> {
        if let Some(part) = self.forgotten {
            return Err(format!("has a decoded {part}; add --encode=both"));
        }
        for (part, json) in self.taken {
            match part {
                Part::Key => record.key = Some(json.into()),
                Part::Value => record.value = Some(json.into()),
            }
        }
        Ok(())
    }
}

/// Detects the input format from one line. Also returns a warning if the line resembles a JSON record but is treated as text.
fn detect(line: &[u8]) -> (InputFormat, Option<String>) {
    let Ok(fields) = checked_json::object(line) else {
        return (InputFormat::Text, None);
    };
    let (known, unknown): (Vec<&str>, Vec<&str>) =
        (fields.keys().map(String::as_str)).partition(|name| FIELDS.contains(name));
    let warning = if known.is_empty() {
        None
    } else if !unknown.is_empty() {
        let (noun, pronoun) = if unknown.len() == 1 {
            ("field", "it")
        } else {
            ("fields", "them")
        };
        Some(format!(
            "line 1 has the unknown {noun} {}, {SENT_AS_TEXT}; to send records, remove {pronoun} and {CHOICE}",
            quoted(&unknown)
        ))
    } else if known.len() < FIELDS.len() {
        let mut missing = FIELDS.to_vec();
        missing.retain(|name| !known.contains(name));
        Some(format!(
            "line 1 lacks {}, {SENT_AS_TEXT}; to send records, {CHOICE}",
            quoted(&missing)
        ))
    } else {
        return (InputFormat::Json, None);
    };
    (InputFormat::Text, warning)
}

fn quoted(names: &[&str]) -> String {
    let shown = names.iter().take(FIELDS_NAMED_MAX);
    let mut text = Vec::from_iter(shown.map(|name| format!("{name:?}"))).join(", ");
    if names.len() > FIELDS_NAMED_MAX {
        text += &format!(" and {} more", names.len() - FIELDS_NAMED_MAX);
    }
    text
}

/// Parses an object that has only known fields.
fn object(line: &[u8]) -> Result<Map<String, Value>, String> {
    let fields = match checked_json::value(line) {
        Ok(Value::Object(fields)) => fields,
        Ok(_) => return Err("expected an object".to_owned()),
        Err(error) => return Err(format!("invalid JSON at column {}", error.column())),
    };
    match fields.keys().find(|name| !FIELDS.contains(&name.as_str())) {
        Some(name) => Err(format!(
            "unknown field {name:?}; the fields are {}",
            FIELDS.join(", ")
        )),
        None => Ok(fields),
    }
}

fn parse_json(line: &[u8]) -> Result<InputRecord<'static>, String> {
    let mut fields = object(line)?;
    // Require the field, so that a line that omits it by mistake does not become a tombstone.
    if !fields.contains_key("value") {
        return Err("\"value\" is missing; write null for a tombstone".to_owned());
    }
    let mut take = |name: &str| fields.remove(name).unwrap_or_default();
    let headers = match take("headers") {
        Value::Null => Vec::new(),
        Value::Array(headers) => headers,
        _ => return Err("\"headers\" must be an array".to_owned()),
    };
    let partition = integer("partition", &take("partition"), 0, i32::MAX.into())?;
    Ok(InputRecord {
        partition: partition.map(|index| index as i32),
        // -1 is Kafka's value for a record without a timestamp.
        timestamp: integer("timestamp_ms", &take("timestamp_ms"), -1, i64::MAX)?.map(TimestampMs),
        key: bytes("key", take("key"))?.map(Cow::Owned),
        value: bytes("value", take("value"))?.map(Cow::Owned),
        headers: headers.into_iter().map(header).collect::<Result<_, _>>()?,
    })
}

fn integer(field: &str, value: &Value, min: i64, max: i64) -> Result<Option<i64>, String> {
    match value.as_i64() {
        Some(number) if (min..=max).contains(&number) => Ok(Some(number)),
        None if value.is_null() => Ok(None),
        _ => Err(format!(
            "\"{field}\" must be an integer from {min} to {max}"
        )),
    }
}

fn bytes(field: &str, value: Value) -> Result<Option<Vec<u8>>, String> {
    let encoded = match value {
        Value::Null => return Ok(None),
        Value::String(text) => return Ok(Some(text.into_bytes())),
        Value::Object(ref fields) if fields.len() == 1 => value["base64"].as_str(),
        _ => None,
    };
    let encoded = encoded
        .ok_or_else(|| format!("\"{field}\" must be a string, null or {{\"base64\": \"...\"}}"))?;
    let decoded = BASE64_STANDARD.decode(encoded);
    decoded
        .map(Some)
        .map_err(|error| format!("\"{field}\" has invalid base64: {error}"))
}

fn header(header: Value) -> Result<Header, String> {
    let malformed = || "a header must be an object with \"name\" and \"value\"".to_owned();
    let Value::Object(mut fields) = header else {
        return Err(malformed());
    };
    match (fields.remove("name"), fields.remove("value")) {
        (Some(name), Some(value)) if fields.is_empty() => Ok((
            bytes("name", name)?.ok_or_else(malformed)?,
            bytes("value", value)?,
        )),
        _ => Err(malformed()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONSUMED: &str = r#"{"topic":"t","partition":2,"offset":9,"timestamp_ms":5,"timestamp_type":"CreateTime",
        "key":{"base64":"/wA="},"value":null,"headers":[{"name":"h","value":""}]}"#;

    #[test]
    fn only_the_output_of_consume_selects_the_json_format() {
        let first =
            |line: &'static str| Parser::new(None, LineFormat::default()).parse(line.as_bytes());
        let expected = InputRecord {
            partition: Some(2),
            timestamp: Some(TimestampMs(5)),
            key: Some(vec![0xff, 0].into()),
            value: None,
            headers: vec![(b"h".to_vec(), Some(Vec::new()))],
        };
        assert_eq!(first(CONSUMED), Ok(Some(expected)));
        for text in ["plain", "", r#"{"key":"k","value":"v"}"#, r#"{"id":1}"#] {
            assert_eq!(
                first(text).unwrap().unwrap().value,
                Some(text.as_bytes().into())
            );
        }
    }

    #[test]
    fn a_record_inside_a_string_is_not_parsed() {
        let line = serde_json::json!({checked_json::RESERVED_KEY: CONSUMED}).to_string();
        assert_eq!(detect(line.as_bytes()).0, InputFormat::Text);
        assert!(parse_json(line.as_bytes()).is_err());
    }

    #[test]
    fn a_first_line_that_resembles_a_record_gets_a_warning_with_the_field_and_the_flags() {
        let with_note = CONSUMED.replacen('{', r#"{"note":"x","#, 1);
        for (line, expected) in [
            (with_note.as_str(), r#"unknown field "note""#),
            (r#"{"key":"k","vaule":"v","a":1}"#, r#""vaule""#),
            (r#"{"key":"k","value":"v"}"#, r#"lacks "topic""#),
        ] {
            let (format, warning) = detect(line.as_bytes());
            let warning = warning.unwrap();
            assert_eq!(format, InputFormat::Text);
            assert!(
                warning.contains(expected) && warning.contains(CHOICE),
                "{warning}"
            );
        }
        for line in [CONSUMED, "plain", "[1]", r#"{"id":1}"#] {
            assert_eq!(detect(line.as_bytes()).1, None, "{line}");
        }
    }

    #[test]
    fn a_malformed_record_is_refused_with_the_field_at_fault() {
        let cases = [
            ("{", "invalid JSON"),
            ("[]", "expected an object"),
            (r#"{"key":"k"}"#, "\"value\" is missing"),
            (r#"{"value":"v","kye":"k"}"#, "\"kye\""),
            (r#"{"value":1}"#, "\"value\" must be"),
            (r#"{"value":{"id":"x"}}"#, "\"value\" must be"),
            (r#"{"value":{"base64":"!"}}"#, "invalid base64"),
            (r#"{"value":"","partition":-1}"#, "\"partition\""),
            (r#"{"value":"","partition":2147483648}"#, "\"partition\""),
            (r#"{"value":"","timestamp_ms":1.5}"#, "\"timestamp_ms\""),
            (r#"{"value":"","headers":{}}"#, "\"headers\""),
            (
                r#"{"value":"","headers":[{"name":null,"value":""}]}"#,
                "a header",
            ),
        ];
        for (line, expected) in cases {
            let error = parse_json(line.as_bytes()).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
