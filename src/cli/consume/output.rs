//! Prints consumed records as text or JSON.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::{Value, json};

use corelog_base::record::TimestampType;
use corelog_base::record::records::Record;
use corelog_client::metadata::TopicPartition;

use super::super::escape::printable_json;
use super::super::exit::CliError;
use super::decoding::{Decoded, Decoding};
use super::format::{FieldStyle, RecordFormat};
use corelog_schema::framing::{Part, SchemaName};

/// How records are printed.
pub(super) enum Format {
    Json,
    Text {
        format: RecordFormat,
        /// The text to print for a null key, value or header.
        null: String,
    },
}

/// Prints records to a buffered stdout.
pub(super) struct Output {
    out: BufWriter<Stdout>,
    is_terminal: bool,
    format: Format,
    decoding: Option<Decoding>,
    error: Option<io::Error>,
    registry_error: Option<CliError>,
}

impl Output {
    pub(super) fn new(format: Format, decoding: Option<Decoding>) -> Self {
        Self {
            out: BufWriter::new(io::stdout()),
            is_terminal: io::stdout().is_terminal(),
            format,
            decoding,
            error: None,
            registry_error: None,
        }
    }

    /// Returns false if the caller should stop consuming. `flush` then returns the reason.
    pub(super) fn write(
        &mut self,
        at: &TopicPartition,
        record: &Record<'_>,
        timestamp_type: TimestampType,
    ) -> bool {
        if self.registry_error.is_some() {
            return false;
        }
        let decoded = match self.decode(at, record) {
            Ok(decoded) => decoded,
            Err(error) => {
                self.registry_error = Some(error);
                return false;
            }
        };
        let written = match &self.format {
            Format::Text { format, null } => {
                let [key, value] = decoded
                    .each_ref()
                    .map(|part| part.as_ref().map(|part| part.json.as_bytes()));
                let shown = Record {
                    key: key.or(record.key),
                    value: value.or(record.value),
                    ..*record
                };
                let style = FieldStyle {
                    null,
                    is_terminal: self.is_terminal,
                };
                format.write(style, &mut self.out, at, &shown)
            }
            Format::Json => {
                let document = document(at, record, timestamp_type);
                let json = match self.decoding {
                    Some(_) => with_decoded(document, decoded),
                    None => document.to_string(),
                };
                let json = if self.is_terminal {
                    printable_json(&json)
                } else {
                    json
                };
                writeln!(self.out, "{json}")
            }
        };
        self.error = written.err();
        self.error.is_none()
    }

    /// Decodes the record's key and value with their schemas, and returns them in that order. `None` marks a part that is not decoded.
    fn decode(
        &mut self,
        at: &TopicPartition,
        record: &Record<'_>,
    ) -> Result<[Option<Decoded>; 2], CliError> {
        let Some(decoding) = &mut self.decoding else {
            return Ok([None, None]);
        };
        Ok([
            decoding.decode(at, record, Part::Key)?,
            decoding.decode(at, record, Part::Value)?,
        ])
    }

    pub(super) fn undecodable_count(&self) -> u64 {
        self.decoding.as_ref().map_or(0, Decoding::failure_count)
    }

    /// Whether stdout is a pipe that its reader has closed.
    pub(super) fn is_abandoned(&self) -> bool {
        let mut stdout = [PollFd::new(self.out.get_ref(), PollFlags::empty())];
        let at_once = Timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        // poll(2) reports POLLERR for a pipe without a reader, even if no events are requested.
        poll(&mut stdout, Some(&at_once)).is_ok_and(|ready| ready > 0)
            && stdout[0].revents().contains(PollFlags::ERR)
    }

    /// Flushes stdout. Returns false if the reader has closed the pipe.
    pub(super) fn flush(&mut self) -> Result<bool, CliError> {
        let flushed = match self.error.take() {
            Some(error) => Err(error),
            None => self.out.flush(),
        };
        match flushed {
            Ok(()) => self.registry_error.take().map_or(Ok(true), Err),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
            Err(error) => Err(CliError::Output(error)),
        }
    }
}

fn document(at: &TopicPartition, record: &Record<'_>, timestamp_type: TimestampType) -> Value {
    let headers: Vec<Value> = record
        .headers
        .iter()
        .map(|(name, value)| json!({"name": text(Some(name)), "value": text(value)}))
        .collect();
    json!({
        "topic": at.topic,
        "partition": at.partition,
        "offset": record.offset.0,
        "timestamp_ms": record.timestamp.0,
        "timestamp_type": match timestamp_type {
            TimestampType::CreateTime => "CreateTime",
            TimestampType::LogAppendTime => "LogAppendTime",
        },
        "key": text(record.key),
        "value": text(record.value),
        "headers": headers,
    })
}

/// Serializes a record's JSON `document` with its decoded key and value. They are inserted as text rather than parsed again, which keeps the
/// order of their fields and the digits of their numbers.
fn with_decoded(document: Value, decoded: [Option<Decoded>; 2]) -> String {
    let fields = document.as_object().into_iter().flatten();
    let mut fields: BTreeMap<String, String> = fields
        .map(|(name, value)| (name.clone(), value.to_string()))
        .collect();
    for (part, decoded) in [Part::Key, Part::Value].into_iter().zip(decoded) {
        let id = match decoded.as_ref().map(|decoded| decoded.schema) {
            None => Value::Null,
            Some(SchemaName::Id(id)) => id.into(),
            Some(guid) => guid.to_string().into(),
        };
        fields.insert(format!("{part}_schema_id"), id.to_string());
        fields.extend(decoded.map(|decoded| (part.to_string(), decoded.json)));
    }
    let fields: Vec<String> = fields
        .iter()
        .map(|(name, json)| format!("\"{name}\":{json}"))
        .collect();
    format!("{{{}}}", fields.join(","))
}

/// Converts bytes to a JSON string. Invalid UTF-8 becomes an object with the bytes in base64, so that it cannot be mistaken for text.
fn text(bytes: Option<&[u8]>) -> Value {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => Value::Null,
        Some((_, Ok(text))) => Value::from(text),
        Some((bytes, Err(_))) => json!({"base64": BASE64_STANDARD.encode(bytes)}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::TimestampMs;
    use corelog_base::record::DecompressionLimits;
    use corelog_base::record::encode::BatchBuilder;
    use corelog_base::record::records::RecordReader;

    #[test]
    fn json_output_distinguishes_null_text_and_bytes() {
        let headers = [("h", None)];
        let batch = BatchBuilder::new()
            .record_with_headers(TimestampMs(5), None, Some(&[0xff, 0]), &headers)
            .build();
        let mut reader = RecordReader::new(&batch, DecompressionLimits::up_to(1024)).unwrap();
        let record = reader.next_record().unwrap().unwrap();
        let at = TopicPartition::new("t", 1);
        let expected = json!({
            "topic": "t", "partition": 1, "offset": 0,
            "timestamp_ms": 5, "timestamp_type": "CreateTime",
            "key": null, "value": {"base64": "/wA="},
            "headers": [{"name": "h", "value": null}],
        });
        assert_eq!(document(&at, &record, TimestampType::CreateTime), expected);
    }
}
