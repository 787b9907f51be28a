//! Recognizes subschemas that differ only in annotations. Those are always compatible, so they bypass the search in `compatibility.rs`, which
//! can miss a match and can take exponential time.

use std::collections::{HashSet, VecDeque};

use serde_json::Value;

use super::documents::{APPLICATORS, MAPS};
use super::keywords::is_constraint;
use super::node::Node;

/// The most pairs of subschemas to compare in one direction of a compatibility check. After that, only the search in `compatibility.rs` decides.
const COMPARED_PAIRS_MAX: usize = 1_000_000;

type Queue<'a> = VecDeque<(Node<'a>, Node<'a>)>;

#[derive(Default)]
pub(super) struct Sameness {
    /// The pairs of a reader's and a writer's subschema that are known to be the same, by their addresses.
    proven: HashSet<(usize, usize)>,
    compared_count: usize,
}

impl Sameness {
    /// Whether two schemas, or two arrays of schemas, differ only in annotations.
    pub(super) fn holds(&mut self, reader: Node<'_>, writer: Node<'_>) -> bool {
        let (mut seen, mut queue) = (HashSet::new(), Queue::from([(reader, writer)]));
        while let Some((reader, writer)) = queue.pop_front() {
            let pair = (reader.address(), writer.address());
            if self.proven.contains(&pair) || !seen.insert(pair) {
                continue;
            }
            self.compared_count += 1;
            if self.compared_count > COMPARED_PAIRS_MAX || !match_at_top(reader, writer, &mut queue)
            {
                return false;
            }
        }
        self.proven.extend(seen);
        true
    }
}

/// The keywords that are not annotations. `None` for a value that is neither an object nor `true`.
pub(super) fn significant_keywords(schema: &Value) -> Option<Vec<&str>> {
    if *schema == true {
        return Some(Vec::new());
    }
    let keywords = schema.as_object()?.keys().map(String::as_str);
    Some(
        keywords
            .filter(|keyword| {
                *keyword == "$ref" || APPLICATORS.contains(keyword) || is_constraint(keyword)
            })
            .collect(),
    )
}

/// Whether the two schemas match at their top level. Adds the pairs of subschemas that must match too to `queue`.
fn match_at_top<'a>(reader: Node<'a>, writer: Node<'a>, queue: &mut Queue<'a>) -> bool {
    if let (Value::Array(read), Value::Array(written)) = (reader.value, writer.value) {
        queue.extend(reader.items().into_iter().zip(writer.items()));
        return read.len() == written.len();
    }
    let (Some(keywords), Some(others)) = (
        significant_keywords(reader.value),
        significant_keywords(writer.value),
    ) else {
        return reader.value == writer.value;
    };
    let mut enqueue = |pair: Option<_>| {
        queue.extend(pair);
        pair.is_some()
    };
    keywords.len() == others.len()
        && keywords.iter().all(|&keyword| {
            let Some((read, written)) = reader.get(keyword).zip(writer.get(keyword)) else {
                return false;
            };
            if keyword == "$ref" && reader.target().is_some() {
                (keywords.len() == 1
                    || reader.ignores_keywords_beside_ref() == writer.ignores_keywords_beside_ref())
                    && enqueue(reader.target().zip(writer.target()))
            } else if APPLICATORS.contains(&keyword) {
                enqueue(Some((read, written)))
            } else if MAPS.contains(&keyword) {
                let entries = reader.entries(keyword);
                entries.len() == writer.entries(keyword).len()
                    && entries
                        .into_iter()
                        .all(|(name, schema)| enqueue(Some(schema).zip(written.get(name))))
            } else {
                read.value == written.value
            }
        })
}
