//! Turns Avro's binary encoding into JSON text. Nothing is allocated for a length that the record merely claims.

use std::fmt::{Debug, Write};

use apache_avro::Schema as Type;

use super::{AvroSchema, decimal, fixed_size, type_name};
use crate::error::SchemaError;
use crate::json::quoted;
use crate::limits;

struct Decoding<'a> {
    schema: &'a AvroSchema,
    rest: &'a [u8],
    json: String,
    /// The fields that enclose the current value.
    path: Vec<&'a str>,
}

pub(crate) fn decode(schema: &AvroSchema, body: &[u8]) -> Result<String, SchemaError> {
    // If the whole schema is `bytes`, Confluent's serializers write the bytes without a length prefix.
    if matches!(schema.root, Type::Bytes) {
        return Ok(quoted_bytes(body));
    }
    let mut decoding = Decoding {
        schema,
        rest: body,
        json: String::new(),
        path: Vec::new(),
    };
    decoding.value(&schema.root, 0)?;
    if !decoding.rest.is_empty() {
        return Err(decoding.error("bytes remain after the end of the value"));
    }
    Ok(decoding.json)
}

impl<'a> Decoding<'a> {
    fn value(&mut self, of: &'a Type, depth: usize) -> Result<(), SchemaError> {
        limits::AVRO_VALUE_DEPTH.check(depth)?;
        limits::RECORD_JSON_BYTES.check(self.json.len())?;
        let schema = self.schema;
        match schema.body(of) {
            Type::Record(record) => {
                self.json.push('{');
                for field in &record.fields {
                    self.separate();
                    // A field's name needs no escapes.
                    self.json.extend(["\"", &field.name, "\":"]);
                    self.path.push(&field.name);
                    self.value(&field.schema, depth + 1)?;
                    self.path.pop();
                }
                self.json.push('}');
            }
            Type::Array(array) => {
                self.json.push('[');
                self.blocks(|this| this.value(&array.items, depth + 1))?;
                self.json.push(']');
            }
            Type::Map(map) => {
                self.json.push('{');
                self.blocks(|this| {
                    this.scalar(&Type::String)?;
                    this.json.push(':');
                    this.value(&map.types, depth + 1)
                })?;
                self.json.push('}');
            }
            Type::Union(union) => {
                let branch = self.choice(union.variants(), "union branch")?;
                let could_be_string = self.is_at_non_finite(branch)
                    && union
                        .variants()
                        .iter()
                        .any(|other| schema.is_string_in_json(other));
                if matches!(branch, Type::Null)
                    || !(could_be_string || schema.is_ambiguous(union.variants()))
                {
                    return self.value(branch, depth + 1);
                }
                self.json.extend(["{\"", type_name(branch), "\":"]);
                self.value(branch, depth + 1)?;
                self.json.push('}');
            }
            scalar => self.scalar(scalar)?,
        }
        Ok(())
    }

    /// Whether the next value is NaN or infinite, which is a string in JSON.
    fn is_at_non_finite(&self, of: &Type) -> bool {
        match of {
            Type::Float => self
                .rest
                .first_chunk()
                .is_some_and(|bytes| !f32::from_le_bytes(*bytes).is_finite()),
            Type::Double => self
                .rest
                .first_chunk()
                .is_some_and(|bytes| !f64::from_le_bytes(*bytes).is_finite()),
            _ => false,
        }
    }

    fn scalar(&mut self, body: &Type) -> Result<(), SchemaError> {
        let text = match body {
            Type::Null => {
                self.json.push_str("null");
                return Ok(());
            }
            Type::Boolean => match self.array()? {
                [0] => false.to_string(),
                [1] => true.to_string(),
                _ => return Err(self.error("a boolean is neither 0 nor 1")),
            },
            Type::Int => match i32::try_from(self.long()?) {
                Ok(number) => number.to_string(),
                Err(_) => return Err(self.error("an int has more than 32 bits")),
            },
            Type::Long => self.long()?.to_string(),
            Type::Float => float_text(f32::from_le_bytes(self.array()?)),
            Type::Double => float_text(f64::from_le_bytes(self.array()?)),
            Type::Enum(symbols) => quoted(self.choice::<String>(&symbols.symbols, "enum symbol")?),
            Type::String => match str::from_utf8(self.bytes(body)?) {
                Ok(text) => quoted(text),
                Err(_) => return Err(self.error("a string is not UTF-8")),
            },
            Type::Decimal(of) => match decimal::to_text(self.bytes(body)?, of.scale) {
                Some(text) => quoted(&text),
                None => return Err(self.error("a decimal exceeds its precision")),
            },
            _ => quoted_bytes(self.bytes(body)?),
        };
        self.json.push_str(&text);
        Ok(())
    }

    /// Decodes the blocks of an array or a map, and calls `item` for each item.
    fn blocks(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<(), SchemaError>,
    ) -> Result<(), SchemaError> {
        loop {
            let count = self.long()?;
            if count == 0 {
                return Ok(());
            }
            if count < 0 {
                let _block_bytes = self.long()?;
            }
            // Reject an excessive count before the loop: each item adds at least two bytes of JSON, a digit and a comma.
            let count = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
            limits::RECORD_JSON_BYTES.check(count.saturating_mul(2))?;
            for _ in 0..count {
                self.separate();
                item(self)?;
            }
        }
    }

    fn separate(&mut self) {
        if !self.json.ends_with(['{', '[']) {
            self.json.push(',');
        }
    }

    fn choice<'b, T>(&mut self, choices: &'b [T], what: &str) -> Result<&'b T, SchemaError> {
        let index = self.long()?;
        let chosen = usize::try_from(index)
            .ok()
            .and_then(|index| choices.get(index));
        chosen.ok_or_else(|| self.error(&format!("there is no {what} {index}")))
    }

    fn long(&mut self) -> Result<i64, SchemaError> {
        match prost::encoding::decode_varint(&mut self.rest) {
            Ok(zigzag) => Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64)),
            Err(_) => Err(self.error("a number is incomplete or too long")),
        }
    }

    fn bytes(&mut self, body: &Type) -> Result<&'a [u8], SchemaError> {
        let size_bytes = match fixed_size(body) {
            Some(size_bytes) => size_bytes,
            None => {
                usize::try_from(self.long()?).map_err(|_| self.error("a length is negative"))?
            }
        };
        self.take(size_bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], SchemaError> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    fn take(&mut self, size_bytes: usize) -> Result<&'a [u8], SchemaError> {
        let taken = self.rest.split_off(..size_bytes);
        taken.ok_or_else(|| self.error("the record ends too early"))
    }

    fn error(&self, reason: &str) -> SchemaError {
        if self.path.is_empty() {
            return SchemaError::bad_record(reason);
        }
        SchemaError::bad_record(format!("at {}: {reason}", self.path.join(".")))
    }
}

fn float_text<T: Debug + Copy + Into<f64>>(number: T) -> String {
    match number.into() {
        f64::INFINITY => quoted("Infinity"),
        f64::NEG_INFINITY => quoted("-Infinity"),
        wide if wide.is_nan() => quoted("NaN"),
        _ => format!("{number:?}"),
    }
}

/// Formats bytes as a JSON string with one character for each byte, as in Avro's JSON encoding.
fn quoted_bytes(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for &byte in bytes {
        if matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\') {
            text.push(char::from(byte));
        } else {
            let _infallible = write!(text, "\\u{byte:04x}");
        }
    }
    text + "\""
}
