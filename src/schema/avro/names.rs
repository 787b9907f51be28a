//! Full names, and which names are valid.

use std::sync::Once;

use apache_avro::AvroResult;
use apache_avro::error::Details;
use apache_avro::validator::{
    EnumSymbolNameValidator, RecordFieldNameValidator, SchemaNameValidator,
    SchemaNamespaceValidator, set_enum_symbol_name_validator, set_record_field_name_validator,
    set_schema_name_validator, set_schema_namespace_validator,
};

use super::{AvroSchema, Type};
use crate::error::SchemaError;

/// A lenient validator that lets `apache-avro` parse the names that other registries have accepted. [`check`] has the rules for a new schema.
struct AnyName;

pub(super) fn install_rules() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        // Ignore errors: these calls fail only if the process has already used `apache-avro`, whose stricter default rules then stay.
        let _ = set_schema_name_validator(Box::new(AnyName));
        let _ = set_schema_namespace_validator(Box::new(AnyName));
        let _ = set_record_field_name_validator(Box::new(AnyName));
        let _ = set_enum_symbol_name_validator(Box::new(AnyName));
    });
}

/// Checks the names that the schema itself defines. As in Avro's Java library, the rules are looser than the specification: letters need not be
/// ASCII, and a namespace may have hyphens.
pub(super) fn check(schema: &AvroSchema) -> Result<(), SchemaError> {
    let own = schema
        .definitions
        .values()
        .filter(|definition| !definition.is_imported);
    let invalid = own.filter_map(|definition| {
        let full_name: &str = definition.name.as_ref();
        let (namespace, name) = split(full_name);
        match &definition.body {
            _ if !is_namespace(namespace) || !is_name(name) => Some(full_name),
            Type::Record(record) => record
                .fields
                .iter()
                .map(|field| field.name.as_str())
                .find(|name| !is_name(name)),
            Type::Enum(symbols) => symbols
                .symbols
                .iter()
                .map(String::as_str)
                .find(|name| !is_name(name)),
            _ => None,
        }
    });
    invalid.min().map_or(Ok(()), |name| {
        Err(SchemaError::invalid(format!(
            "the name \"{name}\" must have only letters, digits and underscores, and no digit first"
        )))
    })
}

fn is_name(name: &str) -> bool {
    name.starts_with(|letter: char| letter.is_alphabetic() || letter == '_')
        && name
            .chars()
            .all(|letter| letter.is_alphanumeric() || letter == '_')
}

fn is_namespace(namespace: &str) -> bool {
    let is_allowed = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '-');
    let is_part = |part: &str| !part.is_empty() && part.chars().all(is_allowed);
    namespace.is_empty() || namespace.split('.').all(is_part)
}

impl SchemaNameValidator for AnyName {
    fn validate(&self, full_name: &str) -> AvroResult<usize> {
        let name = split(full_name).1;
        if name.is_empty() {
            return Err(
                Details::InvalidSchemaName(full_name.to_owned(), "[A-Za-z_][A-Za-z0-9_]*").into(),
            );
        }
        Ok(full_name.len() - name.len())
    }
}

impl SchemaNamespaceValidator for AnyName {
    /// A namespace is checked as part of its full name.
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl RecordFieldNameValidator for AnyName {
    fn validate(&self, name: &str) -> AvroResult<()> {
        if name.is_empty() {
            return Err(Details::FieldName(name.to_owned()).into());
        }
        Ok(())
    }
}

impl EnumSymbolNameValidator for AnyName {
    fn validate(&self, symbol: &str) -> AvroResult<()> {
        if symbol.is_empty() {
            return Err(Details::EnumSymbolName(symbol.to_owned()).into());
        }
        Ok(())
    }
}

/// The namespace and the name.
pub(super) fn split(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}

/// The full name that `name` has inside `namespace`.
pub(super) fn qualify(name: &str, namespace: &str) -> String {
    match name.rsplit_once('.').unwrap_or((namespace, name)) {
        ("", name) => name.to_owned(),
        (namespace, name) => format!("{namespace}.{name}"),
    }
}

/// The shortest spelling that [`qualify`] turns back into `full_name`.
pub(super) fn abbreviate(full_name: &str, namespace: &str) -> String {
    match split(full_name) {
        (own, name) if own == namespace => name.to_owned(),
        (own, name) => format!("{own}.{name}"),
    }
}

/// The full name of the type that `name` refers to inside `namespace`. If that namespace lacks the type, falls back to the null namespace.
pub(super) fn resolve(
    name: &str,
    namespace: &str,
    is_defined: impl Fn(&str) -> bool,
) -> Option<String> {
    let mut candidates = [namespace, ""]
        .into_iter()
        .map(|namespace| qualify(name, namespace));
    candidates.find(|full_name| is_defined(full_name))
}

/// The shortest spelling that [`resolve`] turns back into `full_name`.
pub(super) fn shortest(
    full_name: &str,
    namespace: &str,
    is_defined: impl Fn(&str) -> bool,
) -> String {
    let name = split(full_name).1;
    if resolve(name, namespace, is_defined).as_deref() == Some(full_name) {
        name.to_owned()
    } else {
        abbreviate(full_name, namespace)
    }
}
