//! Turns JSON into Avro's binary encoding. It also validates the default values of fields, by trying to encode them.

use apache_avro::Schema as Type;
use apache_avro::schema::RecordSchema;

use super::{AvroSchema, decimal, fixed_size, type_name};
use crate::error::{SchemaError, shortened};
use crate::json::{Json, Object};
use crate::limits;

struct Encoding<'a> {
    schema: &'a AvroSchema,
    bytes: Vec<u8>,
    step_count: usize,
}

#[derive(Clone, Copy)]
struct Position {
    depth: usize,
    /// True inside a field's default value. There, a decimal is given as its bytes, and a record may have unknown fields.
    is_in_default: bool,
}

enum Failure {
    /// The JSON does not match the schema. `path` starts with the innermost field.
    Mismatch {
        path: Vec<String>,
        reason: String,
    },
    OverLimit(SchemaError),
}

pub(crate) fn encode(schema: &AvroSchema, json: &Json) -> Result<Vec<u8>, SchemaError> {
    // If the whole schema is `bytes`, Confluent's serializers write the bytes without a length prefix.
    if let (Type::Bytes, Some(bytes)) = (&schema.root, json.as_str().and_then(latin1)) {
        return Ok(bytes);
    }
    let mut encoding = Encoding::new(schema);
    let top = Position {
        depth: 0,
        is_in_default: false,
    };
    let encoded = encoding.value(&schema.root, json, top);
    encoded.map_err(|failure| failure.into_error(SchemaError::bad_record))?;
    Ok(encoding.bytes)
}

pub(super) fn check_defaults(schema: &AvroSchema) -> Result<(), SchemaError> {
    let mut definitions: Vec<_> = schema.definitions.values().collect();
    definitions.retain(|definition| !definition.is_imported);
    definitions.sort_by_key(|definition| definition.name.to_string());
    let mut encoding = Encoding::new(schema);
    for definition in definitions {
        let Type::Record(record) = &definition.body else {
            continue;
        };
        for (field, default) in record.fields.iter().zip(&definition.defaults) {
            let Some(default) = default else { continue };
            let refuse = |reason| {
                SchemaError::invalid(format!(
                    "the default of {}.{} is invalid: {reason}",
                    definition.name, field.name
                ))
            };
            let top = Position {
                depth: 0,
                is_in_default: true,
            };
            let encoded = encoding.value(&field.schema, default, top);
            encoded.map_err(|failure| failure.into_error(refuse))?;
            encoding.bytes.clear();
        }
    }
    Ok(())
}

impl<'a> Encoding<'a> {
    fn new(schema: &'a AvroSchema) -> Self {
        Self {
            schema,
            bytes: Vec::new(),
            step_count: 0,
        }
    }

    fn value(&mut self, of: &Type, json: &Json, at: Position) -> Result<(), Failure> {
        self.step_count += 1;
        (limits::ENCODING_STEPS.check(self.step_count))
            .and(limits::AVRO_VALUE_DEPTH.check(at.depth))
            .map_err(Failure::OverLimit)?;
        let inside = Position {
            depth: at.depth + 1,
            ..at
        };
        let schema = self.schema;
        match (schema.body(of), json) {
            (Type::Union(union), _) => self.union(union.variants(), json, inside),
            (Type::Record(record), Json::Object(object)) => {
                let defaults = schema
                    .definition(of)
                    .map_or(&[][..], |named| &named.defaults);
                self.record(record, defaults, object, inside)
            }
            (Type::Array(array), Json::Array(items)) => {
                self.block_start(items.len());
                for (index, item) in items.iter().enumerate() {
                    let encoded = self.value(&array.items, item, inside);
                    encoded.map_err(|failure| failure.inside(index))?;
                }
                self.long(0);
                Ok(())
            }
            (Type::Map(map), Json::Object(entries)) => {
                self.block_start(entries.len());
                for (key, value) in entries {
                    self.sized(key.as_bytes());
                    let encoded = self.value(&map.types, value, inside);
                    encoded.map_err(|failure| failure.inside(key))?;
                }
                self.long(0);
                Ok(())
            }
            (body, _) => (self.scalar(body, json, at))
                .ok_or_else(|| Failure::expected(&description(of, body), json)),
        }
    }

    /// Encodes a value that has no nested values. Returns `None` if `json` is not a value of the type `body`.
    fn scalar(&mut self, body: &Type, json: &Json, at: Position) -> Option<()> {
        match (body, json) {
            (Type::Null, Json::Null) => {}
            (Type::Boolean, Json::Bool(value)) => self.bytes.push(u8::from(*value)),
            (Type::Int, Json::Number(text)) => self.long(text.parse::<i32>().ok()?.into()),
            (Type::Long, Json::Number(text)) => self.long(text.parse().ok()?),
            (Type::Float, _) => {
                let number: f32 = float_text(json, at)?.parse().ok()?;
                (number.is_finite() || json.as_str().is_some())
                    .then(|| self.bytes.extend(number.to_le_bytes()))?;
            }
            (Type::Double, _) => {
                let number: f64 = float_text(json, at)?.parse().ok()?;
                (number.is_finite() || json.as_str().is_some())
                    .then(|| self.bytes.extend(number.to_le_bytes()))?;
            }
            (Type::String, Json::String(text)) => self.sized(text.as_bytes()),
            (Type::Enum(symbols), Json::String(text)) => {
                self.long(symbols.symbols.iter().position(|symbol| symbol == text)? as i64);
            }
            (Type::Decimal(of), Json::Number(text) | Json::String(text)) if !at.is_in_default => {
                let bytes =
                    decimal::from_text(text, of.precision.get(), of.scale, fixed_size(body))?;
                self.binary(body, &bytes)?;
            }
            // Do not check the size of a fixed or decimal default. Avro's Java library accepts any string, so many schemas have the wrong size.
            (Type::Fixed(_) | Type::Decimal(_), Json::String(text))
                if at.is_in_default && at.depth == 0 =>
            {
                latin1(text)?;
            }
            (Type::Bytes | Type::Fixed(_) | Type::Decimal(_), Json::String(text)) => {
                self.binary(body, &latin1(text)?)?
            }
            _ => return None,
        }
        Some(())
    }

    fn record(
        &mut self,
        record: &RecordSchema,
        defaults: &[Option<Json>],
        object: &Object,
        at: Position,
    ) -> Result<(), Failure> {
        let known_count = record
            .fields
            .iter()
            .filter(|field| object.contains_key(&field.name))
            .count();
        if known_count < object.len() && !at.is_in_default {
            let is_unknown = |key: &&String| record.fields.iter().all(|field| field.name != **key);
            let unknown = object.keys().find(is_unknown).map_or("", String::as_str);
            return Err(Failure::new(format!(
                "{} has no field \"{unknown}\"",
                record.name
            )));
        }
        for (field, default) in record.fields.iter().zip(defaults) {
            let encoded = match (object.get(&field.name), default) {
                (Some(value), _) => self.value(&field.schema, value, at),
                (None, Some(default)) => self.value(
                    &field.schema,
                    default,
                    Position {
                        is_in_default: true,
                        ..at
                    },
                ),
                (None, None) => Err(Failure::new(
                    "the field is missing, and has no default".to_owned(),
                )),
            };
            encoded.map_err(|failure| failure.inside(&field.name))?;
        }
        Ok(())
    }

    /// Encodes a union from a plain value, or from Avro's own form `{"type name": value}`. If both readings fit, the form that the
    /// decoder prints wins.
    fn union(&mut self, branches: &[Type], json: &Json, at: Position) -> Result<(), Failure> {
        let mut attempts: Vec<(usize, &Json)> =
            (0..branches.len()).map(|index| (index, json)).collect();
        if !at.is_in_default {
            // Try `double` and then `float` last, so that a number goes to the branch that keeps the most digits.
            attempts.sort_by_key(|(index, _)| match branches[*index] {
                Type::Double => 1,
                Type::Float => 2,
                _ => 0,
            });
        }
        if let Json::Object(object) = json
            && let (1, Some((name, value))) = (object.len(), object.first())
            && let Some(index) = branches.iter().position(|branch| type_name(branch) == name)
            && !at.is_in_default
        {
            if self.schema.is_ambiguous(branches) {
                attempts.insert(0, (index, value));
            } else {
                attempts.push((index, value));
            }
        }
        let start = self.bytes.len();
        let mut nearest = None;
        for (index, value) in attempts {
            self.long(index as i64);
            let Err(failure) = self.value(&branches[index], value, at) else {
                return Ok(());
            };
            self.bytes.truncate(start);
            let is_record = matches!(
                (self.schema.body(&branches[index]), value),
                (Type::Record(_), Json::Object(_))
            );
            match &failure {
                Failure::OverLimit(_) => return Err(failure),
                Failure::Mismatch { path, .. } if is_record || !path.is_empty() => {
                    if nearest
                        .as_ref()
                        .is_none_or(|(depth, _)| path.len() > *depth)
                    {
                        nearest = Some((path.len(), failure));
                    }
                }
                Failure::Mismatch { .. } => {}
            }
        }
        Err(nearest.map_or_else(
            || {
                let described = branches
                    .iter()
                    .map(|branch| description(branch, self.schema.body(branch)));
                Failure::expected(&described.collect::<Vec<_>>().join(" or "), json)
            },
            |(_, failure)| failure,
        ))
    }

    fn binary(&mut self, body: &Type, bytes: &[u8]) -> Option<()> {
        match fixed_size(body) {
            None => self.sized(bytes),
            Some(size_bytes) if size_bytes == bytes.len() => self.bytes.extend(bytes),
            Some(_) => return None,
        }
        Some(())
    }

    fn block_start(&mut self, item_count: usize) {
        if item_count > 0 {
            self.long(item_count as i64);
        }
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.long(bytes.len() as i64);
        self.bytes.extend(bytes);
    }

    fn long(&mut self, number: i64) {
        prost::encoding::encode_varint(((number << 1) ^ (number >> 63)) as u64, &mut self.bytes);
    }
}

impl Failure {
    fn new(reason: String) -> Self {
        Self::Mismatch {
            path: Vec::new(),
            reason,
        }
    }

    fn expected(what: &str, json: &Json) -> Self {
        let found = match json {
            Json::Array(_) => "an array".to_owned(),
            Json::Object(_) => "an object".to_owned(),
            scalar => shortened(scalar.to_string()),
        };
        Self::new(format!("expected {what}, found {found}"))
    }

    fn inside(mut self, segment: impl ToString) -> Self {
        if let Self::Mismatch { path, .. } = &mut self {
            path.push(segment.to_string());
        }
        self
    }

    fn into_error(self, refuse: impl Fn(String) -> SchemaError) -> SchemaError {
        match self {
            Self::OverLimit(error) => error,
            Self::Mismatch { path, reason } if path.is_empty() => refuse(reason),
            Self::Mismatch { mut path, reason } => {
                path.reverse();
                refuse(format!("at {}: {reason}", path.join(".")))
            }
        }
    }
}

fn description(of: &Type, body: &Type) -> String {
    match body {
        Type::Decimal(decimal) => format!(
            "a decimal with precision {} and scale {}",
            decimal.precision, decimal.scale
        ),
        Type::Fixed(fixed) => format!("a string of {} bytes", fixed.size),
        Type::Enum(_) => format!("a symbol of {}", type_name(of)),
        _ => type_name(of).to_owned(),
    }
}

fn float_text(json: &Json, at: Position) -> Option<&str> {
    match json {
        Json::Number(text) => Some(text),
        Json::String(text)
            if at.is_in_default || ["NaN", "Infinity", "-Infinity"].contains(&text.as_str()) =>
        {
            Some(text)
        }
        _ => None,
    }
}

/// Converts each character to one byte, as in Avro's JSON encoding. Returns `None` for a character above U+00FF.
fn latin1(text: &str) -> Option<Vec<u8>> {
    text.chars()
        .map(|letter| u8::try_from(letter).ok())
        .collect()
}
