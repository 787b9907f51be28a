//! The values and errors of workload and driver files. An unknown key is an error, because an
//! ignored typo would measure something that the author did not intend.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use corelog_base::config::properties_entries;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::input::spelling::did_you_mean;
use crate::input::text_file;
use crate::input::yaml::{self, Node, YamlError};

/// An error in a settings file. The message names the file and the key.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("{file}: {source}")]
    Read { file: String, source: io::Error },
    #[error("{file}: {reason}")]
    Yaml { file: String, reason: YamlError },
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

pub fn read(path: &Path) -> Result<String, FileError> {
    text_file::read(path).map_err(|source| FileError::Read {
        file: path.display().to_string(),
        source,
    })
}

pub fn parse<T: DeserializeOwned>(file: &str, text: &str) -> Result<T, FileError> {
    yaml::parse(text).map_err(|reason| FileError::Yaml {
        file: file.to_owned(),
        reason,
    })
}

/// The OpenMessaging Benchmark reads YAML 1.1, which allows `100_000`, and accepts quoted numbers.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Node")]
pub struct Number<const MIN: u64 = 0, const MAX: u64 = { u64::MAX }>(pub f64);

impl<const MIN: u64, const MAX: u64> TryFrom<Node> for Number<MIN, MAX> {
    type Error = String;

    fn try_from(node: Node) -> Result<Self, String> {
        match node.to_string().replace('_', "").parse() {
            Ok(number) if (MIN as f64..=MAX as f64).contains(&number) => Ok(Self(number)),
            _ if MAX == u64::MAX => Err(format!("must be a number, not '{node}'")),
            _ => Err(format!("must be from {MIN} to {MAX}, not '{node}'")),
        }
    }
}

impl Number {
    pub fn whole(self) -> Option<u32> {
        u32::try_from(self.0 as u64)
            .ok()
            .filter(|_| self.0.fract() == 0.0)
    }
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Node")]
pub struct Count(pub u32);

impl TryFrom<Node> for Count {
    type Error = String;

    fn try_from(node: Node) -> Result<Self, String> {
        let refusal = format!("must be a whole number, not '{node}'");
        let whole = <Number>::try_from(node).ok().and_then(Number::whole);
        whole.map(Self).ok_or(refusal)
    }
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
#[serde(try_from = "Node")]
pub enum Switch {
    On,
    Off,
}

impl TryFrom<Node> for Switch {
    type Error = String;

    fn try_from(node: Node) -> Result<Self, String> {
        match node.to_string().to_lowercase().as_str() {
            "true" | "yes" | "on" => Ok(Self::On),
            "false" | "no" | "off" => Ok(Self::Off),
            _ => Err(format!("must be true or false, not '{node}'")),
        }
    }
}

/// Kafka properties: a block of `name=value` lines, or a mapping. An error does not quote them,
/// because they may hold passwords.
#[derive(Clone, Default, Deserialize)]
#[serde(try_from = "Node")]
pub struct PropertyBlock(pub BTreeMap<String, String>);

impl PropertyBlock {
    pub fn set(&mut self, name: &str, value: impl ToString) {
        self.0.insert(name.to_owned(), value.to_string());
    }
}

impl TryFrom<Node> for PropertyBlock {
    type Error = &'static str;

    fn try_from(node: Node) -> Result<Self, &'static str> {
        let properties = match node {
            Node::Null => Some(BTreeMap::new()),
            Node::Scalar(block) => property_lines(&block),
            Node::Mapping(entries) => entries
                .into_iter()
                .map(|(name, value)| match value.value {
                    Node::Scalar(value) => Some((name, value)),
                    _ => None,
                })
                .collect(),
            Node::List(_) => None,
        };
        properties
            .map(Self)
            .ok_or("must be lines of name=value or a mapping")
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields, rename_all = "camelCase")]
    struct Settings {
        message_size: Option<Count>,
        producer_config: PropertyBlock,
        name: Option<String>,
    }

    fn settings(text: &str) -> Result<Settings, String> {
        parse("load.yaml", text).map_err(|error| error.to_string())
    }

    fn refusal(text: &str) -> String {
        settings(text).err().unwrap()
    }

    #[test]
    fn an_unknown_key_is_refused_with_the_nearest_known_one() {
        assert_eq!(
            refusal("name: a\nmesageSize: 1024"),
            "load.yaml: unknown key 'mesageSize', did you mean 'messageSize'? (line 2, column 1)"
        );
        assert!(refusal("colour: red").starts_with("load.yaml: unknown key 'colour' ("));
    }

    #[test]
    fn a_key_that_is_there_twice_is_refused() {
        let message = refusal("name: a\nname: b");
        assert!(
            message.contains("duplicate") && message.contains("line 2"),
            "{message}"
        );
    }

    #[test]
    fn a_value_of_another_kind_is_refused_with_file_key_and_line() {
        let message = refusal("name: a\nmessageSize: 1kb");
        let start = "load.yaml: messageSize must be a whole number, not '1kb' (line 2,";
        assert!(message.starts_with(start), "{message}");
    }

    #[test]
    fn a_key_without_a_value_counts_as_absent() {
        for value in ["", "~", "null"] {
            let text = format!("name: {value}\nmessageSize: {value}\nproducerConfig: {value}\n");
            let read = settings(&text).unwrap();
            assert!(read.name.is_none() && read.message_size.is_none());
            assert!(read.producer_config.0.is_empty());
        }
    }

    #[test]
    fn properties_are_the_same_as_a_block_of_lines_and_as_a_mapping() {
        let block = "producerConfig: |\n  # as Kafka has it\n  acks=all\n  linger.ms = 1\n";
        let mapping = "producerConfig:\n  acks: all\n  linger.ms: 1\n";
        let [block, mapping] =
            [block, mapping].map(|text| settings(text).unwrap().producer_config.0);
        assert_eq!(block, mapping);
        assert_eq!(block["linger.ms"], "1");
    }

    #[test]
    fn a_property_may_be_a_long_number() {
        let digits = "123456789012345678901234";
        let read = settings(&format!("producerConfig: {{a: {digits}, b: -{digits}}}")).unwrap();
        assert_eq!(read.producer_config.0["a"], digits);
    }

    #[test]
    fn a_file_with_a_byte_order_mark_and_crlf_is_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "\u{feff}name: a\r\nproducerConfig: |\r\n  acks=all\r\n\r\n";
        std::fs::write(&file, text).unwrap();
        let read = settings(&read(file.path()).unwrap()).unwrap();
        assert_eq!(read.producer_config.0["acks"], "all");
    }

    #[test]
    fn a_whole_number_may_be_quoted_grouped_or_in_scientific_notation() {
        let count = |text| settings(&format!("messageSize: {text}")).map(|read| read.message_size);
        for text in ["\"1000\"", "1_000", "1e3", "1000.0"] {
            assert_eq!(count(text).unwrap().unwrap().0, 1000, "{text}");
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
    fn bad_properties_are_refused_without_quoting_them() {
        for value in [
            "|\n  a=secret\n  acks\n",
            "[secret]",
            "{a: !secret b}",
            "\"a=secret",
            "{a: secret, b: }",
        ] {
            let message = refusal(&format!("producerConfig: {value}"));
            assert!(!message.contains("secret"), "{message}");
        }
    }
}
