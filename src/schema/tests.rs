//! Tests that apply to all formats, and what the formats' own tests share.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::limits::{NESTING_DEPTH, REFERENCE_DEPTH, SCHEMA_BYTES};
use crate::{
    Body, Direction, Format, Import, Policy, Reference, Schema, SchemaError, Source, Worker,
};

pub(crate) fn with_imports(format: Format, text: &str, imports: &[(&str, &str)]) -> Schema {
    let imports = imports.iter().map(|&(name, text)| Import {
        name: name.to_owned(),
        text: text.to_owned(),
    });
    Schema {
        imports: imports.collect(),
        ..Schema::new(format, text)
    }
}

/// Also checks that storing the result again changes nothing.
#[track_caller]
pub(crate) fn stored(schema: &Schema, normalize: bool) -> String {
    let text = stored_text(schema, normalize).unwrap();
    let again = Schema {
        text: text.clone(),
        ..schema.clone()
    };
    assert_eq!(stored_text(&again, normalize).unwrap(), text);
    text
}

/// As for a new schema, which may have no flaw.
fn stored_text(schema: &Schema, normalize: bool) -> Result<String, SchemaError> {
    let printed = Worker::in_process().print(schema, normalize)?;
    (printed.flaw).map_or(Ok(printed.text), |flaw| Err(SchemaError::Invalid(flaw)))
}

#[track_caller]
pub(crate) fn assert_invalid(schema: &Schema, expected: &str) {
    match stored_text(schema, false) {
        Err(SchemaError::Invalid(reason)) if reason.contains(expected) => {}
        other => panic!("{}: expected {expected:?}, got {other:?}", schema.text),
    }
}

#[track_caller]
pub(crate) fn backward(old: &Schema, new: &Schema) -> Vec<String> {
    let messages =
        Worker::in_process().incompatibilities(new, old, Direction::Backward, Policy::Strict);
    messages.unwrap_or_else(|error| panic!("{} to {}: {error}", old.text, new.text))
}

/// Each case has the old text, the new text, and how the first message starts. An empty start means that the change is compatible.
#[track_caller]
pub(crate) fn assert_rules(schema: impl Fn(&str) -> Schema, cases: &[(&str, &str, &str)]) {
    let mut wrong = Vec::new();
    for &(old, new, expected) in cases {
        let messages = backward(&schema(old), &schema(new));
        if !messages.first().map_or(expected.is_empty(), |first| {
            !expected.is_empty() && first.starts_with(expected)
        }) {
            wrong.push(format!(
                "{old} to {new}: expected {expected:?}, got {messages:?}"
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Random choices by the name of their place, so that two schemas from the same seed differ only where one of them drifts.
#[derive(Clone, Copy)]
pub(crate) struct Dice {
    pub(crate) seed: u64,
    pub(crate) drifts: bool,
}

impl Dice {
    pub(crate) fn roll(self, place: &str, sides: usize) -> usize {
        let hash = |salt: u8| {
            let mut hasher = DefaultHasher::new();
            (self.seed, place, salt).hash(&mut hasher);
            hasher.finish() as usize
        };
        hash(u8::from(self.drifts && hash(2) % 8 == 0)) % sides
    }

    pub(crate) fn pick<T: Copy>(self, place: &str, choices: &[T]) -> T {
        choices[self.roll(place, choices.len())]
    }
}

/// Runs `is_checked` on pairs of similar schemas. It returns whether the pair differed and was compatible, which some must be.
pub(crate) fn for_similar_pairs(pair_count: u64, is_checked: impl Fn(Dice, Dice) -> bool) {
    let config = proptest::test_runner::Config {
        cases: 1,
        max_shrink_iters: 0,
        failure_persistence: None,
        ..Default::default()
    };
    proptest::proptest!(config, |(first: u32)| {
        let seeds = (0..pair_count).map(|index| u64::from(first) + index);
        let checked = seeds.filter(|&seed| is_checked(Dice { seed, drifts: false }, Dice { seed, drifts: true }));
        assert!(checked.count() as u64 >= pair_count / 30);
    });
}

fn nested(format: Format, depth: usize) -> Schema {
    let (start, open, middle, close) = match format {
        Format::Avro => ("", r#"{"type":"array","items":"#, r#""int""#, "}"),
        Format::Json => ("", r#"{"items":"#, "true", "}"),
        Format::Protobuf => (
            "syntax = 'proto3'; /* }}} */ // }}}\n",
            "message M {",
            "",
            "}",
        ),
    };
    Schema::new(
        format,
        [start, &open.repeat(depth), middle, &close.repeat(depth)].concat(),
    )
}

#[test]
fn nesting_works_up_to_the_limit_and_is_refused_above_it() {
    for format in Format::ALL {
        // Protobuf itself allows 31 nested messages.
        let depth_max = if format == Format::Protobuf {
            31
        } else {
            NESTING_DEPTH.max
        };
        let deepest = nested(format, depth_max);
        stored(&deepest, true);
        backward(&nested(format, depth_max - 1), &deepest);
        for depth in [NESTING_DEPTH.max + 1, 30_000] {
            let refused = stored_text(&nested(format, depth), false);
            assert_eq!(refused, Err(NESTING_DEPTH.exceeded()), "{format}");
        }
    }
}

#[test]
fn an_oversized_schema_is_refused_before_it_is_parsed() {
    let schema = Schema::new(Format::Avro, "?".repeat(SCHEMA_BYTES.max + 1));
    assert_eq!(stored_text(&schema, false), Err(SCHEMA_BYTES.exceeded()));
}

/// Version N refers to the versions that `next` returns.
fn resolved(next: impl Fn(i32) -> Vec<i32>) -> Result<Vec<String>, SchemaError> {
    let source = |version: i32| {
        let reference = |version: i32| Reference {
            name: version.to_string(),
            subject: "s".to_owned(),
            version,
        };
        Source {
            text: String::new(),
            references: next(version).into_iter().map(reference).collect(),
        }
    };
    let schema = Schema::resolve(Format::Avro, source(0), |reference| {
        Ok::<_, SchemaError>(source(reference.version))
    })?;
    Ok(schema
        .imports
        .into_iter()
        .map(|import| import.name)
        .collect())
}

#[test]
fn references_are_followed_once_each_and_to_a_limited_depth() {
    assert_eq!(
        resolved(|version| (version + 1..4).collect()).unwrap(),
        ["3", "2", "1"]
    );
    assert_eq!(
        resolved(|version| vec![version % 2 + 1]).unwrap(),
        ["2", "1"]
    );
    assert_eq!(
        resolved(|version| vec![version + 1]),
        Err(REFERENCE_DEPTH.exceeded())
    );
}

#[test]
fn a_direct_reference_wins_over_an_indirect_one_with_its_name() {
    let reference = |name: &str, version| Reference {
        name: name.to_owned(),
        subject: name.to_owned(),
        version,
    };
    let look_up = |wanted: &Reference| {
        Ok::<_, SchemaError>(Source {
            text: format!("{}{}", wanted.subject, wanted.version),
            references: Vec::from_iter((wanted.subject == "L").then(|| reference("M", 1))),
        })
    };
    for references in [
        vec![reference("L", 1), reference("M", 3)],
        vec![reference("M", 3), reference("L", 1)],
    ] {
        let source = Source {
            text: String::new(),
            references,
        };
        let imports = Schema::resolve(Format::Avro, source, look_up)
            .unwrap()
            .imports;
        assert_eq!(
            Vec::from_iter(imports.iter().map(|import| import.text.as_str())),
            ["M3", "L1"]
        );
    }
}

#[test]
fn the_direction_decides_which_schema_reads() {
    let (old, new) = (
        Schema::new(Format::Avro, r#""int""#),
        Schema::new(Format::Avro, r#""long""#),
    );
    let check = |direction| {
        Worker::in_process()
            .incompatibilities(&new, &old, direction, Policy::Strict)
            .unwrap()
    };
    let expected = [
        "TYPE_MISMATCH at the top level: the type int in the old schema cannot read the type long in the new schema",
    ];
    assert!(check(Direction::Backward).is_empty());
    assert_eq!(check(Direction::Forward), expected);
    assert_eq!(check(Direction::Full), expected);
    assert!(backward(&old, &Schema::new(Format::Json, "{}"))[0].starts_with("SCHEMA_TYPE_CHANGED"));
}

#[test]
fn each_body_gets_its_own_result_and_is_truncated_between_characters() {
    let bodies = [&b"\x04\xc3\xa9"[..], b"\x04"].map(|bytes| Body {
        bytes: bytes.to_vec(),
        json_bytes_max: 2,
    });
    let results = Worker::in_process()
        .decode(&Schema::new(Format::Avro, r#""string""#), bodies.into())
        .unwrap();
    let first = results[0].as_ref().unwrap();
    assert_eq!((first.json.as_str(), first.is_truncated), ("\"", true));
    assert_eq!(
        results[1],
        Err(SchemaError::bad_record("the record ends too early"))
    );
}
