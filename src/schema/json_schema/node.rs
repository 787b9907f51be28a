//! Views a schema as the list of conditions that a value must meet, with `$ref` and `allOf` expanded.

use std::collections::HashSet;
use std::ptr;

use boon::Draft;
use serde_json::Value;

use super::documents::Documents;
use super::keywords::is_constraint;
use crate::error::SchemaError;
use crate::findings::Findings;

/// A union nested inside this many others counts as allowing any type. That also makes recursive schemas terminate.
const UNION_DEPTH_MAX: usize = 3;

static ANYTHING: Value = Value::Bool(true);

/// A value inside a schema.
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    pub(super) value: &'a Value,
    documents: &'a Documents,
}

#[derive(Clone, Copy)]
pub(super) enum Condition<'a> {
    /// The schema's own keywords, and the JSON types that they allow. The schema `false` allows no type.
    Keywords(Node<'a>, Types),
    /// The array of an `anyOf` or a `oneOf`.
    Union {
        branches: Node<'a>,
        is_exclusive: bool,
    },
}

/// A set of JSON types. A `number` is an integer or a fraction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Types(u8);

impl<'a> Node<'a> {
    pub(super) fn root(documents: &'a Documents) -> Self {
        Self {
            value: &documents.values[0],
            documents,
        }
    }

    fn with(self, value: &'a Value) -> Self {
        Self { value, ..self }
    }

    /// The schema `true`.
    pub(super) fn anything(self) -> Self {
        self.with(&ANYTHING)
    }

    /// False for [`Self::anything`], which stands in for a missing keyword.
    pub(super) fn is_written(self) -> bool {
        !ptr::eq(self.value, &ANYTHING)
    }

    pub(super) fn get(self, key: &str) -> Option<Self> {
        Some(self.with(self.value.get(key)?))
    }

    /// The schema under the first of these keywords that has one, or `true`.
    pub(super) fn schema(self, keywords: &[&str]) -> Self {
        let mut found = keywords.iter().filter_map(|keyword| self.get(keyword));
        found
            .find(|node| !node.value.is_array())
            .unwrap_or(self.anything())
    }

    pub(super) fn items(self) -> Vec<Self> {
        self.value
            .as_array()
            .into_iter()
            .flatten()
            .map(|item| self.with(item))
            .collect()
    }

    /// The entries of the object under `keyword`.
    pub(super) fn entries(self, keyword: &str) -> Vec<(&'a str, Self)> {
        let entries = self.value[keyword].as_object().into_iter().flatten();
        entries
            .map(|(name, value)| (name.as_str(), self.with(value)))
            .collect()
    }

    pub(super) fn target(self) -> Option<Self> {
        Some(self.with(self.documents.target(self.value["$ref"].as_str()?)?))
    }

    pub(super) fn ignores_keywords_beside_ref(self) -> bool {
        self.documents.draft < Draft::V2019_09
    }

    /// This schema and the subschemas that apply to the same value. `unevaluatedProperties` and `unevaluatedItems` see what they declare.
    pub(super) fn in_place(self, findings: &mut Findings) -> Result<Vec<Self>, SchemaError> {
        let (mut found, mut seen, mut stack) = (Vec::new(), HashSet::new(), vec![self]);
        while let Some(node) = stack.pop() {
            if !seen.insert(node.address()) {
                continue;
            }
            findings.step()?;
            found.push(node);
            let get = |keyword| node.get(keyword);
            stack.extend(node.target());
            stack.extend(["if", "then", "else"].into_iter().filter_map(get));
            stack.extend(
                ["allOf", "anyOf", "oneOf"]
                    .into_iter()
                    .filter_map(get)
                    .flat_map(Self::items),
            );
            stack.extend(
                node.entries("dependentSchemas")
                    .into_iter()
                    .map(|(_, schema)| schema),
            );
        }
        Ok(found)
    }

    /// The values of `const` or `enum`.
    pub(super) fn allowed_values(self) -> Option<&'a [Value]> {
        let single = self.value.get("const").map(std::slice::from_ref);
        single.or_else(|| Some(self.value["enum"].as_array()?.as_slice()))
    }

    pub(super) fn address(self) -> usize {
        ptr::from_ref(self.value).addr()
    }
}

/// The conditions of all `schemas` together. An empty list accepts everything.
pub(super) fn conditions<'a>(
    schemas: &[Node<'a>],
    findings: &mut Findings,
) -> Result<Vec<Condition<'a>>, SchemaError> {
    let (mut conditions, mut seen) = (Vec::new(), HashSet::new());
    let mut stack: Vec<Node<'a>> = schemas.iter().rev().copied().collect();
    while let Some(node) = stack.pop() {
        if !seen.insert(node.address()) {
            continue;
        }
        findings.step()?;
        let target = node.target();
        stack.extend(target);
        if target.is_some() && node.ignores_keywords_beside_ref() {
            continue;
        }
        let has_constraint = match node.value {
            Value::Object(keywords) => {
                keywords.keys().any(|keyword| is_constraint(keyword))
                    || (target.is_none() && keywords.contains_key("$ref"))
            }
            other => *other == false,
        };
        if has_constraint {
            conditions.push(Condition::Keywords(node, Types::of_schema(node)));
        }
        for (keyword, is_exclusive) in [("anyOf", false), ("oneOf", true)] {
            conditions.extend(node.get(keyword).map(|branches| Condition::Union {
                branches,
                is_exclusive,
            }));
        }
        stack.extend(
            node.get("allOf")
                .map(Node::items)
                .unwrap_or_default()
                .into_iter()
                .rev(),
        );
    }
    Ok(conditions)
}

/// A superset of the types of the values that meet all conditions in `all`. `depth` is the number of unions around those conditions.
pub(super) fn possible_types(
    all: &[Condition<'_>],
    depth: usize,
    findings: &mut Findings,
) -> Result<Types, SchemaError> {
    let mut possible = Types::ALL;
    for condition in all {
        possible = possible.and(match *condition {
            Condition::Keywords(_, types) => types,
            Condition::Union { .. } if depth == UNION_DEPTH_MAX => Types::ALL,
            Condition::Union { branches, .. } => {
                Types::union(branch_types(branches, depth + 1, findings)?.into_iter())
            }
        });
    }
    Ok(possible)
}

/// The [`possible_types`] of each branch of a union.
pub(super) fn branch_types(
    branches: Node<'_>,
    depth: usize,
    findings: &mut Findings,
) -> Result<Vec<Types>, SchemaError> {
    let types_of = |branch| possible_types(&conditions(&[branch], findings)?, depth, findings);
    branches.items().into_iter().map(types_of).collect()
}

impl Types {
    pub(super) const NONE: Self = Self(0);
    pub(super) const INTEGER: Self = Self(4);
    pub(super) const NUMBER: Self = Self(4 | 8);
    pub(super) const STRING: Self = Self(16);
    pub(super) const ARRAY: Self = Self(32);
    pub(super) const OBJECT: Self = Self(64);
    pub(super) const ALL: Self = Self(127);

    const NAMES: [(&'static str, Self); 7] = [
        ("null", Self(1)),
        ("boolean", Self(2)),
        ("number", Self::NUMBER),
        ("integer", Self::INTEGER),
        ("string", Self::STRING),
        ("array", Self::ARRAY),
        ("object", Self::OBJECT),
    ];

    fn named(name: &str) -> Self {
        let found = Self::NAMES.iter().find(|(known, _)| *known == name);
        found.map_or(Self::NONE, |(_, types)| *types)
    }

    fn of_schema(schema: Node<'_>) -> Self {
        let declared = Self::declared(schema);
        let listed = schema
            .allowed_values()
            .map(|values| Self::union(values.iter().map(Self::of_value)));
        declared.and(listed.unwrap_or(Self::ALL))
    }

    /// The types that the keyword `type` allows.
    pub(super) fn declared(schema: Node<'_>) -> Self {
        match &schema.value["type"] {
            _ if *schema.value == false => Self::NONE,
            Value::String(name) => Self::named(name),
            Value::Array(names) => {
                Self::union(names.iter().filter_map(Value::as_str).map(Self::named))
            }
            _ => Self::ALL,
        }
    }

    pub(super) fn of_value(value: &Value) -> Self {
        Self::named(match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(number)
                if number.as_f64().is_some_and(|number| number.fract() == 0.0) =>
            {
                "integer"
            }
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        })
    }

    fn union(all: impl Iterator<Item = Self>) -> Self {
        Self(all.fold(0, |bits, types| bits | types.0))
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(super) fn overlaps(self, other: Self) -> bool {
        self.and(other) != Self::NONE
    }

    pub(super) fn contains(self, other: Self) -> bool {
        self.and(other) == other
    }

    /// Each type in the set, with its name. `integer` is listed only if the set lacks `number`, which includes it.
    pub(super) fn each(self) -> Vec<(&'static str, Self)> {
        let is_listed = |types: Self| {
            self.contains(types) && !(types == Self::INTEGER && self.contains(Self::NUMBER))
        };
        Self::NAMES
            .into_iter()
            .filter(|(_, types)| is_listed(*types))
            .collect()
    }

    pub(super) fn describe(self) -> String {
        match self {
            Self::ALL => "any type".to_owned(),
            Self::NONE => "no value".to_owned(),
            _ => Vec::from_iter(self.each().into_iter().map(|(name, _)| name)).join(" or "),
        }
    }
}
