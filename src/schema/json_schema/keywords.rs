//! Compares the keywords of two schemas. The reader's keywords may only be looser than the writer's.

use std::collections::HashSet;

use serde_json::Value;

use super::compatibility::Comparison;
use super::node::{Node, Types};
use crate::findings::Checked;

/// Each keyword that limits a count, the type that it applies to, and the names of the rules that adding and tightening it break.
const COUNTS: [(&str, Types, &str, &str); 8] = [
    (
        "maxLength",
        Types::STRING,
        "MAX_LENGTH_ADDED",
        "MAX_LENGTH_DECREASED",
    ),
    (
        "minLength",
        Types::STRING,
        "MIN_LENGTH_ADDED",
        "MIN_LENGTH_INCREASED",
    ),
    (
        "maxItems",
        Types::ARRAY,
        "MAX_ITEMS_ADDED",
        "MAX_ITEMS_DECREASED",
    ),
    (
        "minItems",
        Types::ARRAY,
        "MIN_ITEMS_ADDED",
        "MIN_ITEMS_INCREASED",
    ),
    (
        "maxContains",
        Types::ARRAY,
        "MAX_CONTAINS_ADDED",
        "MAX_CONTAINS_DECREASED",
    ),
    (
        "minContains",
        Types::ARRAY,
        "MIN_CONTAINS_ADDED",
        "MIN_CONTAINS_INCREASED",
    ),
    (
        "maxProperties",
        Types::OBJECT,
        "MAX_PROPERTIES_ADDED",
        "MAX_PROPERTIES_DECREASED",
    ),
    (
        "minProperties",
        Types::OBJECT,
        "MIN_PROPERTIES_ADDED",
        "MIN_PROPERTIES_INCREASED",
    ),
];

const OTHER_CONSTRAINTS: [&str; 28] = [
    "$dynamicRef",
    "$recursiveRef",
    "additionalItems",
    "additionalProperties",
    "const",
    "contains",
    "dependencies",
    "dependentRequired",
    "dependentSchemas",
    "enum",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "if",
    "items",
    "maximum",
    "minimum",
    "multipleOf",
    "not",
    "pattern",
    "patternProperties",
    "prefixItems",
    "properties",
    "propertyNames",
    "required",
    "type",
    "unevaluatedItems",
    "unevaluatedProperties",
    "uniqueItems",
];

/// Whether `keyword` directly restricts values. Annotations such as `description` and `format` do not affect compatibility.
pub(super) fn is_constraint(keyword: &str) -> bool {
    OTHER_CONSTRAINTS.contains(&keyword) || COUNTS.iter().any(|(count, ..)| *count == keyword)
}

impl Comparison<'_> {
    /// Reports each keyword of `reader` that is stricter than the writer's. `types` are the JSON types that the writer allows.
    pub(super) fn keywords(&mut self, reader: Node<'_>, writer: Node<'_>, types: Types) -> Checked {
        let accepted = Types::declared(reader);
        if !accepted.contains(types) {
            let rule = if accepted.overlaps(types) {
                "TYPE_NARROWED"
            } else {
                "TYPE_CHANGED"
            };
            let explanation = format!(
                "{} allows {}, but {} allows {}",
                self.findings.reader,
                accepted.describe(),
                self.findings.writer,
                types.describe()
            );
            self.findings.report(rule, explanation);
            return Ok(());
        }
        self.allowed_values(reader, writer, types);
        self.counts(reader, writer, types);
        if types.overlaps(Types::STRING) {
            self.unchanged(
                "pattern",
                reader,
                writer,
                ["PATTERN_ADDED", "PATTERN_CHANGED"],
            );
        }
        if types.overlaps(Types::NUMBER) {
            self.numbers(reader, writer, types);
        }
        if types.overlaps(Types::ARRAY) {
            self.arrays(reader, writer)?;
        }
        if types.overlaps(Types::OBJECT) {
            self.properties(reader, writer)?;
            self.required(reader, writer);
            self.dependencies(reader, writer)?;
        }
        let unresolved = reader.target().is_none().then_some("$ref");
        for keyword in ["$dynamicRef", "$recursiveRef"]
            .into_iter()
            .chain(unresolved)
        {
            self.unchanged(
                keyword,
                reader,
                writer,
                ["REFERENCE_ADDED", "REFERENCE_CHANGED"],
            );
        }
        self.logic(reader, writer)
    }

    /// Reports that the reader's value of `keyword` is too strict.
    pub(super) fn report_keyword(
        &mut self,
        keyword: &str,
        reader: Node<'_>,
        writer: Node<'_>,
        [added, changed]: [&'static str; 2],
    ) {
        let (reader_schema, writer_schema) = (self.findings.reader, self.findings.writer);
        let to = &reader.value[keyword];
        match writer.value.get(keyword) {
            None => self.findings.report(
                added,
                format!("{keyword} is {to} in {reader_schema}, and missing in {writer_schema}"),
            ),
            Some(from) => self.findings.report(
                changed,
                format!("{keyword} is {to} in {reader_schema}, but {from} in {writer_schema}"),
            ),
        }
    }

    pub(super) fn unchanged(
        &mut self,
        keyword: &str,
        reader: Node<'_>,
        writer: Node<'_>,
        rules: [&'static str; 2],
    ) {
        if reader
            .value
            .get(keyword)
            .is_some_and(|value| *value != writer.value[keyword])
        {
            self.report_keyword(keyword, reader, writer, rules);
        }
    }

    fn allowed_values(&mut self, reader: Node<'_>, writer: Node<'_>, types: Types) {
        let Some(accepted) = reader.allowed_values() else {
            return;
        };
        let Some(written) = writer.allowed_values() else {
            let keyword = if reader.get("const").is_some() {
                "const"
            } else {
                "enum"
            };
            return self.report_keyword(keyword, reader, writer, ["ENUM_ADDED"; 2]);
        };
        // 1 and 1.0 are the same value.
        let spelling = |value: &Value| value.to_string().trim_end_matches(".0").to_owned();
        let accepted: HashSet<String> = accepted.iter().map(spelling).collect();
        let written = written
            .iter()
            .filter(|value| types.overlaps(Types::of_value(value)));
        let missing: Vec<String> = written
            .map(spelling)
            .filter(|value| !accepted.contains(value))
            .collect();
        if !missing.is_empty() {
            let explanation = format!(
                "{} lacks these values of {}: {}",
                self.findings.reader,
                self.findings.writer,
                missing.join(", ")
            );
            self.findings.report("ENUM_ARRAY_NARROWED", explanation);
        }
    }

    fn counts(&mut self, reader: Node<'_>, writer: Node<'_>, types: Types) {
        for (keyword, of, added, tightened) in COUNTS {
            let (Some(to), from) = (
                reader.value[keyword].as_f64(),
                writer.value[keyword].as_f64(),
            ) else {
                continue;
            };
            let is_looser = if keyword.starts_with("max") {
                to >= from.unwrap_or(f64::INFINITY)
            } else {
                to <= from.unwrap_or(0.0)
            };
            if types.overlaps(of) && !is_looser {
                self.report_keyword(keyword, reader, writer, [added, tightened]);
            }
        }
    }

    fn numbers(&mut self, reader: Node<'_>, writer: Node<'_>, types: Types) {
        for (keywords, sign, rules) in [
            (
                ["maximum", "exclusiveMaximum"],
                1.0,
                ["MAXIMUM_ADDED", "MAXIMUM_DECREASED"],
            ),
            (
                ["minimum", "exclusiveMinimum"],
                -1.0,
                ["MINIMUM_ADDED", "MINIMUM_INCREASED"],
            ),
        ] {
            let Some(to) = Bound::of(reader, keywords, sign) else {
                continue;
            };
            let (reader_schema, writer_schema) = (self.findings.reader, self.findings.writer);
            match Bound::of(writer, keywords, sign) {
                None => self.findings.report(
                    rules[0],
                    format!(
                        "{reader_schema} has {}, and {writer_schema} has no such bound",
                        to.text
                    ),
                ),
                Some(from) if to.reach < from.reach => {
                    self.findings.report(
                        rules[1],
                        format!(
                            "{reader_schema} has {}, but {writer_schema} has {}",
                            to.text, from.text
                        ),
                    );
                }
                Some(_) => {}
            }
        }
        if let Some(divisor) = reader.value["multipleOf"].as_f64() {
            let implied = (!types.contains(Types::NUMBER)).then_some(1.0);
            if !writer.value["multipleOf"]
                .as_f64()
                .into_iter()
                .chain(implied)
                .any(|step| is_multiple(step, divisor))
            {
                self.report_keyword(
                    "multipleOf",
                    reader,
                    writer,
                    ["MULTIPLE_OF_ADDED", "MULTIPLE_OF_CHANGED"],
                );
            }
        }
    }

    /// Compares the keywords `not`, `if`, `then` and `else`.
    fn logic(&mut self, reader: Node<'_>, writer: Node<'_>) -> Checked {
        let (reader_schema, writer_schema) = (self.findings.reader, self.findings.writer);
        if let Some(excluded) = reader.get("not") {
            let is_narrower = match writer.get("not") {
                Some(never_written) => self.accepts(&[never_written], &[excluded])?,
                None => false,
            };
            if !is_narrower {
                self.findings.report_at(
                    "/not",
                    "NOT_TYPE_EXTENDED",
                    format!("{reader_schema} excludes values that {writer_schema} does not"),
                );
            }
        }
        let Some(test) = reader.get("if") else {
            return Ok(());
        };
        let is_same_test = match writer.get("if") {
            Some(written) => {
                self.accepts(&[test], &[written])? && self.accepts(&[written], &[test])?
            }
            None => false,
        };
        for keyword in ["then", "else"] {
            let branch = [reader.schema(&[keyword])];
            if is_same_test {
                self.schemas(
                    &format!("/{keyword}"),
                    &branch,
                    &[writer.schema(&[keyword])],
                )?;
            } else if !self.accepts(&branch, &[])? {
                self.findings.report_at(
                    "/if",
                    "CONDITION_CHANGED",
                    format!("{reader_schema} has a condition that {writer_schema} lacks"),
                );
            }
        }
        Ok(())
    }
}

/// A schema's tightest upper or lower bound.
struct Bound {
    /// A sort key that is greater for a looser bound: the value as a float, the value as an exact integer, and whether the bound is inclusive.
    /// The value of a lower bound is negated.
    reach: (f64, i128, bool),
    text: String,
}

impl Bound {
    /// `sign` is 1 for an upper bound and -1 for a lower bound. In draft 4, `exclusiveMaximum` and `exclusiveMinimum` are booleans, not numbers.
    fn of(schema: Node<'_>, [inclusive, exclusive]: [&str; 2], sign: f64) -> Option<Self> {
        let bound = |keyword: &str, is_inclusive: bool| {
            let number = schema.value[keyword].as_number()?;
            let float = number.as_f64()?;
            let exact = number
                .as_i128()
                .unwrap_or(float as i128)
                .saturating_mul(sign as i128);
            Some(Self {
                reach: (float * sign, exact, is_inclusive),
                text: format!(
                    "{} {number}",
                    if is_inclusive { inclusive } else { exclusive }
                ),
            })
        };
        match (
            bound(inclusive, schema.value[exclusive] != true),
            bound(exclusive, false),
        ) {
            (Some(one), Some(other)) => Some(if one.reach < other.reach { one } else { other }),
            (one, other) => one.or(other),
        }
    }
}

/// Whether `number` is a multiple of `divisor`, with a tolerance for floating-point rounding, as in 0.3 / 0.1.
pub(super) fn is_multiple(number: f64, divisor: f64) -> bool {
    ((number / divisor).round() * divisor - number).abs() <= number.abs() * 4.0 * f64::EPSILON
}
