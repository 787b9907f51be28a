//! The definition that a schema id refers to: the schema's text, references, metadata and rules.

use std::hash::BuildHasher;

use md5::{Digest, Md5};
use rustc_hash::FxBuildHasher;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use corelog_schema::{Format, Reference};

pub(crate) type Guid = [u8; 16];

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct SchemaId(pub i32);

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Definition {
    #[serde(rename = "schemaType")]
    pub format: Format,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    #[serde(rename = "ruleSet", skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
    #[serde(rename = "schema")]
    pub text: String,
}

impl Definition {
    pub(crate) fn guid(&self) -> Guid {
        let mut md5 = Md5::new();
        md5.update(self.text.as_bytes());
        for reference in &self.references {
            md5.update(reference.name.as_bytes());
            md5.update(reference.subject.as_bytes());
            md5.update(reference.version.to_be_bytes());
        }
        for annotation in [&self.metadata, &self.rule_set] {
            if let Some(mut essence) = annotation.as_ref().and_then(essence) {
                essence.sort_all_objects();
                md5.update(essence.to_string().as_bytes());
            }
        }
        md5.finalize().into()
    }

    pub(crate) fn property(&self, name: &str) -> Option<String> {
        scalar_text(self.metadata.as_ref()?.get("properties")?.get(name)?)
    }
}

/// Returns a string, number or boolean as text. Java clients convert in the same way where they expect a string.
pub(crate) fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// The value without the members that are null, false or empty, which some clients send and others leave out.
pub(crate) fn essence(value: &Value) -> Option<Value> {
    match value {
        Value::Null | Value::Bool(false) => None,
        Value::Array(items) => {
            let items: Vec<_> = items.iter().filter_map(essence).collect();
            (!items.is_empty()).then_some(Value::Array(items))
        }
        Value::Object(members) => {
            let members = (members.iter())
                .filter_map(|(name, member)| Some((name.clone(), essence(member)?)));
            Some(members.collect::<serde_json::Map<_, _>>())
                .filter(|members| !members.is_empty())
                .map(Value::Object)
        }
        other => Some(other.clone()),
    }
}

/// A hash of the set of words in a schema. It ignores layout, order, comments and the keywords that printers add or drop, so texts that two
/// registries printed for one schema almost always have the same sketch. Different schemas may share one too.
pub(crate) fn sketch(format: Format, text: &str) -> u32 {
    let (bytes, mut at, mut is_in_string) = (text.as_bytes(), 0, false);
    let mut words = Vec::with_capacity(64);
    while let Some(&first) = bytes.get(at) {
        if IS_LETTER[usize::from(first)] {
            let hash;
            (hash, at) = word_at(bytes, at);
            if !OPTIONAL_WORDS.contains(&hash) {
                words.push(hash);
            }
            continue;
        }
        at += match first {
            b'\\' if bytes.get(at + 1) == Some(&b'u') => 6,
            b'\\' => 2,
            b'/' if format == Format::Protobuf && !is_in_string => match &bytes[at..] {
                rest @ [_, b'/', ..] => length_before(rest, b"\n"),
                rest @ [_, b'*', ..] => length_before(rest, b"*/").max(1),
                _ => 1,
            },
            _ => {
                is_in_string ^= first == b'"';
                1
            }
        };
    }
    words.sort_unstable();
    words.dedup();
    FxBuildHasher.hash_one(&words) as u32
}

/// Whether a byte can be part of a word. This is a table for speed, because loading `_schemas` checks every byte of every schema.
static IS_LETTER: [bool; 256] = {
    let (mut table, mut byte) = ([false; 256], 0_u8);
    while byte.is_ascii() {
        table[byte as usize] = byte.is_ascii_alphanumeric() || byte == b'_';
        byte += 1;
    }
    table
};

const OPTIONAL_WORDS: [u64; 9] = [
    word_at(b"type", 0).0,
    word_at(b"name", 0).0,
    word_at(b"namespace", 0).0,
    word_at(b"order", 0).0,
    word_at(b"ascending", 0).0,
    word_at(b"aliases", 0).0,
    word_at(b"syntax", 0).0,
    word_at(b"proto2", 0).0,
    word_at(b"0", 0).0,
];

/// The hash of the word that starts at `at`, and the position after it.
const fn word_at(bytes: &[u8], mut at: usize) -> (u64, usize) {
    let mut hash = 0_u64;
    while at < bytes.len() && IS_LETTER[bytes[at] as usize] {
        hash = hash.wrapping_mul(131).wrapping_add(bytes[at] as u64);
        at += 1;
    }
    (hash, at)
}

fn length_before(bytes: &[u8], end: &[u8]) -> usize {
    let found = bytes.windows(end.len()).position(|window| window == end);
    found.unwrap_or(bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sketch_ignores_how_a_schema_is_printed() {
        for (format, one, other) in [
            (Format::Avro, r#"{"type": "string"}"#, r#""string""#),
            (
                Format::Avro,
                r#"{"name":"a.B","doc":"é","size":1}"#,
                r#"{"size": 1, "doc": "\u00e9", "namespace": "a", "name": "B"}"#,
            ),
            (
                Format::Protobuf,
                "package p; /* x */ message A { A a = 1; } // y",
                "package p;\nmessage A {\n  .p.A a = 1;\n}\n",
            ),
        ] {
            assert_eq!(sketch(format, one), sketch(format, other), "{one}");
            assert_ne!(sketch(format, one), sketch(format, &format!("more {one}")));
        }
    }

    #[test]
    fn the_guid_of_a_plain_schema_is_the_md5_of_its_text() {
        let definition = Definition {
            text: "abc".into(),
            metadata: Some(serde_json::json!({"tags": {}, "sensitive": null})),
            ..Definition::default()
        };
        assert_eq!(
            u128::from_be_bytes(definition.guid()),
            0x900150983cd24fb0d6963f7d28e17f72
        );
    }
}
