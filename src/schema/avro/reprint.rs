//! Rewrites an Avro schema in the canonical form that the registry stores, with the key order of Avro's Java library. It also extracts the
//! outline that `apache-avro` parses: the structure alone, with each named type as a separate definition.

use std::collections::HashSet;

use indexmap::IndexMap;
use serde_json::{Value, json};

use super::decimal::PRECISION_MAX;
use super::names::{abbreviate, qualify, resolve, shortest, split};
use crate::error::SchemaError;
use crate::json::{Json, Object, without_comments};

const PRIMITIVES: [&str; 8] = [
    "null", "boolean", "int", "long", "float", "double", "bytes", "string",
];

/// One Avro type, as the registry stores it and as an outline for `apache-avro`.
pub(super) struct Reprinted {
    pub(super) stored: Json,
    pub(super) outline: Value,
}

#[derive(Default)]
pub(super) struct Outline {
    pub(super) body: Value,
    pub(super) aliases: Vec<String>,
    pub(super) field_aliases: Vec<Vec<String>>,
    pub(super) defaults: Vec<Option<Json>>,
    pub(super) is_imported: bool,
}

pub(super) struct Reprinter {
    normalize: bool,
    /// The named types, by full name. If a schema text defines a type that an earlier import has defined, the later definition wins.
    outlines: IndexMap<String, Outline>,
    names_in_document: HashSet<String>,
}

impl Reprinter {
    pub(super) fn new(normalize: bool) -> Self {
        Self {
            normalize,
            outlines: IndexMap::new(),
            names_in_document: HashSet::new(),
        }
    }

    /// Reprints one schema text. It can use the named types of all texts that were reprinted before it.
    pub(super) fn document(&mut self, text: &str) -> Result<Reprinted, SchemaError> {
        // Avro's Java library accepts comments, and many files start with a license.
        let mut json = Json::parse_schema(&without_comments(text))?;
        if self.normalize {
            json.sort_keys();
        }
        self.names_in_document.clear();
        self.any_type(json, "")
    }

    /// Marks all types so far as imported.
    pub(super) fn end_imports(&mut self) {
        for outline in self.outlines.values_mut() {
            outline.is_imported = true;
        }
    }

    pub(super) fn into_outlines(self) -> IndexMap<String, Outline> {
        self.outlines
    }

    fn any_type(&mut self, json: Json, namespace: &str) -> Result<Reprinted, SchemaError> {
        match json {
            Json::String(name) => self.type_by_name(&name, namespace),
            Json::Object(object) => self.complex_type(object, namespace),
            Json::Array(branches) => {
                let (mut stored, mut outlines) = (Vec::new(), Vec::new());
                for branch in branches {
                    let branch = self.any_type(branch, namespace)?;
                    stored.push(branch.stored);
                    outlines.push(branch.outline);
                }
                Ok(Reprinted {
                    stored: Json::Array(stored),
                    outline: Value::Array(outlines),
                })
            }
            other => Err(SchemaError::invalid(format!("{other} is not an Avro type"))),
        }
    }

    fn type_by_name(&self, name: &str, namespace: &str) -> Result<Reprinted, SchemaError> {
        if PRIMITIVES.contains(&name) {
            return Ok(Reprinted {
                stored: name.into(),
                outline: name.into(),
            });
        }
        let is_defined = |name: &str| self.outlines.contains_key(name);
        let Some(full_name) = resolve(name, namespace, is_defined) else {
            let reason =
                format!("the type \"{name}\" is not defined before its use, or in a reference");
            return Err(SchemaError::invalid(reason));
        };
        Ok(Reprinted {
            stored: Json::String(shortest(&full_name, namespace, is_defined)),
            outline: absolute(&full_name),
        })
    }

    fn complex_type(
        &mut self,
        mut rest: Object,
        namespace: &str,
    ) -> Result<Reprinted, SchemaError> {
        let kind = required_text(&mut rest, "type", "a type")?;
        let mut stored = Object::from([("type".to_owned(), kind.as_str().into())]);
        let mut outline = json!({"type": kind});
        match kind.as_str() {
            "record" | "error" | "enum" | "fixed" => {
                return self.named_type(&kind, rest, namespace);
            }
            "array" | "map" => {
                let key = if kind == "array" { "items" } else { "values" };
                let inner = required(&mut rest, key, &format!("the {kind}"))?;
                let inner = self.any_type(inner, namespace)?;
                stored.insert(key.to_owned(), inner.stored);
                outline[key] = inner.outline;
            }
            name if rest.is_empty() || !PRIMITIVES.contains(&name) => {
                return self.type_by_name(name, namespace);
            }
            "bytes" => copy_decimal(&rest, &mut outline),
            _ => {}
        }
        stored.extend(rest);
        Ok(Reprinted {
            stored: Json::Object(stored),
            outline,
        })
    }

    fn named_type(
        &mut self,
        kind: &str,
        mut rest: Object,
        enclosing: &str,
    ) -> Result<Reprinted, SchemaError> {
        let name = required_text(&mut rest, "name", &format!("the {kind}"))?;
        let declared_namespace = optional_text(&mut rest, "namespace", &name)?;
        let full_name = qualify(&name, declared_namespace.as_deref().unwrap_or(enclosing));
        let (namespace, name) = split(&full_name);
        if PRIMITIVES.contains(&name) || !self.names_in_document.insert(full_name.clone()) {
            return Err(SchemaError::invalid(format!(
                "the type \"{full_name}\" is already defined"
            )));
        }
        // Define the name first, because a record's fields may refer to the record itself.
        self.outlines.insert(full_name.clone(), Outline::default());

        let mut stored = Object::from([
            ("type".to_owned(), kind.into()),
            ("name".to_owned(), name.into()),
        ]);
        if namespace != enclosing {
            stored.insert("namespace".to_owned(), namespace.into());
        }
        move_doc(&mut rest, &mut stored);
        let mut outline = Outline {
            body: json!({"type": kind, "name": full_name}),
            ..Outline::default()
        };
        match kind {
            "enum" => {
                for key in ["symbols", "default"] {
                    if let Some(value) = rest.shift_remove(key).filter(|value| *value != Json::Null)
                    {
                        outline.body[key] = value.to_value();
                        stored.insert(key.to_owned(), value);
                    }
                }
            }
            "fixed" => {
                let size = required(&mut rest, "size", &full_name)?;
                outline.body["size"] = size.to_value();
                stored.insert("size".to_owned(), size);
                copy_decimal(&rest, &mut outline.body);
            }
            _ => {
                let Json::Array(fields) = required(&mut rest, "fields", &full_name)? else {
                    return Err(SchemaError::invalid(format!(
                        "\"fields\" of {full_name} must be an array"
                    )));
                };
                outline.body["type"] = "record".into();
                let fields = self.fields(fields, &full_name, &mut outline)?;
                stored.insert("fields".to_owned(), fields);
            }
        }
        let aliases = aliases(&mut rest, &full_name)?;
        outline.aliases = aliases
            .iter()
            .map(|alias| qualify(alias, namespace))
            .collect();
        stored.extend(rest);
        let aliases = outline
            .aliases
            .iter()
            .map(|alias| abbreviate(alias, namespace));
        self.store_aliases(aliases.collect(), &mut stored);
        self.outlines.insert(full_name.clone(), outline);
        Ok(Reprinted {
            stored: Json::Object(stored),
            outline: absolute(&full_name),
        })
    }

    fn fields(
        &mut self,
        fields: Vec<Json>,
        record: &str,
        outline: &mut Outline,
    ) -> Result<Json, SchemaError> {
        let (mut all_stored, mut all_outlines) = (Vec::new(), Vec::new());
        for field in fields {
            let Json::Object(mut rest) = field else {
                return Err(SchemaError::invalid(format!(
                    "a field of {record} is not an object"
                )));
            };
            let name = required_text(&mut rest, "name", &format!("a field of {record}"))?;
            let owner = format!("{record}.{name}");
            let of = self.any_type(required(&mut rest, "type", &owner)?, split(record).0)?;
            let default = rest
                .shift_remove("default")
                .map(|default| respell_default(default, &of.stored));
            let mut stored = Object::from([
                ("name".to_owned(), name.as_str().into()),
                ("type".to_owned(), of.stored),
            ]);
            move_doc(&mut rest, &mut stored);
            stored.extend(
                default
                    .clone()
                    .map(|default| ("default".to_owned(), default)),
            );
            let order = optional_text(&mut rest, "order", &owner)?;
            match order.map(|order| order.to_ascii_lowercase()).as_deref() {
                None | Some("ascending") => {}
                Some(order @ ("descending" | "ignore")) => {
                    stored.insert("order".to_owned(), order.into());
                }
                Some(order) => {
                    return Err(SchemaError::invalid(format!(
                        "{owner} has the unknown order \"{order}\""
                    )));
                }
            }
            let aliases = aliases(&mut rest, &owner)?;
            all_outlines.push(json!({"name": name, "type": of.outline}));
            outline.field_aliases.push(aliases.clone());
            outline.defaults.push(default);
            self.store_aliases(aliases, &mut stored);
            stored.extend(rest);
            all_stored.push(Json::Object(stored));
        }
        outline.body["fields"] = Value::Array(all_outlines);
        Ok(Json::Array(all_stored))
    }

    fn store_aliases(&self, mut aliases: Vec<String>, stored: &mut Object) {
        if self.normalize {
            aliases.sort();
        }
        if !aliases.is_empty() {
            let aliases = aliases.into_iter().map(Json::String).collect();
            stored.insert("aliases".to_owned(), Json::Array(aliases));
        }
    }
}

/// A spelling that means the same type in every namespace.
fn absolute(full_name: &str) -> Value {
    let (namespace, name) = split(full_name);
    format!("{namespace}.{name}").into()
}

/// Normalizes the default of a `float` or `double` field, because clients print the same value as `1`, `1.0` or `1.00`.
fn respell_default(default: Json, of: &Json) -> Json {
    if let (Json::Number(text), Some("float" | "double")) = (&default, of.as_str())
        && let Ok(number) = text.parse::<f64>()
        && number.is_finite()
    {
        return Json::Number(format!("{number:?}"));
    }
    default
}

fn copy_decimal(properties: &Object, outline: &mut Value) {
    let precision = properties
        .get("precision")
        .and_then(|precision| precision.to_value().as_u64());
    if properties.get("logicalType").and_then(Json::as_str) == Some("decimal")
        && precision.is_some_and(|precision| precision <= PRECISION_MAX as u64)
    {
        for key in ["logicalType", "precision", "scale"] {
            if let Some(value) = properties.get(key) {
                outline[key] = value.to_value();
            }
        }
    }
}

fn move_doc(rest: &mut Object, stored: &mut Object) {
    stored.extend(
        rest.shift_remove_entry("doc")
            .filter(|(_, doc)| *doc != Json::Null),
    );
}

fn required(object: &mut Object, key: &str, owner: &str) -> Result<Json, SchemaError> {
    let value = object.shift_remove(key);
    value.ok_or_else(|| SchemaError::invalid(format!("{owner} has no \"{key}\"")))
}

fn required_text(object: &mut Object, key: &str, owner: &str) -> Result<String, SchemaError> {
    let text = optional_text(object, key, owner)?;
    text.ok_or_else(|| SchemaError::invalid(format!("{owner} has no \"{key}\"")))
}

fn optional_text(
    object: &mut Object,
    key: &str,
    owner: &str,
) -> Result<Option<String>, SchemaError> {
    match object.shift_remove(key) {
        None | Some(Json::Null) => Ok(None),
        Some(Json::String(text)) => Ok(Some(text)),
        Some(_) => Err(SchemaError::invalid(format!(
            "\"{key}\" of {owner} must be a string"
        ))),
    }
}

fn aliases(object: &mut Object, owner: &str) -> Result<Vec<String>, SchemaError> {
    let aliases = match object.shift_remove("aliases") {
        None | Some(Json::Null) => Some(Vec::new()),
        Some(Json::Array(aliases)) => aliases
            .iter()
            .map(|alias| alias.as_str().map(str::to_owned))
            .collect(),
        Some(_) => None,
    };
    aliases.ok_or_else(|| {
        SchemaError::invalid(format!(
            "\"aliases\" of {owner} must be an array of strings"
        ))
    })
}
