//! Adapts schemas that Confluent's registry accepts and `protox` refuses.
//!
//! A name that clashes with another gets a suffix for the linker, and loses it in all output:
//!
//! ```text
//! name | START | position | ":" | a field's JSON name | END
//! ```

use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, Value};
use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use protox::file::File;
use regex::{Captures, Regex};

use super::edit::{children, list, set_text, text};
use super::printer::camel_case;
use super::records::all_messages;

/// These two delimiters are Unicode noncharacters, which are reserved for a program's internal use.
const START: char = '\u{fdd0}';
const END: char = '\u{fdd1}';

/// Like [`File::from_source`], but a reserved name may start with an underscore.
pub(super) fn parse_source(name: &str, source: &str) -> Result<File, protox::Error> {
    const PREFIX: &str = "CorelogReservedName";
    fn restore(message: &mut DescriptorProto) {
        let in_enums = message
            .enum_type
            .iter_mut()
            .flat_map(|symbols| &mut symbols.reserved_name);
        for name in message.reserved_name.iter_mut().chain(in_enums) {
            *name = name.replace(PREFIX, "");
        }
        message.nested_type.iter_mut().for_each(restore);
    }
    File::from_source(name, source).or_else(|error| {
        let statement =
            Regex::new(r#"reserved(\s*["'][[:word:]]+["']\s*,?)+;"#).expect("the pattern is valid");
        let prefixed = statement.replace_all(source, |found: &Captures<'_>| {
            found[0]
                .replace("\"_", &format!("\"{PREFIX}_"))
                .replace("'_", &format!("'{PREFIX}_"))
        });
        if prefixed == source {
            return Err(error);
        }
        let mut file = FileDescriptorProto::from(File::from_source(name, &prefixed)?);
        let mut top = DescriptorProto {
            nested_type: file.message_type,
            enum_type: file.enum_type,
            ..DescriptorProto::default()
        };
        restore(&mut top);
        (file.message_type, file.enum_type) = (top.nested_type, top.enum_type);
        Ok(file.into())
    })
}

/// Adds a suffix to the fields that differ only in case and underscores, or share a JSON name. Each gets its real name as its JSON name, so that
/// the encoder still finds it.
pub(super) fn rename_similar_fields(message: &mut DynamicMessage) {
    let json_name = |field: &DynamicMessage| match text(field, "json_name") {
        unset if unset.is_empty() => camel_case(&text(field, "name"), false),
        given => given,
    };
    let keys = |field: &DynamicMessage| {
        [
            (
                "letters",
                text(field, "name").replace('_', "").to_lowercase(),
            ),
            ("json", json_name(field)),
        ]
    };
    let fields = children(message, "field");
    let mut names: HashSet<_> = fields.iter().map(|field| text(field, "name")).collect();
    if names.len() < fields.len() {
        return;
    }
    let mut counts = HashMap::new();
    for key in fields.iter().flat_map(|field| keys(field)) {
        *counts.entry(key).or_insert(0) += 1;
    }
    let mut synthetic = HashSet::new();
    for (position, field) in fields.into_iter().enumerate() {
        if field.has_field_by_name("proto3_optional") {
            synthetic.insert(number(field, "oneof_index"));
        }
        if keys(field).iter().any(|key| counts[key] > 1) {
            let (name, json_name) = (text(field, "name"), json_name(field));
            set_text(
                field,
                "name",
                format!("{name}{START}{position}:{json_name}{END}"),
            );
            set_text(field, "json_name", name);
        }
    }
    // As in `protoc`, prefix a synthetic oneof with `X` if its name is taken: that of `optional int32 id` would clash with a field `_id`.
    for (oneof, index) in children(message, "oneof_decl").into_iter().zip(0..) {
        let mut name = text(oneof, "name");
        while !names.insert(name.clone()) && synthetic.contains(&index) {
            name.insert(0, 'X');
        }
        set_text(oneof, "name", name);
    }
}

/// Removes what the linker checks and no record depends on: custom options other than Confluent's, reservations, and the rules for the
/// names and numbers of enum values. The result can be compared and can convert records, but must not be printed.
pub(super) fn relax(part: &mut DynamicMessage) {
    let is_custom = |option: &Value| {
        let option = option
            .as_message()
            .and_then(|option| option.transcode_to::<UninterpretedOption>().ok());
        option
            .unwrap_or_default()
            .name
            .first()
            .is_some_and(|first| {
                first.is_extension
                    && !first
                        .name_part
                        .trim_start_matches('.')
                        .starts_with("confluent.")
            })
    };
    if let Some(options) = list(part, "uninterpreted_option") {
        options.retain(|option| !is_custom(option));
    }
    part.clear_field_by_name("reserved_range");
    let mut names = HashSet::new();
    for (position, symbols) in children(part, "enum_type").into_iter().enumerate() {
        for value in children(symbols, "value") {
            let name = text(value, "name");
            if !names.insert(name.clone()) {
                set_text(value, "name", format!("{name}{START}{position}:{END}"));
            }
        }
    }
}

/// The source without its comments and layout, for comparing schemas that cannot be printed.
pub(super) fn tokens(source: &str) -> String {
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"(?s)//[^\n]*|/\*.*?\*/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[[:word:]]+|[^[:space:]]"#)
            .expect("the pattern is valid")
    });
    let tokens = TOKEN.find_iter(source).map(|token| token.as_str());
    let code = tokens.filter(|token| !token.starts_with("//") && !token.starts_with("/*"));
    Vec::from_iter(code).join(" ")
}

/// Makes each proto3 enum linkable: puts a value 0 first, and drops the values that repeat a number, unless the enum may allow aliases.
pub(super) fn relax_proto3(part: &mut DynamicMessage) {
    let number_of = |value: &Value| {
        value
            .as_message()
            .map_or(0, |value| number(value, "number"))
    };
    for symbols in children(part, "enum_type") {
        let zero_name = format!("{}_UNSPECIFIED", text(symbols, "name"));
        let may_have_aliases = symbols.has_field_by_name("options");
        let Some(values) = list(symbols, "value") else {
            continue;
        };
        let mut numbers = HashSet::new();
        values.retain(|value| numbers.insert(number_of(value)) || may_have_aliases);
        if !numbers.contains(&0)
            && let Some(Value::Message(mut zero)) = values.first().cloned()
        {
            set_text(&mut zero, "name", zero_name);
            zero.set_field_by_name("number", Value::I32(0));
            values.push(Value::Message(zero));
        }
        values.sort_by_key(|value| number_of(value) != 0);
    }
}

fn number(part: &DynamicMessage, field: &str) -> i32 {
    part.get_field_by_name(field)
        .and_then(|value| value.as_i32())
        .unwrap_or(0)
}

/// The real name and JSON name, if the name has a suffix.
fn real_names(name: &str) -> Option<(&str, &str)> {
    let (name, suffix) = name.split_once(START)?;
    Some((name, suffix.strip_suffix(END)?.split_once(':')?.1))
}

pub(super) fn as_declared(field: &FieldDescriptorProto) -> FieldDescriptorProto {
    let mut declared = field.clone();
    if let Some((name, json_name)) = real_names(field.name()) {
        (declared.name, declared.json_name) = (Some(name.to_owned()), Some(json_name.to_owned()));
    }
    declared
}

pub(super) fn restore_name(part: &mut DynamicMessage) {
    if let Some((name, json_name)) = real_names(&text(part, "name")) {
        set_text(part, "name", name);
        if part.has_field_by_name("json_name") {
            set_text(part, "json_name", json_name);
        }
    }
}

/// Restores the real names of the renamed fields and enum values of `pool` in `output`, which is JSON, schema text or an error message.
pub(super) fn without_suffixes(mut output: String, pool: &DescriptorPool) -> String {
    if !output.contains(START) {
        return output;
    }
    let mut restore = |linked: &str| {
        if let Some((name, _)) = real_names(linked) {
            output = output.replace(linked, name);
        }
    };
    for message in pool.all_messages() {
        message.fields().for_each(|field| restore(field.name()));
    }
    for symbols in pool.all_enums() {
        symbols.values().for_each(|value| restore(value.name()));
    }
    output
}

/// An error message if two fields of one message have the same JSON name.
pub(super) fn shared_json_name(file: &FileDescriptor) -> Option<String> {
    all_messages(file).iter().find_map(|message| {
        let mut seen = HashSet::new();
        let mut fields = message.descriptor_proto().field.iter().map(as_declared);
        let second = fields.find(|field| !seen.insert(field.json_name().to_owned()))?;
        Some(format!(
            "two fields of {} have the JSON name '{}'",
            message.full_name(),
            second.json_name()
        ))
    })
}
