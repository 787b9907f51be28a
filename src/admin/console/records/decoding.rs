//! Decodes the keys and values of one page with the Schema Registry schemas whose ids they carry. The parsing happens in a child process.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::kept::{Field, KeptRecord};
use crate::viewer::Viewer;
use corelog_registry::{Reader, Registry};
use corelog_schema::framing::{self, Part, SchemaName};
use corelog_schema::{Body, Decoded, Format, Worker};

/// The time budget for decoding one page. After it, the fields of the remaining schemas are left undecoded.
const TIME_MAX: Duration = Duration::from_secs(1);

/// The JSON of a decoded key or value is truncated at this many times the encoded size, plus `JSON_EXTRA_BYTES`.
const JSON_GROWTH_MAX: usize = 8;
const JSON_EXTRA_BYTES: usize = 8 * 1024;

pub struct Decoder {
    registry: Arc<Registry>,
    /// The child process that decodes. It is separate from the registry's worker process, so that a slow record cannot delay schema
    /// registrations, and so that it has the console's low priority.
    worker: Worker,
}

#[derive(Debug)]
pub struct Decoding {
    pub schema: SchemaName,
    pub result: Outcome,
}

/// The error says why the field is not decoded.
type Outcome = Result<(Format, Decoded), String>;

/// The keys or values that use the same schema, each with its encoded bytes after the schema id.
type Group<'a> = Vec<(&'a mut Field, Vec<u8>)>;

impl Decoder {
    pub fn new(registry: Arc<Registry>) -> Self {
        Self {
            registry,
            worker: Worker::child_process(),
        }
    }

    /// Sets [`Field::decoding`] of each key and value that names a schema. The viewer must be allowed to see that schema.
    pub fn decode(&self, viewer: &Viewer, topic: &str, records: &mut [KeptRecord]) {
        let groups = groups(records);
        if groups.is_empty() {
            return;
        }
        let reader = self.registry.read_blocking(viewer);
        let started = Instant::now();
        for ((part, schema), group) in groups {
            let (fields, bodies): (Vec<_>, Vec<_>) = group.into_iter().unzip();
            let results = match &reader {
                Err(error) => Err(error.message.clone()),
                Ok(_) if started.elapsed() > TIME_MAX => {
                    Err("the page ran out of time; open the record alone".to_owned())
                }
                Ok(reader) => self.decode_group(reader, schema, &format!("{topic}-{part}"), bodies),
            };
            let mut results = results.map(Vec::into_iter);
            for field in fields {
                let result = match &mut results {
                    Ok(results) => results
                        .next()
                        .unwrap_or_else(|| Err("the result is missing".to_owned())),
                    Err(reason) => Err(reason.clone()),
                };
                // Do not show a decoded result for a truncated field: a prefix of a Protobuf message can parse as a valid, but wrong, message.
                let is_partial = results.is_ok() && field.bytes.len() < field.size_bytes;
                let result = if is_partial {
                    Err("only its start was read; open the record alone".to_owned())
                } else {
                    result
                };
                field.decoding = Some(Decoding { schema, result });
            }
        }
    }

    fn decode_group(
        &self,
        reader: &Reader,
        name: SchemaName,
        subject: &str,
        bodies: Vec<Vec<u8>>,
    ) -> Result<Vec<Outcome>, String> {
        let schema = reader
            .schema(name, Some(subject))
            .map_err(|error| error.message)?;
        let bodies = bodies.into_iter().map(|bytes| Body {
            json_bytes_max: JSON_GROWTH_MAX * bytes.len() + JSON_EXTRA_BYTES,
            bytes,
        });
        let results = self
            .worker
            .decode(&schema, bodies.collect())
            .map_err(|error| error.to_string())?;
        let results = results
            .into_iter()
            .map(|result| result.map_err(|error| error.to_string()));
        Ok(results
            .map(|result| result.map(|decoded| (schema.format, decoded)))
            .collect())
    }
}

fn groups(records: &mut [KeptRecord]) -> BTreeMap<(Part, SchemaName), Group<'_>> {
    let mut groups: BTreeMap<_, Group<'_>> = BTreeMap::new();
    for KeptRecord {
        key,
        value,
        headers,
        ..
    } in records
    {
        for (part, field) in [(Part::Key, key), (Part::Value, value)] {
            let header = headers
                .iter()
                .rfind(|(name, _)| name.bytes == part.header().as_bytes());
            let header = header.and_then(|(_, value)| Some(value.as_ref()?.bytes.as_slice()));
            if let Some(field) = field
                && let Some((schema, body)) = framing::split(&field.bytes, header)
                // Skip schema id 0. No schema has it, and a small big-endian 64-bit integer looks like a field with that id.
                && schema != SchemaName::Id(0)
            {
                groups
                    .entry((part, schema))
                    .or_default()
                    .push((field, body));
            }
        }
    }
    groups
}
