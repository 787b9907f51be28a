//! Inlines each referenced Avro type at its first use, as in the schema of a generated class. Input and output are in the form that
//! the registry stores.

use std::collections::{HashMap, HashSet};
use std::mem;

use super::names::{qualify, resolve, shortest, split};
use crate::error::SchemaError;
use crate::json::{Json, Object};
use crate::limits;

#[derive(Default)]
struct Definitions {
    /// The named types that are not inlined yet, by full name. They have no `namespace` field, and refer to other named types only by full name.
    unused: HashMap<String, Object>,
    written: HashSet<String>,
}

pub(super) fn inlined(mut imports: Vec<Json>, mut root: Json) -> Result<Json, SchemaError> {
    let mut definitions = Definitions::default();
    for document in imports.iter_mut().chain([&mut root]) {
        definitions.extract(document, "");
    }
    definitions.insert(&mut root, "", 0)?;
    Ok(root)
}

impl Definitions {
    fn extract(&mut self, of: &mut Json, enclosing: &str) {
        if let Json::String(name) = of {
            if let Some(full_name) = resolve(name, enclosing, |name| self.unused.contains_key(name))
            {
                *name = full_name;
            }
            return;
        }
        let full_name = defined_name(of, enclosing);
        // Register the name before visiting the fields, because a record's fields can refer to the record itself.
        self.unused
            .extend(full_name.clone().map(|name| (name, Object::new())));
        let namespace = full_name.as_deref().map_or(enclosing, |name| split(name).0);
        for inner in inner_types(of) {
            self.extract(inner, namespace);
        }
        if let Some(full_name) = full_name
            && let Json::Object(mut definition) = mem::replace(of, full_name.as_str().into())
        {
            definition.shift_remove("namespace");
            self.unused.insert(full_name, definition);
        }
    }

    fn insert(&mut self, of: &mut Json, enclosing: &str, depth: usize) -> Result<(), SchemaError> {
        const NAMESPACE_POSITION: usize = 2;
        limits::NESTING_DEPTH.check(depth)?;
        let definition = of.as_str().and_then(|name| self.unused.remove_entry(name));
        let Some((full_name, mut definition)) = definition else {
            if let Json::String(name) = of
                && self.written.contains(name)
            {
                *name = shortest(name, enclosing, |name| self.written.contains(name));
            }
            return inner_types(of)
                .into_iter()
                .try_for_each(|inner| self.insert(inner, enclosing, depth + 1));
        };
        let namespace = split(&full_name).0;
        if namespace != enclosing {
            definition.shift_insert(NAMESPACE_POSITION, "namespace".to_owned(), namespace.into());
        }
        self.written.insert(full_name.clone());
        *of = Json::Object(definition);
        self.insert(of, namespace, depth)
    }
}

fn defined_name(of: &Json, enclosing: &str) -> Option<String> {
    let Json::Object(object) = of else {
        return None;
    };
    let text = |key: &str| object.get(key).and_then(Json::as_str);
    let name = text("name")
        .filter(|_| matches!(text("type"), Some("record" | "error" | "enum" | "fixed")))?;
    Some(qualify(name, text("namespace").unwrap_or(enclosing)))
}

fn inner_types(of: &mut Json) -> Vec<&mut Json> {
    let object = match of {
        Json::Array(branches) => return branches.iter_mut().collect(),
        Json::Object(object) => object,
        _ => return Vec::new(),
    };
    let key = match object.get("type").and_then(Json::as_str) {
        Some("array") => "items",
        Some("map") => "values",
        Some("record" | "error") => "fields",
        _ => return Vec::new(),
    };
    match (key, object.get_mut(key)) {
        ("fields", Some(Json::Array(fields))) => {
            let types = fields.iter_mut().filter_map(|field| match field {
                Json::Object(field) => field.get_mut("type"),
                _ => None,
            });
            types.collect()
        }
        (_, inner) => Vec::from_iter(inner),
    }
}
