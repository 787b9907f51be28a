//! A schema is compatible with itself and with any change to its documentation.

use proptest::prelude::{ProptestConfig, proptest};
use serde_json::{Value, json};

use crate::tests::{Dice, backward};
use crate::{Direction, Format, Policy, Schema, Worker, avro, protobuf};

/// `text` returns one schema with the documentation that its argument chooses.
#[track_caller]
fn assert_interchangeable(format: Format, seed: u64, text: impl Fn(Dice) -> String) {
    let old = Schema::new(format, text(dice(seed ^ 1)));
    // Equal texts are not compared, so the schema itself gets a space.
    for new in [format!("{} ", old.text), text(dice(seed ^ 2))] {
        let new = Schema::new(format, new);
        for policy in [Policy::Strict, Policy::Lenient] {
            let messages =
                Worker::in_process().incompatibilities(&new, &old, Direction::Full, policy);
            assert_eq!(messages, Ok(Vec::new()), "{} to {}", old.text, new.text);
        }
    }
}

fn dice(seed: u64) -> Dice {
    Dice {
        seed,
        drifts: false,
    }
}

/// Puts one of `choices` after each `token`.
fn insert_after(text: &str, token: &str, docs: Dice, choices: &[&str]) -> String {
    let mut documented = String::new();
    for (place, piece) in text.split_inclusive(token).enumerate() {
        documented += piece;
        if piece.ends_with(token) {
            documented += docs.pick(&place.to_string(), choices);
        }
    }
    documented
}

fn json_schema(shape: Dice, docs: Dice, place: &str) -> Value {
    let mut schema = serde_json::Map::new();
    for part in 0..shape.roll(place, 4) {
        let place = format!("{place}{part}");
        let inner = |segment: &str| json_schema(shape, docs, &format!("{place}/{segment}"));
        let is_leaf = place.matches('/').count() >= 3;
        let choice = format!("{place}?");
        let keywords = match shape.roll(&place, if is_leaf { 6 } else { 17 }) {
            0 | 1 => {
                json!({"type": shape.pick(&choice, &["null", "string", "integer", "number", "object", "array"])})
            }
            2 => json!({"type": ["string", "null"], "pattern": "^a", "minLength": 1}),
            3 => {
                json!({"enum": [1, "a", {"description": "data"}], "multipleOf": 0.1, "exclusiveMaximum": 3})
            }
            4 => json!({"$ref": shape.pick(&choice, &["#/$defs/a", "#/$defs/b"])}),
            5 => json!({"required": ["title"], "additionalProperties": false}),
            6..=10 => {
                json!({shape.pick(&choice, &["oneOf", "anyOf", "allOf"]): [inner("a"), inner("b")]})
            }
            11 => json!({"if": inner("a"), "then": inner("b"), "else": inner("c")}),
            12 => {
                json!({"properties": {"title": inner("a")}, "patternProperties": {"^t": inner("b")}})
            }
            13 => {
                json!({"prefixItems": [inner("a")], "dependencies": {"a": ["b"], "b": inner("b")}})
            }
            _ => {
                let keywords = [
                    "not",
                    "items",
                    "contains",
                    "propertyNames",
                    "additionalProperties",
                    "unevaluatedProperties",
                    "unevaluatedItems",
                ];
                json!({shape.pick(&choice, &keywords): inner("a")})
            }
        };
        schema.extend(keywords.as_object().unwrap().clone());
    }
    if let Some(keyword) = docs.pick(
        place,
        &[None, Some("title"), Some("description"), Some("$comment")],
    ) {
        schema.insert(keyword.to_owned(), docs.seed.to_string().into());
    }
    schema.into()
}

fn json_document(shape: Dice, docs: Dice, properties_max: usize) -> String {
    let drafts = [
        "http://json-schema.org/draft-07/schema#",
        "https://json-schema.org/draft/2020-12/schema",
    ];
    let document = json!({
        "$schema": shape.pick("draft", &drafts),
        "$defs": {"a": json_schema(shape, docs, "a"), "b": json_schema(shape, docs, "b")},
        "properties": {"a": {"$ref": "#/$defs/a"}},
        "maxProperties": properties_max,
    });
    document.to_string()
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn documentation_never_makes_an_avro_schema_incompatible(seed: u64) {
        let text = avro::tests::random_type(dice(seed), "R").0.to_string();
        assert_interchangeable(Format::Avro, seed, |docs| insert_after(&text, "{", docs, &["", r#""doc":"a","#, r#""doc":"b","#]));
    }

    #[test]
    fn documentation_never_makes_a_protobuf_schema_incompatible(seed: u64) {
        let text = protobuf::tests::random_schema(dice(seed)).text;
        assert_interchangeable(Format::Protobuf, seed, |docs| {
            let text = insert_after(&text, " = 1", docs, &["", " [(confluent.field_meta).doc = 'a']"]);
            insert_after(&text, ";", docs, &["", "// message X {\n", "/* b */"])
        });
    }

    #[test]
    fn documentation_never_makes_a_json_schema_incompatible(seed: u64) {
        assert_interchangeable(Format::Json, seed, |docs| json_document(dice(seed), docs, 1));
    }

    #[test]
    fn an_unchanged_part_of_a_json_schema_never_blocks_a_change_elsewhere(seed: u64) {
        let [old, new] = [1, 2].map(|count| Schema::new(Format::Json, json_document(dice(seed), dice(seed ^ count as u64), count)));
        assert_eq!(backward(&old, &new), [""; 0], "{} to {}", old.text, new.text);
    }
}
