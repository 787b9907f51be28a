//! A JSON tree that keeps the order of keys and the digits of numbers, which `serde_json::Value` does not.

use std::fmt::{self, Write};

use indexmap::IndexMap;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::error::SchemaError;
use crate::limits;

pub(crate) type Object = IndexMap<String, Json>;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    /// The number's text, exactly as it was written.
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Object),
}

impl Json {
    pub(crate) fn parse_schema(text: &str) -> Result<Self, SchemaError> {
        Self::parse(text.as_bytes(), SchemaError::invalid)
    }

    pub(crate) fn parse_record(bytes: &[u8]) -> Result<Self, SchemaError> {
        Self::parse(bytes, SchemaError::bad_record)
    }

    fn parse(bytes: &[u8], refuse: fn(String) -> SchemaError) -> Result<Self, SchemaError> {
        limits::NESTING_DEPTH.check(depth(bytes))?;
        let parsed = serde_json::from_slice(bytes).and_then(Self::from_raw);
        parsed.map_err(|error| refuse(format!("invalid JSON: {error}")))
    }

    fn from_raw(raw: &RawValue) -> serde_json::Result<Self> {
        let text = raw.get();
        Ok(match text.as_bytes().first() {
            Some(b'{') => {
                let mut object = Object::new();
                for (key, value) in serde_json::from_str::<IndexMap<String, &RawValue>>(text)? {
                    object.insert(key, Self::from_raw(value)?);
                }
                Self::Object(object)
            }
            Some(b'[') => {
                let items = serde_json::from_str::<Vec<&RawValue>>(text)?.into_iter();
                Self::Array(items.map(Self::from_raw).collect::<Result<_, _>>()?)
            }
            Some(b'"') => Self::String(serde_json::from_str(text)?),
            Some(b'n') => Self::Null,
            Some(b't') => Self::Bool(true),
            Some(b'f') => Self::Bool(false),
            _ => Self::Number(text.to_owned()),
        })
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn sort_keys(&mut self) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(Self::sort_keys),
            Self::Object(object) => {
                object.sort_keys();
                object.values_mut().for_each(Self::sort_keys);
            }
            _ => {}
        }
    }

    /// Converts to `serde_json`'s tree. A number that is not a 64-bit integer becomes the nearest finite `f64`.
    pub(crate) fn to_value(&self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Bool(value) => Value::Bool(*value),
            Self::Number(text) => (text.parse::<i64>().map(Value::from))
                .or_else(|_| text.parse::<u64>().map(Value::from))
                .unwrap_or_else(|_| {
                    let float = text.parse::<f64>().unwrap_or_default();
                    Value::from(float.clamp(f64::MIN, f64::MAX))
                }),
            Self::String(text) => Value::from(text.as_str()),
            Self::Array(items) => items.iter().map(Self::to_value).collect(),
            Self::Object(object) => (object.iter())
                .map(|(key, value)| (key.clone(), value.to_value()))
                .collect(),
        }
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

/// Prints compact JSON, without white space.
impl fmt::Display for Json {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index| if index == 0 { "" } else { "," };
        match self {
            Self::Null => out.write_str("null"),
            Self::Bool(value) => write!(out, "{value}"),
            Self::Number(text) => out.write_str(text),
            Self::String(text) => out.write_str(&quoted(text)),
            Self::Array(items) => {
                out.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(out, "{}{item}", comma(index))?;
                }
                out.write_char(']')
            }
            Self::Object(object) => {
                out.write_char('{')?;
                for (index, (key, value)) in object.iter().enumerate() {
                    write!(out, "{}{}:{value}", comma(index), quoted(key))?;
                }
                out.write_char('}')
            }
        }
    }
}

pub(crate) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("a string always serializes")
}

/// Replaces `//` and `/* */` comments by spaces, so that errors keep their positions. An unclosed comment stays.
pub(crate) fn without_comments(text: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    let (mut rest, mut is_in_string) = (text, false);
    while let Some(first) = rest.chars().next() {
        let comment_bytes = match rest.as_bytes() {
            [b'/', b'/', ..] if !is_in_string => rest.find('\n').unwrap_or(rest.len()),
            [b'/', b'*', ..] if !is_in_string => match rest[2..].find("*/") {
                Some(end) => end + 4,
                None => break,
            },
            [b'\\', b'"' | b'\\', ..] => {
                kept.push_str(&rest[..2]);
                rest = &rest[2..];
                continue;
            }
            _ => {
                is_in_string ^= first == '"';
                kept.push(first);
                rest = &rest[first.len_utf8()..];
                continue;
            }
        };
        let (comment, after) = rest.split_at(comment_bytes);
        kept.extend(
            comment
                .bytes()
                .map(|byte| if byte == b'\n' { '\n' } else { ' ' }),
        );
        rest = after;
    }
    kept + rest
}

/// The deepest nesting of objects and arrays, found without recursion.
fn depth(bytes: &[u8]) -> usize {
    let (mut depth, mut deepest) = (0_usize, 0);
    let (mut is_in_string, mut is_escaped) = (false, false);
    for &byte in bytes {
        if is_in_string {
            is_in_string = is_escaped || byte != b'"';
            is_escaped = !is_escaped && byte == b'\\';
            continue;
        }
        match byte {
            b'"' => is_in_string = true,
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}
