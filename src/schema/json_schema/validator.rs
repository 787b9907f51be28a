//! Validates schemas against their metaschema, and records against their schema.

use std::error::Error;
use std::sync::OnceLock;

use boon::{Compiler, Draft, ErrorKind, SchemaIndex, Schemas, UrlLoader, ValidationError};
use serde_json::{Map, Value, json};

use super::documents::{Documents, Place, draft_of};
use super::keywords::is_multiple;
use crate::error::SchemaError;

const METASCHEMAS: [(Draft, &str); 5] = [
    (Draft::V4, "http://json-schema.org/draft-04/schema"),
    (Draft::V6, "http://json-schema.org/draft-06/schema"),
    (Draft::V7, "http://json-schema.org/draft-07/schema"),
    (
        Draft::V2019_09,
        "https://json-schema.org/draft/2019-09/schema",
    ),
    (
        Draft::V2020_12,
        "https://json-schema.org/draft/2020-12/schema",
    ),
];

/// An error message lists at most this many violations.
const VIOLATIONS_SHOWN_MAX: usize = 3;

pub(crate) struct Validator {
    schemas: Schemas,
    root: SchemaIndex,
}

/// Replaces the default loader of the `boon` crate, which would read the files that a schema names.
struct NoLoader;

impl UrlLoader for NoLoader {
    fn load(&self, _: &str) -> Result<Value, Box<dyn Error>> {
        Err("URLs and files are never opened".into())
    }
}

/// Validates the schema against its draft's metaschema. Does not compile the schema itself, because `boon` needs quadratic time for that.
pub(super) fn check_schema(documents: &Documents) -> Result<(), SchemaError> {
    static COMPILED: [OnceLock<Validator>; METASCHEMAS.len()] =
        [const { OnceLock::new() }; METASCHEMAS.len()];
    let index = METASCHEMAS
        .iter()
        .position(|(draft, _)| *draft == documents.draft);
    let index = index.ok_or_else(|| SchemaError::invalid("the draft is not supported"))?;
    let metaschema = COMPILED[index].get_or_init(|| {
        Validator::compile(Vec::new(), METASCHEMAS[index].1).expect("a metaschema compiles")
    });
    metaschema
        .violations(&adapted(documents)?[0])
        .map_err(SchemaError::invalid)
}

impl Validator {
    pub(crate) fn new(documents: &Documents) -> Result<Self, SchemaError> {
        Self::compile(adapted(documents)?, &Place::document_url(0))
    }

    fn compile(values: Vec<Value>, root_url: &str) -> Result<Self, SchemaError> {
        let refuse = |error| SchemaError::invalid(format!("{error:#}"));
        let mut compiler = Compiler::new();
        compiler.use_loader(Box::new(NoLoader));
        compiler.set_default_draft(Draft::V7);
        for (document, value) in values.into_iter().enumerate() {
            compiler
                .add_resource(&Place::document_url(document), value)
                .map_err(refuse)?;
        }
        let mut schemas = Schemas::new();
        let root = compiler.compile(root_url, &mut schemas).map_err(refuse)?;
        Ok(Self { schemas, root })
    }

    pub(crate) fn validate(&self, record: &Value) -> Result<(), SchemaError> {
        self.violations(record).map_err(SchemaError::bad_record)
    }

    fn violations(&self, value: &Value) -> Result<(), String> {
        match self.schemas.validate(value, self.root) {
            Err(error) if !is_from_rounding(&error) => {
                let mut shown = Vec::new();
                collect_leaves(&error, &mut shown);
                Err(shown.join("; "))
            }
            _ => Ok(()),
        }
    }
}

/// Whether `error` is only due to floating-point rounding in `multipleOf`: `boon` finds that 19.99 is not a multiple of 0.01.
fn is_from_rounding(error: &ValidationError<'_, '_>) -> bool {
    let mut causes = error.causes.iter();
    match &error.kind {
        ErrorKind::MultipleOf { got, want } => {
            (got.as_f64().zip(want.as_f64())).is_some_and(|(number, divisor)| {
                divisor.fract() != 0.0 && is_multiple(number, divisor)
            })
        }
        ErrorKind::AnyOf => causes.any(is_from_rounding),
        ErrorKind::OneOf(None) => causes.filter(|cause| is_from_rounding(cause)).count() == 1,
        ErrorKind::Group
        | ErrorKind::Schema { .. }
        | ErrorKind::Reference { .. }
        | ErrorKind::AllOf => causes.len() > 0 && causes.all(is_from_rounding),
        _ => false,
    }
}

fn collect_leaves(error: &ValidationError<'_, '_>, shown: &mut Vec<String>) {
    if is_from_rounding(error) {
        return;
    }
    if error.causes.is_empty() && shown.len() < VIOLATIONS_SHOWN_MAX {
        shown.push(format!("at #{}: {}", error.instance_location, error.kind));
    }
    error
        .causes
        .iter()
        .for_each(|cause| collect_leaves(cause, shown));
}

/// A copy of the documents without what `boon` would refuse although other validators accept it.
fn adapted(documents: &Documents) -> Result<Vec<Value>, SchemaError> {
    let mut values = documents.values.clone();
    let drafts: Vec<Draft> = values.iter().map(draft_of).collect();
    // Visit inner schemas first, because removing a pattern from `patternProperties` invalidates the JSON pointers below it.
    for place in documents.places.iter().rev() {
        let Some(Value::Object(schema)) = place.find_mut(&mut values) else {
            continue;
        };
        let draft = drafts[place.document];
        schema.retain(|keyword, value| match (keyword.as_str(), value.as_str()) {
            ("$schema", Some(url)) => Draft::from_url(url).is_some(),
            // Drop ids: `$ref`s are resolved already, and generated schemas often repeat an id. From draft 2019-09 on, dynamic references need them.
            ("$id" | "id", Some(_)) => draft >= Draft::V2019_09,
            // Drop an empty `required` list, which draft 4 forbids.
            ("required", _) => value.as_array().is_none_or(|names| !names.is_empty()),
            _ => true,
        });
        drop_unsupported_patterns(schema)
            .map_err(|reason| SchemaError::invalid(format!("at #{}: {reason}", place.pointer)))?;
    }
    Ok(values)
}

/// Removes the patterns that Rust's `regex` crate cannot compile, such as those with look-around or backreferences. They stay in the stored
/// schema, but are not enforced.
fn drop_unsupported_patterns(schema: &mut Map<String, Value>) -> Result<(), String> {
    if let Some(Value::String(pattern)) = schema.get("pattern")
        && !is_supported(pattern)?
    {
        schema.remove("pattern");
    }
    if let Some(Value::Object(patterns)) = schema.get_mut("patternProperties") {
        for pattern in Vec::from_iter(patterns.keys().cloned()) {
            if !is_supported(&pattern)? {
                patterns.remove(&pattern);
                patterns.entry("").or_insert(json!({}));
            }
        }
    }
    Ok(())
}

/// Whether `boon` can compile `pattern`. `Err` for a pattern that is invalid in every regex dialect.
fn is_supported(pattern: &str) -> Result<bool, String> {
    static SYNTAX: OnceLock<Validator> = OnceLock::new();
    let syntax = SYNTAX.get_or_init(|| {
        Validator::compile(vec![json!({"format": "regex"})], &Place::document_url(0))
            .expect("the schema is valid")
    });
    let Err(reason) = syntax.violations(&pattern.into()) else {
        return Ok(true);
    };
    let mut faults = [
        "unclosed group",
        "unopened group",
        "unclosed character class",
    ]
    .into_iter();
    match faults.find(|fault| reason.ends_with(fault)) {
        Some(fault) => Err(format!("the pattern \"{pattern}\" has an {fault}")),
        None => Ok(false),
    }
}
