//! Reads a YAML file of settings. An unknown key is an error, because an ignored typo would measure something that the author did not intend.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;

use corelog_base::config::properties_entries;
use serde_norway::{Mapping, Value};

use crate::input::spelling::{did_you_mean, nearest};
use crate::input::text_file;

/// An error in a settings file. The message names the file and the key.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("{file}: {source}")]
    Read { file: String, source: io::Error },
    #[error("{file}: not a YAML mapping of settings: {reason}")]
    Syntax { file: String, reason: String },
    #[error("{file}: unknown key '{key}'{}", did_you_mean(*.suggestion))]
    UnknownKey {
        file: String,
        key: String,
        suggestion: Option<&'static str>,
    },
    #[error("{file}: {key} must be {expected}, not '{got}'")]
    Value {
        file: String,
        key: String,
        expected: &'static str,
        got: String,
    },
    #[error("{file}: {key} is missing")]
    Missing { file: String, key: &'static str },
    #[error("{file}: {key} {reason}")]
    NotSupported {
        file: String,
        key: String,
        reason: String,
    },
}

pub struct SettingsFile {
    file: String,
    entries: BTreeMap<String, Value>,
}

impl SettingsFile {
    pub fn read(path: &Path, known: &[&'static str]) -> Result<Self, FileError> {
        Self::read_any_keys(path)?.with_keys(known)
    }

    /// Reads the file without rejecting unknown keys, for a caller that looks at one key before it calls `with_keys`.
    pub fn read_any_keys(path: &Path) -> Result<Self, FileError> {
        let file = path.display().to_string();
        match text_file::read(path) {
            Ok(text) => Self::parse_any_keys(file, &text),
            Err(source) => Err(FileError::Read { file, source }),
        }
    }

    #[cfg(test)]
    pub fn parse(file: String, text: &str, known: &[&'static str]) -> Result<Self, FileError> {
        Self::parse_any_keys(file, text)?.with_keys(known)
    }

    pub fn parse_any_keys(file: String, text: &str) -> Result<Self, FileError> {
        let syntax = |reason: String| FileError::Syntax {
            file: file.clone(),
            reason,
        };
        // Parse into `Mapping`, which rejects duplicate keys. A standard library map would silently keep the last.
        let mapping: Mapping =
            serde_norway::from_str(text).map_err(|error| syntax(error.to_string()))?;
        Self::of_mapping(file, mapping)
    }

    fn of_mapping(file: String, mapping: Mapping) -> Result<Self, FileError> {
        let syntax = |reason: String| FileError::Syntax {
            file: file.clone(),
            reason,
        };
        let entries = mapping
            .into_iter()
            .map(|(key, value)| match key {
                Value::String(key) => Ok((key, value)),
                key => Err(syntax(format!("{} is not a valid key", shown(&key)))),
            })
            .collect::<Result<BTreeMap<_, _>, _>>()?;
        Ok(Self { file, entries })
    }

    /// Rejects every key that is not in `known`.
    pub fn with_keys(self, known: &[&'static str]) -> Result<Self, FileError> {
        match self
            .entries
            .keys()
            .find(|key| !known.contains(&key.as_str()))
        {
            Some(key) => Err(FileError::UnknownKey {
                suggestion: nearest(key, known.iter().copied()),
                key: key.clone(),
                file: self.file,
            }),
            None => Ok(self),
        }
    }

    pub fn file(&self) -> &str {
        &self.file
    }

    /// Converts a key's value with `read`. A key without a value counts as absent.
    fn get<T>(
        &self,
        key: &str,
        expected: &'static str,
        read: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<Option<T>, FileError> {
        match self.entries.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => read(value).map(Some).ok_or_else(|| FileError::Value {
                file: self.file.clone(),
                key: key.to_owned(),
                expected,
                got: shown(value),
            }),
        }
    }

    pub fn text(&self, key: &str) -> Result<Option<String>, FileError> {
        self.get(key, "a string", scalar)
    }

    pub fn count(&self, key: &str) -> Result<Option<u32>, FileError> {
        self.get(key, "a whole number", count)
    }

    /// A mapping from names to whole numbers.
    pub fn counts(&self, key: &str) -> Result<Vec<(String, u32)>, FileError> {
        let mapping = self.get(key, "a mapping", |value| value.as_mapping().cloned())?;
        let entry = |(name, value): (Value, Value)| match count(&value) {
            Some(count) => Ok((shown(&name), count)),
            None => Err(FileError::Value {
                file: self.file.clone(),
                key: format!("{key}: {}", shown(&name)),
                expected: "a whole number",
                got: shown(&value),
            }),
        };
        mapping.into_iter().flatten().map(entry).collect()
    }

    /// Whether the file sets `key`. A key without a value counts as absent.
    pub fn has(&self, key: &str) -> bool {
        self.entries.get(key).is_some_and(|value| !value.is_null())
    }

    /// Reads a non-negative number.
    pub fn number(&self, key: &str) -> Result<Option<f64>, FileError> {
        self.get(key, "a number", number)
    }

    pub fn number_within(
        &self,
        key: &str,
        range: RangeInclusive<f64>,
        expected: &'static str,
    ) -> Result<Option<f64>, FileError> {
        self.get(key, expected, |value| {
            number(value).filter(|number| range.contains(number))
        })
    }

    pub fn numbers(&self, key: &str) -> Result<Vec<f64>, FileError> {
        let numbers = self.get(key, "a list of numbers", |value| {
            value.as_sequence()?.iter().map(number).collect()
        })?;
        Ok(numbers.unwrap_or_default())
    }

    /// A list of mappings, each with its own settings.
    pub fn sections(&self, key: &str, known: &[&'static str]) -> Result<Vec<Self>, FileError> {
        let mappings: Option<Vec<Mapping>> = self.get(key, "a list of mappings", |value| {
            value
                .as_sequence()?
                .iter()
                .map(|entry| entry.as_mapping().cloned())
                .collect()
        })?;
        let section = |(number, mapping)| {
            Self::of_mapping(format!("{}: {key}, entry {number}", self.file), mapping)?
                .with_keys(known)
        };
        (1..)
            .zip(mappings.unwrap_or_default())
            .map(section)
            .collect()
    }

    pub fn without(mut self, key: &str) -> Self {
        self.entries.remove(key);
        self
    }

    pub fn switch(&self, key: &str) -> Result<Option<bool>, FileError> {
        self.get(key, "true or false", |value| {
            match scalar(value)?.to_lowercase().as_str() {
                "true" | "yes" | "on" => Some(true),
                "false" | "no" | "off" => Some(false),
                _ => None,
            }
        })
    }

    /// Kafka properties: a block of `name=value` lines, or a mapping.
    pub fn properties(&self, key: &str) -> Result<BTreeMap<String, String>, FileError> {
        let expected = "lines of name=value or a mapping";
        self.get(key, expected, |value| match value {
            Value::String(block) => property_lines(block),
            Value::Mapping(mapping) => mapping
                .iter()
                .map(|(name, value)| Some((name.as_str()?.to_owned(), scalar(value)?)))
                .collect(),
            _ => None,
        })
        .map(Option::unwrap_or_default)
        // Replace the error with one that does not quote the value, because the properties may hold passwords.
        .map_err(|_| FileError::Value {
            file: self.file().to_owned(),
            key: key.to_owned(),
            expected,
            got: "something else".to_owned(),
        })
    }
}

fn count(value: &Value) -> Option<u32> {
    let number = number(value).filter(|number| number.fract() == 0.0)?;
    u32::try_from(number as u64).ok()
}

/// Parses a non-negative number. The OpenMessaging Benchmark reads YAML 1.1, which allows `100_000`, and it accepts quoted numbers.
fn number(value: &Value) -> Option<f64> {
    let number = match value {
        Value::String(text) => text.trim().replace('_', "").parse().ok()?,
        value => value.as_f64()?,
    };
    (number.is_finite() && number >= 0.0).then_some(number)
}

/// Parses a `.properties` text. Unlike Java, it refuses a line with only a name.
fn property_lines(block: &str) -> Option<BTreeMap<String, String>> {
    let has_separator =
        |line: usize| (block.lines().nth(line - 1)).is_some_and(|text| text.contains(['=', ':']));
    properties_entries(block)
        .map(|entry| {
            let entry = entry.ok()?;
            (!entry.value.is_empty() || has_separator(entry.line))
                .then_some((entry.name, entry.value))
        })
        .collect()
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(switch) => Some(switch.to_string()),
        _ => None,
    }
}

fn shown(value: &Value) -> String {
    scalar(value).unwrap_or_else(|| "a list or mapping".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<SettingsFile, FileError> {
        let known = ["messageSize", "producerConfig", "name"];
        SettingsFile::parse("load.yaml".to_owned(), text, &known)
    }

    #[test]
    fn an_unknown_key_is_refused_with_the_nearest_known_one() {
        let error = parse("mesageSize: 1024").err().unwrap();
        assert_eq!(
            error.to_string(),
            "load.yaml: unknown key 'mesageSize', did you mean 'messageSize'?"
        );
        let error = parse("colour: red").err().unwrap();
        assert_eq!(error.to_string(), "load.yaml: unknown key 'colour'");
    }

    #[test]
    fn a_key_that_is_there_twice_is_refused() {
        assert!(matches!(
            parse("name: a\nname: b"),
            Err(FileError::Syntax { .. })
        ));
    }

    #[test]
    fn a_value_of_another_kind_is_refused_with_file_and_key() {
        let error = parse("messageSize: 1kb")
            .unwrap()
            .count("messageSize")
            .unwrap_err();
        assert_eq!(
            error.to_string(),
            "load.yaml: messageSize must be a whole number, not '1kb'"
        );
    }

    #[test]
    fn properties_are_the_same_as_a_block_of_lines_and_as_a_mapping() {
        let block = "producerConfig: |\n  # as Kafka has it\n  acks=all\n  linger.ms = 1\n";
        let mapping = "producerConfig:\n  acks: all\n  linger.ms: 1\n";
        let [block, mapping] =
            [block, mapping].map(|text| parse(text).unwrap().properties("producerConfig").unwrap());
        assert_eq!(block, mapping);
        assert_eq!(block["linger.ms"], "1");
    }

    #[test]
    fn a_file_with_a_byte_order_mark_and_crlf_is_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            &file,
            "\u{feff}name: a\r\nproducerConfig: |\r\n  acks=all\r\n\r\n",
        )
        .unwrap();
        let file = SettingsFile::read(file.path(), &["name", "producerConfig"]).unwrap();
        assert_eq!(file.properties("producerConfig").unwrap()["acks"], "all");
    }

    #[test]
    fn a_whole_number_may_be_quoted_grouped_or_in_scientific_notation() {
        let count = |text| {
            parse(&format!("messageSize: {text}"))
                .unwrap()
                .count("messageSize")
        };
        for text in ["\"1000\"", "1_000", "1e3", "1000.0"] {
            assert_eq!(count(text).unwrap(), Some(1000), "{text}");
        }
        for text in ["1.5", "-1", "1,000", "1e10", ".nan"] {
            assert!(count(text).is_err(), "{text}");
        }
    }

    #[test]
    fn property_lines_follow_the_rules_of_java() {
        let read =
            property_lines("acks all\nbootstrap.servers = a\\:1,\\\n   b:2\nclient.id=\n").unwrap();
        let values: Vec<_> = read.values().collect();
        assert_eq!(values, ["all", "a:1,b:2", ""]);
    }

    #[test]
    fn an_escaped_backslash_does_not_swallow_the_next_property() {
        let read = property_lines("client.id=bench\\\\\nlinger.ms=77\n").unwrap();
        assert!(read.values().eq(["bench\\", "77"]), "{read:?}");
    }

    #[test]
    fn a_property_line_without_a_value_is_refused() {
        let file = parse("producerConfig: |\n  acks\n").unwrap();
        assert!(file.properties("producerConfig").is_err());
    }
}
