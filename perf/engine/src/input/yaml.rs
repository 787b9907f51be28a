//! Parses YAML, with errors that name the key and the position.

use std::fmt;

use serde::de::{Deserialize, DeserializeOwned, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_path_to_error::Track;
use serde_saphyr::{
    DuplicateKeyPolicy, Error, MergeKeyPolicy, MessageFormatter, NonFiniteFloatPolicy, TagPolicy,
    UserMessageFormatter,
};
pub use serde_saphyr::{Location, Spanned};

use crate::input::spelling::{did_you_mean, nearest};

/// Enough for the load file of a cluster with 100,000 topics.
const NODES_MAX: usize = 10_000_000;

#[derive(Debug, thiserror::Error)]
#[error("{message}{}", .location.map_or_default(|at| format!(" (line {}, column {})", at.line(), at.column())))]
pub struct YamlError {
    message: String,
    location: Option<Location>,
}

/// An error quotes no line of the text, which may hold a password.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    let options = serde_saphyr::serde_yaml! {
        duplicate_keys: DuplicateKeyPolicy::Error,
        merge_keys: MergeKeyPolicy::Merge,
        non_finite_float_policy: NonFiniteFloatPolicy::AsString,
        tag_policy: TagPolicy::RejectUnsupported,
        budget: serde_saphyr::budget! {
            // All machines of a list may share one anchor.
            enforce_alias_anchor_ratio: false,
            max_events: NODES_MAX,
            max_nodes: NODES_MAX,
        },
    };
    let mut track = Track::new();
    serde_saphyr::with_deserializer_from_str_with_options(text, options, |document| {
        T::deserialize(serde_path_to_error::Deserializer::new(document, &mut track))
    })
    .map_err(|error| YamlError {
        location: error.location(),
        message: describe(error.original_error(), &track.path()),
    })
}

fn describe(error: &Error, path: &serde_path_to_error::Path) -> String {
    let reason = UserMessageFormatter.format_message(error);
    match error {
        Error::SerdeUnknownField {
            field, expected, ..
        } => {
            let suggestion = nearest(field, expected.iter().copied());
            format!("unknown key '{field}'{}", did_you_mean(suggestion))
        }
        // A password that starts with `!` looks like a tag.
        Error::UnsupportedTag { .. } => {
            "unknown YAML tag; quote a value that starts with '!'".to_owned()
        }
        Error::Message { .. } => format!("{path} {reason}"),
        Error::Unexpected { .. } if path.iter().len() > 0 => format!("{path}: {reason}"),
        _ => format!("not valid YAML: {reason}"),
    }
}

/// A value of any shape, with the positions of its parts.
#[derive(Debug)]
pub enum Node {
    Null,
    Scalar(String),
    List(Vec<Spanned<Node>>),
    Mapping(Vec<(String, Spanned<Node>)>),
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Null => "",
            Self::Scalar(text) => text.trim(),
            Self::List(_) => "[...]",
            Self::Mapping(_) => "{...}",
        })
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text, a number, a list or a mapping")
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node, E> {
        Ok(Node::Scalar(value.to_string()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Node, E> {
        Ok(Node::Scalar(value.to_string()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Node, E> {
        Ok(Node::Scalar(value.to_string()))
    }

    fn visit_i128<E>(self, value: i128) -> Result<Node, E> {
        Ok(Node::Scalar(value.to_string()))
    }

    fn visit_u128<E>(self, value: u128) -> Result<Node, E> {
        Ok(Node::Scalar(value.to_string()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Node, E> {
        Ok(Node::Scalar(format!("{value:?}")))
    }

    fn visit_str<E>(self, value: &str) -> Result<Node, E> {
        Ok(Node::Scalar(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Node, A::Error> {
        let elements = std::iter::from_fn(|| list.next_element().transpose());
        elements.collect::<Result<_, _>>().map(Node::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut mapping: A) -> Result<Node, A::Error> {
        let entries = std::iter::from_fn(|| mapping.next_entry().transpose());
        entries.collect::<Result<_, _>>().map(Node::Mapping)
    }
}
