//! Avro schemas. The `apache-avro` crate only parses and validates a schema's structure. `src/schema/README.md` says why the rest is our own code.

mod compatibility;
mod decimal;
mod decode;
mod encode;
mod inline;
mod names;
mod reprint;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::HashMap;

use apache_avro::Schema as Type;
use apache_avro::schema::{DecimalSchema, InnerDecimalSchema, Name};
use serde_json::{Value, json};

use crate::error::SchemaError;
use crate::json::Json;
use crate::model::{Identity, Printed, Schema};
pub(crate) use compatibility::check;
pub(crate) use decode::decode;
pub(crate) use encode::encode;
use reprint::Reprinter;

/// Every named type is a [`Type::Ref`] to an entry of `definitions`. The only logical type is `decimal`.
pub(crate) struct AvroSchema {
    root: Type,
    definitions: HashMap<Name, Definition>,
}

/// A record, an enum or a fixed type.
struct Definition {
    name: Name,
    body: Type,
    /// The type's aliases, as full names.
    aliases: Vec<String>,
    /// The aliases of each field of a record. They are kept here because `apache-avro` would refuse an alias that is also a later field's name.
    field_aliases: Vec<Vec<String>>,
    /// The default value of each field of a record.
    defaults: Vec<Option<Json>>,
    is_imported: bool,
}

/// Parses the schema and returns the text to store. Invalid names and defaults are reported as a flaw, which only a new schema is refused for:
/// other registries have accepted them, and their schemas must stay usable.
pub(crate) fn identify(schema: &Schema, normalize: bool) -> Result<Identity, SchemaError> {
    let (parsed, imports, stored) = AvroSchema::parse_and_reprint(schema, normalize)?;
    let mut identity = Identity::from(Printed::new(
        stored.to_string(),
        names::check(&parsed).and_then(|()| encode::check_defaults(&parsed)),
    )?);
    if !imports.is_empty() {
        // Ignore the error: if the schema is too deep with its references inlined, no client can register that form either.
        identity.content = inline::inlined(imports, stored)
            .ok()
            .map(|json| json.to_string());
    }
    Ok(identity)
}

pub(crate) fn resolved(schema: &Schema) -> Result<String, SchemaError> {
    let (_, imports, stored) = AvroSchema::parse_and_reprint(schema, false)?;
    Ok(inline::inlined(imports, stored)?.to_string())
}

impl AvroSchema {
    pub(crate) fn parse(schema: &Schema) -> Result<Self, SchemaError> {
        Ok(Self::parse_and_reprint(schema, false)?.0)
    }

    /// Parses the schema. Also returns the JSON of each import and of the schema itself, in the form in which the registry stores it.
    fn parse_and_reprint(
        schema: &Schema,
        normalize: bool,
    ) -> Result<(Self, Vec<Json>, Json), SchemaError> {
        names::install_rules();
        let mut reprinter = Reprinter::new(normalize);
        let mut imports = Vec::new();
        for import in &schema.imports {
            let read = reprinter.document(&import.text);
            imports.push(read.map_err(|error| error.in_import(&import.name))?.stored);
        }
        reprinter.end_imports();
        let root = reprinter.document(&schema.text)?;
        let mut outlines = reprinter.into_outlines();
        let bodies: Vec<_> = outlines
            .values_mut()
            .map(|outline| outline.body.take())
            .collect();

        // `apache-avro` needs each name defined before its first use.
        // A placeholder type for each name lets it parse the definitions without recursion.
        let placeholders =
            (outlines.keys()).map(|name| json!({"type": "fixed", "name": name, "size": 0}));
        let mut types = parse_all(placeholders.chain(bodies).chain([root.outline]))?;
        let root_type = types.pop().expect("the root was added last");
        let mut definitions = HashMap::new();
        for (body, (name, outline)) in types.drain(outlines.len()..).zip(outlines) {
            let name = Name::new(name).map_err(SchemaError::invalid)?;
            let definition = Definition {
                name: name.clone(),
                body,
                aliases: outline.aliases,
                field_aliases: outline.field_aliases,
                defaults: outline.defaults,
                is_imported: outline.is_imported,
            };
            definitions.insert(name, definition);
        }
        let parsed = Self {
            root: root_type,
            definitions,
        };
        Ok((parsed, imports, root.stored))
    }

    fn definition(&self, of: &Type) -> Option<&Definition> {
        match of {
            Type::Ref { name } => self.definitions.get(name),
            _ => None,
        }
    }

    /// The definition of a named type, or `of` itself for any other type.
    fn body<'a>(&'a self, of: &'a Type) -> &'a Type {
        self.definition(of).map_or(of, |named| &named.body)
    }

    fn is_string_in_json(&self, of: &Type) -> bool {
        matches!(
            self.body(of),
            Type::String | Type::Bytes | Type::Enum(_) | Type::Fixed(_) | Type::Decimal(_)
        )
    }

    /// Whether a plain JSON value could belong to two of these union branches, because both are JSON strings or both are JSON objects.
    fn is_ambiguous(&self, branches: &[Type]) -> bool {
        let (mut string_count, mut object_count) = (0, 0);
        for branch in branches {
            match self.body(branch) {
                Type::Record(_) | Type::Map(_) => object_count += 1,
                _ => string_count += usize::from(self.is_string_in_json(branch)),
            }
            if string_count > 1 || object_count > 1 {
                return true;
            }
        }
        false
    }
}

/// Parses the types in order, as the fields of one record.
fn parse_all(types: impl Iterator<Item = Value>) -> Result<Vec<Type>, SchemaError> {
    let field = |(index, of): (usize, Value)| {
        Value::from_iter([("name", format!("f{index}").into()), ("type", of)])
    };
    let mut all = json!({"type": "record", "name": "all"});
    all["fields"] = types.enumerate().map(field).collect();
    match Type::parse(all).map_err(SchemaError::invalid)? {
        Type::Record(all) => Ok(all.fields.into_iter().map(|field| field.schema).collect()),
        _ => unreachable!("a record parses as a record"),
    }
}

/// The name of a type in messages, and of a union branch in Avro's JSON encoding.
fn type_name(of: &Type) -> &str {
    match of {
        Type::Ref { name } => name.as_ref(),
        Type::Null => "null",
        Type::Boolean => "boolean",
        Type::Int => "int",
        Type::Long => "long",
        Type::Float => "float",
        Type::Double => "double",
        Type::String => "string",
        Type::Array(_) => "array",
        Type::Map(_) => "map",
        Type::Union(_) => "union",
        _ => "bytes",
    }
}

/// The size of a fixed type, with or without the logical type `decimal`.
fn fixed_size(body: &Type) -> Option<usize> {
    match body {
        Type::Fixed(fixed)
        | Type::Decimal(DecimalSchema {
            inner: InnerDecimalSchema::Fixed(fixed),
            ..
        }) => Some(fixed.size),
        _ => None,
    }
}
