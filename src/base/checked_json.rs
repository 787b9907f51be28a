//! Parses free-form JSON that another program or a user has written.
//!
//! Never deserialize such input directly into `serde_json::Value`, not even as a field of another type. If an object's first key is
//! [`RESERVED_KEY`], `Value` parses that member's string as JSON with a fresh recursion limit, so a small input can overflow the stack.
//! This module rejects the key in any position, because serializing an object sorts its keys and could move it to the front.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

pub const RESERVED_KEY: &str = "$serde_json::private::RawValue";

/// A JSON value that has no `RESERVED_KEY` at any depth, so that its serialized form is safe to parse as `serde_json::Value`.
pub struct Checked(pub Value);

pub fn value(bytes: &[u8]) -> Result<Value, serde_json::Error> {
    serde_json::from_slice(bytes).map(|Checked(value)| value)
}

pub fn object(bytes: &[u8]) -> Result<Map<String, Value>, serde_json::Error> {
    match value(bytes)? {
        Value::Object(members) => Ok(members),
        _ => Err(Error::custom("expected a JSON object")),
    }
}

/// Deserializes an optional JSON field through `Checked`. Use it with `#[serde(deserialize_with = ...)]`.
pub fn optional<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Value>, D::Error> {
    Ok(Option::deserialize(input)?.map(|Checked(value)| value))
}

impl<'de> Deserialize<'de> for Checked {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_any(Builder).map(Self)
    }
}

struct Builder;

impl<'de> Visitor<'de> for Builder {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(Checked(item)) = input.next_element()? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut input: A) -> Result<Value, A::Error> {
        let mut members = Map::new();
        while let Some((key, Checked(member))) = input.next_entry::<String, Checked>()? {
            if key == RESERVED_KEY {
                return Err(Error::custom(format!("the key {key} is reserved")));
            }
            members.insert(key, member);
        }
        Ok(Value::Object(members))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_json_is_parsed_unchanged() {
        let text = br#"{"a": [null, true, -1, 2, 0.5, "\u00e9"], "b": {}}"#;
        let expected: Map<String, Value> = serde_json::from_slice(text).unwrap();
        assert_eq!(object(text).unwrap(), expected);
    }

    #[test]
    fn the_reserved_key_is_refused_in_any_position_and_spelling() {
        for text in [
            r#"{"a": [{"$serde_json::private::RawValue": "[1]"}]}"#,
            r#"{"a": {"b": 1, "\u0024serde_json::private::RawValue": "x"}}"#,
        ] {
            assert!(object(text.as_bytes()).is_err(), "{text}");
        }
    }
}
