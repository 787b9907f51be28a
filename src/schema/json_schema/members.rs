//! Compares what two schemas say about the properties of an object and the items of an array.

use std::collections::BTreeSet;

use regex::Regex;
use serde_json::Value;

use super::compatibility::Comparison;
use super::node::Node;
use super::sameness::significant_keywords;
use crate::findings::Checked;
use crate::limits;
use crate::model::Policy;

const UNDECLARED_PROPERTIES: [&str; 2] = ["additionalProperties", "unevaluatedProperties"];

/// The names of the rules that are reported for a property or a tuple item that only one of the schemas declares.
struct Member {
    noun: &'static str,
    added_to_open: &'static str,
    removed_from_closed: &'static str,
}

const PROPERTY: Member = Member {
    noun: "property",
    added_to_open: "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    removed_from_closed: "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
};

const ITEM: Member = Member {
    noun: "item",
    added_to_open: "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
    removed_from_closed: "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
};

/// The schemas that apply to one property or tuple item.
struct Applying<'a> {
    schemas: Vec<Node<'a>>,
    is_declared: bool,
}

impl Comparison<'_> {
    pub(super) fn arrays(&mut self, reader: Node<'_>, writer: Node<'_>) -> Checked {
        if reader.value["uniqueItems"] == true {
            self.unchanged("uniqueItems", reader, writer, ["UNIQUE_ITEMS_ADDED"; 2]);
        }
        let ((reader_tuple, reader_rest), (writer_tuple, writer_rest)) =
            (tuple(reader), tuple(writer));
        for index in 0..reader_tuple.len().max(writer_tuple.len()) {
            let (read, written) = (
                Applying::at(&reader_tuple, index, reader_rest),
                Applying::at(&writer_tuple, index, writer_rest),
            );
            self.member(&format!("/items/{index}"), &ITEM, &read, &written)?;
        }
        self.unevaluated_items(reader, writer)?;
        let segment = if reader_tuple.is_empty() {
            "/items"
        } else {
            "/additionalItems"
        };
        self.remainder(
            segment,
            "ADDITIONAL_ITEMS_REMOVED",
            reader_rest,
            writer_rest,
        )?;
        match (reader.get("contains"), writer.get("contains")) {
            (Some(reader), Some(writer)) => self.schemas("/contains", &[reader], &[writer])?,
            (Some(_), None) => {
                self.report_keyword("contains", reader, writer, ["CONTAINS_ADDED"; 2])
            }
            (None, _) => {}
        }
        Ok(())
    }

    pub(super) fn properties(&mut self, reader: Node<'_>, writer: Node<'_>) -> Checked {
        let names = |keyword| {
            BTreeSet::from_iter(
                [reader.entries(keyword), writer.entries(keyword)]
                    .concat()
                    .into_iter()
                    .map(|(name, _)| name),
            )
        };
        for name in names("properties") {
            let (read, written) = (self.applying(reader, name), self.applying(writer, name));
            self.member(&format!("/properties/{name}"), &PROPERTY, &read, &written)?;
        }
        for pattern in names("patternProperties") {
            let (read, written) = (
                Applying::to_pattern(reader, pattern),
                Applying::to_pattern(writer, pattern),
            );
            self.member(
                &format!("/patternProperties/{pattern}"),
                &PROPERTY,
                &read,
                &written,
            )?;
        }
        self.unevaluated_properties(reader, writer)?;
        let (read, written) = (
            reader.schema(&UNDECLARED_PROPERTIES),
            writer.schema(&UNDECLARED_PROPERTIES),
        );
        self.remainder(
            "/additionalProperties",
            "ADDITIONAL_PROPERTIES_REMOVED",
            read,
            written,
        )?;
        self.schemas(
            "/propertyNames",
            &[reader.schema(&["propertyNames"])],
            &[writer.schema(&["propertyNames"])],
        )
    }

    /// A property that only a subschema of the writer declares must meet the reader's `unevaluatedProperties`.
    fn unevaluated_properties(&mut self, reader: Node<'_>, writer: Node<'_>) -> Checked {
        if reader.get("unevaluatedProperties").is_none() {
            return Ok(());
        }
        let (readers, writers) = (
            reader.in_place(self.findings)?,
            writer.in_place(self.findings)?,
        );
        for keyword in ["properties", "patternProperties"] {
            let declared = readers.iter().flat_map(|node| node.entries(keyword));
            let declared: BTreeSet<&str> = declared.map(|(name, _)| name).collect();
            let written = writers[1..].iter().flat_map(|node| node.entries(keyword));
            for (name, schema) in written.filter(|(name, _)| !declared.contains(name)) {
                let mut applying = |node| match keyword {
                    "properties" => self.applying(node, name),
                    _ => Applying::to_pattern(node, name),
                };
                if readers[1..]
                    .iter()
                    .any(|node| applying(*node).schemas[0].is_written())
                {
                    continue;
                }
                let read = applying(reader);
                self.member(
                    &format!("/{keyword}/{name}"),
                    &PROPERTY,
                    &read,
                    &Applying::declared(schema),
                )?;
            }
        }
        Ok(())
    }

    /// A tuple item that only a subschema of the writer declares must meet the reader's `unevaluatedItems`.
    fn unevaluated_items(&mut self, reader: Node<'_>, writer: Node<'_>) -> Checked {
        if reader.get("unevaluatedItems").is_none() {
            return Ok(());
        }
        let (readers, writers) = (
            reader.in_place(self.findings)?,
            writer.in_place(self.findings)?,
        );
        if readers[1..].iter().any(|node| tuple(*node).1.is_written()) {
            return Ok(());
        }
        let declared_count = readers.iter().map(|node| tuple(*node).0.len()).max();
        let read = Applying::at(&[], 0, tuple(reader).1);
        for node in &writers[1..] {
            for (index, schema) in tuple(*node)
                .0
                .into_iter()
                .enumerate()
                .skip(declared_count.unwrap_or(0))
            {
                self.member(
                    &format!("/items/{index}"),
                    &ITEM,
                    &read,
                    &Applying::declared(schema),
                )?;
            }
        }
        Ok(())
    }

    fn applying<'a>(&mut self, object: Node<'a>, name: &str) -> Applying<'a> {
        let declared = object
            .get("properties")
            .and_then(|properties| properties.get(name));
        let mut schemas = Vec::from_iter(declared);
        for (pattern, schema) in object.entries("patternProperties") {
            let regex = self
                .patterns
                .entry(pattern.to_owned())
                .or_insert_with(|| Regex::new(pattern).ok());
            schemas.extend(
                regex
                    .as_ref()
                    .is_some_and(|regex| regex.is_match(name))
                    .then_some(schema),
            );
        }
        if schemas.is_empty() {
            schemas.push(object.schema(&UNDECLARED_PROPERTIES));
        }
        Applying {
            schemas,
            is_declared: declared.is_some(),
        }
    }

    fn member(
        &mut self,
        segment: &str,
        member: &Member,
        reader: &Applying<'_>,
        writer: &Applying<'_>,
    ) -> Checked {
        if self.findings.is_full() {
            return Ok(());
        }
        let (reader_schema, writer_schema, noun) =
            (self.findings.reader, self.findings.writer, member.noun);
        let is_open = |schema: &Node<'_>| {
            significant_keywords(schema.value).is_some_and(|keywords| keywords.is_empty())
        };
        let (rule, explanation) = if !writer.is_declared && writer.schemas.iter().all(is_open) {
            (
                member.added_to_open,
                format!(
                    "{reader_schema} restricts this {noun}, but {writer_schema} allows any value for an undeclared {noun}"
                ),
            )
        } else if !reader.is_declared && reader.schemas.iter().any(|schema| *schema.value == false)
        {
            (
                member.removed_from_closed,
                format!(
                    "{writer_schema} has this {noun}, but {reader_schema} allows no undeclared {noun}"
                ),
            )
        } else {
            return self.schemas(segment, &reader.schemas, &writer.schemas);
        };
        if self.policy == Policy::Strict && !self.accepts(&reader.schemas, &writer.schemas)? {
            self.findings.report_at(segment, rule, explanation);
        }
        Ok(())
    }

    /// Compares the schemas that apply to the properties or items that neither side declares.
    fn remainder(
        &mut self,
        segment: &str,
        closed_rule: &'static str,
        reader: Node<'_>,
        writer: Node<'_>,
    ) -> Checked {
        if *reader.value == false && !self.accepts(&[reader], &[writer])? {
            let explanation = format!(
                "{} allows only what it declares, but {} allows more",
                self.findings.reader, self.findings.writer
            );
            self.findings.report_at(segment, closed_rule, explanation);
            return Ok(());
        }
        self.schemas(segment, &[reader], &[writer])
    }

    pub(super) fn required(&mut self, reader: Node<'_>, writer: Node<'_>) {
        let written = strings(&writer.value["required"]);
        for name in strings(&reader.value["required"]).difference(&written) {
            let property = reader
                .get("properties")
                .and_then(|properties| properties.get(name));
            let mut definitions = std::iter::successors(property, |schema| schema.target())
                .take(limits::REFERENCE_DEPTH.max);
            if !definitions.any(|schema| schema.get("default").is_some()) {
                let explanation = format!(
                    "the property is required without a default in {}, but not in {}",
                    self.findings.reader, self.findings.writer
                );
                self.findings.report_at(
                    &format!("/properties/{name}"),
                    "REQUIRED_ATTRIBUTE_ADDED",
                    explanation,
                );
            }
        }
    }

    pub(super) fn dependencies(&mut self, reader: Node<'_>, writer: Node<'_>) -> Checked {
        const KEYWORDS: [&str; 3] = ["dependencies", "dependentRequired", "dependentSchemas"];
        for keyword in KEYWORDS {
            for (name, dependency) in reader.entries(keyword) {
                let segment = format!("/{keyword}/{name}");
                let written = KEYWORDS
                    .iter()
                    .filter_map(|keyword| writer.get(keyword)?.get(name));
                let (lists, schemas): (Vec<_>, Vec<_>) =
                    written.partition(|written| written.value.is_array());
                if !dependency.value.is_array() {
                    self.schemas(&segment, &[dependency], &schemas)?;
                    continue;
                }
                let mut present = strings(&writer.value["required"]);
                present.extend(lists.iter().flat_map(|list| strings(list.value)));
                let added: Vec<&str> = strings(dependency.value)
                    .difference(&present)
                    .copied()
                    .collect();
                if !added.is_empty() {
                    let explanation = format!(
                        "{name} needs {} in {}, but not in {}",
                        added.join(", "),
                        self.findings.reader,
                        self.findings.writer
                    );
                    self.findings
                        .report_at(&segment, "DEPENDENCY_ARRAY_EXTENDED", explanation);
                }
            }
        }
        Ok(())
    }
}

impl<'a> Applying<'a> {
    fn declared(schema: Node<'a>) -> Self {
        Self {
            schemas: vec![schema],
            is_declared: true,
        }
    }

    fn at(tuple: &[Node<'a>], index: usize, rest: Node<'a>) -> Self {
        Self {
            schemas: vec![tuple.get(index).copied().unwrap_or(rest)],
            is_declared: index < tuple.len(),
        }
    }

    /// The schema for the properties that match `pattern` of `patternProperties`. Different patterns are assumed never to match the same name.
    fn to_pattern(object: Node<'a>, pattern: &str) -> Self {
        let declared = object
            .get("patternProperties")
            .and_then(|patterns| patterns.get(pattern));
        Self {
            schemas: vec![declared.unwrap_or(object.schema(&UNDECLARED_PROPERTIES))],
            is_declared: declared.is_some(),
        }
    }
}

/// The schemas of an array's first items, and the schema of all further items.
fn tuple(array: Node<'_>) -> (Vec<Node<'_>>, Node<'_>) {
    match array.get("items").filter(|items| items.value.is_array()) {
        Some(items) => (
            items.items(),
            array.schema(&["additionalItems", "unevaluatedItems"]),
        ),
        None => (
            array
                .get("prefixItems")
                .map(Node::items)
                .unwrap_or_default(),
            array.schema(&["items", "unevaluatedItems"]),
        ),
    }
}

fn strings(list: &Value) -> BTreeSet<&str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect()
}
