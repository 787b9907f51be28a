//! Prints the options of a declaration, and constants, in Protobuf's text syntax.

use std::fmt::{Debug, Write};

use prost_reflect::{DynamicMessage, Kind, Value};

/// Each option as `name = value`: the standard options and then the custom options, both by field number.
pub(super) fn assignments(options: &DynamicMessage) -> Vec<String> {
    let entries = entries(options, ['(', ')']).into_iter();
    entries
        .map(|(name, value)| format!("{name} = {value}"))
        .collect()
}

/// The name and the printed value of each field that is set. A repeated field gives one pair per element. An extension's name is enclosed in
/// `open` and `close`.
fn entries(message: &DynamicMessage, [open, close]: [char; 2]) -> Vec<(String, String)> {
    let is_nested = open == '[';
    let fields = message.fields().map(|(field, value)| {
        let name = match field.kind() {
            Kind::Message(group) if field.is_group() && is_nested => group.name().to_owned(),
            _ => field.name().to_owned(),
        };
        (name, field.kind(), value)
    });
    let extensions = message.extensions().map(|(extension, value)| {
        // Add a leading dot if the name is ambiguous. Without the dot, an option's name is looked up from the innermost scope.
        let dot = if is_nested || !is_shadowed(&extension) {
            ""
        } else {
            "."
        };
        (
            format!("{open}{dot}{}{close}", extension.full_name()),
            extension.kind(),
            value,
        )
    });
    let mut entries = Vec::new();
    for (name, kind, value) in fields.chain(extensions) {
        let values = match (value, &kind) {
            (Value::List(items), _) => items.iter().map(|item| constant(item, &kind)).collect(),
            (Value::Map(map), Kind::Message(entry)) => {
                let value_kind = entry.map_entry_value_field().kind();
                let mut sorted: Vec<_> = map.iter().collect();
                sorted.sort_by_key(|(key, _)| *key);
                let print = |(key, value): (&prost_reflect::MapKey, &Value)| {
                    let key = constant(&key.clone().into(), &kind);
                    format!("{{ key: {key} value: {} }}", constant(value, &value_kind))
                };
                sorted.into_iter().map(print).collect()
            }
            _ => vec![constant(value, &kind)],
        };
        for value in values {
            // `protox` parses `inf` only inside a message literal, so write `1e999` elsewhere.
            let is_infinite =
                !is_nested && matches!(kind, Kind::Float | Kind::Double) && value.ends_with("inf");
            entries.push((
                name.clone(),
                if is_infinite {
                    value.replace("inf", "1e999")
                } else {
                    value
                },
            ));
        }
    }
    entries
}

/// Whether an extension in another scope ends with the same name.
fn is_shadowed(extension: &prost_reflect::ExtensionDescriptor) -> bool {
    let suffix = format!(".{}", extension.full_name());
    let mut all = extension.parent_pool().all_extensions();
    all.any(|other| other.full_name().ends_with(&suffix))
}

pub(super) fn constant(value: &Value, kind: &Kind) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(number) => number.to_string(),
        Value::I64(number) => number.to_string(),
        Value::U32(number) => number.to_string(),
        Value::U64(number) => number.to_string(),
        Value::F32(number) => float(number),
        Value::F64(number) => float(number),
        Value::String(text) => quoted(text),
        Value::Bytes(bytes) => format!("\"{}\"", escaped(bytes)),
        Value::EnumNumber(number) => {
            let named = kind
                .as_enum()
                .and_then(|symbols| symbols.get_value(*number));
            named.map_or_else(|| number.to_string(), |symbol| symbol.name().to_owned())
        }
        Value::Message(message) => {
            let entries = entries(message, ['[', ']']).into_iter();
            let fields: String = entries
                .map(|(name, value)| [&name, ": ", &value, " "].concat())
                .collect();
            format!("{{ {fields}}}")
        }
        Value::List(_) | Value::Map(_) => unreachable!("a repeated field is printed by element"),
    }
}

fn float(number: &impl Debug) -> String {
    format!("{number:?}").to_ascii_lowercase()
}

pub(super) fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for letter in text.chars() {
        if letter.is_ascii() || letter.is_control() {
            quoted.push_str(&escaped(letter.encode_utf8(&mut [0; 4]).as_bytes()));
        } else {
            quoted.push(letter);
        }
    }
    quoted + "\""
}

fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    for &byte in bytes {
        match byte {
            b'"' | b'\\' => text.extend(['\\', char::from(byte)]),
            b'\n' => text.push_str("\\n"),
            b' '..=b'~' => text.push(char::from(byte)),
            _ => {
                let _infallible = write!(text, "\\{byte:03o}");
            }
        }
    }
    text
}
